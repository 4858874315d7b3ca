package grpc

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

// clientSource reads what a server sends.
type clientSource struct{ *client }

// Partitions implements connectors.Source. A server sends the same messages to every client.
func (s *clientSource) Partitions(context.Context) ([]connectors.Partition, error) {
	name := s.config.Topic
	if s.config.callsMethod() {
		name = s.config.ServiceName + "/" + s.config.MethodName
	}

	name = cmp.Or(name, defaultTopic)
	return []connectors.Partition{{ID: name, PartSource: name}}, nil
}

// Identify implements connectors.Source.
func (s *clientSource) Identify(context.Context, connectors.Partition, string) (string, error) {
	return "", nil
}

// Connect implements connectors.Connector.
func (s *clientSource) Connect(ctx context.Context) error { return s.connect(ctx) }

// Check implements connectors.Source. It begins no stream.
func (s *clientSource) Check(ctx context.Context) error {
	if err := s.connect(ctx); err != nil || !s.config.callsMethod() {
		return err
	}

	_, _, err := s.request(ctx)
	return err
}

// Close implements connectors.Source.
func (s *clientSource) Close() error { return s.conn.Close() }

// Open implements connectors.Source.
func (s *clientSource) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	s.config.TLS.WarnInsecure(claim.Log, "grpc")
	if !s.config.callsMethod() {
		return s.subscribe(claim)
	}

	method, request, err := s.request(ctx)
	if err != nil {
		return nil, err
	}

	q := &responses{method: method, identity: message.Identity(method.path)}
	q.stream = s.openStream(method.path, request)
	if !method.IsStreamingServer() {
		limit := newDeadline(s.config.callTimeout(), func() { q.cancel(errNoAnswer) })
		defer limit.stop()

		// With exit_on_empty, a slow response must not be mistaken for the end of the input.
		if err := q.awaitEnd(ctx); err != nil {
			_ = q.Close()
			return nil, err
		}
	}

	return delivery.NewReader(claim, q)
}

// request returns the method to call, with its encoded request.
func (s *clientSource) request(ctx context.Context) (*method, []byte, error) {
	method, err := s.method(ctx)
	if err != nil {
		return nil, nil, err
	}

	if method.IsStreamingClient() {
		return nil, nil, connectors.Permanent(fmt.Errorf("route %s: grpc: %s wants a stream of requests, so it can't be an input", s.spec.Name, method.path), "use it as an output")
	}

	text := []byte("{}")
	if s.config.Request != nil {
		if text, err = json.Marshal(s.config.Request); err != nil {
			return nil, nil, connectors.Permanent(fmt.Errorf("route %s: grpc: request: %w", s.spec.Name, err), "")
		}
	}

	request, err := method.encode(method.Input(), text)
	if err != nil {
		return nil, nil, connectors.Permanent(fmt.Errorf("route %s: grpc: request: %w", s.spec.Name, err), "")
	}

	return method, request, nil
}

// readAhead is how many bytes of a stream may wait for the route.
const readAhead = 1 << 20

// stream receives the messages of one call.
type stream struct {
	*client
	path    string
	arrived chan []byte
	space   *semaphore.Weighted // of readAhead
	ended   chan struct{}
	err     error // why the call ended; valid after ended
	failed  error // of a message that can't be read; it is sticky, so that the message is never skipped
	cancel  context.CancelCauseFunc
}

// openStream begins a call, which ends with Close. A unary method is a stream of one message.
func (c *client) openStream(path string, request []byte) *stream {
	s := &stream{client: c, path: path, arrived: make(chan []byte, 1000), space: semaphore.NewWeighted(readAhead), ended: make(chan struct{})}
	ctx, cancel := context.WithCancelCause(c.withHeader(context.Background()))
	s.cancel = cancel
	go func() {
		defer close(s.ended)
		defer cancel(nil)
		ctx, stop := limited(ctx, c.config.OverallTimeout, errOverall)
		defer stop()
		s.err = panics.Guard(func() error { return s.receiveAll(ctx, request) })()
	}()
	return s
}

