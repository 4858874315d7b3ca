// Package pool lets the routes of a node share a bounded number of connections to each SQL server.
//
// A Client borrows a connection for one transaction or query. Waiting can't deadlock, because of two rules:
//
//   - Whoever has a connection doesn't ask for a second one.
//   - Only inputs may wait for other parts of the node while they have one, such as for memory or a dlq.
//     Together they never get the last connection, so outputs always continue.
//
// pgxpool and database/sql have neither the second rule, nor a bound across logins, nor turns for their users.
package pool

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/flow/bottleneck"
	"github.com/mqbridge/mqb/internal/security/access"
)

// DefaultMax is the bound of a server for which no client sets one.
const DefaultMax = 10

// Defaults of Options.
const (
	defaultMaxIdle     = time.Minute
	defaultMaxLifetime = 30 * time.Minute
)

// TestAfter is how long a connection may be idle before a Driver tests it.
const TestAfter = time.Second

// testTimeout bounds that test. After a server has vanished, TCP would wait for many minutes.
const testTimeout = 5 * time.Second

// Conn is a connection of a Driver.
type Conn interface {
	// IsReusable reports whether the connection is open, and between two transactions.
	IsReusable() bool
	Close() error
}

// Driver makes the connections of a client.
type Driver struct {
	// Server is the address whose connections are counted together.
	Server string
	// Login is comparable. Clients with equal logins use each other's connections.
	Login any
	// Connect opens a connection that is ready for the client.
	Connect func(ctx context.Context) (Conn, error)
	// Reuse makes an idle connection ready for the client. After an error, the connection is replaced.
	Reuse func(ctx context.Context, conn Conn, idle time.Duration) error
}

// Options configures a client.
type Options struct {
	// Servers are those of the node. With nil, the client shares nothing.
	Servers *Servers
	// Route is shown to other routes that wait for a connection. It may be "".
	Route string
	// Credentials is a result of the function Credentials.
	Credentials any
	// Max is how many connections the client uses at once. The highest Max of its open clients is the bound of a
	// server. 0 leaves it to the other clients.
	Max int
	// Min is how many connections stay open after MaxIdle.
	Min int
	// MaxIdle and MaxLifetime close idle connections. 0 means one minute, and 30 minutes.
	MaxIdle, MaxLifetime time.Duration
	// ReplyTimeout bounds each call of a PostgreSQL client, whose server has no limit for the wait for its
	// standbys. 0 means no limit.
	ReplyTimeout time.Duration
	// IsInput means that the client may wait for other clients while it has a connection.
	IsInput bool
}

// Credentials stands for what decides a login besides its URL: a comparable form of the TLS settings, and the rules
// of the node. A route must not get a connection that it couldn't open.
func Credentials[T comparable](tls T, rules *access.Rules) any {
	var none T
	if tls == none {
		return [2]any{nil, rules}
	}

	return [2]any{tls, rules}
}

// Servers has the connections of one node. The zero value is ready for use.
type Servers struct {
	byAddress sync.Map // of *server
}

type contextKey struct{}

// NewContext returns a context that carries options to a checkpoint store, whose public API has no place for them.
func NewContext(ctx context.Context, opt Options) context.Context {
	return context.WithValue(ctx, contextKey{}, opt)
}

// FromContext returns the options of NewContext. Those that it doesn't set come from own.
func FromContext(ctx context.Context, own Options) Options {
	opt, _ := ctx.Value(contextKey{}).(Options)
	opt.Credentials = cmp.Or(opt.Credentials, own.Credentials)
	opt.Max, opt.Min = cmp.Or(opt.Max, own.Max), cmp.Or(opt.Min, own.Min)
	opt.MaxIdle, opt.MaxLifetime = cmp.Or(opt.MaxIdle, own.MaxIdle), cmp.Or(opt.MaxLifetime, own.MaxLifetime)
	opt.ReplyTimeout = cmp.Or(opt.ReplyTimeout, own.ReplyTimeout)

	return opt
}

// Client is one user of a server, such as the output of a route with all of its partitions. Clients take
// turns. It is safe for concurrent use.
type Client struct {
	server *server
	driver Driver
	opt    Options

	// Guarded by server.mu.
	isAttached, isClosed bool
	busy, kept           int // kept is a part of busy
}

// NewClient returns a client that connects when it is first used. The caller closes it.
func NewClient(driver Driver, opt Options) *Client {
	s := &server{clients: map[*Client]bool{}, logins: map[any]loginUse{}, configured: DefaultMax}
	if opt.Servers != nil {
		shared, _ := opt.Servers.byAddress.LoadOrStore(driver.Server, s)
		s = shared.(*server)
	}

	opt.MaxIdle, opt.MaxLifetime = cmp.Or(opt.MaxIdle, defaultMaxIdle), cmp.Or(opt.MaxLifetime, defaultMaxLifetime)
	return &Client{server: s, driver: driver, opt: opt}
}

