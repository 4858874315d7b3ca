package ibmmq

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

// maxUnconfirmed is how many messages are in flight at once.
const maxUnconfirmed = 1024

// sink is what the writers of an output share.
type sink struct {
	client
	target  *destination.Template
	limit   *destination.Limit
	headers *destination.Headers
}

func newSink(config any, site connectors.Site) (connectors.Sink, error) {
	c := config.(*Config)
	target, targetErr := c.compileTarget(destination.InputConfig(site.Spec))
	headers, headersErr := destination.CompileHeaders(c.Headers)
	if err := errors.Join(targetErr, headersErr); err != nil {
		return nil, connectors.Permanent(err, "")
	}

	s := &sink{client{config: c, spec: site.Spec}, target, destination.NewLimit(c.MaxDestinations), headers}
	return &connectors.ConnectionSink[*output]{Connect: s.connectOutput, Disconnect: (*output).close, OpenWriter: s.openWriter}, nil
}

// connectOutput connects, and opens the link to a fixed destination.
func (s *sink) connectOutput(ctx context.Context) (*output, error) {
	conn, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}

	kind, _ := s.config.target()
	out := &output{connection: conn, kind: kind, senders: map[string]*amqp.Sender{}}
	if !s.target.IsFixed() {
		return out, nil
	}

	if _, err := out.senderTo(ctx, s.target.Fixed()); err != nil {
		conn.close()
		return nil, s.wrapError("write to "+s.describeTarget(), err)
	}

	return out, nil
}

func (s *sink) openWriter(_ context.Context, out *output, claim connectors.Claim) (connectors.Writer, error) {
	s.config.TLS.WarnInsecure(claim.Log, "ibmmq")
	identity := claim.Identity()
	w := &writer{sink: s, out: out, gate: claim.Gate, names: s.target.NewNames(identity, s.limit), life: wait.NewLifetime()}
	w.encoder = encoder{
		identity: identity, metadata: s.headers.NewMetadata(identity), losses: faithful.NewLosses(claim, keptProperties...),
		// A dead letter must not expire or be volatile because its record was.
		isFaithful: claim.Spec.FaithfulCopy && claim.Leg != connectors.LegDeadLetters,
	}

	return w, nil
}

// writer is a connectors.PlainWriter.
type writer struct {
	*sink
	gate func() error

	mu       sync.Mutex // held by Write
	out      *output    // nil after an error
	names    *destination.Names
	encoder  encoder
	splitter batches.Splitter
	sent     []sentMessage
	outcomes []outcome // in this Write, by the index of the message

	life wait.Lifetime
}

// outcome is what has become of a message.
type outcome byte

const (
	unwritten outcome = iota
	written
	// suspected means that the message may have caused its refusal, so it is sent again alone.
	suspected
)

// sentMessage is a message in flight, or why it was not sent.
type sentMessage struct {
	index   int
	to      string
	receipt amqp.SendReceipt
	err     error
}

// Close implements connectors.Writer.
func (w *writer) Close() error {
	w.life.End()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.out != nil {
		w.out.close()
		w.out = nil
	}

	return nil
}

// Write sends messages [i, j) and waits until the queue manager has them all. After an error, it can be
// called again.
func (w *writer) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	ctx, cancel := w.life.Limit(ctx)
	defer cancel()

	w.outcomes = slices.Grow(w.outcomes[:0], j)[:j]
	clear(w.outcomes[i:])
	defer w.encoder.metadata.Reset()

	return w.splitter.Write(ctx, i, j, func(ctx context.Context, i, j int) error { return w.send(ctx, batch, i, j) })
}

var errSuspected = errors.New("a message must be sent alone")

// send is a batches.Send. It doesn't repeat what an earlier call of this Write has sent, except to keep the
// order of a key.
func (w *writer) send(ctx context.Context, batch *message.Batch, i, j int) error {
	isRetry := slices.Contains(w.outcomes[i:j], suspected)
	if isRetry && j-i > 1 {
		return batches.Doubtful(errSuspected)
	}

	var failed connectors.RowsError
	for from := i; from < j; from += maxUnconfirmed {
		// After trouble, no more is sent.
		if k := slices.IndexFunc(failed.Rows, isTrouble); k >= 0 {
			for m := from; m < j; m++ {
				failed.Add(m, failed.Rows[k].Err)
			}

			break
		}

		if err := w.sendWindow(ctx, batch, from, min(from+maxUnconfirmed, j), &failed); err != nil {
			return err
		}
	}

	if isRetry && w.outcomes[i] == written {
		w.repeatKey(batch, i)
	}

	doubt := slices.IndexFunc(failed.Rows, isDoubt)
	if doubt < 0 || slices.ContainsFunc(failed.Rows, isTrouble) {
		return failed.AsError()
	}

	for _, row := range failed.Rows {
		if isDoubt(row) {
			w.outcomes[row.Index] = suspected
		}
	}

	return batches.Doubtful(failed.Rows[doubt].Err)
}

// repeatKey lets the messages that have overtaken message m be sent again, if they have its key.
func (w *writer) repeatKey(batch *message.Batch, m int) {
	key := batch.Key(m)
	for later := m + 1; later < len(w.outcomes) && key != nil; later++ {
		if other := batch.Key(later); w.outcomes[later] == written && other != nil && bytes.Equal(other, key) {
			w.outcomes[later] = unwritten
		}
	}
}

