package raft

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/mqbridge/mqb/internal/lib/wait"
)

// One port serves clients and members. A member's connection begins with a preface that
// no HTTP or TLS client sends: a zero byte, "mqb", a version, the kind of connection,
// and the cluster's name after its length.
const (
	prefaceSize  = 7
	prefaceRaft  = "\x00mqb\x01r\n" // hashicorp/raft's own protocol
	prefaceCalls = "\x00mqb\x01c\n" // calls of rpc.go
)

const (
	// identifyTimeout is how long a new connection may take to send its preface.
	identifyTimeout = 10 * time.Second
	// maxUnidentified limits the connections that have not sent it yet. maxMemberConns
	// limits the connections of members.
	maxUnidentified = 1024
	maxMemberConns  = 256
)

func encodePreface(kind, cluster string) []byte {
	preface := append([]byte(kind), byte(len(cluster)))
	return append(preface, cluster...)
}

// Mux accepts connections from listener and serves those of members. All others go to
// the listener that it returns. Closing that listener or the engine also closes the
// original one.
func (e *Engine) Mux(listener net.Listener) net.Listener {
	mux := &mux{Listener: listener, engine: e, clients: make(chan net.Conn), done: make(chan struct{}), unidentified: make(chan struct{}, maxUnidentified)}
	if !e.conns.add(listener) || !e.startTask(mux.acceptConns) {
		_ = mux.Close()
	}

	return mux
}

type mux struct {
	net.Listener
	engine       *Engine
	clients      chan net.Conn
	unidentified chan struct{}
	done         chan struct{}
	closeOnce    sync.Once
}

// Accept returns the next connection of a client.
func (m *mux) Accept() (net.Conn, error) {
	select {
	case conn := <-m.clients:
		return conn, nil
	case <-m.done:
		return nil, net.ErrClosed
	}
}

func (m *mux) Close() error {
	m.closeOnce.Do(func() { close(m.done) })
	return m.Listener.Close()
}

func (m *mux) acceptConns() {
	defer func() { _ = m.Close() }()
	for {
		conn, err := m.Listener.Accept()
		if err != nil {
			if errors.Is(err, net.ErrClosed) || m.engine.ctx.Err() != nil {
				return
			}

			// Most likely the process has no free file descriptors, which is temporary.
			if wait.Sleep(m.engine.ctx, 50*time.Millisecond) != nil {
				return
			}

			continue
		}

		select {
		case m.unidentified <- struct{}{}:
			m.engine.tasks.Go(func() {
				m.identifyConn(conn)
				<-m.unidentified
			})
		default:
			_ = conn.Close()
		}
	}
}

// identifyConn reads the first bytes of a connection and passes it to the member or to
// the client listener.
func (m *mux) identifyConn(conn net.Conn) {
	// With TLS, the first read performs the handshake, which also writes.
	stop := context.AfterFunc(m.engine.ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	_ = conn.SetDeadline(time.Now().Add(identifyTimeout))
	var head [prefaceSize]byte
	if _, err := io.ReadFull(conn, head[:1]); err != nil {
		m.engine.log.Debug("a connection closed before it sent data", "from", conn.RemoteAddr().String(), "error", err)
		_ = conn.Close()
		return
	}

	if head[0] != prefaceRaft[0] {
		_ = conn.SetDeadline(time.Time{})
		select {
		case m.clients <- &prefixedConn{Conn: conn, prefix: head[:1]}:
		case <-m.done:
			_ = conn.Close()
		}

		return
	}

	if m.engine.options.Verify != nil {
		if err := m.engine.options.Verify(conn); err != nil {
			m.engine.log.Warn("refused a connection from a member", "from", conn.RemoteAddr().String(), "error", err)
			_ = conn.Close()
			return
		}
	}

	var size [1]byte
	name := make([]byte, 255)
	_, err := io.ReadFull(conn, head[1:])
	if err == nil {
		_, err = io.ReadFull(conn, size[:])
	}

	name = name[:size[0]]
	if err == nil {
		_, err = io.ReadFull(conn, name)
	}

	if err == nil && string(name) != m.engine.options.Cluster {
		m.engine.log.Warn("refused a member of another cluster", "from", conn.RemoteAddr().String(), "cluster", string(name))
		err = errors.New("another cluster")
	}

	if err != nil {
		_ = conn.Close()
		return
	}

	_ = conn.SetDeadline(time.Time{})
	m.engine.serveMember(string(head[:]), conn)
}

// prefixedConn returns the bytes that identifyConn has read, then the rest.
type prefixedConn struct {
	net.Conn
	prefix []byte
}

// NetConn returns the underlying connection, like tls.Conn.NetConn.
func (c *prefixedConn) NetConn() net.Conn { return c.Conn }

func (c *prefixedConn) Read(data []byte) (int, error) {
	if len(c.prefix) == 0 {
		return c.Conn.Read(data)
	}

	size := copy(data, c.prefix)
	c.prefix = c.prefix[size:]
	return size, nil
}

// serveMember serves a member's connection after its preface.
func (e *Engine) serveMember(kind string, conn net.Conn) {
	if !e.conns.add(conn) {
		_ = conn.Close()
		return
	}

	tracked := &trackedConn{Conn: conn, set: &e.conns}
	switch kind {
	case prefaceRaft:
		// A member without data must not vote before the leader has admitted it. If it
		// was a voter and lost its disk, it could vote twice in one term. A member
		// whose disk hangs refuses connections, because their requests would only wait.
		if !e.admitted.Load() || e.disk.hangError() != nil {
			_ = tracked.Close()
			return
		}

		select {
		case e.stream.accepted <- &abstainingConn{Conn: tracked, engine: e}:
		case <-e.ctx.Done():
			_ = tracked.Close()
		}
	case prefaceCalls:
		e.tasks.Go(func() { e.serveCalls(tracked) })
	default:
		_ = tracked.Close()
	}
}

// connSet tracks open connections and closes them with the engine.
type connSet struct {
	removed chan struct{} // is woken when a connection closes

	mu     sync.Mutex
	open   map[io.Closer]struct{}
	closed bool
}

func (s *connSet) add(closer io.Closer) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		_ = closer.Close()
		return false
	}

	if len(s.open) >= maxMemberConns {
		return false
	}

	if s.open == nil {
		s.open = map[io.Closer]struct{}{}
	}

	s.open[closer] = struct{}{}
	return true
}

