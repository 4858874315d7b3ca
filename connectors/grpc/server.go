package grpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/connectors/internal/handlers"
	"github.com/mqbridge/mqb/connectors/listen"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/flow/memshare"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

// Settings that aren't configurable.
const (
	answerTimeout  = 30 * time.Second
	headerTimeout  = 10 * time.Second
	maxConnections = 10000
	// maxPending is how many messages of a stream may wait for their acknowledgement.
	maxPending = 1000
	// gatherTimeout is the total time that a batch waits for messages that have begun to arrive.
	gatherTimeout = 10 * time.Millisecond
)

// serverSource gets messages from clients.
type serverSource struct {
	config       *Config
	node         string
	endpoint     listen.Endpoint // without path and log
	releasePaths func()
	bodies       listen.BodyReader
	tokens       listen.Tokens
}

func newServerSource(c *Config, site connectors.Site) (connectors.Source, error) {
	address, _, err := listen.ParseAddress(c.URL)
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: grpc: url: %w", site.Spec.Name, err), "")
	}

	budget := site.Env.Budget
	if budget == nil {
		budget = message.NewBudget(message.DefaultBudget)
	}

	endpoint := listen.Endpoint{
		Address: address, Method: http.MethodPost, Route: site.Spec.Name, Access: site.Spec.Access, Wait: c.answerTimeout(),
		Settings: listen.Settings{TLS: c.TLS, HeaderTimeout: headerTimeout, MaxConnections: maxConnections}, Scope: site.Env.Scope,
	}
	return &serverSource{
		config: c, node: site.Env.Node, endpoint: endpoint, releasePaths: listen.Reserve(endpoint, c.servedPaths()...),
		bodies: listen.BodyReader{Budget: budget.For(memshare.BodiesOf(site.Spec.Name)), Limit: int64(c.MaxDecoding)}, tokens: listen.NewTokens(c.tokens()...),
	}, nil
}

// servedPaths returns the paths that clients call.
func (c *Config) servedPaths() []string {
	if c.callsMethod() {
		return []string{c.methodPath()}
	}

	return []string{publishPath, publishBatchPath}
}

// answerTimeout returns the longest time for a message of a client.
func (c *Config) answerTimeout() time.Duration {
	return cmp.Or(c.requestTimeout(), answerTimeout)
}

// Partitions implements connectors.Source. Each node listens.
func (s *serverSource) Partitions(context.Context) ([]connectors.Partition, error) {
	return []connectors.Partition{{ID: s.node, Node: s.node, PartSource: "grpc-" + s.node}}, nil
}

// Identify implements connectors.Source.
func (s *serverSource) Identify(context.Context, connectors.Partition, string) (string, error) {
	return "", nil
}

// Check implements connectors.Source. It doesn't open the address, since the route may be running.
func (s *serverSource) Check(context.Context) error {
	if _, err := s.servedMethod(); err != nil {
		return err
	}

	if !s.config.TLS.Given() {
		return nil
	}

	if _, err := s.config.TLS.Server(s.endpoint.Access); err != nil {
		return connectors.Permanent(fmt.Errorf("route %s: grpc: %w", s.endpoint.Route, err), "")
	}

	return nil
}

// servedMethod returns the method to serve, or nil for the Bridge protocol.
func (s *serverSource) servedMethod() (*method, error) {
	if !s.config.callsMethod() {
		return nil, nil
	}

	served, err := s.config.describedMethod(s.endpoint.Access)
	if err != nil {
		return nil, fmt.Errorf("route %s: grpc: %w", s.endpoint.Route, err)
	}

	if served.IsStreamingClient() || served.IsStreamingServer() {
		return nil, connectors.Permanent(fmt.Errorf("route %s: grpc: %s is a stream, and a route can only serve a unary method", s.endpoint.Route, served.path), "choose another method")
	}

	return served, nil
}

// Close implements connectors.Source. The address stays open for the next run.
func (s *serverSource) Close() error {
	s.releasePaths()
	return nil
}

// Open implements connectors.Source.
func (s *serverSource) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	served, err := s.servedMethod()
	if err != nil {
		return nil, err
	}

	q := &server{serverSource: s, claim: claim, method: served, arrived: make(chan *call), life: wait.NewLifetime()}
	byPath := map[string]listen.Handler{publishPath: q.serveUnary, publishBatchPath: q.serveStream}
	if served != nil {
		byPath = map[string]listen.Handler{served.path: q.serveUnary}
	}

	for path, handler := range byPath {
		endpoint := s.endpoint
		endpoint.Path, endpoint.Log = path, claim.Log
		attachment, err := listen.Attach(endpoint, handlers.Supervise(ctx, handler))
		if err != nil {
			_ = q.Close()
			return nil, err
		}

		q.attachments = append(q.attachments, attachment)
	}

	return delivery.NewCallReader(claim, q, s.config.answerTimeout())
}