// doubtError is a refusal that the message or the queue manager may have caused.
type doubtError struct{ error }

func (e doubtError) Unwrap() error { return e.error }

func isDoubt(row connectors.RowError) bool { return errors.As(row.Err, new(doubtError)) }

func isTrouble(row connectors.RowError) bool { return row.IsRetryable() && !isDoubt(row) }

// sendWindow sends messages [i, j) and waits for the answers. It adds messages that the queue manager
// doesn't take to failed.
func (w *writer) sendWindow(ctx context.Context, batch *message.Batch, i, j int, failed *connectors.RowsError) (err error) {
	if err := w.gate(); err != nil {
		return err
	}

	if w.out == nil || w.out.isClosed() {
		if w.out, err = w.connectOutput(ctx); err != nil {
			return err
		}
	}

	if err = w.sendAll(ctx, batch, i, j); err == nil {
		err = w.awaitAnswers(ctx, failed)
	}

	if err == nil {
		return nil
	}

	w.out.abort() // Messages in flight must not arrive after later ones.
	w.out = nil

	// A queue manager may end the link or the connection because of one message, without naming it.
	if err = w.wrapError("write to "+w.describeTarget(), err); blamesMessage(err) {
		return batches.HasBadRecord(err)
	}

	return err
}

// sendAll sends messages without waiting for the answers.
func (w *writer) sendAll(ctx context.Context, batch *message.Batch, i, j int) error {
	patience := newPatience(ctx, errNoCredit)
	defer patience.stop()

	w.sent = w.sent[:0]
	for m := i; m < j; m++ {
		if w.outcomes[m] == written {
			continue
		}

		sent, err := w.sendOne(patience, batch, m)
		if err != nil {
			return cmp.Or(context.Cause(patience), err)
		}

		w.sent = append(w.sent, sent)
		patience.reset()
	}

	return nil
}

// sendOne returns an error if the link or the connection has failed.
func (w *writer) sendOne(ctx context.Context, batch *message.Batch, m int) (sent sentMessage, err error) {
	sent.index = m
	if sent.to, _, sent.err = w.names.Of(batch, m); sent.err != nil {
		return sent, nil
	}

	var out *amqp.Message
	if out, sent.err = w.encoder.newMessage(batch, m, sent.to); sent.err != nil {
		return sent, nil
	}

	sender, err := w.out.senderTo(ctx, sent.to)
	if err == nil {
		sent.receipt, err = sender.SendWithReceipt(ctx, out, nil)
	} else {
		w.names.Forget(sent.to)
	}

	// The library returns a bare *amqp.Error if a new link is refused, or a message exceeds the limit of its link.
	// It also does so if the context ends during a wait for credit.
	if _, isRefusal := err.(*amqp.Error); isRefusal && ctx.Err() == nil { //nolint:errorlint // an error of the link contains one, too
		sent.err, err = err, nil
	}

	return sent, err
}

func (w *writer) awaitAnswers(ctx context.Context, failed *connectors.RowsError) error {
	patience := newPatience(ctx, errNoAnswer)
	defer patience.stop()

	for n := range w.sent {
		sent := &w.sent[n]
		if sent.err == nil {
			state, err := sent.receipt.Wait(patience)
			if err != nil {
				return cmp.Or(context.Cause(patience), err)
			}

			sent.err = refusal(state)
			patience.reset()
		}

		if sent.err == nil {
			w.outcomes[sent.index] = written
		} else {
			failed.Add(sent.index, w.explainRefusal(sent))
		}
	}

	return nil
}

// explainRefusal gives the error of a single message its class.
func (w *writer) explainRefusal(sent *sentMessage) error {
	if connectors.Classify(sent.err) == connectors.ClassData {
		return fmt.Errorf("route %s: ibmmq: %w", w.spec.Name, sent.err)
	}

	switch err := w.wrapError("write to "+w.out.kind+" "+sent.to, sent.err); {
	case blamesMessage(err):
		return &connectors.Error{Class: connectors.ClassData, Err: err}
	case isAny(err, ofDestination) && !w.target.IsFixed(), errors.Is(sent.err, errRejected) && !isAny(err, ofDestination) && !isAny(err, ofServer):
		return doubtError{err}
	default:
		return err
	}
}

// refusal returns why a message was not accepted, or nil.
func refusal(state amqp.DeliveryState) error {
	switch state := state.(type) {
	case *amqp.StateAccepted:
		return nil
	case *amqp.StateRejected:
		if state.Error != nil {
			return fmt.Errorf("%w: %w", errRejected, state.Error)
		}

		return errRejected
	case *amqp.StateModified:
		if state.UndeliverableHere {
			return errRejected
		}
	}

	return errReturned
}

// patience is a context that ends when the queue manager does nothing for answerTimeout.
type patience struct {
	context.Context
	timer *time.Timer
	end   context.CancelCauseFunc
}

func newPatience(ctx context.Context, cause error) *patience {
	p := new(patience)
	p.Context, p.end = context.WithCancelCause(ctx)
	p.timer = time.AfterFunc(answerTimeout, func() { p.end(cause) })
	return p
}

func (p *patience) reset() { p.timer.Reset(answerTimeout) }

func (p *patience) stop() {
	p.timer.Stop()
	p.end(nil)
}
