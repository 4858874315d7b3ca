package auth

import (
	"bytes"
	"container/list"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// ErrUnproven is the error of a handshake in which the other end did not prove that it knows
// the token.
var ErrUnproven = errors.New("the other end does not know the token")

// Dial connects to address and authenticates with the first token that the other end knows.
// The connection is encrypted. Dial only tries tokens with the role of the first one. A
// client with a lesser token could otherwise listen at a node's address and accept that.
func Dial(ctx context.Context, address string, tokens []*Token) (net.Conn, error) {
	var refused []string
	for _, t := range tokens {
		if t.Role != tokens[0].Role {
			continue
		}

		raw, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil {
			return nil, err
		}

		conn := tls.Client(raw, t.conf)
		if err = conn.HandshakeContext(ctx); err == nil {
			return conn, nil
		}

		_ = raw.Close()
		if !isRefusal(err) {
			return nil, err
		}

		refused = append(refused, t.String())
	}

	return nil, fmt.Errorf("%w (%s)", ErrUnproven, strings.Join(refused, ", "))
}

// isRefusal reports whether the other end was reached but does not know the token.
func isRefusal(err error) bool {
	var alert *net.OpError
	var notTLS tls.RecordHeaderError
	return errors.Is(err, ErrUnproven) || errors.As(err, &notTLS) || errors.As(err, &alert) && alert.Op == "remote error"
}

// tlsHandshake is the first byte of a TLS connection.
const tlsHandshake = 0x16

// NewListener accepts plain text and, on the same port, clients that authenticate with a
// token. It calls refused for clients with an unknown token.
func NewListener(l net.Listener, tokens func() []*Token, refused func(net.Addr, error)) net.Listener {
	return &tokenListener{Listener: l, tokens: tokens, conf: &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			for _, t := range tokens() {
				if t.keyID() == hello.ServerName {
					return t.conf, nil
				}
			}

			err := errors.New("unknown token")
			refused(hello.Conn.RemoteAddr(), err)
			return nil, err
		},
	}}
}

type tokenListener struct {
	net.Listener
	tokens func() []*Token
	conf   *tls.Config
}

func (l *tokenListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}

	return &tokenConn{Conn: c, l: l}, nil
}

// A connection whose token was removed is closed once no request waits for an answer. So
// the removal does not interrupt clients that already have a new token.
const (
	revokeInterval = time.Second // how often the token is checked
	revokeQuiet    = 20 * time.Millisecond
	revokeDeadline = 10 * time.Second
)

// tokenConn uses plain text or TLS, depending on the first byte that it receives. So a server
// must read before it writes.
type tokenConn struct {
	net.Conn
	l          *tokenListener
	detectOnce sync.Once
	err        error
	opened     atomic.Pointer[net.Conn]
	closed     atomic.Bool

	received, sent atomic.Int64 // the last traffic, in Unix nanoseconds
}

// NetConn returns the underlying connection.
func (c *tokenConn) NetConn() net.Conn {
	if opened := c.opened.Load(); opened != nil {
		return *opened
	}

	return c.Conn
}

func (c *tokenConn) Read(b []byte) (int, error) {
	c.detectOnce.Do(c.detectProtocol)
	if c.err != nil {
		return 0, c.err
	}

	n, err := c.NetConn().Read(b)
	c.received.Store(time.Now().UnixNano())
	return n, err
}

// Write implements net.Conn.
func (c *tokenConn) Write(b []byte) (int, error) {
	n, err := c.NetConn().Write(b)
	c.sent.Store(time.Now().UnixNano())
	return n, err
}

func (c *tokenConn) detectProtocol() {
	head := make([]byte, 1)
	if _, c.err = io.ReadFull(c.Conn, head); c.err != nil {
		return
	}

	var opened net.Conn = &replayConn{Conn: c.Conn, in: io.MultiReader(bytes.NewReader(head), c.Conn)}
	if head[0] == tlsHandshake {
		secure := tls.Server(opened, c.l.conf)
		opened = secure
		time.AfterFunc(revokeInterval, func() { c.watchToken(secure) })
	}

	c.opened.Store(&opened)
}

