package zeromq

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/cenkalti/backoff/v6"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/route"
)

const (
	// answerTimeout is how long a peer may take for the handshake, and how long an output waits for one.
	answerTimeout = 10 * time.Second
	// stallTimeout is how long an output waits for a full peer before it logs a warning.
	stallTimeout = 5 * time.Second
	// maxPeers, maxTopics and maxSubscription (in bytes) limit the memory that others can take.
	maxPeers        = 1000
	maxTopics       = 1000
	maxSubscription = 512
)

// socket connects to a peer, or lets peers connect. It reconnects automatically.
type socket struct {
	config  *Config
	spec    *route.Spec
	kind    string
	address string
	log     *slog.Logger
	// endRun ends the run that has opened the socket. Others that use it only lose the peer.
	endRun func(bug error)
	// receive gets the messages of all peers. It may wait until the context ends.
	receive func(ctx context.Context, from *peer, frames [][]byte)

	listener net.Listener
	life     wait.Lifetime
	running  sync.WaitGroup

	changed wait.Signal // a field below has changed
	mu      sync.Mutex
	peers   []*peer
	turn    int   // of the next peer to get a message
	lastErr error // why there is no peer
}

// peer is a connection after its handshake.
type peer struct {
	net.Conn
	socket  *socket
	sending sync.Mutex
	asking  sync.Mutex // held during a request
	// answers has the reply to a request. Only one is on its way.
	answers chan [][]byte
	// topics is what a subscriber wants, guarded by the lock of the socket.
	topics []string
}

// openSocket listens, or begins to connect.
func openSocket(ctx context.Context, config *Config, spec *route.Spec, kind string, log *slog.Logger, receive func(context.Context, *peer, [][]byte)) (*socket, error) {
	s := &socket{config: config, spec: spec, kind: kind, log: log, receive: receive, endRun: panics.Supervisor(ctx)}
	var err error
	if s.address, err = config.address(); err != nil {
		return nil, connectors.Permanent(s.wrapError("open", err), "")
	}

	if config.Bind {
		if s.listener, err = net.Listen("tcp", s.address); err != nil {
			return nil, s.wrapError("listen on", err)
		}
	}

	s.life = wait.NewLifetime()
	if config.Bind {
		s.running.Go(s.acceptLoop)
	} else {
		s.running.Go(s.connectLoop)
	}

	return s, nil
}

// wrapError says where an error happened, and what to do about it.
func (s *socket) wrapError(operation string, err error) error {
	wrapped := &connectors.Error{Class: connectors.ClassConnection, Err: fmt.Errorf("route %s: zeromq: %s %s: %w", s.spec.Name, operation, s.config.URL, err)}
	switch {
	case access.IsDenied(err):
		return wrapped.Err
	case errors.Is(err, syscall.EADDRINUSE):
		wrapped.Hint = "another program or route has this port: stop it, or choose another port"
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		wrapped.Hint = "this machine does not have the address: use tcp://*:PORT for all of its addresses"
	case errors.Is(err, errNoAnswer):
		wrapped.Hint = "check the service, or allow it more time"
	case errors.Is(err, syscall.ECONNREFUSED):
		wrapped.Hint = "start the peer, or set bind: true on one of the two sides"
	}

	return wrapped
}

// dial connects without greeting the peer, which therefore does not notice.
func (s *socket) dial(ctx context.Context) (net.Conn, error) {
	dialer := access.Dialer{Dialer: net.Dialer{Timeout: answerTimeout}, Rules: s.spec.Access}
	return dialer.DialContext(ctx, "tcp", s.address)
}

// check connects to the peer of a socket that doesn't listen.
func check(ctx context.Context, config *Config, spec *route.Spec) error {
	if config.Bind {
		return nil // the route may be running
	}

	s := &socket{config: config, spec: spec}
	var err error
	if s.address, err = config.address(); err != nil {
		return connectors.Permanent(s.wrapError("open", err), "")
	}

	conn, err := s.dial(ctx)
	if err != nil {
		return s.wrapError("connect to", err)
	}

	return conn.Close()
}

func (s *socket) connectLoop() {
	pause := backoff.NewExponentialBackOff()
	pause.InitialInterval, pause.MaxInterval = 100*time.Millisecond, 5*time.Second
	for s.life.Err() == nil {
		conn, err := s.dial(s.life)
		if err == nil {
			began := time.Now()
			err = s.serve(conn)
			if time.Since(began) > answerTimeout {
				pause.Reset()
			}
		}

		s.noteError(err)
		_ = wait.Sleep(s.life, pause.NextBackOff())
	}
}

// noteError remembers why there is no peer, and logs the first error in a row.
func (s *socket) noteError(err error) {
	s.mu.Lock()
	isFirst := s.lastErr == nil
	s.lastErr = err
	s.mu.Unlock()
	if isFirst && s.life.Err() == nil {
		s.log.Warn("zeromq: no connection to the peer, trying again", "url", s.config.URL, "error", err)
	}
}

func (s *socket) acceptLoop() {
	slots := make(chan struct{}, maxPeers)
	for s.life.Err() == nil {
		conn, err := s.listener.Accept()
		if err != nil {
			_ = wait.Sleep(s.life, 100*time.Millisecond) // too many open files, or the socket was closed
			continue
		}

		select {
		case slots <- struct{}{}:
		default:
			s.log.Warn("zeromq: a peer was refused, because too many are connected", "url", s.config.URL, "peer", conn.RemoteAddr(), "limit", maxPeers)
			_ = conn.Close()
			continue
		}

		s.running.Go(func() {
			defer func() { <-slots }()
			if err := s.serve(conn); err != nil && s.life.Err() == nil {
				s.log.Info("zeromq: a peer has disconnected", "url", s.config.URL, "peer", conn.RemoteAddr(), "reason", err)
			}
		})
	}
}

