// Package buffered saves system calls for client libraries that read and write each message by
// itself.
package buffered

import (
	"bufio"
	"net"
	"sync"
)

const (
	readBytes = 32 << 10
	// writeBytes bounds what Hold collects. More is sent at once.
	writeBytes = 64 << 10
)

// Conn reads ahead. It sends writes at once, except between Hold and Release.
type Conn struct {
	net.Conn
	reader *bufio.Reader // used by the one goroutine that reads

	mu      sync.Mutex
	held    bool
	pending []byte
	err     error // of a write that nobody waited for
}

// New returns a connection that owns conn.
func New(conn net.Conn) *Conn {
	return &Conn{Conn: conn, reader: bufio.NewReaderSize(conn, readBytes)}
}

// Read implements net.Conn.
func (c *Conn) Read(b []byte) (int, error) { return c.reader.Read(b) }

// Write implements net.Conn.
func (c *Conn) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.held {
		return c.Conn.Write(b)
	}

	c.pending = append(c.pending, b...)
	if len(c.pending) < writeBytes {
		return len(b), nil
	}

	return len(b), c.flush()
}

// Hold collects all writes until Release, including those of other goroutines.
func (c *Conn) Hold() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.held = true
}

// Release sends what was collected. It returns the first error since Hold.
func (c *Conn) Release() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.held = false
	return c.flush()
}

func (c *Conn) flush() error {
	if c.err == nil && len(c.pending) > 0 {
		_, c.err = c.Conn.Write(c.pending)
	}

	c.pending = c.pending[:0]
	return c.err
}
