package mqtt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

// sink is what the writers of an output share.
type sink struct {
	client
	topic      *destination.Template
	topicLimit *destination.Limit
	headers    *destination.Headers
	isOwnInput bool // the route reads its fixed topic
	// turn is nil, except in a sharedSink. It has the connection while nobody writes, or nil if there is none.
	turn chan *connection
}

func newSink(config any, site connectors.Site) (connectors.Sink, error) {
	c := config.(*Config)
	inputFilter := c.filterOf(destination.InputConfig(site.Spec))
	topic, topicErr := c.compileTopic(inputFilter)
	headers, headersErr := destination.CompileHeaders(c.Headers)
	if err := errors.Join(topicErr, headersErr); err != nil {
		return nil, connectors.Permanent(err, "")
	}

	s := &sink{
		client: client{config: c, spec: site.Spec}, topic: topic, topicLimit: destination.NewLimit(c.MaxDestinations), headers: headers,
		isOwnInput: topic.IsFixed() && matches(inputFilter, []byte(topic.Fixed())),
	}

	if c.ExactClientID {
		return newSharedSink(s), nil
	}

	return &connectors.ConnectionSink[*connection]{Connect: s.connectChecked, Disconnect: (*connection).close, OpenWriter: s.openWriter}, nil
}

func (s *sink) openWriter(_ context.Context, conn *connection, claim connectors.Claim) (connectors.Writer, error) {
	s.config.TLS.WarnInsecure(claim.Log, "mqtt")
	if s.isOwnInput {
		claim.Log.Warn("mqtt: the input reads the topic of the output, so messages circle unless a filter drops them (publish to another topic)", "topic", s.config.Topic)
	}

	w := &writer{sink: s, gate: claim.Gate, encoder: s.newEncoder(claim), life: wait.NewLifetime()}
	w.flight.timeout, w.flight.onAnswer = answerTimeout, w.noteAnswer
	if conn != nil {
		w.use(conn)
	}

	return w, nil
}

// writer is a connectors.PlainWriter.
type writer struct {
	*sink
	gate func() error

	mu       sync.Mutex // held by Write
	encoder  encoder
	splitter batches.Splitter
	flight   flight
	// hasRefused means that the broker has refused a message on this connection.
	hasRefused bool
	// With MQTT 3.1.1, provenBytes is the largest packet that the broker has taken. unprovenBytes is the
	// size of a larger one in flight, or 0.
	provenBytes, unprovenBytes int

	// The state of a Write. outcomes and refusals have the indexes of the batch.
	batch      *message.Batch
	outcomes   []outcome
	refusals   map[int]error // why a message isn't written
	hasTrouble bool          // the current attempt has postponed a message

	life wait.Lifetime
}

// outcome is what has become of a message.
type outcome byte

const (
	unwritten outcome = iota
	written
	refused   // the message is bad
	postponed // the broker is in trouble
	// suspected means that the message may have caused a failure, so it is sent again alone.
	suspected
)

// use makes a connection ready for writing.
func (w *writer) use(conn *connection) {
	w.flight.reset(conn)
	w.hasRefused = false
	if !w.config.isVersion3() {
		w.encoder.limits = conn.limits
	}
}

// Write publishes messages [i, j) and waits until the broker has acknowledged them all. After an error,
// it can be called again.
func (w *writer) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	ctx, cancel := w.life.Limit(ctx)
	defer cancel()

	if w.turn != nil {
		if err := w.takeTurn(ctx); err != nil {
			return err
		}

		defer w.endTurn()
	}

	w.batch, w.outcomes, w.refusals = batch, slices.Grow(w.outcomes[:0], j)[:j], map[int]error{}
	clear(w.outcomes[i:])
	defer w.encoder.metadata.Reset()

	return w.splitter.Write(ctx, i, j, w.send)
}

var errSuspected = errors.New("a message must be sent alone")

// send is a batches.Send. It doesn't repeat what an earlier call of this Write has published.
func (w *writer) send(ctx context.Context, i, j int) error {
	if !slices.Contains(w.outcomes[i:j], suspected) {
		if err := w.attempt(ctx, i, j); err != nil {
			return err
		}
	}

	switch {
	case !slices.Contains(w.outcomes[i:j], suspected):
		return w.result(i, j)
	case j-i > 1:
		return batches.Doubtful(errSuspected)
	}

	return w.retrySuspect(ctx, i)
}

