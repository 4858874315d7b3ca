package harness

import (
	"crypto/tls"
	"net"
	"slices"
	"sync"
	"testing"
)

// Proxy simulates network failures between clients and a TCP server. It can stall either
// direction, delay a request, lose a reply, or cut connections. Safe for concurrent use.
type Proxy struct {
	// Addr is where clients connect.
	Addr string

	target string
	l      net.Listener
	wg     sync.WaitGroup
	done   chan struct{}

	mu      sync.Mutex
	conns   map[net.Conn]*proxyLink
	isCut   bool
	cutOnly func(opening []byte) bool // cuts some connections
	stalled [2]chan struct{}          // per direction; nil if bytes pass, closed by Heal
	only    func(opening []byte) bool // limits stalled to some connections
	catch   func(chunk []byte) bool
	caught  chan struct{}
	release chan struct{} // delays the matched request; nil loses its reply instead
}

// Direction is the direction of bytes through a Proxy.
type Direction int

// Directions, seen from the client.
const (
	Requests Direction = iota
	Replies
)

// NewProxy starts a proxy for target (host:port). It ends with the test.
func NewProxy(t testing.TB, target string) *Proxy {
	t.Helper()
	return newProxy(t, target, func(l net.Listener) net.Listener { return l })
}

func newProxy(t testing.TB, target string, wrap func(net.Listener) net.Listener) *Proxy {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	p := &Proxy{Addr: l.Addr().String(), target: target, l: wrap(l), done: make(chan struct{}), conns: map[net.Conn]*proxyLink{}}
	p.wg.Go(p.acceptLoop)
	t.Cleanup(func() {
		close(p.done)
		_ = l.Close()
		p.Sever()
		p.wg.Wait()
	})
	return p
}

// Still stops the bytes of a direction, including those of new connections. Both ends see no
// error, as if the network lost all packets. Even the end of a connection has to wait.
func (p *Proxy) Still(directions ...Direction) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, d := range directions {
		if p.stalled[d] == nil {
			p.stalled[d] = make(chan struct{})
		}
	}
}

// StillIf is Still in both directions, for connections whose first request match accepts.
func (p *Proxy) StillIf(match func(opening []byte) bool) {
	p.mu.Lock()
	p.only = match
	p.mu.Unlock()

	p.Still(Requests, Replies)
}

// Heal lets all bytes pass again, and delivers the delayed ones.
func (p *Proxy) Heal() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.only, p.cutOnly, p.isCut = nil, nil, false
	for d, c := range p.stalled {
		if c != nil {
			close(c)
			p.stalled[d] = nil
		}
	}
}

// Hold delays the next request that match accepts, until release is called. caught is closed
// when the request arrives. release delivers it even if its client has disconnected. Other
// requests pass.
func (p *Proxy) Hold(match func(chunk []byte) bool) (caught <-chan struct{}, release func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	gate := make(chan struct{})
	p.catch, p.caught, p.release = match, make(chan struct{}), gate
	return p.caught, sync.OnceFunc(func() { close(gate) })
}

// LoseReply passes the next request that match accepts on to the server. When the server
// answers, it drops the answer and cuts the connection.
func (p *Proxy) LoseReply(match func(chunk []byte) bool) (caught <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.catch, p.caught, p.release = match, make(chan struct{}), nil
	return p.caught
}

// Sever cuts every connection. Delayed bytes are lost.
func (p *Proxy) Sever() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		_ = c.Close()
	}
}

// Cut severs every connection, and closes new ones at once, until Heal.
func (p *Proxy) Cut() {
	p.mu.Lock()
	p.isCut = true
	p.mu.Unlock()

	p.Sever()
}

// CutIf is Cut for connections whose first request match accepts.
func (p *Proxy) CutIf(match func(opening []byte) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.cutOnly = match
	for c, link := range p.conns {
		if match(link.opening) {
			_ = c.Close()
		}
	}
}

