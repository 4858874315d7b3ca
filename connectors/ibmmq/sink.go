package ibmmq

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/Azure/go-amqp"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

const (
	// maxUnconfirmed is how many messages are in flight at once.
	maxUnconfirmed = 1024
	// defaultPriority is that of AMQP.
	defaultPriority = 4

	correlationKey = "correlation_id"
	replyKey       = "reply_to"
	// metadataProperty has the metadata that can't be properties, as JSON.
	metadataProperty = "mqb_metadata"
)

// output is a connection that is ready to send.
type output struct {
	*connection
	sender *amqp.Sender
}

func (c *client) connectOutput(ctx context.Context) (*output, error) {
	conn, err := c.connect(ctx)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	name, capabilities := c.target()
	sender, err := conn.session.NewSender(ctx, name, &amqp.SenderOptions{Name: linkName, TargetCapabilities: capabilities})
	if err != nil {
		conn.close()
		return nil, c.wrapError("write to "+c.describeTarget(), err)
	}

	return &output{conn, sender}, nil
}

func (c *client) openWriter(_ context.Context, out *output, claim connectors.Claim) (connectors.Writer, error) {
	c.config.TLS.WarnInsecure(claim.Log, "ibmmq")
	return &writer{client: c, out: out, gate: claim.Gate, identity: claim.Identity(), dropped: claim.Dropped, life: wait.NewLifetime()}, nil
}

// writer is a connectors.PlainWriter.
type writer struct {
	*client
	gate     func() error
	identity message.Identity
	dropped  *connectors.DroppedFields

	mu   sync.Mutex // held by Write
	out  *output    // nil after an error
	sent []sentMessage

	life wait.Lifetime
}

// sentMessage is a message in flight, or why it was not sent.
type sentMessage struct {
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

	var refused connectors.RowsError
	for i < j {
		if err := w.gate(); err != nil {
			return err
		}

		if w.out == nil || w.out.isClosed() {
			var err error
			if w.out, err = w.connectOutput(ctx); err != nil {
				return err
			}
		}

		end := min(i+maxUnconfirmed, j)
		if err := w.send(ctx, batch, i, end, &refused); err != nil {
			w.out.abort() // Messages in flight must not arrive after later ones.
			w.out = nil
			return w.wrapError("write to "+w.describeTarget(), err)
		}

		i = end
	}

	return refused.AsError()
}

// send sends messages [i, end) and waits for the answers. It adds messages that the queue manager
// doesn't take to refused.
func (w *writer) send(ctx context.Context, batch *message.Batch, i, end int, refused *connectors.RowsError) error {
	if err := w.sendAll(ctx, batch, i, end); err != nil {
		return err
	}

	patience := newPatience(ctx, errNoAnswer)
	defer patience.stop()
	for n := range w.sent {
		err := w.sent[n].err
		if err == nil {
			var state amqp.DeliveryState
			if state, err = w.sent[n].receipt.Wait(patience); err != nil {
				return cmp.Or(context.Cause(patience), err)
			}

			err = refusal(state)
			patience.reset()
		}

		if err != nil {
			refused.Add(i+n, w.wrapError("write to "+w.describeTarget(), err))
		}
	}

	return nil
}

// sendAll sends messages without waiting for the answers.
func (w *writer) sendAll(ctx context.Context, batch *message.Batch, i, end int) error {
	patience := newPatience(ctx, errNoCredit)
	defer patience.stop()
	w.sent = w.sent[:0]
	for m := i; m < end; m++ {
		receipt, err := w.out.sender.SendWithReceipt(patience, w.newMessage(batch, m), nil)
		if err != nil && !isTooLarge(err) {
			return cmp.Or(context.Cause(patience), err)
		}

		w.sent = append(w.sent, sentMessage{receipt, err})
		patience.reset()
	}

	return nil
}

// isTooLarge reports whether a message was not sent because of the limit of the link.
func isTooLarge(err error) bool {
	answer, ok := err.(*amqp.Error) //nolint:errorlint // an error of the link contains one, too
	return ok && answer.Condition == amqp.ErrCondMessageSizeExceeded
}

// refusal returns why a message was not accepted, or nil.
func refusal(state amqp.DeliveryState) error {
	switch state := state.(type) {
	case *amqp.StateAccepted:
		return nil
	case *amqp.StateRejected:
		if state.Error != nil {
			return fmt.Errorf("%w: %w", errRefused, state.Error)
		}
	}

	return errRefused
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

// plainName and reservedName say which names IBM MQ accepts for properties. It would read a dot as a
// hierarchy separator.
var (
	plainName    = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)
	reservedName = regexp.MustCompile(`(?i)^(?:(?:jms|body|root).*|null|true|false|not|and|or|between|like|in|is|escape)$`)
)

// newMessage returns message m for the queue manager. IBM MQ refuses messages with annotations, and
// ids that aren't text. It needs the address in each message.
func (w *writer) newMessage(batch *message.Batch, m int) *amqp.Message {
	name, _ := w.target()
	properties := &amqp.MessageProperties{To: &name}
	out := &amqp.Message{Header: &amqp.MessageHeader{Durable: true, Priority: defaultPriority}, Properties: properties}
	if payload := batch.Payload(m); utf8.Valid(payload) {
		out.Value = string(payload)
	} else {
		out.Data = [][]byte{payload}
	}

	var rest map[string]string
	for pair := range batch.MetaLen(m) {
		key, value := batch.MetaAt(m, pair)
		name, text := string(key), string(value)
		switch {
		case strings.HasPrefix(name, route.SourcePrefix):
		case name == route.MessageIDKey:
			properties.MessageID = string(route.IDText(new([32]byte), value))
		case !utf8.Valid(value):
			w.dropped.Counter("metadata " + name).Add(1)
		case name == correlationKey:
			properties.CorrelationID = text
		case name == replyKey:
			properties.ReplyTo = &text
		case plainName.MatchString(name) && !reservedName.MatchString(name):
			setProperty(out, name, text)
		default:
			if rest == nil {
				rest = map[string]string{}
			}

			rest[name] = text
		}
	}

	if properties.MessageID == nil {
		id := w.identity.MessageID(batch.Msg(m).Ordinal)
		properties.MessageID = hex.EncodeToString(id[:])
	}

	if rest != nil {
		text, _ := json.Marshal(rest)
		setProperty(out, metadataProperty, string(text))
	}

	return out
}

// setProperty creates the map only when it is needed. Artemis keeps counting a message with an empty
// map as queued, even after it was read.
func setProperty(m *amqp.Message, name, value string) {
	if m.ApplicationProperties == nil {
		m.ApplicationProperties = map[string]any{}
	}

	m.ApplicationProperties[name] = value
}