// serve reads from a peer until the connection ends.
func (s *socket) serve(conn net.Conn) (err error) {
	defer panics.Recover(func(bug error) { err = errors.New("internal error"); s.endRun(bug) })
	defer conn.Close()
	defer context.AfterFunc(s.life, func() { _ = conn.Close() })()
	reader := bufio.NewReaderSize(conn, readAhead)
	if err := handshake(conn, reader, s.kind); err != nil {
		return err
	}

	p := &peer{Conn: conn, socket: s, answers: make(chan [][]byte, 1)}
	if s.kind == kindSub {
		if err := p.send(appendFrame(nil, 0, append([]byte{1}, s.config.Topic...))); err != nil {
			return err
		}
	}

	s.mu.Lock()
	s.peers, s.lastErr = append(s.peers, p), nil
	s.mu.Unlock()
	s.changed.Notify()
	defer s.forget(p)

	limit := 2*s.spec.MaxRecordBytes + maxHandshake
	if s.receive == nil {
		limit = maxSubscription
	}

	handleCommand := func(command []byte) error { return s.handleCommand(p, command) }
	for {
		frames, err := readMessage(reader, limit, handleCommand)
		if errors.Is(err, errTooLarge) && s.receive != nil {
			s.log.Warn("zeromq: a message was lost, because it is much larger than the route allows (raise max_record_bytes)", logging.Loss, "peer", conn.RemoteAddr(), "max_record_bytes", s.spec.MaxRecordBytes)
		}

		switch {
		case err != nil:
			return err
		case s.kind == kindPub:
			s.subscribe(p, frames[0])
		case s.receive != nil:
			s.receive(s.life, p, frames)
		}
	}
}

// Close takes the peer out of turn at once. Its reader notices the end later, and a retry could pick the peer before that.
func (p *peer) Close() error {
	p.socket.remove(p)
	return p.Conn.Close()
}

func (s *socket) forget(p *peer) {
	s.remove(p)
	close(p.answers)
}

func (s *socket) remove(p *peer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.peers = slices.DeleteFunc(s.peers, func(other *peer) bool { return other == p })
}

func (s *socket) handleCommand(p *peer, command []byte) error {
	switch name, body := splitCommand(command); name {
	case "PING":
		// The first two bytes are a time to live.
		return p.send(appendFrame(nil, flagCommand, append([]byte("\x04PONG"), body[min(2, len(body)):]...)))
	case "SUBSCRIBE":
		s.subscribe(p, append([]byte{1}, body...))
	case "CANCEL":
		s.subscribe(p, append([]byte{0}, body...))
	case "ERROR":
		return fmt.Errorf("the peer reports %q", body)
	}

	return nil
}

// subscribe adds or removes a topic of a subscriber.
func (s *socket) subscribe(p *peer, request []byte) {
	if len(request) == 0 {
		return
	}

	topic := string(request[1:])
	s.mu.Lock()
	defer s.mu.Unlock()
	switch i := slices.Index(p.topics, topic); {
	case request[0] == 1 && len(p.topics) < maxTopics:
		p.topics = append(p.topics, topic)
	case request[0] == 1:
		s.log.Warn("zeromq: a subscription was ignored, because the peer has too many", "peer", p.RemoteAddr(), "limit", maxTopics)
	case request[0] == 0 && i >= 0:
		p.topics = slices.Delete(p.topics, i, i+1)
	}
}

// subscribers returns the peers that want a message that begins with this text.
func (s *socket) subscribers(text string) (out []*peer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.peers {
		if slices.ContainsFunc(p.topics, func(topic string) bool { return strings.HasPrefix(text, topic) }) {
			out = append(out, p)
		}
	}

	return out
}

// nextPeer returns the peers in turn, and how many there are. If there is none, it waits for one.
func (s *socket) nextPeer(ctx context.Context) (p *peer, peers int, err error) {
	limit := time.NewTimer(answerTimeout)
	defer limit.Stop()
	for {
		changed := s.changed.Changed()
		s.mu.Lock()
		if n := len(s.peers); n > 0 {
			s.turn = (s.turn + 1) % n
			p = s.peers[s.turn]
			s.mu.Unlock()
			return p, n, nil
		}

		lastErr := s.lastErr
		s.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, 0, context.Cause(ctx)
		case <-limit.C:
			if lastErr == nil {
				lastErr = errors.New("no peer has connected")
			}

			return nil, 0, s.wrapError("find a peer at", lastErr)
		}
	}
}

// close ends all connections.
func (s *socket) close() {
	s.life.End()
	if s.listener != nil {
		_ = s.listener.Close()
	}

	s.running.Wait()
}

// send writes whole frames, unless the peer reads nothing for answerTimeout.
func (p *peer) send(frames []byte) error {
	_, err := p.sendWithin(frames, answerTimeout)
	return err
}

// sendWithin returns how many bytes it has written. timeout is how long the peer may read nothing; 0
// means no limit. After an error the connection is useless, so it is closed.
func (p *peer) sendWithin(frames []byte, timeout time.Duration) (sent int, err error) {
	p.sending.Lock()
	defer p.sending.Unlock()
	for chunk := range slices.Chunk(frames, readAhead) {
		var deadline time.Time
		if timeout > 0 {
			deadline = time.Now().Add(timeout)
		}

		_ = p.SetWriteDeadline(deadline)
		n, err := p.Write(chunk)
		sent += n
		if err != nil {
			_ = p.Close()
			return sent, err
		}
	}

	return sent, nil
}
