package nats

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/route"
)

const (
	// ackWait is how long the server waits for an acknowledgement before it delivers a message
	// again.
	ackWait = 10 * time.Second
	// queueRequest is the maximum number of messages of one request.
	queueRequest = 1000
	// maxHeldBytes limits the unacknowledged messages of a run. One request may exceed it.
	maxHeldBytes = 16 << 20
)

var (
	acknowledged = []byte("+ACK")
	inProgress   = []byte("+WPI")
	returned     = []byte("-NAK")
)

// queueSource reads a stream through a durable consumer, which acknowledges each message.
type queueSource struct{ client }

var (
	_ connectors.Connector  = (*queueSource)(nil)
	_ connectors.Backlogger = (*queueSource)(nil)
)

// Partitions implements connectors.Source. The partitions share the messages.
func (s *queueSource) Partitions(context.Context) ([]connectors.Partition, error) {
	return delivery.Partitions(s.spec, s.config.Consumer), nil
}

// Connect implements connectors.Connector.
func (s *queueSource) Connect(context.Context) error {
	_, err := s.connect()
	return err
}

// Check implements connectors.Source. The first run creates a missing consumer.
func (s *queueSource) Check(ctx context.Context) error {
	_, _, err := s.findStream(ctx)
	return err
}

func (s *queueSource) describeConsumer() string {
	return "consumer " + s.config.Consumer + " of " + s.describeStream()
}

// Backlogs implements connectors.Backlogger.
func (s *queueSource) Backlogs(ctx context.Context, from []connectors.Committed) ([]connectors.Backlog, error) {
	_, consumer, err := s.findConsumer(ctx)
	if err != nil {
		return nil, err
	}

	info := consumer.CachedInfo()
	out := make([]connectors.Backlog, len(from))
	for i := range out {
		out[i].Count = int64(info.NumPending) + int64(info.NumAckPending)
	}

	return out, nil
}

func (s *queueSource) findConsumer(ctx context.Context) (*connection, jetstream.Consumer, error) {
	conn, stream, err := s.findStream(ctx)
	if err != nil {
		return nil, nil, err
	}

	consumer, err := stream.Consumer(ctx, s.config.Consumer)
	if err != nil {
		return nil, nil, conn.wrapError("find "+s.describeConsumer(), err)
	}

	return conn, consumer, nil
}

// Open implements connectors.Source.
func (s *queueSource) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	return delivery.Open(ctx, claim, func(ctx context.Context, claim connectors.Claim) (delivery.Queue[string], error) {
		// A queue needs its own connection: it outlives a failed run, and the source doesn't.
		private := &queueSource{client{config: s.config, spec: s.spec}}
		q, err := private.consume(ctx, claim)
		if err != nil {
			_ = private.Close()
		}

		return q, err
	})
}

func (s *queueSource) consume(ctx context.Context, claim connectors.Claim) (delivery.Queue[string], error) {
	s.config.TLS.WarnInsecure(claim.Log, "nats")
	conn, consumer, err := s.findConsumer(ctx)
	if errors.Is(err, jetstream.ErrConsumerNotFound) {
		conn, consumer, err = s.restoreConsumer(ctx, claim)
	}

	if err != nil {
		return nil, err
	}

	if limit := consumer.CachedInfo().Config.MaxDeliver; limit > 0 {
		claim.Log.Warn("nats: the consumer drops a message after max_deliver deliveries, and each restart or lost connection uses one (remove that limit)",
			"consumer", s.config.Consumer, "max_deliver", limit)
	}

	if consumer.CachedInfo().Config.HeadersOnly {
		claim.Log.Warn("nats: the consumer has headers_only, so all messages arrive without their payloads", "consumer", s.config.Consumer, logging.Surprise)
	}

	_, stream, err := s.findStream(ctx)
	if err != nil {
		return nil, err
	}

	q := &queue{source: s, conn: conn, isFaithful: claim.Spec.FaithfulCopy, wait: consumer.CachedInfo().Config.AckWait, room: make(chan struct{}, 1)}
	q.puller = &puller{conn: conn, consumer: consumer.CachedInfo(), log: claim.Log}
	q.skips = newSkipWatch(claim.Log, stream, consumer.CachedInfo())
	q.arrived = make(chan *nats.Msg, s.config.PrefetchCount)
	q.life, q.stop = context.WithCancelCause(conn.ended)
	q.ended = make(chan struct{})
	go q.request()
	go q.keepMessages()
	return q, nil
}

// queue is a delivery.Queue. Its tags are the subjects on which the server expects the
// acknowledgements.
type queue struct {
	source     *queueSource
	conn       *connection
	puller     *puller
	skips      *skipWatch
	isFaithful bool
	wait       time.Duration
	arrived    chan *nats.Msg // has room for all requested messages
	waiting    atomic.Int64

	mu        sync.Mutex
	unacked   []heldMessage // in the order of their delivery
	heldBytes int           // of unacked
	acked     int           // how many messages were acknowledged
	room      chan struct{} // has an element after an acknowledgement

	life context.Context // ends with Close, with the connection, or with an error
	stop context.CancelCauseFunc
	// ended is closed when no request is left.
	ended chan struct{}
}

var (
	_ delivery.Holder = (*queue)(nil)
	_ delivery.Prober = (*queue)(nil)
)

// heldMessage is a message that is not acknowledged yet.
type heldMessage struct {
	reply string
	size  int
}

