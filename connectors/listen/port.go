package listen

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/security/auth"
)

// port is an open address.
type port struct {
	owner    *portTable
	address  string
	socket   *net.TCPListener
	settings Settings
	// servers share the socket. Only the last one accepts connections. Changed settings start
	// another one, and the connections of the others continue.
	servers []*server
	mounts  map[pattern]*mount
	// table is a copy of mounts for requests, with the reserved paths added.
	table atomic.Pointer[map[pattern]*mount]
}

// server is an http.Server with unchanging settings.
type server struct {
	port     *port
	http     http.Server
	listener net.Listener
	// isRetired asks clients to close their connections.
	isRetired atomic.Bool
	// streams counts HTTP/2 requests. One connection can carry many at once.
	streams    atomic.Int64
	maxStreams int
}

type pattern struct{ method, path string }

// mount is a path at which a route answers. It outlives the runs of the route.
type mount struct {
	port     *port
	at       pattern
	endpoint Endpoint
	state    atomic.Pointer[mountState]
	removal  *time.Timer
}

// mountState never changes. next is closed when another run is attached.
type mountState struct {
	handler Handler // nil between two runs
	wait    time.Duration
	next    chan struct{}
}

// openMount returns the mount of an endpoint, at an open port with its settings.
func (ports *portTable) openMount(e *Endpoint) (*mount, error) {
	wrap := func(err error) error { return fmt.Errorf("route %s: listen on %s: %w", e.Route, e.Address, err) }
	if wait.IsClosed(ports.draining) {
		return nil, wrap(http.ErrServerClosed)
	}

	address, err := net.ResolveTCPAddr("tcp", e.Address)
	if err != nil {
		return nil, conflict(wrap(err), "use an address of this machine, or 0.0.0.0")
	}

	p := ports.open[address.String()]
	if p != nil && p.settings == e.Settings {
		return p.ensureMount(e), nil
	}

	if p != nil {
		for _, other := range p.mounts {
			if other.endpoint.Route != e.Route && other.state.Load().handler != nil {
				return nil, conflict(wrap(fmt.Errorf("route %s listens there with other settings", other.endpoint.Route)),
					"use the same tls, header_read_timeout_ms and max_connections in both routes, or another port")
			}
		}
	}

	config, err := loadTLS(e)
	if err != nil {
		return nil, connectors.Permanent(wrap(err), "")
	}

	if p == nil {
		socket, err := net.ListenTCP("tcp", address)
		if err != nil {
			return nil, describeListenError(wrap(err))
		}

		p = &port{owner: ports, address: address.String(), socket: socket, mounts: map[pattern]*mount{}}
		ports.open[p.address] = p
	}

	m := p.ensureMount(e) // before the first request is accepted
	p.stopAccepting()
	p.settings = e.Settings
	if err := p.startServer(config, e.Log); err != nil {
		return nil, conflict(wrap(err), "")
	}

	return m, nil
}

// ensureMount also mounts the paths that were reserved together with that of the endpoint. A run attaches them one by
// one, and the first opens the port. A client that has waited for the port would get 503 from the others.
func (p *port) ensureMount(e *Endpoint) *mount {
	at := pattern{method: e.Method, path: e.Path}
	if m := p.mounts[at]; m != nil {
		return m
	}

	paths := []string{e.Path}
	for r := range p.owner.reserved {
		if r.address == p.address && r.method == e.Method && slices.Contains(r.paths, e.Path) {
			paths = append(paths, r.paths...)
		}
	}

	for _, path := range paths {
		if next := (pattern{method: e.Method, path: path}); p.mounts[next] == nil {
			p.mounts[next] = &mount{port: p, at: next}
			p.mounts[next].awaitRun(e.Wait, make(chan struct{}))
		}
	}

	p.publishMounts()

	return p.mounts[at]
}

func describeListenError(err error) error {
	hint := ""
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		hint = "another program has this port: stop it, or choose another port"
	case errors.Is(err, syscall.EACCES):
		hint = "only root may use ports below 1024: choose a higher one, or give mqbd the capability CAP_NET_BIND_SERVICE"
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		hint = "this machine does not have the address: use 0.0.0.0 for all of its addresses"
	}

	return conflict(err, hint)
}

// loadTLS returns the settings of a TLS server, or nil. Changed files apply to new connections.
func loadTLS(e *Endpoint) (*tls.Config, error) {
	settings := e.Settings.TLS
	if !settings.Given() {
		return nil, nil
	}

	load := func() (*tls.Config, error) {
		config, err := settings.Server(e.Access)
		if err == nil {
			config.NextProtos = []string{"h2", "http/1.1"}
		}

		return config, err
	}

	files := slices.DeleteFunc([]string{settings.CertFile, settings.KeyFile, settings.CAFile}, func(name string) bool { return name == "" })
	current, err := auth.NewReloader(e.Log, load, files...)
	if err != nil {
		return nil, err
	}

	return &tls.Config{
		MinVersion:         tls.VersionTLS12,
		NextProtos:         []string{"h2", "http/1.1"},
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return current.Get(), nil },
	}, nil
}