// retrySuspect sends a suspected message alone. So it takes two failures to blame a message, and a
// connection that breaks once blames none.
func (w *writer) retrySuspect(ctx context.Context, m int) error {
	w.outcomes[m] = unwritten
	if err := w.attempt(ctx, m, m+1); err != nil {
		return err
	}

	switch w.outcomes[m] {
	case suspected:
		if cause, ok := errors.AsType[*refusal](w.refusals[m]); ok && cause.culprit(w.topic.IsFixed()) == theMessage {
			return batches.HasBadRecord(w.refusals[m])
		}

		return batches.Doubtful(w.refusals[m])
	case written:
		// It has arrived after later messages. They are repeated, so that a topic ends with its last message.
		for later := m + 1; later < len(w.outcomes); later++ {
			if w.outcomes[later] == written {
				w.outcomes[later] = unwritten
			}
		}
	default:
	}

	return w.result(m, m+1)
}

// result names the failed messages of [i, j). All messages after a postponed one wait with it, even if the
// broker has them. Otherwise its retry would overtake them.
func (w *writer) result(i, j int) error {
	var failed connectors.RowsError
	var trouble error
	for m := i; m < j && len(w.refusals) > 0; m++ {
		if trouble == nil && w.outcomes[m] == postponed {
			trouble = w.refusals[m]
		}

		if trouble != nil || w.outcomes[m] == refused {
			failed.Add(m, cmp.Or(trouble, w.refusals[m]))
		}
	}

	return failed.AsError()
}

// attempt publishes the unwritten messages of [i, j), and notes their outcomes. It returns an error if it
// can't begin, or if the run has ended.
func (w *writer) attempt(ctx context.Context, i, j int) error {
	if err := w.connectIfNeeded(ctx); err != nil {
		return err
	}

	conn := w.flight.conn
	defer context.AfterFunc(ctx, conn.abort)()
	w.flight.watchdog = time.AfterFunc(w.flight.timeout, conn.abort)
	defer w.flight.watchdog.Stop()

	if err := w.publish(i, j); err == nil {
		return nil
	}

	unanswered, cause := w.flight.abandon(ctx)
	if errors.Is(cause, context.Canceled) {
		return w.wrapError("publish to "+w.config.Topic, cause)
	}

	// Mosquitto 2.0 with max_queued_messages 0 closes the connection after it has refused a message.
	// That says nothing about the next ones.
	if w.hasRefused && errors.Is(cause, errLost) {
		return w.attempt(ctx, i, j)
	}

	if w.config.QoS == 0 {
		clear(w.outcomes[i:j]) // The broker sends no acknowledgements.
	}

	before := w.encoder.limits
	w.noteLoss(ctx, cause, unanswered, i, j)

	// With QoS 0 no message is suspected, and the next run would not know the limit that this one has learned.
	if w.config.QoS == 0 && w.encoder.limits.maxPacket < before.maxPacket {
		clear(w.outcomes[i:j])
		return w.attempt(ctx, i, j)
	}

	return nil
}

func (w *writer) connectIfNeeded(ctx context.Context) error {
	if err := w.gate(); err != nil || w.flight.conn != nil {
		return err
	}

	// With MQTT 3.1.1, only a lost connection has revealed the limits.
	if err := w.checkQoS(w.encoder.limits); err != nil {
		return err
	}

	conn, err := w.connectChecked(ctx)
	if err != nil {
		return err
	}

	w.use(conn)
	return nil
}