func (s *stream) receiveAll(ctx context.Context, request []byte) error {
	timer := newDeadline(s.config.requestTimeout(), func() { s.cancel(errNoAnswer) })
	defer timer.stop()
	call, err := s.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, s.path)
	if err == nil {
		_ = call.SendMsg(request) // RecvMsg returns its error
		_ = call.CloseSend()
		_, err = call.Header()
	}

	if err != nil {
		return s.callError(ctx, s.path, err)
	}

	timer.stop()
	idle := newDeadline(s.config.IdleTimeout, func() { s.cancel(errIdle) })
	defer idle.stop()
	for {
		var data []byte
		idle.start()
		err := call.RecvMsg(&data)
		idle.stop()
		if errors.Is(err, io.EOF) {
			return connectors.ErrEndOfInput
		}

		if err != nil {
			return s.callError(ctx, s.path, err)
		}

		if err := s.space.Acquire(ctx, cost(data)); err != nil {
			return s.callError(ctx, s.path, err)
		}

		select {
		case s.arrived <- data:
		case <-ctx.Done():
			return s.callError(ctx, s.path, ctx.Err())
		}
	}
}

func cost(data []byte) int64 { return min(int64(len(data)), readAhead) }

// next returns the next message, or nil if none has arrived. With wait, it waits for one.
func (s *stream) next(ctx context.Context, wait bool) ([]byte, error) {
	select {
	case data := <-s.arrived:
		s.space.Release(cost(data))
		return data, nil
	default:
	}

	if !wait {
		return nil, nil
	}

	select {
	case data := <-s.arrived:
		s.space.Release(cost(data))
		return data, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-s.ended:
	}

	select {
	case data := <-s.arrived: // it came before the end
		s.space.Release(cost(data))
		return data, nil
	default:
		return nil, s.err
	}
}

// awaitEnd waits until the call has ended without an error.
func (s *stream) awaitEnd(ctx context.Context) error {
	if err := wait.For(ctx, s.ended); err != nil {
		return err
	}

	if errors.Is(s.err, connectors.ErrEndOfInput) {
		return nil
	}

	return s.err
}

// IsEmpty implements delivery.Ender.
func (s *stream) IsEmpty() bool {
	return s.failed == nil && wait.IsClosed(s.ended) && len(s.arrived) == 0 && errors.Is(s.err, connectors.ErrEndOfInput)
}

// Waiting implements delivery.Queue.
func (s *stream) Waiting() int64 { return int64(len(s.arrived)) }

// Close implements delivery.Queue.
func (s *stream) Close() error {
	s.cancel(nil)
	<-s.ended
	return nil
}

// deadline calls a function when something takes too long.
type deadline struct {
	limit time.Duration
	timer *time.Timer // nil without a limit
}

func newDeadline(limit time.Duration, expired func()) *deadline {
	if limit == 0 {
		return &deadline{}
	}

	return &deadline{limit, time.AfterFunc(limit, expired)}
}

func (d *deadline) start() {
	if d.timer != nil {
		d.timer.Reset(d.limit)
	}
}

func (d *deadline) stop() {
	if d.timer != nil {
		d.timer.Stop()
	}
}

// responses is a delivery.Queue of what a method returns.
type responses struct {
	*stream
	method   *method
	identity message.Identity
	index    int
	message  delivery.Message[struct{}]
}

