package websocket

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/coder/websocket"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/connectors/internal/handlers"
	"github.com/mqbridge/mqb/connectors/listen"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/flow/memshare"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

type source struct {
	config       *Config
	node         string
	endpoint     listen.Endpoint
	releasePaths func()
	tokens       listen.Tokens
}

func newSource(config any, site connectors.Site) (connectors.Source, error) {
	c := config.(*Config)
	if c.Connect != "" {
		return &feed{server: server{c, site.Spec}}, nil
	}

	address, path, err := listen.ParseAddress(c.URL)
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: websocket: url: %w", site.Spec.Name, err), "")
	}

	if c.Path != "" {
		path = "/" + strings.TrimPrefix(c.Path, "/")
	}

	endpoint := listen.Endpoint{
		Address: address, Path: path, Method: http.MethodGet, Route: site.Spec.Name, Access: site.Spec.Access, Wait: answerTimeout,
		Settings: listen.Settings{TLS: c.TLS, HeaderTimeout: answerTimeout, MaxConnections: c.MaxConnections}, Scope: site.Env.Scope,
	}
	return &source{
		config: c, node: site.Env.Node, endpoint: endpoint, releasePaths: listen.Reserve(endpoint, path), tokens: listen.NewTokens(c.BearerToken...),
	}, nil
}

// Partitions implements connectors.Source. Each node listens.
func (s *source) Partitions(context.Context) ([]connectors.Partition, error) {
	return []connectors.Partition{{ID: s.node, Node: s.node, PartSource: "websocket-" + s.node}}, nil
}

// Identify implements connectors.Source.
func (s *source) Identify(context.Context, connectors.Partition, string) (string, error) {
	return "", nil
}

// Check implements connectors.Source. It doesn't open the port, since the route may be running. It checks the
// host only if url may have been meant for a feed, because the route may be for another machine.
func (s *source) Check(ctx context.Context) error {
	if !s.config.looksLikeFeed() {
		return nil
	}

	host, _, _ := net.SplitHostPort(s.endpoint.Address)
	socket, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		return connectors.Permanent(fmt.Errorf("route %s: websocket: listen on %s: %w", s.endpoint.Route, s.endpoint.Address, err), connectHint)
	}

	return socket.Close()
}

// Close implements connectors.Source.
func (s *source) Close() error {
	s.releasePaths()
	return nil
}

// Open implements connectors.Source.
func (s *source) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	endpoint := s.endpoint
	endpoint.Log = claim.Log
	q := &clients{
		source: s, log: claim.Log, arrived: make(chan *arrival, s.config.QueueCapacity),
		bodies: listen.BodyReader{Budget: claim.Budget.For(memshare.BodiesOf(claim.Route)), Limit: claim.Spec.MaxRecordBytes},
		life:   wait.NewLifetime(),
	}
	var err error
	if q.attachment, err = listen.Attach(endpoint, handlers.Supervise(ctx, q.serveHTTP)); err != nil {
		return nil, fault.WithHint(err, connectHint)
	}

	return delivery.NewAnswerReader(claim, q)
}

// clients is a delivery.Caller of all connections. They end with the run.
type clients struct {
	*source
	log        *slog.Logger
	attachment *listen.Attachment
	bodies     listen.BodyReader
	arrived    chan *arrival
	last       *arrival // returned by Receive, which releases it at the next call
	life       wait.Lifetime

	mu      sync.Mutex
	serving sync.WaitGroup
}

// arrival is a message with its memory.
type arrival struct {
	delivery.Message[*client]
	lease message.Lease
}

// serveHTTP implements listen.Handler.
func (c *clients) serveHTTP(w http.ResponseWriter, r *http.Request) bool {
	c.mu.Lock()
	if c.life.Err() != nil {
		c.mu.Unlock()
		return false
	}

	c.serving.Add(1)
	c.mu.Unlock()
	defer c.serving.Done()

	if !listen.Authorize(w, r, c.config.BasicAuth) || !c.tokens.Authorize(w, r, c.log) {
		return true
	}

	conn, err := websocket.Accept(serverResponse{w}, r, nil) // refuses pages of other origins
	if err != nil {
		return true // the client has got the reason
	}
	defer conn.CloseNow()

	conn.SetReadLimit(-1) // bodies has the limit
	hangUp := func() { listen.HangUp(r) }
	defer context.AfterFunc(c.life, func() { time.AfterFunc(closeTimeout, hangUp) })()
	connected := newClient(conn, hangUp)
	ctx, cancel := context.WithCancel(context.Background())
	var tasks panics.WaitGroup
	defer tasks.Wait()
	defer cancel()
	tasks.Go(func() {
		defer cancel()
		connected.pingLoop(ctx)
	})
	tasks.Go(func() {
		defer cancel()
		connected.answerLoop(ctx, c.life)
	})
	c.receiveLoop(ctx, connected)
	return true
}

// receiveLoop passes on the messages of a client until the connection ends.
func (c *clients) receiveLoop(ctx context.Context, from *client) {
	for {
		m := &arrival{}
		var err error
		if m.Payload, err = from.receive(ctx, c.bodies, &m.lease); err != nil {
			m.lease.Release()
			return
		}

		m.Tag = from
		select {
		case c.arrived <- m:
		case <-c.life.Done():
			m.lease.Release() // too late; answerLoop closes the connection
		}
	}
}

// Receive implements delivery.Queue.
func (c *clients) Receive(ctx context.Context, wait bool) (*delivery.Message[*client], error) {
	if c.last != nil {
		c.last.lease.Release()
		c.last = nil
	}

	if !wait && len(c.arrived) == 0 {
		return nil, nil
	}

	select {
	case c.last = <-c.arrived:
		return &c.last.Message, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Acknowledge implements delivery.Queue. The protocol has no acknowledgements.
func (c *clients) Acknowledge(context.Context, []*client) error { return nil }

// Answer implements delivery.Caller. It ignores a client that has disconnected.
func (c *clients) Answer(to *client, replies *message.Batch, i int) { to.answer(replies.Payload(i)) }

// Waiting implements delivery.Queue.
func (c *clients) Waiting() int64 { return int64(len(c.arrived)) }

// Close implements delivery.Queue. Clients get the answers that wait for them.
func (c *clients) Close() error {
	c.attachment.Detach()
	c.mu.Lock()
	c.life.End()
	c.mu.Unlock()
	c.serving.Wait()
	return nil
}