// request keeps messages ready until prefetch_count or maxHeldBytes are unacknowledged.
func (q *queue) request() {
	defer close(q.ended)
	defer panics.Recover(q.stop)

	for q.life.Err() == nil {
		q.mu.Lock()
		room, heldBytes := cap(q.arrived)-len(q.unacked), q.heldBytes
		q.mu.Unlock()
		if room <= 0 || heldBytes >= maxHeldBytes {
			select {
			case <-q.room:
			case <-q.life.Done():
			}

			continue
		}

		if err := q.requestMessages(min(room, queueRequest)); err != nil {
			q.stop(err)
		}
	}
}

func (q *queue) requestMessages(n int) error {
	request, err := q.puller.pullMessages(q.life, n)
	if err != nil {
		return err
	}
	defer request.close()

	for {
		msg, err := request.nextMessage(q.life)
		if msg == nil {
			return err
		}

		q.mu.Lock()
		q.unacked = append(q.unacked, heldMessage{msg.Reply, len(msg.Data)})
		q.heldBytes += len(msg.Data)
		q.mu.Unlock()
		q.arrived <- msg
	}
}

// keepMessages tells the server which messages are still being worked on. Otherwise it would deliver
// them to another consumer. Messages that arrived since the last tick can wait for the next one.
func (q *queue) keepMessages() {
	defer panics.Recover(q.stop)

	ticker := time.NewTicker(q.wait / 3)
	defer ticker.Stop()
	for seen := 0; ; {
		select {
		case <-ticker.C:
		case <-q.life.Done():
			return
		}

		q.mu.Lock()
		held := slices.Clone(q.unacked[:max(0, seen-q.acked)])
		seen = q.acked + len(q.unacked)
		q.mu.Unlock()
		for _, m := range held {
			_ = q.conn.Publish(m.reply, inProgress) // A lost connection ends the run.
		}
	}
}

// Receive implements delivery.Queue.
func (q *queue) Receive(ctx context.Context, wait bool) (*delivery.Message[string], error) {
	if !wait && len(q.arrived) == 0 {
		return nil, nil
	}

	select {
	case msg := <-q.arrived:
		return q.newMessage(msg)
	case <-q.life.Done():
		return nil, q.conn.wrapError("read "+q.source.describeConsumer(), context.Cause(q.life))
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (q *queue) newMessage(msg *nats.Msg) (*delivery.Message[string], error) {
	info, err := msg.Metadata()
	if err != nil {
		return nil, q.source.wrapError("read "+q.source.describeConsumer(), err)
	}

	q.skips.noteDelivery(q.life, info)
	q.waiting.Store(int64(info.NumPending))
	sequence := strconv.FormatUint(info.Sequence.Stream, 10)
	// A stream that is created again repeats its sequences, so the id has the time of the message too.
	var digits [20]byte
	m := &delivery.Message[string]{Tag: msg.Reply, Payload: msg.Data, Time: info.Timestamp}
	m.ID = info.Stream + "/" + sequence + "/" + string(strconv.AppendInt(digits[:0], info.Timestamp.UnixNano(), 10))
	header := msg.Header
	if id := header.Get(jetstream.MsgIDHeader); id != "" {
		m.ID = id
	}

	for _, name := range slices.Sorted(maps.Keys(header)) {
		for _, value := range header[name] {
			m.Metadata = append(m.Metadata, delivery.Pair{Name: name, Value: value})
		}
	}

	if q.source.config.SourceMetadata {
		m.Source = []delivery.Pair{{Name: route.SourcePrefix + "nats_subject", Value: msg.Subject}, {Name: route.SourcePrefix + "nats_stream_sequence", Value: sequence}}
	}

	if q.isFaithful {
		m.Source = appendAddedID(appendProperties(m.Source, header, "", info.Timestamp), header, m.ID)
	}

	return m, nil
}

// Acknowledge implements delivery.Queue. The server handles acknowledgements in order, so it has all
// of them when it answers the last one.
func (q *queue) Acknowledge(ctx context.Context, replies []string) error {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	last := len(replies) - 1
	for _, reply := range replies[:last] {
		if err := q.conn.Publish(reply, acknowledged); err != nil {
			return q.conn.wrapError("acknowledge messages of "+q.source.describeConsumer(), err)
		}
	}

	if _, err := q.conn.RequestWithContext(ctx, replies[last], acknowledged); err != nil {
		if errors.Is(err, nats.ErrNoResponders) {
			err = errConsumerGone
			q.stop(err) // With a full window, no request would notice it.
		}

		return q.conn.wrapError("acknowledge messages of "+q.source.describeConsumer(), err)
	}

	q.mu.Lock()
	for _, m := range q.unacked[:len(replies)] {
		q.heldBytes -= m.size
	}

	q.unacked = q.unacked[len(replies):]
	q.acked += len(replies)
	q.mu.Unlock()
	select {
	case q.room <- struct{}{}:
	default:
	}

	return nil
}

// ProbeEnd implements delivery.Prober. Messages that others hold count too, since they come back if
// their consumer has died.
func (q *queue) ProbeEnd(ctx context.Context) (bool, error) {
	_, consumer, err := q.source.findConsumer(ctx)
	if err != nil {
		return false, err
	}

	info := consumer.CachedInfo()
	return info.NumPending == 0 && info.NumAckPending == 0, nil
}

// Holding implements delivery.Holder.
func (q *queue) Holding() bool { return q.life.Err() == nil }

// Waiting implements delivery.Queue.
func (q *queue) Waiting() int64 { return q.waiting.Load() }

// Close implements delivery.Queue. Other consumers get the messages at once. The last request must
// have ended, or the server would redeliver them to that request.
func (q *queue) Close() error {
	q.stop(nil)
	<-q.ended
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, m := range q.unacked {
		_ = q.conn.Publish(m.reply, returned)
	}

	q.unacked = nil
	_ = q.conn.FlushTimeout(time.Second) // Closing with unread data could reset the connection first.
	return q.source.Close()
}