// publish returns an error if the connection is lost. It stops at the first sign of trouble.
func (w *writer) publish(i, j int) error {
	e := &w.encoder
	var lastQoS byte
	w.hasTrouble, w.unprovenBytes = false, 0

	// No missing answer would show that a message with QoS 0 was never sent.
	if w.flight.conn.isLost() {
		return errLost
	}

	for m := i; m < j && !w.hasTrouble && w.outcomes[m] != postponed; m++ {
		if w.outcomes[m] != unwritten {
			continue
		}

		if err := e.load(w.batch, m); err != nil {
			w.note(m, refused, w.classify(connectors.ClassData, "publish to "+w.config.Topic, err))
			continue
		}

		// A broker of MQTT 3.1.1 closes the connection at a packet above its limit, and answers to earlier
		// packets may get lost. So a packet of a new size travels alone.
		isUnproven := e.isVersion3 && e.qos > 0 && e.packetSize() > w.provenBytes

		// A broker may pass on a message with QoS 2 only after a second round trip, so others could overtake it.
		if isUnproven || lastQoS == 2 && e.qos < 2 {
			if err := w.flight.drain(); err != nil {
				return err
			}
		}

		if err := w.flight.add(e, m); err != nil {
			return err
		}

		if lastQoS = e.qos; e.qos == 0 {
			w.outcomes[m] = written
		}

		if isUnproven {
			w.unprovenBytes = e.packetSize()
			if err := w.flight.drain(); err != nil {
				return err
			}

			w.provenBytes, w.unprovenBytes = w.unprovenBytes, 0
		}
	}

	return w.flight.drain()
}

// operation names the topic of a message that was sent, for an error.
func (w *writer) operation(m int) string {
	topic, _, _ := w.encoder.topics.Of(w.batch, m)
	return fmt.Sprintf("publish to %.200s", topic)
}

func (w *writer) note(m int, result outcome, err error) { w.outcomes[m], w.refusals[m] = result, err }

// noteAnswer notes the answer to message m. cause is nil for a success.
func (w *writer) noteAnswer(m int, cause *refusal) {
	if cause == nil {
		w.outcomes[m] = written
		return
	}

	w.hasRefused = true
	operation := w.operation(m)
	switch cause.culprit(w.topic.IsFixed()) {
	case theMessage:
		w.note(m, refused, w.classify(connectors.ClassData, operation, cause))
	case eitherOne:
		w.note(m, suspected, w.wrapError(operation, cause))
	case theBroker:
		w.note(m, postponed, w.wrapError(operation, cause))
		w.hasTrouble = true
	}
}

// noteLoss notes what a lost connection means for the messages of [i, j).
func (w *writer) noteLoss(ctx context.Context, cause error, unanswered []int, i, j int) {
	isSuspicious := false
	answer, isRefusal := errors.AsType[*refusal](cause)
	switch {
	case !errors.Is(cause, errLost):
	case isRefusal && answer.code != packets.DisconnectUnspecifiedError:
		isSuspicious = answer.culprit(w.topic.IsFixed()) != theBroker
	case w.encoder.isVersion3:
		isSuspicious, cause = w.explainVersion3(ctx, cause)
	default:
		// The broker may have given a reason, which was lost together with its answers to other messages.
		isSuspicious, cause = len(unanswered) > 1, fmt.Errorf("%w (%s)", cause, fullBrokerHint)
	}

	if isSuspicious && len(unanswered) > 0 {
		for _, m := range unanswered {
			w.note(m, suspected, w.wrapError(w.operation(m), cause))
		}
	} else if first := slices.Index(w.outcomes[i:j], unwritten); first >= 0 {
		w.note(i+first, postponed, w.wrapError("publish to "+w.config.Topic, cause))
	}
}

// A full Mosquitto disconnects publishers without a reason.
const fullBrokerHint = "if this repeats, check the log of the broker: it may be out of memory"

// explainVersion3 reports whether a message may have made the broker close the connection. MQTT 3.1.1 has
// no other way to refuse one.
func (w *writer) explainVersion3(ctx context.Context, cause error) (isSuspicious bool, _ error) {
	before := w.encoder.limits
	broker, isKnown := w.askForLimits(ctx)
	w.encoder.limits = broker

	switch {
	case isKnown && broker != before:
		return true, cause
	case !isKnown && w.unprovenBytes > 0:
		return true, fmt.Errorf("%w (the broker gives no reason: a message of %d bytes may be too large, or it may forbid the topic or the qos)", cause, w.unprovenBytes)
	}

	return !w.topic.IsFixed(), fmt.Errorf("%w (%s)", cause, fullBrokerHint)
}

// Close implements connectors.Writer.
func (w *writer) Close() error {
	w.life.End()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.flight.conn != nil {
		w.flight.conn.close()
		w.flight.conn = nil
	}

	return nil
}