// startServer begins to accept connections. The socket stays open when the server ends, since
// each server has a duplicate of it.
func (p *port) startServer(config *tls.Config, log *slog.Logger) error {
	file, err := p.socket.File()
	if err != nil {
		return err
	}
	defer file.Close()

	listener, err := net.FileListener(file)
	if err != nil {
		return err
	}

	limited := &limitedListener{Listener: listener, limit: p.settings.MaxConnections, log: log, open: map[*conn]struct{}{}}
	limited.closed.L = &limited.mu
	s := &server{port: p, listener: limited, maxStreams: p.settings.MaxConnections}
	if config != nil {
		s.listener = tls.NewListener(limited, config)
	}

	s.http = http.Server{
		Handler:             withGrace(s),
		ReadHeaderTimeout:   p.settings.HeaderTimeout,
		IdleTimeout:         idleTimeout,
		MaxHeaderBytes:      maxHeaderBytes,
		MaxHeaderValueCount: maxHeaderBytes, // only their size is limited
		ConnState:           noteState,
		ConnContext: func(ctx context.Context, raw net.Conn) context.Context {
			return context.WithValue(ctx, connKey{}, unwrap(raw))
		},
		ErrorLog:  slog.NewLogLogger(log.Handler(), slog.LevelDebug),
		Protocols: new(http.Protocols),
	}
	s.http.Protocols.SetHTTP1(true)
	s.http.Protocols.SetHTTP2(true)
	s.http.Protocols.SetUnencryptedHTTP2(true)
	s.http.RegisterOnShutdown(limited.closeUnused)
	p.servers = append(p.servers, s)
	go func() {
		if err := s.http.Serve(s.listener); !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
			log.Error("the address is no longer served", "address", p.address, "error", err)
		}
	}()
	return nil
}

// stopAccepting retires the servers. Their connections continue.
func (p *port) stopAccepting() {
	for _, s := range p.servers {
		s.isRetired.Store(true)
		_ = s.listener.Close()
	}
}

func (p *port) close() {
	if p.owner.open[p.address] != p {
		return
	}

	delete(p.owner.open, p.address)
	p.stopAccepting()
	_ = p.socket.Close()
	go shutdownServers(context.Background(), p.servers)
}

func (p *port) publishMounts() {
	table, stopped := map[pattern]*mount{}, &mount{}
	stopped.state.Store(&mountState{handler: refuse})
	for r := range p.owner.reserved {
		if r.address == p.address {
			for _, path := range r.paths {
				table[pattern{method: r.method, path: path}] = stopped
			}
		}
	}

	maps.Copy(table, p.mounts)
	p.table.Store(&table)
}

// findMount returns the most specific mount for a request.
func (p *port) findMount(r *http.Request) *mount {
	table := *p.table.Load()
	for _, at := range [...]pattern{{r.Method, r.URL.Path}, {"", r.URL.Path}, {r.Method, ""}, {"", ""}} {
		if m := table[at]; m != nil {
			return m
		}
	}

	return nil
}

// ServeHTTP implements http.Handler.
func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if s.isRetired.Load() {
		w.Header().Set("Connection", "close")
	}

	if r.ProtoMajor > 1 {
		defer s.streams.Add(-1)
		if s.streams.Add(1) > int64(s.maxStreams) {
			Unavailable(w)
			return
		}
	}

	if m := s.port.findMount(r); m != nil {
		m.serve(w, r)
		return
	}

	if allowed := s.port.allowedMethods(r.URL.Path); allowed != nil {
		w.Header().Set("Allow", strings.Join(allowed, ", "))
		http.Error(w, "method not allowed", http.StatusMethodNotAllowed)
		return
	}

	http.Error(w, "no route listens at this path", http.StatusNotFound)
}

func (p *port) allowedMethods(path string) (methods []string) {
	for at := range *p.table.Load() {
		if at.path == path || at.path == "" {
			methods = append(methods, at.method)
		}
	}

	slices.Sort(methods)
	return methods
}

// serve passes a request to the current run, or waits for the next one.
func (m *mount) serve(w http.ResponseWriter, r *http.Request) {
	state := m.state.Load()
	if state.handler != nil && state.handler(w, r) {
		return
	}

	ports := m.port.owner
	ports.Lock()
	draining := ports.draining
	ports.Unlock()
	patience := time.NewTimer(state.wait)
	defer patience.Stop()
	for {
		select {
		case <-state.next:
		case <-draining:
			Unavailable(w)
			return
		case <-patience.C:
			Unavailable(w)
			return
		case <-r.Context().Done():
			return
		}

		state = m.state.Load()
		if state.handler != nil && state.handler(w, r) {
			return
		}
	}
}

// Unavailable asks the client to try again later.
func Unavailable(w http.ResponseWriter) {
	w.Header().Set("Retry-After", "1")
	http.Error(w, "the route is not running, try again", http.StatusServiceUnavailable)
}
