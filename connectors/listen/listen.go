// Package listen runs the servers of inputs that wait for clients, such as http. A node has
// one server for each address, and routes attach to it by path. The server outlives the runs of
// a route. So a changed route keeps its port, and requests wait until its next run begins.
package listen

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/route"
)

// Settings belong to an address. All routes that share it must have the same ones.
type Settings struct {
	TLS connectors.TLS
	// HeaderTimeout is how long a client may take to send the headers of a request; 0 means
	// no limit.
	HeaderTimeout time.Duration
	// MaxConnections limits the open connections. A new one above the limit replaces the one
	// that has been idle the longest.
	MaxConnections int
}

// Endpoint says where a route listens.
type Endpoint struct {
	Address string // host:port
	// Path is the exact path of the requests; "" takes all that no other route takes.
	Path string
	// Method is the method of the requests, or "" for all.
	Method   string
	Settings Settings
	// Wait is how long a request waits while no run takes it, for example between two runs.
	Wait time.Duration

	Route string // its name
	// Access limits the files that the route may use. It may be nil.
	Access *route.Access
	Log    *slog.Logger
	// Scope is that of the node (connectors.Env).
	Scope *connectors.Scope
}

// Handler answers a request, which it must not keep. If it returns false, the run is ending. The
// request must then be as it was before, and the next run gets it.
type Handler func(w http.ResponseWriter, r *http.Request) bool

const (
	// linger is how long an address stays open after the last run of its routes. The next run
	// of a changed route begins much earlier.
	linger = 10 * time.Second
	// idleTimeout closes connections without requests.
	idleTimeout = 2 * time.Minute
	// maxHeaderBytes limits the headers of a request.
	maxHeaderBytes = 64 << 10
)

// portTable holds the open addresses of a node. Its lock also guards all fields of ports and mounts that are
// not atomic.
type portTable struct {
	sync.Mutex
	open map[string]*port
	// reserved holds the paths of all routes, also of those that don't run.
	reserved map[*reservation]struct{}
	// draining is closed when the node is about to end.
	draining chan struct{}
}

var portTables = connectors.Scoped[portTable]{New: func() *portTable {
	return &portTable{open: map[string]*port{}, reserved: map[*reservation]struct{}{}, draining: make(chan struct{})}
}}

// reservation holds the paths of a route at one address.
type reservation struct {
	address, method string
	paths           []string
}

// Reserve keeps paths for a route until release, without opening its address. While the route
// doesn't run, its clients get 503. On a shared address they would otherwise get 404, which
// nobody retries, or reach the route that takes all other paths.
func Reserve(e Endpoint, paths ...string) (release func()) {
	address, err := net.ResolveTCPAddr("tcp", e.Address)
	if err != nil {
		return func() {} // the run reports it
	}

	r := &reservation{address: address.String(), method: e.Method, paths: paths}
	ports := portTables.In(e.Scope)
	ports.Lock()
	defer ports.Unlock()
	ports.reserved[r] = struct{}{}
	ports.publish(r)

	return func() {
		ports.Lock()
		defer ports.Unlock()
		delete(ports.reserved, r)
		ports.publish(r)
	}
}

func (ports *portTable) publish(r *reservation) {
	if p := ports.open[r.address]; p != nil {
		p.publishMounts()
	}
}

// Open opens the address of an endpoint, if it isn't open yet. Its requests wait for Attach.
func Open(e Endpoint) error {
	ports := portTables.In(e.Scope)
	ports.Lock()
	defer ports.Unlock()

	_, err := ports.openMount(&e)
	return err
}

// Attachment connects a run to its endpoint.
type Attachment struct {
	mount *mount
	state *mountState
}

// Attach passes the requests of an endpoint to a run, until Detach.
func Attach(e Endpoint, handler Handler) (*Attachment, error) {
	ports := portTables.In(e.Scope)
	ports.Lock()
	defer ports.Unlock()

	m, err := ports.openMount(&e)
	if err != nil {
		return nil, err
	}

	if m.state.Load().handler != nil && m.endpoint.Route != e.Route {
		return nil, conflict(fmt.Errorf("route %s: listen on %s: route %s has the path %s already", e.Route, e.Address, m.endpoint.Route, cmp.Or(e.Path, "/ and below")),
			"choose another path or method")
	}

	m.removal.Stop()
	m.endpoint = e
	previous := m.state.Load()
	state := &mountState{handler: handler, wait: e.Wait, next: make(chan struct{})}
	m.state.Store(state)
	close(previous.next)

	// If a route now takes all paths, its earlier one must not hold requests for a run that won't come.
	for _, other := range m.port.mounts {
		if e.Path == "" && other.endpoint.Route == e.Route && other.state.Load().handler == nil {
			other.remove()
		}
	}

	return &Attachment{mount: m, state: state}, nil
}

