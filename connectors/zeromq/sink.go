package zeromq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// sink has one socket for all runs of the route on this node, because only one can listen.
type sink struct {
	config *Config
	spec   *route.Spec
	kind   string

	topic      *destination.Template
	topicLimit *destination.Limit
	headers    *destination.Headers
	requests   *batches.Requests

	mu     sync.Mutex
	socket *socket
	closed bool
}

func newSink(config any, site connectors.Site) (connectors.Sink, error) {
	c := config.(*Config)
	topic, topicErr := c.compileTopic()
	headers, headersErr := destination.CompileHeaders(c.Headers)
	if err := errors.Join(topicErr, headersErr); err != nil {
		return nil, connectors.Permanent(err, "")
	}

	return &sink{
		config: c, spec: site.Spec, kind: c.kind(route.Output),
		topic: topic, topicLimit: destination.NewLimit(c.MaxDestinations), headers: headers, requests: batches.NewRequests(site, 1, nil),
	}, nil
}

// Check implements connectors.Sink.
func (s *sink) Check(ctx context.Context) error { return check(ctx, s.config, s.spec) }

// Prepare implements connectors.Sink.
func (s *sink) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	return connectors.OpenFunc(s.openWriter), s.Check(ctx)
}

// open returns the socket.
func (s *sink) open(ctx context.Context, log *slog.Logger) (*socket, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, fmt.Errorf("route %s: zeromq: %w", s.spec.Name, context.Canceled)
	}

	if s.socket != nil {
		return s.socket, nil
	}

	var receive func(context.Context, *peer, [][]byte)
	if s.kind == kindReq {
		receive = func(_ context.Context, from *peer, frames [][]byte) {
			select {
			case from.answers <- frames:
			default: // no request is waiting
			}
		}
	}

	var err error
	s.socket, err = openSocket(ctx, s.config, s.spec, s.kind, log, receive)
	return s.socket, err
}

// Close implements connectors.Sink.
func (s *sink) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	if s.socket != nil {
		s.socket.close()
	}

	return nil
}

func (s *sink) openWriter(ctx context.Context, claim connectors.Claim) (connectors.Writer, error) {
	socket, err := s.open(ctx, claim.Log)
	if err != nil {
		return nil, err
	}

	// A publisher that has not connected yet would lose what it sends.
	if s.kind == kindPub && !s.config.Bind {
		if _, _, err := socket.nextPeer(ctx); err != nil {
			return nil, err
		}
	}

	w := &writer{socket: socket, gate: claim.Gate, encoder: s.newEncoder(claim), life: wait.LifetimeWithin(socket.life)}
	if s.kind == kindReq {
		return &requester{w, s.requests.ForRun(claim)}, nil
	}

	return w, nil
}

// writer is a connectors.PlainWriter.
type writer struct {
	socket  *socket
	gate    func() error
	encoder encoder
	frames  []byte
	ends    []int // of the messages in frames

	life wait.Lifetime
}

// Close implements connectors.Writer.
func (w *writer) Close() error { return w.life.Close() }

// Write sends messages [i, j). Success means only that they were handed to the operating system.
func (w *writer) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	if err := w.gate(); err != nil {
		return err
	}

	if w.encoder.kind == kindPub {
		return w.publish(batch, i, j)
	}

	ctx, cancel := w.life.Limit(ctx)
	defer cancel()
	var failed connectors.RowsError
	next, err := w.push(ctx, batch, i, j, &failed)
	failed.Rows = slices.DeleteFunc(failed.Rows, func(bad connectors.RowError) bool { return bad.Index >= next })
	for ; next < j; next++ {
		failed.Add(next, err)
	}

	return failed.Result(j - i)
}

// push spreads messages [i, j) over the peers. After an error, next is the first message that no peer
// can have. Those before it must not be repeated. It adds bad messages to failed.
func (w *writer) push(ctx context.Context, batch *message.Batch, i, j int, failed *connectors.RowsError) (next int, err error) {
	share := 0 // of each peer
	for i < j {
		peer, peers, err := w.socket.nextPeer(ctx)
		if err != nil {
			return i, err
		}

		if share == 0 {
			share = (j - i + peers - 1) / peers
		}

		end := min(i+share, j)
		w.frames, w.ends = w.frames[:0], w.ends[:0]
		for m := i; m < end; m++ {
			if w.frames, err = w.encoder.appendMessage(w.frames, batch, m); err != nil {
				failed.Add(m, err)
			}

			w.ends = append(w.ends, len(w.frames))
		}

		if sent, err := w.sendTo(ctx, peer); err != nil {
			whole, _ := slices.BinarySearch(w.ends, sent+1)
			return i + whole, err
		}

		i = end
	}

	return j, nil
}

// sendTo waits until the peer has room, unless the context ends. It returns how many bytes it has sent.
func (w *writer) sendTo(ctx context.Context, to *peer) (sent int, err error) {
	defer context.AfterFunc(ctx, func() { _ = to.Close() })()
	warning := time.AfterFunc(stallTimeout, func() {
		w.socket.log.Warn("zeromq: waiting for the peer: its queue is full, or the network is slow (check that the peer reads its messages)", "url", w.socket.config.URL, "peer", to.RemoteAddr())
	})
	defer warning.Stop()

	sent, err = to.sendWithin(w.frames, 0)
	switch {
	case err == nil:
		return sent, nil
	case ctx.Err() != nil:
		return sent, context.Cause(ctx)
	}

	return sent, w.socket.wrapError("write to", err)
}

