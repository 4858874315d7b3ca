package raft

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/mqbridge/mqb/lease/kv"
)

// Members call each other over one connection per pair and direction, which carries
// many calls at a time. A frame has these fields: length of the rest (4 bytes), id (8
// bytes), verb or status (1 byte), and the body. In requests, the caller's remaining
// time in milliseconds (4 bytes) precedes the body.
const (
	frameHeaderSize = 4 + 8 + 1
	maxFrame        = kv.MaxTxnBytes + 64<<10
	// callsPerConn limits the concurrent requests of one connection.
	callsPerConn = 512
	// writeTimeout limits the write of one frame.
	writeTimeout = 5 * time.Second
	// silenceTimeout is how long a connection may stay silent while calls wait. After
	// that, the next call that times out closes the connection.
	silenceTimeout = time.Second
)

type verb uint8

const (
	verbPropose   verb = iota + 1 // body: a kv.Command → outcome
	verbKeepAlive                 // body: lease id → TTL
	verbReadIndex                 // → index
	verbTerm                      // body: the member's name → its term
	verbStatus                    // → memberStatus
	verbJoin                      // body: candidate; to any member
	verbAdmit                     // body: candidate; to the leader
	verbAnnounce                  // body: candidate; to any member
	verbMoved                     // body: candidate; forwarded to the leader
	verbRemove                    // body: name; to the leader
	verbEarlyVote                 // body: earlyVote
	verbDigest                    // body: the key of a marker → the digest of the store there
)

type status uint8

const (
	statusOK status = iota
	// statusNotLeader: the request had no effect; ask the leader.
	statusNotLeader
	// statusUnknown: the request may have taken effect.
	statusUnknown
	// statusLeaseNotFound: the lease does not exist.
	statusLeaseNotFound
	// statusRefused: the request had no effect, and a retry would not help. The body
	// has the reason.
	statusRefused
)

var (
	errNotLeader = errors.New("raft: not the leader")
	errUnknown   = errors.New("raft: outcome unknown")
	// errUnreachable: the request did not leave this process.
	errUnreachable = errors.New("raft: member not reached")
)

// refusedError is a refusal that a retry does not change.
type refusedError struct{ reason string }

func (e *refusedError) Error() string { return "raft: refused: " + e.reason }

// reply is the answer to one call.
type reply struct {
	status status
	body   []byte
}

// writeFrame writes one frame. The caller holds the connection's write lock.
func writeFrame(conn net.Conn, id uint64, kind byte, extra, body []byte) error {
	frame := make([]byte, 0, frameHeaderSize+len(extra)+len(body))
	frame = binary.BigEndian.AppendUint32(frame, uint32(8+1+len(extra)+len(body)))
	frame = binary.BigEndian.AppendUint64(frame, id)
	frame = append(frame, kind)
	frame = append(frame, extra...)
	frame = append(frame, body...)
	_ = conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	_, err := conn.Write(frame)
	return err
}

// readFrame reads one frame. Only the first byte may take indefinitely long; the rest has a deadline.
func readFrame(conn net.Conn, reader *bufio.Reader) (id uint64, kind byte, rest []byte, err error) {
	_ = conn.SetReadDeadline(time.Time{})
	if _, err = reader.Peek(1); err != nil {
		return
	}

	_ = conn.SetReadDeadline(time.Now().Add(identifyTimeout))
	var head [frameHeaderSize]byte
	if _, err = io.ReadFull(reader, head[:]); err != nil {
		return
	}

	size := int(binary.BigEndian.Uint32(head[:]))
	if size < 8+1 || size > maxFrame {
		err = fmt.Errorf("raft: frame of %d bytes", size)
		return
	}

	rest = make([]byte, size-8-1)
	_, err = io.ReadFull(reader, rest)
	return binary.BigEndian.Uint64(head[4:]), head[12], rest, err
}

// serveCalls answers the calls of one connection until it closes.
func (e *Engine) serveCalls(conn net.Conn) {
	ctx, cancel := context.WithCancel(e.ctx)
	var writing sync.Mutex
	var working sync.WaitGroup
	defer working.Wait()
	defer cancel()
	defer func() { _ = conn.Close() }()
	slots := make(chan struct{}, callsPerConn)
	reader := bufio.NewReader(conn)
	for {
		id, kind, rest, err := readFrame(conn, reader)
		if err != nil || len(rest) < 4 {
			return
		}

		left := time.Duration(binary.BigEndian.Uint32(rest)) * time.Millisecond
		slots <- struct{}{}
		working.Go(func() {
			defer func() { <-slots }()
			ctx, cancel := context.WithTimeout(ctx, min(left, callTimeout))
			defer cancel()
			reply := e.handleRequest(ctx, verb(kind), rest[4:])
			writing.Lock()
			defer writing.Unlock()
			if err := writeFrame(conn, id, byte(reply.status), nil, reply.body); err != nil {
				_ = conn.Close()
			}
		})
	}
}