// watchToken closes c after its token was removed.
func (c *tokenConn) watchToken(secure *tls.Conn) {
	switch {
	case c.closed.Load():
	case FindProven(c.l.tokens(), secure.ConnectionState()) != nil:
		time.AfterFunc(revokeInterval, func() { c.watchToken(secure) })
	default:
		c.closeWhenQuiet(time.Now().Add(revokeDeadline))
	}
}

func (c *tokenConn) closeWhenQuiet(deadline time.Time) {
	sent := c.sent.Load()
	answered := sent > c.received.Load() && time.Since(time.Unix(0, sent)) > revokeQuiet
	if answered || time.Now().After(deadline) {
		_ = c.Close()
		return
	}

	time.AfterFunc(revokeQuiet, func() { c.closeWhenQuiet(deadline) })
}

// Close implements net.Conn.
func (c *tokenConn) Close() error {
	c.closed.Store(true)
	return c.NetConn().Close()
}

// replayConn returns the first byte again, which was already read.
type replayConn struct {
	net.Conn
	in io.Reader
}

func (c *replayConn) NetConn() net.Conn          { return c.Conn }
func (c *replayConn) Read(b []byte) (int, error) { return c.in.Read(b) }

// TLSState returns the state of the TLS connection that c wraps; false if there is none.
func TLSState(c net.Conn) (tls.ConnectionState, bool) {
	for {
		switch v := c.(type) {
		case *tls.Conn:
			return v.ConnectionState(), true
		case interface{ NetConn() net.Conn }:
			c = v.NetConn()
		default:
			return tls.ConnectionState{}, false
		}
	}
}

// Limits for connections of clients that are not authenticated.
const (
	maxUnauthenticated           = 256
	maxUnauthenticatedPerAddress = 128
)

// Limit limits the connections that are not authenticated, in total and per source address.
// A new connection above the limit closes the oldest one. So an attacker who keeps all
// connections open cannot lock out others, who have time to authenticate (see Trust).
func Limit(l net.Listener) net.Listener {
	return &limitListener{Listener: l, perAddress: map[netip.Addr]int{}}
}

type limitListener struct {
	net.Listener

	mu              sync.Mutex
	unauthenticated list.List // of *limitedConn, the oldest first
	perAddress      map[netip.Addr]int
}

type limitedConn struct {
	net.Conn
	from    netip.Addr
	l       *limitListener
	element *list.Element // nil after it was trusted or closed
}

func (l *limitListener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}

	c := &limitedConn{Conn: raw, l: l}
	if from, err := netip.ParseAddrPort(raw.RemoteAddr().String()); err == nil {
		c.from = from.Addr().Unmap()
	}

	if oldest := l.addConn(c); oldest != nil {
		_ = oldest.Close()
	}

	return c, nil
}

// addConn counts c and returns the connection to close for it, if any. That is the oldest one of
// the same address, or of the address with the most connections.
func (l *limitListener) addConn(c *limitedConn) (oldest *limitedConn) {
	l.mu.Lock()
	defer l.mu.Unlock()

	crowded := c.from
	if l.unauthenticated.Len() >= maxUnauthenticated {
		for address, n := range l.perAddress {
			if n > l.perAddress[crowded] {
				crowded = address
			}
		}
	}

	if l.unauthenticated.Len() >= maxUnauthenticated || l.perAddress[c.from] >= maxUnauthenticatedPerAddress {
		for e := l.unauthenticated.Front(); e != nil && oldest == nil; e = e.Next() {
			if s := e.Value.(*limitedConn); s.from == crowded {
				oldest = s
			}
		}
	}

	c.element = l.unauthenticated.PushBack(c)
	l.perAddress[c.from]++
	return oldest
}

func (l *limitListener) removeConn(c *limitedConn) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if c.element == nil {
		return
	}

	l.unauthenticated.Remove(c.element)
	c.element = nil
	if l.perAddress[c.from]--; l.perAddress[c.from] == 0 {
		delete(l.perAddress, c.from)
	}
}

func (c *limitedConn) Close() error {
	c.l.removeConn(c)
	return c.Conn.Close()
}

// Trust marks the other end of c as authenticated, so that c no longer counts for Limit.
func Trust(c net.Conn) {
	for {
		switch v := c.(type) {
		case *limitedConn:
			v.l.removeConn(v)
			return
		case interface{ NetConn() net.Conn }:
			c = v.NetConn()
		default:
			return
		}
	}
}