// Detach ends the attachment. Later requests wait for the next one.
func (a *Attachment) Detach() {
	ports := a.mount.port.owner
	ports.Lock()
	defer ports.Unlock()

	m := a.mount
	if m.state.Load() != a.state {
		return // the next run has replaced it
	}

	m.awaitRun(a.state.wait, a.state.next)
}

// awaitRun lets requests wait until next is closed. The mount is removed if no run comes.
func (m *mount) awaitRun(patience time.Duration, next chan struct{}) {
	m.state.Store(&mountState{wait: patience, next: next})
	m.removal = time.AfterFunc(linger, func() { m.removeIdle(next) })
}

// removeIdle removes a mount, unless a run has attached since the channel next was created.
func (m *mount) removeIdle(next chan struct{}) {
	ports := m.port.owner
	ports.Lock()
	defer ports.Unlock()

	if state := m.state.Load(); state.handler != nil || state.next != next || m.port.mounts[m.at] != m {
		return
	}

	m.remove()
}

// remove needs the lock of the ports, and a mount without a run.
func (m *mount) remove() {
	next := m.state.Load().next

	delete(m.port.mounts, m.at)
	m.port.publishMounts()
	m.state.Store(&mountState{handler: refuse})
	close(next) // answers the requests that wait
	if len(m.port.mounts) == 0 {
		m.port.close()
	}
}

func refuse(w http.ResponseWriter, _ *http.Request) bool {
	Unavailable(w)
	return true
}

// Drain is DrainScope for endpoints without a scope.
func Drain() { DrainScope(nil) }

// DrainScope prepares a node for shutdown: it accepts no more connections, and requests no longer
// wait for a run that will not come.
func DrainScope(scope *connectors.Scope) {
	ports := portTables.In(scope)
	ports.Lock()
	defer ports.Unlock()

	if wait.IsClosed(ports.draining) {
		return
	}

	close(ports.draining)
	for _, p := range ports.open {
		p.stopAccepting()
		_ = p.socket.Close()
	}
}

// Shutdown is ShutdownScope for endpoints without a scope. Later endpoints can listen again.
func Shutdown(ctx context.Context) {
	ShutdownScope(ctx, nil)
	ports := portTables.In(nil)
	ports.Lock()
	defer ports.Unlock()
	ports.draining = make(chan struct{})
}

// ShutdownScope closes all addresses of a node for good, after the answers that are in flight.
func ShutdownScope(ctx context.Context, scope *connectors.Scope) {
	DrainScope(scope)
	ports := portTables.In(scope)
	ports.Lock()
	var servers []*server
	for _, p := range ports.open {
		servers = append(servers, p.servers...)
	}

	ports.Unlock()
	shutdownServers(ctx, servers)
	ports.Lock()
	defer ports.Unlock()
	clear(ports.open)
}

// shutdownServers ends servers after the answers that are in flight.
func shutdownServers(ctx context.Context, servers []*server) {
	ctx, cancel := context.WithTimeout(ctx, linger)
	defer cancel()
	var all sync.WaitGroup
	for _, s := range servers {
		all.Go(func() {
			if s.http.Shutdown(ctx) != nil {
				_ = s.http.Close()
			}
		})
	}

	all.Wait()
}

func conflict(err error, hint string) error {
	return &connectors.Error{Class: connectors.ClassRetryable, Err: err, Hint: hint}
}

// Calls counts the calls in progress of a run, so that it can finish them.
type Calls struct {
	mu      sync.Mutex
	current int
	ending  bool
	idle    sync.Cond
}

// NewCalls returns a counter without calls.
func NewCalls() *Calls {
	c := &Calls{}
	c.idle.L = &c.mu
	return c
}

// Enter counts a call. It returns false if the run is ending.
func (c *Calls) Enter() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ending {
		return false
	}

	c.current++
	return true
}

// Leave ends a call.
func (c *Calls) Leave() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current--; c.current == 0 {
		c.idle.Broadcast()
	}
}

// Finish refuses further calls and waits for those in progress.
func (c *Calls) Finish() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ending = true
	for c.current > 0 {
		c.idle.Wait()
	}
}

// ParseAddress splits the address of an input, such as 0.0.0.0:8080 or http://localhost:8080/hooks,
// into host:port and path.
func ParseAddress(text string) (address, path string, err error) {
	if _, rest, ok := strings.Cut(text, "://"); ok {
		text = rest
	}

	address, path, _ = strings.Cut(text, "/")
	host, port, err := net.SplitHostPort(address)
	if err != nil || port == "" || strings.Contains(host, "@") {
		return "", "", errors.New("not an address to listen on, such as 0.0.0.0:8080")
	}

	if path != "" {
		path = "/" + path
	}

	return address, path, nil
}