// peers keeps one connection to each member.
type peers struct {
	engine    *Engine
	mu        sync.Mutex
	byAddress map[string]*peer
}

// peer is the calling end of one connection. It connects at the first call, and again
// after a failure.
type peer struct {
	engine  *Engine
	address string

	dialing sync.Mutex // held while connecting

	mu   sync.Mutex
	conn *callConn
}

type callConn struct {
	net.Conn
	writing sync.Mutex

	mu          sync.Mutex
	next        uint64
	waiting     map[uint64]chan reply
	silentSince time.Time // since when calls have waited without an answer; zero if none waits
	broken      bool
}

// callMember sends one request and waits for the answer. errUnreachable means that the
// request was not sent. errUnknown means that it was sent and no answer came.
func (p *peers) callMember(ctx context.Context, address string, verb verb, body []byte) (reply, error) {
	p.mu.Lock()
	at := p.byAddress[address]
	if at == nil {
		if p.byAddress == nil {
			p.byAddress = map[string]*peer{}
		}

		at = &peer{engine: p.engine, address: address}
		p.byAddress[address] = at
	}

	p.mu.Unlock()
	callConn, err := at.connect(ctx)
	if err != nil {
		return reply{}, fmt.Errorf("%w: %s: %w", errUnreachable, address, err)
	}

	return callConn.call(ctx, verb, body)
}

func (p *peer) openConn() *callConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conn != nil && !p.conn.isBroken() {
		return p.conn
	}

	return nil
}

func (p *peer) connect(ctx context.Context) (*callConn, error) {
	if conn := p.openConn(); conn != nil {
		return conn, nil
	}

	p.dialing.Lock()
	defer p.dialing.Unlock()
	if conn := p.openConn(); conn != nil {
		return conn, nil
	}

	ctx, cancel := context.WithTimeout(ctx, silenceTimeout)
	defer cancel()
	dialed, err := p.engine.dialMember(ctx, prefaceCalls, p.address)
	if err != nil {
		return nil, err
	}

	conn := &callConn{Conn: dialed, waiting: map[uint64]chan reply{}}
	if !p.engine.startTask(conn.readReplies) {
		_ = conn.Close()
		return nil, net.ErrClosed
	}

	p.mu.Lock()
	p.conn = conn
	p.mu.Unlock()
	return conn, nil
}

func (c *callConn) isBroken() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.broken
}

// readReplies passes answers to their callers until the connection closes.
func (c *callConn) readReplies() {
	reader := bufio.NewReader(c.Conn)
	for {
		id, kind, rest, err := readFrame(c.Conn, reader)
		if err != nil {
			c.failPending()
			return
		}

		c.mu.Lock()
		waiter := c.waiting[id]
		delete(c.waiting, id)
		c.silentSince = time.Time{}
		if len(c.waiting) > 0 {
			c.silentSince = time.Now()
		}

		c.mu.Unlock()
		if waiter != nil {
			waiter <- reply{status: status(kind), body: rest}
		}
	}
}

// failPending closes the connection and fails all waiting calls.
func (c *callConn) failPending() {
	_ = c.Close()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.broken = true
	for id, waiter := range c.waiting {
		delete(c.waiting, id)
		close(waiter)
	}
}

func (c *callConn) call(ctx context.Context, verb verb, body []byte) (reply, error) {
	left := callTimeout
	if deadline, ok := ctx.Deadline(); ok {
		left = min(left, time.Until(deadline))
	}

	waiter := make(chan reply, 1)
	c.mu.Lock()
	if c.broken {
		c.mu.Unlock()
		return reply{}, errUnreachable
	}

	c.next++
	id := c.next
	c.waiting[id] = waiter
	if c.silentSince.IsZero() {
		c.silentSince = time.Now()
	}

	c.mu.Unlock()

	c.writing.Lock()
	err := writeFrame(c.Conn, id, byte(verb), binary.BigEndian.AppendUint32(nil, uint32(max(0, left.Milliseconds()))), body)
	c.writing.Unlock()
	if err != nil {
		// The frame may have arrived in spite of the error.
		c.failPending()
		return reply{}, fmt.Errorf("%w: %w", errUnknown, err)
	}

	select {
	case answer, ok := <-waiter:
		if !ok {
			return reply{}, fmt.Errorf("%w: connection lost", errUnknown)
		}

		return answer, nil
	case <-ctx.Done():
		c.mu.Lock()
		delete(c.waiting, id)
		dead := !c.silentSince.IsZero() && time.Since(c.silentSince) > silenceTimeout
		c.mu.Unlock()
		if dead {
			c.failPending() // the other end is frozen or unreachable
		}

		return reply{}, fmt.Errorf("%w: %w", errUnknown, context.Cause(ctx))
	}
}