// publish sends messages to their subscribers. Neighbors with the same topic travel together.
func (w *writer) publish(batch *message.Batch, i, j int) error {
	var failed connectors.RowsError
	var pending string // what subscribers choose the frames by
	w.frames = w.frames[:0]

	for m := i; m < j; m++ {
		start := len(w.frames)
		var err error
		if w.frames, err = w.encoder.appendMessage(w.frames, batch, m); err != nil {
			failed.Add(m, err)
			continue
		}

		// Without a topic, subscribers choose by the beginning of each message.
		topic := w.encoder.topic
		if !w.encoder.hasTopic() {
			topic = string(frameBody(w.frames[start:]))
		}

		if topic != pending {
			w.broadcast(pending, w.frames[:start])
			w.frames, pending = append(w.frames[:0], w.frames[start:]...), topic
		}
	}

	w.broadcast(pending, w.frames)
	return cmp.Or(w.life.Err(), failed.AsError())
}

// broadcast sends frames to the subscribers of a topic. One that reads nothing is disconnected, so that
// the others get the next messages.
func (w *writer) broadcast(topic string, frames []byte) {
	if len(frames) == 0 {
		return
	}

	for _, subscriber := range w.socket.subscribers(topic) {
		if err := subscriber.send(frames); err != nil {
			w.socket.log.Warn("zeromq: a subscriber was disconnected and misses messages", logging.Loss, "url", w.socket.config.URL, "peer", subscriber.RemoteAddr(), "error", err)
		}
	}
}

// requester is a connectors.ReplyWriter.
type requester struct {
	*writer
	requests *batches.Requests
}

// Write implements connectors.PlainWriter.
func (w *requester) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	return w.WriteReply(ctx, batch, i, j, nil)
}

// WriteReply implements connectors.ReplyWriter. replies may be nil.
func (w *requester) WriteReply(ctx context.Context, batch *message.Batch, i, j int, replies *message.Batch) error {
	ctx, cancel := w.life.Limit(ctx)
	defer cancel()
	return w.requests.Write(batch, i, j, replies, func(m int, replies *message.Batch) error {
		if err := w.gate(); err != nil {
			return err
		}

		answer, err := w.request(ctx, batch, m)
		if err != nil || answer == nil || replies == nil {
			return err
		}

		record := batch.Msg(m)
		replies.Append(answer.payload, record.Ordinal, record.Next)
		for _, pair := range answer.metadata {
			replies.AddMeta(pair.Name, []byte(pair.Value))
		}

		return nil
	})
}

var errNoAnswer = errors.New("no answer within request_timeout_ms")

// request returns the answer to message i, or nil if it is empty.
func (w *requester) request(ctx context.Context, batch *message.Batch, i int) (*received, error) {
	request, err := w.encoder.appendMessage(w.frames[:0], batch, i)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeoutCause(ctx, w.socket.config.RequestTimeout, errNoAnswer)
	defer cancel()
	frames, err := w.exchange(ctx, request)
	switch {
	case errors.Is(err, errNoAnswer):
		return nil, w.socket.wrapError("request to", err)
	case err != nil:
		return nil, err
	}

	return decodeAnswer(frames[len(frames)-1])
}

// exchange sends a request and returns the frames of its answer.
func (w *requester) exchange(ctx context.Context, request []byte) ([][]byte, error) {
	to, _, err := w.socket.nextPeer(ctx)
	if err != nil {
		return nil, err
	}

	to.asking.Lock()
	defer to.asking.Unlock()
	w.frames = request
	if _, err := w.sendTo(ctx, to); err != nil {
		return nil, err
	}

	select {
	case frames, ok := <-to.answers:
		if !ok {
			return nil, w.socket.wrapError("request to", errors.New("the connection was lost before the answer"))
		}

		return frames, nil
	case <-ctx.Done():
		_ = to.Close() // so that a late answer isn't matched to the next request
		return nil, context.Cause(ctx)
	}
}

// decodeAnswer reads the array that mq-bridge sends. All other services answer with a payload.
func decodeAnswer(body []byte) (*received, error) {
	messages, ok := decodeEnvelopes(body)
	switch {
	case !ok:
		return &received{payload: body}, nil
	case len(messages) == 0:
		return nil, nil
	}

	for _, pair := range messages[0].metadata {
		if pair.Name != statusKey {
			continue
		}

		if err := statusError(pair.Value, messages[0].payload); err != nil {
			return nil, err
		}
	}

	return &messages[0], nil
}

// statusError returns nil if a status is a success. The values are those of HTTP.
func statusError(status string, reason []byte) error {
	code, _ := strconv.Atoi(status)
	if code >= http.StatusOK && code < http.StatusBadRequest {
		return nil
	}

	err := fmt.Errorf("the service refused it: %.20s %.500s", status, reason)
	switch code {
	case http.StatusUnauthorized, http.StatusRequestTimeout, http.StatusTooManyRequests,
		http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout, http.StatusInsufficientStorage:
		return connectors.Unavailable(err, 0)
	case http.StatusForbidden, http.StatusNotFound:
		return batches.Doubtful(&connectors.Error{Class: connectors.ClassData, Err: err})
	}

	switch code / 100 {
	case 4:
		return &connectors.Error{Class: connectors.ClassData, Err: err}
	case 5:
		return batches.Doubtful(&connectors.Error{Class: connectors.ClassRetryable, Err: err})
	}

	return connectors.Unavailable(err, 0)
}