// server is a delivery.CallQueue of the messages that clients send to a run.
type server struct {
	*serverSource
	claim       connectors.Claim
	method      *method // nil for the Bridge protocol
	attachments []*listen.Attachment
	arrived     chan *call // a call is passed on only when the run wants it, so an ending run loses none
	life        wait.Lifetime

	// Receive owns these. One goroutine calls it, so they need no lock.
	expectsMore bool             // the last call was followed by another
	batchDue    <-chan time.Time // nil until the current batch has had to wait
}

// call is a message whose sender waits for an answer.
type call struct {
	delivery.Message[*call]
	lease message.Lease
	// isFollowed means that the next message of the same stream has begun to arrive.
	isFollowed bool

	// The run sets these before done is closed.
	answer   []byte // encoded; nil if there is none
	problem  error  // of the answer
	refused  bool
	returned bool
	done     chan struct{}
}

var (
	// errNextRun passes a message on to the next run.
	errNextRun = errors.New("not taken")
	// errReturned means that the run ended before the message was written.
	errReturned = errors.New("the run ended")
)

// newCall decodes a message.
func (s *server) newCall(data []byte) (c *call, err error) {
	c = &call{done: make(chan struct{})}
	c.Tag = c
	if s.method != nil {
		c.Payload, err = s.method.decode(s.method.Input(), data)
		c.Metadata = []delivery.Pair{{Name: topicKey, Value: s.method.path}}
		return c, err
	}

	decoded, err := decodeMessage(data)
	c.Payload, c.ID, c.Metadata = decoded.payload, decoded.id, decoded.metadata
	return c, err
}

// hand passes a message to the run.
func (s *server) hand(ctx context.Context, c *call) error {
	if s.life.Err() != nil {
		return errNextRun
	}

	select {
	case s.arrived <- c:
		return nil
	case <-s.life.Done():
		return errNextRun
	case <-ctx.Done():
		return ctx.Err()
	}
}

// await waits until a message is done.
func (c *call) await(ctx context.Context) error {
	if err := wait.For(ctx, c.done); err != nil {
		return err
	}

	if c.returned {
		return errReturned
	}

	return c.problem
}

// serveUnary is the listen.Handler of a method with one request.
func (s *server) serveUnary(w http.ResponseWriter, r *http.Request) bool {
	x, ok := s.accept(w, r)
	if !ok {
		return true
	}

	ctx, cancel := context.WithTimeout(r.Context(), s.config.answerTimeout())
	defer cancel()
	deadline, _ := ctx.Deadline()
	_ = x.control.SetReadDeadline(deadline)
	var lease message.Lease
	data, err := x.receive(&lease)
	if err != nil {
		lease.Release()
		x.fail(err)
		return true
	}

	listen.Received(r)
	c, err := s.newCall(data)
	if err != nil {
		lease.Release()
		x.end(codes.InvalidArgument, "the message does not fit its description")
		return true
	}

	c.lease = lease
	if s.method == nil && s.refuseTopic(c) {
		c.lease.Release()
		x.send(c.response())
		x.end(codes.OK, "")
		return true
	}

	if err = s.hand(ctx, c); err != nil {
		c.lease.Release()
	} else {
		err = c.await(ctx)
	}

	switch {
	case errors.Is(err, errNextRun):
		x.unread(data)
		return false
	case errors.Is(err, errReturned):
		x.end(codes.Unavailable, "the route is not running, try again")
	case errors.Is(err, context.DeadlineExceeded):
		x.end(codes.DeadlineExceeded, "no answer in time")
	case err != nil:
		s.claim.Log.Warn("the answer of the route could not be sent", "method", r.URL.Path, "error", err)
		x.end(codes.Internal, "the route has no answer that fits the method")
	case s.method == nil:
		x.send(c.response())
		x.end(codes.OK, "")
	case c.refused:
		x.end(codes.InvalidArgument, "the message was refused")
	default:
		x.send(c.answer)
		x.end(codes.OK, "")
	}

	return true
}

// refuseTopic reports whether a message's topic differs from the route's.
func (s *server) refuseTopic(c *call) bool {
	topic := defaultTopic
	for _, pair := range c.Metadata {
		if pair.Name == topicKey {
			topic = pair.Value
		}
	}

	if s.config.Topic == "" || s.config.Topic == topic {
		return false
	}

	c.answer = appendField(nil, 11, acknowledgement{id: c.ID, status: statusNack, reason: "no route takes the topic " + topic}.append(nil))
	return true
}

// response returns the PublishResponse of a message that is done.
func (c *call) response() []byte {
	ack := acknowledgement{id: c.ID}
	switch {
	case c.returned:
		ack.status, ack.reason = statusRequeue, "the route is not running, try again"
	case c.refused:
		ack.status, ack.reason = statusNack, "the message was refused"
		return appendField(nil, 11, appendPair(ack.append(nil), 4, []byte(refusedKey), []byte("true")))
	case c.answer != nil:
		return c.answer
	}

	return appendField(nil, 11, ack.append(nil))
}

