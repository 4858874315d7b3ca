package httpclient

import (
	"bufio"
	"context"
	"errors"
	"io"
	"math"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/mqbridge/mqb/internal/dial/http1"
)

const (
	// maxHTTP1Body is the largest body that http1Transport sends. A service may answer before it
	// has read a larger one, so that needs a reader beside the writer, as net/http has.
	maxHTTP1Body = 64 << 10
	// maxResponseHeader limits the headers of a response.
	maxResponseHeader = 256 << 10
	maxIdle           = 1 << 10
	// recentUse is shorter than the idle timeout of any service.
	recentUse = 100 * time.Millisecond
	// alwaysSent is the size of requests that an idle connection takes without waiting.
	alwaysSent = 4 << 10
	// patience is how long a request may ignore the end of its context.
	patience = 50 * time.Millisecond
)

// errNotOrdinary means that net/http must send a request.
var errNotOrdinary = errors.New("not an ordinary request")

// http1Transport sends small requests without TLS. Each uses only the goroutine of its caller,
// which takes far less CPU time than net/http (BenchmarkClient of connectors/http).
type http1Transport struct {
	dial        func(ctx context.Context) (net.Conn, error)
	idleTimeout time.Duration

	mu      sync.Mutex
	idle    []*http1Conn // the most recently used one is last
	cleanup *time.Timer  // runs while there are idle connections
	// isClosing: connections that become idle are closed, until the next request.
	isClosing bool
}

// http1Conn is a connection to a service.
type http1Conn struct {
	net.Conn
	transport *http1Transport
	limit     io.LimitedReader // reads from Conn
	in        *bufio.Reader    // reads from limit
	peeker    *http1.Peeker
	idleSince time.Time
	// readDeadline serves several requests, since moving it costs CPU time.
	readDeadline time.Time

	ctx       context.Context // of the current request
	interrupt func()          // ends all reads and writes
	// release ends the watch over ctx. It returns false if the connection was interrupted. It is nil
	// if nobody watches ctx.
	release func() bool
}

// send returns errNotOrdinary if net/http should send the request.
func (t *http1Transport) send(ctx context.Context, x *Exchange) (*http.Response, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	req := &x.Request
	if !usesHTTP1 || req.URL.Scheme != "http" || len(x.Payload) > maxHTTP1Body {
		return nil, errNotOrdinary
	}

	out, ok := http1.AppendRequest(x.out[:0], req)
	if !ok {
		return nil, errNotOrdinary
	}

	out = append(out, x.Payload...)
	x.out = out
	if c := t.takeIdle(isReplayable(req)); c != nil {
		err := c.send(ctx, out)
		if err == nil {
			return c.receive(x)
		}

		// The service may have closed the connection before it got the request.
		if ctx.Err() != nil || !isReplayable(req) {
			return nil, err
		}
	}

	raw, err := t.dial(ctx)
	if err != nil {
		return nil, err
	}

	c := &http1Conn{Conn: raw, transport: t, limit: io.LimitedReader{R: raw}, peeker: http1.NewPeeker(raw)}
	c.in = bufio.NewReader(&c.limit)
	c.interrupt = func() { _ = raw.SetDeadline(time.Unix(1, 0)) }
	if err := c.send(ctx, out); err != nil {
		return nil, err
	}

	return c.receive(x)
}

// isReplayable reports whether a service may get a request twice. The rules are those of net/http.
func isReplayable(req *http.Request) bool {
	switch req.Method {
	case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace:
		return true
	}

	return req.Header["Idempotency-Key"] != nil
}

// send writes a request and waits until the answer begins.
func (c *http1Conn) send(ctx context.Context, request []byte) error {
	c.ctx, c.release = ctx, nil
	c.limit.N = maxResponseHeader
	if len(request) > alwaysSent {
		c.watch()
	}

	if _, err := c.Write(request); err != nil {
		return c.fail(err)
	}

	if c.release == nil && time.Until(c.readDeadline) < patience/2 {
		c.readDeadline = time.Now().Add(patience)
		_ = c.SetReadDeadline(c.readDeadline)
	}

	_, err := c.in.Peek(1)
	if c.release == nil && errors.Is(err, os.ErrDeadlineExceeded) {
		c.watch()
		_, err = c.in.Peek(1)
	}

	if err != nil {
		return c.fail(err)
	}

	return nil
}

// watch ends reads and writes together with the context. Most requests need no watch, because their
// answers come soon.
func (c *http1Conn) watch() {
	if c.release == nil {
		c.readDeadline = time.Time{}
		_ = c.SetReadDeadline(c.readDeadline)
		c.release = context.AfterFunc(c.ctx, c.interrupt)
	}
}

