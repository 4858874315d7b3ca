package memory

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/limit"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

// An ipc:// topic connects two processes on one machine through a Unix socket. The reading
// process listens. A sender writes messages as frames, and gets back how many of them are
// done:
//
//	frame   length (4 bytes), then: key, number of metadata pairs, names and values, payload
//	answer  messages done since the connection began (8 bytes)
//
// All numbers are big-endian; each text but the payload follows its length as a varint.

// socketPath returns the path of an ipc:// topic, or "" for a topic in this process. A name
// without a path is in a directory that only this user can use.
func (c *Config) socketPath() string {
	scheme, rest, _ := strings.Cut(c.URL, "://")
	switch {
	case scheme != "ipc" && scheme != "unix" && scheme != "pipe" || rest == "":
		return ""
	case strings.HasPrefix(rest, "/"):
		return filepath.Clean(rest) // the access rules checked this form; the kernel follows links before a ..
	}

	return filepath.Join(os.TempDir(), fmt.Sprintf("mqb-%d", os.Getuid()), filepath.Base(rest)+".sock")
}

const (
	// maxFrame bounds a message. max_record_bytes of the reading route is usually lower.
	maxFrame = 1 << 30
	// socketTimeout bounds the connection to a process on the same machine.
	socketTimeout = 5 * time.Second
)

type socketSource struct {
	path, node string
	capacity   int
}

func (s *socketSource) Partitions(context.Context) ([]connectors.Partition, error) {
	return []connectors.Partition{{ID: s.node + "/" + filepath.Base(s.path), Node: s.node, PartSource: filepath.Base(s.path)}}, nil
}

func (s *socketSource) Identify(context.Context, connectors.Partition, string) (string, error) {
	return "", nil
}

func (s *socketSource) Check(context.Context) error { return nil }
func (s *socketSource) Close() error                { return nil }

func (s *socketSource) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	listener, err := listenSocket(s.path)
	if err != nil {
		return nil, err
	}

	q := &socketQueue{listener: listener, log: cmp.Or(claim.Log, slog.Default()), arrived: make(chan *delivery.Message[socketTag], s.capacity), conns: map[net.Conn]bool{}, life: wait.NewLifetime()}
	q.senders.Go(panics.Supervise(ctx, func() { q.acceptLoop(ctx) }))
	return delivery.NewReader(claim, q)
}

// listenSocket replaces a socket that a crash has left, but never that of a live process.
func listenSocket(path string) (net.Listener, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, fmt.Errorf("listen on %s: %w", path, err)
	}

	listener, err := net.Listen("unix", path)
	if errors.Is(err, syscall.EADDRINUSE) {
		if info, err := os.Lstat(path); err == nil && info.Mode().Type() != fs.ModeSocket {
			return nil, connectors.Permanent(fmt.Errorf("listen on %s: it exists and is not a socket", path), "use another path")
		}

		conn, dialErr := net.DialTimeout("unix", path, socketTimeout)
		if dialErr == nil {
			_ = conn.Close()
			return nil, &connectors.Error{Class: connectors.ClassRetryable, Err: fmt.Errorf("listen on %s: another process reads this topic", path), Hint: "stop it, or use another name"}
		}

		if err = os.Remove(path); err == nil {
			listener, err = net.Listen("unix", path)
		}
	}

	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", path, err)
	}

	if err := os.Chmod(path, 0o600); err != nil {
		_ = listener.Close()
		return nil, fmt.Errorf("listen on %s: %w", path, err)
	}

	return listener, nil
}

// socketTag names a message by its connection, and its number there.
type socketTag struct {
	conn   net.Conn
	number uint64
}

// socketQueue is a delivery.Queue of all senders.
type socketQueue struct {
	listener net.Listener
	arrived  chan *delivery.Message[socketTag]
	senders  sync.WaitGroup
	life     wait.Lifetime
	log      *slog.Logger

	mu    sync.Mutex
	conns map[net.Conn]bool
}

// acceptLoop ends with Close. run only supervises the connections.
func (q *socketQueue) acceptLoop(run context.Context) {
	for {
		conn, err := q.listener.Accept()
		if err != nil {
			return // Close
		}

		q.mu.Lock()
		closed := q.life.Err() != nil
		q.conns[conn] = true
		q.mu.Unlock()
		if closed {
			_ = conn.Close()
			return
		}

		q.senders.Go(panics.Supervise(run, func() {
			defer q.forget(conn)
			q.receiveLoop(conn)
		}))
	}
}

func (q *socketQueue) forget(conn net.Conn) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.conns, conn)
	_ = conn.Close()
}

// receiveLoop ends with the connection. Its sender resends unacknowledged messages.
func (q *socketQueue) receiveLoop(conn net.Conn) {
	in := bufio.NewReaderSize(conn, 64<<10)
	for number := uint64(1); ; number++ {
		m, err := readFrame(in)
		if errors.As(err, new(*limit.Error)) {
			q.log.Warn("memory: a sender was disconnected", "error", err)
		}

		if err != nil {
			return
		}

		m.Tag = socketTag{conn, number}
		if wait.Send(q.life, q.arrived, m) != nil {
			return
		}
	}
}