// serveStream is the listen.Handler of PublishBatch. It answers each message in the order in which
// they came.
func (s *server) serveStream(w http.ResponseWriter, r *http.Request) bool {
	x, ok := s.accept(w, r)
	if !ok {
		return true
	}

	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	body := x.bufferedBody()
	pending := make(chan *call, maxPending)
	answered := make(chan error, 1)
	giveUp := func() {
		cancel()
		_ = body.Close() // ends receiveAll
	}

	go func() {
		defer panics.Recover(func(bug error) { giveUp(); answered <- bug })

		answered <- s.answerAll(ctx, pending, x, giveUp)
	}()
	data, err := s.receiveAll(ctx, x, pending)
	close(pending)
	failed := <-answered
	panics.Continue(failed)

	switch {
	case failed != nil:
		x.end(codes.DeadlineExceeded, "no answer in time")
	case errors.Is(err, errNextRun):
		x.unread(data)
		return false
	case errors.Is(err, io.EOF):
		x.end(codes.OK, "")
	default:
		x.fail(err)
	}

	return true
}

// receiveAll passes on the messages of a stream. With errNextRun, it returns the message that the run
// did not take.
func (s *server) receiveAll(ctx context.Context, x *exchange, pending chan<- *call) ([]byte, error) {
	body := x.bufferedBody()
	for {
		var lease message.Lease
		data, err := x.receive(&lease)
		if err != nil {
			lease.Release()
			return nil, err
		}

		c, err := s.newCall(data)
		if err != nil {
			lease.Release()
			return nil, err
		}

		c.lease = lease
		c.isFollowed = body.rest.Buffered() > 0 && len(pending) < cap(pending)
		if s.refuseTopic(c) {
			s.finish(c)
		} else if err := s.hand(ctx, c); err != nil {
			c.lease.Release()
			return data, err
		}

		if err := wait.Send(ctx, pending, c); err != nil {
			return nil, err
		}
	}
}

// answerAll sends the answers to the messages of a stream. If one takes too long, it calls giveUp.
func (s *server) answerAll(ctx context.Context, pending <-chan *call, x *exchange, giveUp func()) error {
	var failed error
	for c := range pending {
		if failed != nil {
			continue
		}

		limited, cancel := context.WithTimeout(ctx, s.config.answerTimeout())
		failed = c.await(limited)
		cancel()
		if errors.Is(failed, errReturned) {
			failed = nil
		}

		if failed != nil {
			giveUp()
			continue
		}

		x.send(c.response())
		if len(pending) == 0 {
			x.flush()
		}
	}

	return failed
}

// Receive implements delivery.Queue. A stream decodes its next message only after the run has taken the
// previous one. Without a short wait for it, each message of a stream would be a batch of its own.
func (s *server) Receive(ctx context.Context, wait bool) (*delivery.Message[*call], error) {
	var c *call
	switch {
	case wait:
		select {
		case c = <-s.arrived:
			s.batchDue = nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	case s.expectsMore:
		if s.batchDue == nil {
			s.batchDue = time.After(gatherTimeout)
		}

		select {
		case c = <-s.arrived:
		case <-s.batchDue:
		}
	default:
		select {
		case c = <-s.arrived:
		default:
		}
	}

	s.expectsMore = c != nil && c.isFollowed
	if c == nil {
		return nil, nil
	}

	return &c.Message, nil
}

// Answer implements delivery.Caller. A caller takes only the first answer.
func (s *server) Answer(c *call, replies *message.Batch, i int) {
	switch {
	case c.answer != nil || c.problem != nil:
	case s.method == nil:
		c.answer = appendField(nil, 10, appendMessage(nil, replies, i, c.ID, ""))
	default:
		c.answer, c.problem = s.method.encode(s.method.Output(), replies.Payload(i))
	}
}

// Refuse implements delivery.CallQueue. The reason may contain names of internal systems, so it is
// only logged.
func (s *server) Refuse(c *call, err error) {
	s.claim.Log.Warn("message refused", "error", err)
	c.refused = true
}

// Acknowledge implements delivery.Queue.
func (s *server) Acknowledge(_ context.Context, calls []*call) error {
	for _, c := range calls {
		s.finish(c)
	}

	return nil
}

// Return implements delivery.CallQueue.
func (s *server) Return(c *call) {
	c.returned = true
	s.finish(c)
}

func (s *server) finish(c *call) {
	c.lease.Release()
	c.Payload, c.Metadata = nil, nil // the answer may wait for a slow client
	close(c.done)
}

// Waiting implements delivery.Queue. Waiting clients don't count, because nothing has been read from them.
func (s *server) Waiting() int64 { return 0 }

// Close implements delivery.Queue.
func (s *server) Close() error {
	s.life.End()
	for _, attachment := range s.attachments {
		attachment.Detach()
	}

	return nil
}
