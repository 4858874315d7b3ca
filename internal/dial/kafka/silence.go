package kafka

import (
	"context"
	"maps"
	"net"
	"sync"
	"time"
)

// A frozen broker still accepts connections. The library keeps asking it as a seed, even after the cluster has replaced
// it, and waits so long for the first answer that no time is left for another broker. A start needs several such
// requests from new clients, so it would rarely succeed.

const (
	// silenceBegins is how long a new connection must wait in vain before its broker counts as silent.
	silenceBegins = 4 * time.Second
	// silentPatience is how long a silent broker gets for its first answer.
	silentPatience = 500 * time.Millisecond
	// silenceLasts lets a broker that is only slow have its full time again.
	silenceLasts = 30 * time.Second
)

// silentBrokers is shared by all clients of the process, since each attempt of a route has new ones.
var silentBrokers silences

// silences has the addresses whose brokers haven't answered a new connection, and since when.
type silences struct {
	mu    sync.Mutex
	since map[string]time.Time
}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// watch returns a dial function whose connections give up early on a silent broker.
func (s *silences) watch(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}

		return &watchedConn{Conn: conn, address: address, silences: s}, nil
	}
}

func (s *silences) has(address string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	maps.DeleteFunc(s.since, func(_ string, since time.Time) bool { return time.Since(since) >= silenceLasts })
	_, isSilent := s.since[address]
	return isSilent
}

// note records how the first read of a connection has ended.
func (s *silences) note(address string, hasAnswered bool, waited time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if hasAnswered {
		delete(s.since, address)
	} else if waited >= silenceBegins {
		if s.since == nil {
			s.since = map[string]time.Time{}
		}

		s.since[address] = time.Now()
	}
}

// watchedConn has one reader at a time.
type watchedConn struct {
	net.Conn
	address  string
	silences *silences
	hasRead  bool
}

func (c *watchedConn) Read(p []byte) (int, error) {
	if c.hasRead {
		return c.Conn.Read(p)
	}

	if c.silences.has(c.address) {
		timer := time.AfterFunc(silentPatience, func() { _ = c.SetReadDeadline(time.Now()) })
		defer timer.Stop()
	}

	started := time.Now()
	n, err := c.Conn.Read(p)
	c.hasRead = true
	c.silences.note(c.address, n > 0, time.Since(started))

	return n, err
}