// Receive implements delivery.Queue.
func (r *responses) Receive(ctx context.Context, wait bool) (*delivery.Message[struct{}], error) {
	if r.failed != nil {
		return nil, r.failed
	}

	data, err := r.next(ctx, wait)
	if data == nil || err != nil {
		return nil, err
	}

	text, err := r.method.decode(r.method.Output(), data)
	if err != nil {
		r.failed = fmt.Errorf("route %s: grpc: response %d of %s: %w", r.spec.Name, r.index, r.path, err)
		return nil, r.failed
	}

	index := strconv.Itoa(r.index)
	id := r.identity.HashText(append([]byte(index+" "), data...))
	r.message = delivery.Message[struct{}]{Payload: text, ID: formatID(id), Metadata: append(r.message.Metadata[:0],
		delivery.Pair{Name: "grpc.service", Value: r.config.ServiceName},
		delivery.Pair{Name: "grpc.method", Value: r.config.MethodName},
		delivery.Pair{Name: "grpc.response_index", Value: index},
		delivery.Pair{Name: "grpc.ack_guarantee", Value: "none"})}
	r.index++
	return &r.message, nil
}

// Acknowledge implements delivery.Queue. A method has no acknowledgements.
func (*responses) Acknowledge(context.Context, []struct{}) error { return nil }

// subscription is a delivery.Queue of the messages of a topic. The tag of a message is its id.
type subscription struct {
	*stream
	claim      connectors.Claim
	consumerID string
	message    delivery.Message[string]
	hasWarned  atomic.Bool
}

func (s *clientSource) subscribe(claim connectors.Claim) (connectors.Reader, error) {
	q := &subscription{claim: claim, consumerID: s.config.ConsumerID}
	if q.consumerID == "" {
		// The next run gets what this one has not acknowledged.
		q.consumerID = formatID(claim.Identity().HashText([]byte("consumer")))
	}

	topic := cmp.Or(s.config.Topic, defaultTopic)
	q.stream = s.openStream(subscribePath, appendText(appendText(nil, 1, topic), 2, q.consumerID))
	return delivery.NewReader(claim, q)
}

// Receive implements delivery.Queue.
func (s *subscription) Receive(ctx context.Context, wait bool) (*delivery.Message[string], error) {
	if s.failed != nil {
		return nil, s.failed
	}

	data, err := s.next(ctx, wait)
	if errors.Is(err, connectors.ErrEndOfInput) {
		// A server does this to a subscriber that is too slow, and continues when it comes back.
		return nil, connectors.Connection(fmt.Errorf("route %s: grpc: %s ended the subscription", s.spec.Name, s.target.Host))
	}

	if data == nil || err != nil {
		return nil, err
	}

	decoded, err := decodeMessage(data)
	if err != nil {
		s.failed = &connectors.Error{Class: connectors.ClassRetryable, Err: fmt.Errorf("route %s: grpc: %s sent something else than a message: %w", s.spec.Name, s.target.Host, err)}
		return nil, s.failed
	}

	s.message = delivery.Message[string]{Tag: decoded.id, Payload: decoded.payload, ID: decoded.id, Metadata: decoded.metadata}
	return &s.message, nil
}

// Acknowledge implements delivery.Queue.
func (s *subscription) Acknowledge(ctx context.Context, ids []string) error {
	var calls panics.Group
	calls.SetLimit(concurrentCalls)
	for _, id := range ids {
		calls.Go(func() error { return s.acknowledge(ctx, id) })
	}

	return calls.Wait()
}

func (s *subscription) acknowledge(ctx context.Context, id string) error {
	ctx, cancel := limited(s.withHeader(ctx), cmp.Or(s.config.requestTimeout(), s.config.connectTimeout()), errNoAnswer)
	defer cancel()
	request := appendPair(acknowledgement{id: id}.append(nil), 4, []byte(consumerIDKey), []byte(s.consumerID))
	var response []byte
	if err := s.conn.Invoke(ctx, acknowledgePath, request, &response); err != nil {
		return s.callError(ctx, acknowledgePath, err)
	}

	accepted, reason := false, ""
	err := readFields(response, func(field protowire.Number, value []byte, number uint64) {
		switch field {
		case 1:
			accepted = number == 1
		case 2:
			reason = string(value)
		}
	})
	if err == nil && !accepted && !s.hasWarned.Swap(true) {
		// The server has restarted, or has forgotten the message to make room for others.
		s.claim.Log.Warn("the server doesn't know a message that it has sent", "reason", reason)
	}

	return err
}