// Receive implements delivery.Queue.
func (q *socketQueue) Receive(ctx context.Context, wait bool) (*delivery.Message[socketTag], error) {
	if !wait {
		select {
		case m := <-q.arrived:
			return m, nil
		default:
			return nil, nil
		}
	}

	select {
	case m := <-q.arrived:
		return m, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Acknowledge implements delivery.Queue. It ignores a sender that has disconnected.
func (q *socketQueue) Acknowledge(_ context.Context, tags []socketTag) error {
	last := map[net.Conn]uint64{}
	for _, tag := range tags {
		last[tag.conn] = tag.number
	}

	for conn, number := range last {
		_ = conn.SetWriteDeadline(time.Now().Add(socketTimeout))
		_, _ = conn.Write(binary.BigEndian.AppendUint64(nil, number))
	}

	return nil
}

// Waiting implements delivery.Queue.
func (q *socketQueue) Waiting() int64 { return int64(len(q.arrived)) }

// Close implements delivery.Queue.
func (q *socketQueue) Close() error {
	q.mu.Lock()
	q.life.End()
	err := q.listener.Close()
	for conn := range q.conns {
		_ = conn.Close()
	}

	q.mu.Unlock()
	q.senders.Wait()
	return err
}

type socketSink struct{ path string }

func (s socketSink) Prepare(context.Context, connectors.Partition) (connectors.Prepared, error) {
	conn, err := s.dial()
	return socketPrepared{conn}, err
}

func (s socketSink) dial() (net.Conn, error) {
	conn, err := net.DialTimeout("unix", s.path, socketTimeout)
	if err != nil {
		return nil, &connectors.Error{Class: connectors.ClassConnection, Err: fmt.Errorf("connect to %s: %w", s.path, err), Hint: "start the route that reads this topic"}
	}

	return conn, nil
}

func (s socketSink) Check(context.Context) error {
	conn, err := s.dial()
	if err != nil {
		return err
	}

	return conn.Close()
}

func (s socketSink) Close() error { return nil }

type socketPrepared struct{ conn net.Conn }

func (p socketPrepared) Session() string { return "" }
func (p socketPrepared) Close() error    { return p.conn.Close() }

func (p socketPrepared) Open(_ context.Context, claim connectors.Claim) (connectors.Writer, error) {
	return &socketWriter{conn: p.conn, gate: claim.Gate}, nil
}

// socketWriter is a connectors.PlainWriter.
type socketWriter struct {
	conn       net.Conn
	gate       func() error
	frames     []byte
	sent, done uint64
}

// Write returns when the reading route has written the messages.
func (w *socketWriter) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	if err := w.gate(); err != nil {
		return err
	}

	// A connection that is used after an interrupted write would be out of step.
	stop := context.AfterFunc(ctx, func() { _ = w.conn.Close() })
	defer stop()

	w.frames = w.frames[:0]
	for ; i < j; i++ {
		w.frames = appendFrame(w.frames, batch, i)
		w.sent++
	}

	_, err := w.conn.Write(w.frames)
	for err == nil && w.done < w.sent {
		var answer [8]byte
		_, err = io.ReadFull(w.conn, answer[:])
		w.done = binary.BigEndian.Uint64(answer[:])
	}

	if err != nil {
		return connectors.Connection(fmt.Errorf("write to %s: %w", w.conn.RemoteAddr(), err))
	}

	return nil
}

func (w *socketWriter) Close() error { return w.conn.Close() }

func appendFrame(dst []byte, batch *message.Batch, i int) []byte {
	start := len(dst)
	dst = appendText(append(dst, 0, 0, 0, 0), batch.Key(i))
	dst = binary.AppendUvarint(dst, uint64(batch.MetaLen(i)))
	for m := range batch.MetaLen(i) {
		name, value := batch.MetaAt(i, m)
		dst = appendText(appendText(dst, name), value)
	}

	dst = append(dst, batch.Payload(i)...)
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start-4))
	return dst
}

func appendText(dst, text []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(text))), text...)
}

var errFrame = errors.New("invalid frame")

func readFrame(in io.Reader) (*delivery.Message[socketTag], error) {
	var head [4]byte
	if _, err := io.ReadFull(in, head[:]); err != nil {
		return nil, err
	}

	size := binary.BigEndian.Uint32(head[:])
	if size > maxFrame {
		return nil, fmt.Errorf("%w: %w", errFrame, &limit.Error{Bytes: maxFrame})
	}

	// The memory grows with what arrives, not with what a sender announces.
	frame, err := io.ReadAll(io.LimitReader(in, int64(size)))
	if err != nil || len(frame) < int(size) {
		return nil, errors.Join(err, errFrame)
	}

	return parseFrame(frame)
}

func parseFrame(frame []byte) (*delivery.Message[socketTag], error) {
	valid := true
	number := func() uint64 {
		n, size := binary.Uvarint(frame)
		if valid = valid && size > 0; valid {
			frame = frame[size:]
		}

		return n
	}
	text := func() []byte {
		n := number()
		if valid = valid && n <= uint64(len(frame)); !valid {
			return nil
		}

		part := frame[:n:n]
		frame = frame[n:]
		return part
	}

	m := &delivery.Message[socketTag]{}
	if key := text(); len(key) > 0 {
		m.Key = key
	}

	for pairs := number(); valid && pairs > 0; pairs-- {
		m.Metadata = append(m.Metadata, delivery.Pair{Name: string(text()), Value: string(text())})
	}

	if !valid {
		return nil, errFrame
	}

	m.Payload = frame
	return m, nil
}