// unwatch returns false if the connection was interrupted.
func (c *http1Conn) unwatch() bool { return c.release == nil || c.release() }

// fail closes the connection, and returns why it failed.
func (c *http1Conn) fail(err error) error {
	c.unwatch()
	_ = c.Close()
	return c.explain(err)
}

func (c *http1Conn) explain(err error) error {
	switch {
	case c.ctx.Err() != nil:
		return context.Cause(c.ctx)
	case errors.Is(err, io.EOF):
		return io.ErrUnexpectedEOF
	}

	return err
}

// receive reads the head of the answer.
func (c *http1Conn) receive(x *Exchange) (*http.Response, error) {
	req, response, body := &x.Request, &x.response, &x.answer
	*body = answerBody{conn: c}
	data, _ := c.in.Peek(c.in.Buffered())
	size := 0
	if req.Method != http.MethodHead {
		size = x.parser.ParseResponse(data, response)
	}

	if size == 0 || int64(len(data)-size) < response.ContentLength {
		c.watch()
	}

	if size > 0 {
		_, _ = c.in.Discard(size)
		body.known = http1.Body{In: c.in, Left: response.ContentLength}
		body.in, body.canKeep = &body.known, true
	} else {
		var err error
		if response, err = c.receiveSlowly(req); err != nil {
			return nil, c.fail(err)
		}

		body.in, body.canKeep = response.Body, !response.Close && response.StatusCode >= 200
	}

	c.limit.N = math.MaxInt64
	body.isRead = response.ContentLength == 0 || response.Body == http.NoBody
	response.Body = body
	return response, nil
}

// receiveSlowly reads the head of any answer, and skips informational (1xx) responses.
func (c *http1Conn) receiveSlowly(req *http.Request) (*http.Response, error) {
	for {
		response, err := http.ReadResponse(c.in, req)
		if err != nil || response.StatusCode >= 200 || response.StatusCode == http.StatusSwitchingProtocols {
			return response, err
		}
	}
}

// answerBody is the body of an answer. When it was read, the next request may use the connection.
type answerBody struct {
	conn            *http1Conn // nil after Close
	in              io.Reader
	known           http1.Body
	canKeep, isRead bool
}

// Read implements io.Reader.
func (b *answerBody) Read(p []byte) (int, error) {
	if b.conn == nil {
		return 0, http.ErrBodyReadAfterClose
	}

	n, err := b.in.Read(p)
	switch {
	case errors.Is(err, io.EOF):
		b.isRead = true
	case err != nil:
		err = b.conn.explain(err)
	}

	return n, err
}

// Close implements io.Closer.
func (b *answerBody) Close() error {
	c := b.conn
	if c == nil {
		return nil
	}

	b.conn = nil
	if !c.unwatch() || !b.isRead || !b.canKeep || c.in.Buffered() > 0 {
		return c.Conn.Close()
	}

	c.transport.keep(c)
	return nil
}

// takeIdle returns an idle connection, or nil. The service may just have closed it, so if the request
// can't be sent again, a system call makes sure that it is open.
func (t *http1Transport) takeIdle(isReplayable bool) *http1Conn {
	for {
		t.mu.Lock()
		t.isClosing = false
		n := len(t.idle)
		if n == 0 {
			t.mu.Unlock()
			return nil
		}

		c := t.idle[n-1]
		t.idle[n-1], t.idle = nil, t.idle[:n-1]
		t.mu.Unlock()
		if isReplayable && time.Since(c.idleSince) < recentUse {
			return c
		}

		// Some services announce that they close an idle connection. Don't mistake that for a response.
		if hasData, err := c.peeker.Peek(); !hasData && err == nil {
			return c
		}

		_ = c.Conn.Close()
	}
}

func (t *http1Transport) keep(c *http1Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.idle) == maxIdle || t.isClosing {
		_ = c.Conn.Close()
		return
	}

	c.idleSince = time.Now()
	t.idle = append(t.idle, c)
	if t.cleanup == nil && t.idleTimeout > 0 {
		t.cleanup = time.AfterFunc(t.idleTimeout, t.closeOld)
	}
}

// closeOld closes the connections that have been idle for too long.
func (t *http1Transport) closeOld() {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	for len(t.idle) > 0 && now.Sub(t.idle[0].idleSince) >= t.idleTimeout {
		_ = t.idle[0].Conn.Close()
		t.idle[0], t.idle = nil, t.idle[1:]
	}

	t.cleanup = nil
	if len(t.idle) > 0 {
		t.cleanup = time.AfterFunc(t.idle[0].idleSince.Add(t.idleTimeout).Sub(now), t.closeOld)
	}
}

func (t *http1Transport) closeIdle() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range t.idle {
		_ = c.Conn.Close()
	}

	t.idle, t.isClosing = nil, true
}