// Acquire waits for the client's turn, and returns a connection. The caller releases it.
func (c *Client) Acquire(ctx context.Context) (*Lease, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	lease, err := c.awaitTurn(ctx)
	if err != nil {
		return nil, err
	}

	generation := c.server.generation.Load()
	if old := lease.entry; old != nil {
		if old.login == c.driver.Login && old.generation == generation && time.Now().Before(old.expires) && c.reuse(ctx, old) == nil {
			return lease, nil
		}

		lease.entry = nil
		c.server.closeEntry(old)
	}

	conn, err := c.driver.Connect(ctx)
	if err != nil {
		if ctx.Err() == nil {
			c.server.failWaiters(c.driver.Login, err)
		}

		lease.Release()
		return nil, err
	}

	lease.entry = &entry{conn: conn, login: c.driver.Login, generation: generation, expires: time.Now().Add(c.opt.MaxLifetime)}
	c.server.mu.Lock()
	defer c.server.mu.Unlock()
	c.server.countLogin(c.driver.Login, 0, 1)
	return lease, nil
}

func (c *Client) reuse(ctx context.Context, old *entry) error {
	idle := time.Since(old.idleSince)
	if idle > TestAfter {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, testTimeout)
		defer cancel()
	}

	return c.driver.Reuse(ctx, old.conn, idle)
}

// awaitTurn returns a lease. Its entry is nil, or an idle connection, which may be of another login.
func (c *Client) awaitTurn(ctx context.Context) (*Lease, error) {
	s, w := c.server, &waiter{client: c, done: make(chan struct{})}
	s.mu.Lock()
	if !c.isAttached && !c.isClosed {
		s.attach(c)
	}

	s.waiters = append(s.waiters, w)
	s.dispatch()
	mustWait := w.lease == nil
	s.mu.Unlock()

	if mustWait {
		defer cause.BeginShortage(ctx, c.explainWait)()
		defer bottleneck.Begin(ctx, bottleneck.Connection).End()
	}

	select {
	case <-w.done:
		return w.lease, w.err
	case <-ctx.Done():
	}

	s.mu.Lock()
	s.waiters = slices.DeleteFunc(s.waiters, func(other *waiter) bool { return other == w })
	busy := s.busy
	s.mu.Unlock()
	if w.lease != nil { // the turn came at the same time
		w.lease.Release()
	}

	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return nil, fmt.Errorf("no free connection to %s, %d in use (look for locked tables, or raise max_connections): %w", c.driver.Server, busy, ctx.Err())
	}

	return nil, ctx.Err()
}

// explainWait names the route that has most connections to the server.
func (c *Client) explainWait() cause.Cause {
	c.server.mu.Lock()
	defer c.server.mu.Unlock()

	busy, most := map[string]int{}, c.opt.Route
	for other := range c.server.clients {
		busy[other.opt.Route] += other.busy
	}

	// At its own limit, a client wouldn't get the connections that others have.
	for _, route := range slices.Sorted(maps.Keys(busy)) {
		if route != "" && busy[route] > busy[most] && (c.opt.Max == 0 || c.busy < c.opt.Max) {
			most = route
		}
	}

	why := cause.Cause{Kind: cause.NoConnection, Object: cause.Named("server", c.driver.Server)}
	if most != "" {
		why.Holder = cause.RouteHolder(most)
	}

	return why
}

// Reconnect keeps all clients from borrowing the connections to the server that are open now. Leases stay valid.
func (c *Client) Reconnect() { c.server.generation.Add(1) }

// Close closes the idle connections that no other client can use. Leases stay valid.
func (c *Client) Close() error {
	for _, unused := range c.server.detach(c) {
		c.server.closeEntry(unused)
	}

	return nil
}

// Lease is the use of one connection. Only one goroutine at a time uses it.
type Lease struct {
	client *Client
	entry  *entry
	isKept bool
}

// Conn returns the connection.
func (l *Lease) Conn() Conn { return l.entry.conn }

// Keep reports whether an input may keep the connection for an unlimited time, such as for a result that it
// streams into a slow output. At most half of the connections are kept, so that other inputs continue.
func (l *Lease) Keep() bool {
	s, c := l.client.server, l.client
	s.mu.Lock()
	defer s.mu.Unlock()

	if !l.isKept && s.kept < min(s.configured/2, s.configured-2) && c.kept+1 < cmp.Or(c.opt.Max, s.configured) {
		l.isKept = true
		s.kept++
		c.kept++
		s.dispatch()
	}

	return l.isKept
}

// Discard closes the connection, and ends the lease.
func (l *Lease) Discard() {
	if l.entry != nil {
		l.client.server.closeEntry(l.entry)
		l.entry = nil
	}

	l.client.server.end(l)
}

// Release ends the lease. Call it or Discard once.
func (l *Lease) Release() {
	if l.entry == nil || !l.entry.conn.IsReusable() || !l.client.server.reuse(l) {
		l.Discard()
	}
}
