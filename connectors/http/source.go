package http

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/textproto"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/handlers"
	"github.com/mqbridge/mqb/connectors/listen"
	"github.com/mqbridge/mqb/internal/flow/memshare"
	"github.com/mqbridge/mqb/message"
)

// batchBytes is how much of the memory budget one batch uses.
const batchBytes = 256 << 10

type source struct {
	config       *Config
	node         string
	endpoint     listen.Endpoint // without its log
	releasePaths func()
	headers      http.Header
	idHeader     string
	bodies       listen.BodyReader
	slots        chan struct{} // one for each request that is processed directly

	tokens   listen.Tokens
	verifier *verifier // nil without signature
	// credentials are the headers that tokens and verifier check. They don't become metadata.
	credentials []string
}

func newSource(c *Config, site connectors.Site) (connectors.Source, error) {
	address, path, err := listen.ParseAddress(c.URL)
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: http: url: %w", site.Spec.Name, err), "")
	}

	if c.Path != "" {
		path = "/" + strings.TrimPrefix(c.Path, "/")
	}

	if path == "/" && c.Path == "" {
		path = ""
	}

	verifier, err := newVerifier(c.Signature)
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: http: %w", site.Spec.Name, err), "")
	}

	var credentials []string
	if verifier != nil {
		credentials = append(credentials, verifier.headers...)
	}

	if len(c.BearerToken) > 0 {
		credentials = append(credentials, "Authorization")
	}

	budget := site.Env.Budget
	if budget == nil {
		budget = message.NewBudget(message.DefaultBudget)
	}

	endpoint := listen.Endpoint{
		Address: address, Path: path, Method: c.Method, Route: site.Spec.Name, Access: site.Spec.Access, Wait: c.RequestTimeout,
		Settings: listen.Settings{TLS: c.TLS, HeaderTimeout: c.HeaderTimeout, MaxConnections: c.MaxConnections}, Scope: site.Env.Scope,
	}
	return &source{
		config: c, node: site.Env.Node, endpoint: endpoint, releasePaths: listen.Reserve(endpoint, path),
		headers:  c.headers(),
		idHeader: textproto.CanonicalMIMEHeaderKey(c.MessageIDHeader),
		bodies:   listen.BodyReader{Budget: budget.For(memshare.BodiesOf(site.Spec.Name)), Limit: min(int64(c.MaxBodyBytes), int64(site.Spec.MaxRecordBytes))},
		slots:    make(chan struct{}, c.ConcurrencyLimit),
		tokens:   listen.NewTokens(c.BearerToken...), verifier: verifier, credentials: credentials,
	}, nil
}

// Partitions implements connectors.Source. Each node listens.
func (s *source) Partitions(context.Context) ([]connectors.Partition, error) {
	return []connectors.Partition{{ID: s.node, Node: s.node, PartSource: "http-" + s.node}}, nil
}

// Identify implements connectors.Source.
func (s *source) Identify(context.Context, connectors.Partition, string) (string, error) {
	return "", nil
}

// Check implements connectors.Source. It doesn't open the address, since the route may be running.
func (s *source) Check(context.Context) error {
	if !s.config.TLS.Given() {
		return nil
	}

	if _, err := s.config.TLS.Server(s.endpoint.Access); err != nil {
		return connectors.Permanent(fmt.Errorf("route %s: http: %w", s.endpoint.Route, err), "")
	}

	return nil
}

// Close implements connectors.Source. The address stays open for the next run.
func (s *source) Close() error {
	s.releasePaths()
	return nil
}

// Open implements connectors.Source. Clients wait until the first Read or Serve.
func (s *source) Open(_ context.Context, claim connectors.Claim) (connectors.Reader, error) {
	first, end, err := message.RunNumbers(claim.Epoch)
	if err != nil {
		return nil, connectors.Permanent(err, "")
	}

	endpoint := s.endpoint
	endpoint.Log = claim.Log
	if err := listen.Open(endpoint); err != nil {
		return nil, err
	}

	r := &reader{
		source: s, claim: claim, endpoint: endpoint, pool: message.NewPool(claim.Budget, batchBytes),
		arrivals: make(chan *call), first: first, next: first, end: end, calls: listen.NewCalls(),
		usedUp: make(chan struct{}), ended: make(chan struct{}),
	}
	r.direct.Store(first)
	return r, nil
}

var (
	errNumbersUsed = &connectors.Error{Class: connectors.ClassRetryable, Err: errors.New("this run has used all of its record numbers; the next run continues")}
	// errReturned tells a client that its run ended before the message was written.
	errReturned = errors.New("the run ended")
	// errNextRun passes a request on to the next run.
	errNextRun = errors.New("not taken")
)

