package listen

import (
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// limitedListener limits the open connections. At the limit, a new connection replaces one on which
// no complete request waits for its answer. If there is none, new ones wait in the kernel.
type limitedListener struct {
	net.Listener
	limit int
	log   *slog.Logger

	mu      sync.Mutex
	open    map[*conn]struct{}
	closed  sync.Cond // a connection or the listener was closed
	isEnded bool
}

// conn is a connection that knows whether its client waits for an answer.
type conn struct {
	net.Conn
	listener *limitedListener
	// idleSince is when the last request began or ended, in Unix nanoseconds. It is 0 while a
	// complete request waits for its answer.
	idleSince atomic.Int64
	isUsed    atomic.Bool // a request has arrived
}

type connKey struct{}

// Received keeps a request's connection from being replaced until the request is answered. A handler
// calls it when it has read the whole request, so that clients which send slowly give way to others.
func Received(r *http.Request) {
	if c, ok := r.Context().Value(connKey{}).(*conn); ok {
		c.idleSince.Store(0)
	}
}

// HangUp closes the connection of a request, whatever it is doing.
func HangUp(r *http.Request) {
	if c, ok := r.Context().Value(connKey{}).(*conn); ok {
		_ = c.Close()
	}
}

// Accept implements net.Listener.
func (l *limitedListener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}

	c := &conn{Conn: raw, listener: l}
	c.idleSince.Store(time.Now().UnixNano())
	l.mu.Lock()
	for len(l.open) >= l.limit && !l.isEnded {
		victim := l.findIdle()
		if victim == nil {
			l.log.Warn("new clients have to wait (raise max_connections)", "address", l.Addr(), "connections", l.limit)
			l.closed.Wait()
			continue
		}

		delete(l.open, victim)
		l.mu.Unlock()
		_ = victim.Conn.Close()
		l.mu.Lock()
	}

	l.open[c] = struct{}{}
	l.mu.Unlock()
	return c, nil
}

// findIdle returns the longest-idle connection in a random sample. Looking at all of them would make
// it cheap to keep the server busy with new connections.
func (l *limitedListener) findIdle() (oldest *conn) {
	const sample = 100
	var since int64
	seen := 0
	for c := range l.open {
		if idle := c.idleSince.Load(); idle != 0 && (oldest == nil || idle < since) {
			oldest, since = c, idle
		}

		if seen++; seen >= sample && oldest != nil {
			break
		}
	}

	return oldest
}

// Close implements net.Listener. Open connections continue.
func (l *limitedListener) Close() error {
	l.mu.Lock()
	l.isEnded = true
	l.closed.Broadcast()
	l.mu.Unlock()
	return l.Listener.Close()
}

// closeUnused closes the connections without a first request, for which http.Server.Shutdown would wait five seconds.
func (l *limitedListener) closeUnused() {
	l.mu.Lock()
	defer l.mu.Unlock()

	for c := range l.open {
		if !c.isUsed.Load() {
			_ = c.Conn.Close()
		}
	}
}

// Close implements net.Conn.
func (c *conn) Close() error {
	l := c.listener
	l.mu.Lock()
	delete(l.open, c)
	l.closed.Broadcast()
	l.mu.Unlock()
	return c.Conn.Close()
}

// CloseWrite lets a client read the answer to a request that was refused before its end.
func (c *conn) CloseWrite() error {
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		return tcp.CloseWrite()
	}

	return nil
}

// unwrap returns the connection that a server knows as raw.
func unwrap(raw net.Conn) *conn {
	if secure, ok := raw.(*tls.Conn); ok {
		raw = secure.NetConn()
	}

	c, _ := raw.(*conn)
	return c
}

// noteState is the ConnState of a server.
func noteState(raw net.Conn, state http.ConnState) {
	c := unwrap(raw)
	switch {
	case c == nil:
	case state == http.StateHijacked:
		c.idleSince.Store(0)
	case state == http.StateActive || state == http.StateIdle:
		c.isUsed.Store(true)
		c.idleSince.Store(time.Now().UnixNano())
	}
}