func (s *connSet) remove(closer io.Closer) {
	s.mu.Lock()
	delete(s.open, closer)
	s.mu.Unlock()
	wait.Wake(s.removed)
}

func (s *connSet) closeAll() {
	s.mu.Lock()
	s.closed = true
	open := s.open
	s.open = nil
	s.mu.Unlock()
	for closer := range open {
		_ = closer.Close()
	}
}

type trackedConn struct {
	net.Conn
	set *connSet
}

func (c *trackedConn) Close() error {
	c.set.remove(c.Conn)
	return c.Conn.Close()
}

// dialMember opens a connection of one kind to a member.
func (e *Engine) dialMember(ctx context.Context, kind, address string) (net.Conn, error) {
	conn, err := e.options.Dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}

	if !e.conns.add(conn) {
		_ = conn.Close()
		return nil, net.ErrClosed
	}

	trackedConn := &trackedConn{Conn: conn, set: &e.conns}
	if deadline, ok := ctx.Deadline(); ok {
		_ = trackedConn.SetWriteDeadline(deadline)
	}

	if _, err := trackedConn.Write(encodePreface(kind, e.options.Cluster)); err != nil {
		_ = trackedConn.Close()
		return nil, err
	}

	_ = trackedConn.SetWriteDeadline(time.Time{})
	return trackedConn, nil
}

// streamLayer is the library's StreamLayer on the shared port.
type streamLayer struct {
	engine    *Engine
	accepted  chan net.Conn
	done      chan struct{}
	closeOnce sync.Once
}

func (s *streamLayer) Accept() (net.Conn, error) {
	select {
	case conn := <-s.accepted:
		return conn, nil
	case <-s.done:
		return nil, net.ErrClosed
	}
}

func (s *streamLayer) Close() error {
	s.closeOnce.Do(func() { close(s.done) })
	return nil
}

// Addr returns the address that other members use.
func (s *streamLayer) Addr() net.Addr { return advertisedAddr(s.engine.options.Advertise) }

// Dial connects to a member. A connection to this member itself stays within the
// process, because a sole voter elects itself before the port is served.
func (s *streamLayer) Dial(to hraft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	if string(to) == s.engine.options.Advertise {
		near, far := net.Pipe()
		select {
		case s.accepted <- far:
			return near, nil
		case <-s.done:
			return nil, net.ErrClosed
		}
	}

	if err := s.engine.stepAsideReason(); err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(s.engine.ctx, timeout)
	defer cancel()
	conn, err := s.engine.dialMember(ctx, prefaceRaft, string(to))
	if err != nil {
		return nil, err
	}

	return &yieldingConn{Conn: conn, engine: s.engine}, nil
}

type advertisedAddr string

func (a advertisedAddr) Network() string { return "tcp" }
func (a advertisedAddr) String() string  { return string(a) }