// Retarget sends new connections to another server, like a name that moves. Open ones stay where they are.
func (p *Proxy) Retarget(target string) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.target = target
}

func (p *Proxy) acceptLoop() {
	for {
		client, err := p.l.Accept()
		if err != nil {
			return
		}

		p.mu.Lock()
		target := p.target
		p.mu.Unlock()

		server, err := net.Dial("tcp", target)
		if err != nil {
			_ = client.Close()
			continue
		}

		link := &proxyLink{mute: make(chan struct{})}
		p.mu.Lock()
		p.conns[client], p.conns[server] = link, link
		if p.isCut {
			_, _ = client.Close(), server.Close()
		}

		p.mu.Unlock()
		p.wg.Go(func() { p.copyChunks(Requests, client, server, link) })
		p.wg.Go(func() { p.copyChunks(Replies, server, client, link) })
	}
}

// proxyLink is what the two directions of a connection share.
type proxyLink struct {
	mute    chan struct{} // closed to lose the replies
	opening []byte        // the beginning of the first request; Proxy.mu guards it
}

// copyChunks copies one direction of a connection, and closes the receiving end at the end.
func (p *Proxy) copyChunks(d Direction, from, to net.Conn, link *proxyLink) {
	defer func() {
		_ = to.Close()
		p.mu.Lock()
		delete(p.conns, to)
		p.mu.Unlock()
	}()
	buf := make([]byte, 256<<10)
	for {
		n, err := from.Read(buf)
		if n > 0 && !p.passChunk(d, slices.Clip(buf[:n]), link) {
			_ = from.Close()
			return
		}

		if n > 0 {
			if _, err := to.Write(buf[:n]); err != nil {
				return
			}
		}

		if err != nil {
			p.awaitGate(p.stallOf(d, link))
			return
		}
	}
}

// stallOf returns the gate that stalls a direction of a connection, or nil.
func (p *Proxy) stallOf(d Direction, link *proxyLink) chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.only != nil && !p.only(link.opening) {
		return nil
	}

	return p.stalled[d]
}

// awaitGate waits until a gate opens; nil is open. It returns false if the proxy has ended.
func (p *Proxy) awaitGate(gate chan struct{}) bool {
	if gate == nil {
		return true
	}

	select {
	case <-gate:
		return true
	case <-p.done:
		return false
	}
}

// passChunk waits until a chunk may pass. It returns false if the chunk is lost.
func (p *Proxy) passChunk(d Direction, chunk []byte, link *proxyLink) bool {
	p.mu.Lock()
	if d == Requests && link.opening == nil {
		link.opening = slices.Clone(chunk[:min(len(chunk), 4<<10)])
	}

	if p.cutOnly != nil && p.cutOnly(link.opening) {
		p.mu.Unlock()
		return false
	}

	var hold chan struct{}
	if d == Requests && p.catch != nil && p.catch(chunk) {
		p.catch, hold = nil, p.release
		if hold == nil {
			close(link.mute)
		}

		close(p.caught)
	}

	p.mu.Unlock()
	if d == Replies {
		select {
		case <-link.mute:
			return false
		default:
		}
	}

	stalled := p.stallOf(d, link)
	return p.awaitGate(hold) && p.awaitGate(stalled)
}

// NewTLSProxy starts a server that speaks TLS and passes everything on to target (host:port). It
// returns its address, and ends with the test.
func NewTLSProxy(t testing.TB, target string, id *Identity) string {
	t.Helper()
	cert, err := tls.LoadX509KeyPair(id.Cert, id.Key)
	if err != nil {
		t.Fatalf("harness: %v", err)
	}

	return newProxy(t, target, func(l net.Listener) net.Listener {
		return tls.NewListener(l, &tls.Config{Certificates: []tls.Certificate{cert}, MinVersion: tls.VersionTLS12})
	}).Addr
}