// reader is a connectors.CallServer. Requests either pass the route on their own goroutines
// (Serve), or wait until their records are settled (Read).
type reader struct {
	source     *source
	claim      connectors.Claim
	endpoint   listen.Endpoint
	attachment *listen.Attachment
	ended      chan struct{} // closed by Close
	endOnce    sync.Once

	// Used by Serve.
	handle     connectors.CallHandler
	calls      *listen.Calls
	direct     atomic.Int64 // the next record number
	usedUp     chan struct{}
	usedUpOnce sync.Once

	// Used by Read. A request is passed on only when Read wants it, so an ending run loses none.
	arrivals  chan *call
	pool      *message.Pool
	next, end int64

	mu      sync.Mutex
	pending []*call // unsettled calls, starting at number first
	first   int64
}

func (r *reader) attach(ctx context.Context) (err error) {
	if r.attachment == nil {
		r.attachment, err = listen.Attach(r.endpoint, handlers.Supervise(ctx, r.serveHTTP))
	}

	return err
}

// Serve implements connectors.CallServer.
func (r *reader) Serve(ctx context.Context, handle connectors.CallHandler) error {
	r.handle = handle
	if err := r.attach(ctx); err != nil {
		return err
	}

	err := error(errNumbersUsed)
	select {
	case <-ctx.Done():
		err = ctx.Err()
	case <-r.ended:
		err = context.Canceled
	case <-r.usedUp:
	}

	r.calls.Finish()
	return err
}

// nextNumber returns the number of a record that is processed directly, or false if this run has
// used all of them.
func (r *reader) nextNumber() (int64, bool) {
	number := r.direct.Add(1) - 1
	if number >= r.end {
		r.usedUpOnce.Do(func() { close(r.usedUp) })
		return 0, false
	}

	return number, true
}

// Read implements connectors.Reader. It takes all requests that wait.
func (r *reader) Read(ctx context.Context) (*message.Batch, error) {
	if err := r.attach(ctx); err != nil {
		return nil, err
	}

	if r.next >= r.end {
		return nil, errNumbersUsed
	}

	var first *call
	select {
	case first = <-r.arrivals:
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-r.ended:
		return nil, context.Canceled
	}

	batch, err := r.pool.Get(ctx)
	if err != nil {
		first.done <- errNextRun
		return nil, err
	}

	batch.From, batch.Positions = positionAt(r.next), r
	r.mu.Lock()
	defer r.mu.Unlock()
	r.take(batch, first)
	for batch.Len() < r.claim.Spec.BatchSize && batch.Bytes() < batchBytes && r.next < r.end {
		select {
		case c := <-r.arrivals:
			r.take(batch, c)
			continue
		default:
		}

		break
	}

	batch.Read, batch.End = batch.Len(), positionAt(r.next)
	return batch, nil
}

func (r *reader) take(batch *message.Batch, c *call) {
	record := c.request.Msg(0)
	record.Ordinal, record.Next = r.next, r.next+1
	r.next++
	batch.AppendFrom(c.request, 0)
	if c.lease.Bytes() > 0 {
		c.request.Arena, c.compressed = nil, nil // the batch has the body now
		c.lease.Release()
	}

	r.pending = append(r.pending, c)
}

// After implements message.Positioner.
func (r *reader) After(m *message.Message) message.Position { return positionAt(m.Next) }

func positionAt(number int64) message.Position {
	return message.Position{Sort: message.SortKey(number)}
}

// Answer implements connectors.CallReader.
func (r *reader) Answer(replies *message.Batch) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range replies.Len() {
		if c := r.pendingCall(replies.Msg(i).Ordinal); c != nil {
			c.replies.AppendFrom(replies, i)
		}
	}
}

// Refuse implements connectors.CallReader.
func (r *reader) Refuse(ordinal int64, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if c := r.pendingCall(ordinal); c != nil {
		c.refused = &connectors.RowsError{Rows: []connectors.RowError{{Err: err}}}
	}
}

func (r *reader) pendingCall(ordinal int64) *call {
	if at := ordinal - r.first; at >= 0 && at < int64(len(r.pending)) {
		return r.pending[at]
	}

	return nil
}

// Settle implements connectors.Reader. It answers the clients.
func (r *reader) Settle(_ context.Context, position message.Position) error {
	number, ok := position.Number()
	if !ok {
		return nil
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	n := min(max(number-r.first, 0), int64(len(r.pending)))
	for i, c := range r.pending[:n] {
		r.pending[i] = nil
		c.done <- c.refused
	}

	r.pending = r.pending[n:]
	r.first += n
	return nil
}

// Lag implements connectors.Reader. Waiting clients don't count, because nothing has been read from them.
func (r *reader) Lag() int64 { return 0 }

// Close implements connectors.Reader.
func (r *reader) Close() error {
	r.endOnce.Do(func() { close(r.ended) })
	if r.attachment != nil {
		r.attachment.Detach()
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.pending {
		c.done <- errReturned
	}

	r.pending = nil
	return nil
}
