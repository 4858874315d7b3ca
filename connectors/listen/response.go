package listen

import (
	"io"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/mqbridge/mqb/internal/dial/http1"
)

// responseWriter is the http.ResponseWriter of an http1Conn. It sends small bodies together with the head.
type responseWriter struct {
	conn       *http1Conn
	header     http.Header
	status     int
	length     int64 // of the body; -1 if the handler doesn't set it
	isHeadSent bool
	isLast     bool // the handler asks to close the connection
	deadline   time.Time
	body       []byte // was not sent yet
	out        []byte // what is sent at once
}

var responseWriters = sync.Pool{New: func() any { return &responseWriter{header: http.Header{}} }}

const (
	// smallBody is the size of bodies that are copied, so that the answer takes one write.
	smallBody = 16 << 10
	// lastRead is how long the client of a refused request may send the rest of it. If we closed
	// the connection at once, the client could lose the answer.
	lastRead = 500 * time.Millisecond
	// deadlineSlack is how late a write may time out, so that not every answer has to move a timer.
	deadlineSlack = 100 * time.Millisecond
)

func (w *responseWriter) release() {
	if cap(w.out) > 4*smallBody {
		return
	}

	clear(w.header)
	*w = responseWriter{header: w.header, body: w.body[:0], out: w.out[:0]}
	responseWriters.Put(w)
}

// Header implements http.ResponseWriter.
func (w *responseWriter) Header() http.Header { return w.header }

// WriteHeader implements http.ResponseWriter. As in net/http, the headers are not read after it.
func (w *responseWriter) WriteHeader(status int) {
	if w.status != 0 {
		return
	}

	w.status, w.length, w.isLast = status, -1, slices.Contains(w.header["Connection"], "close")
	if known := w.header["Content-Length"]; len(known) == 1 {
		w.length, _ = strconv.ParseInt(known[0], 10, 64)
	}

	w.out = strconv.AppendInt(append(w.out, "HTTP/1.1 "...), int64(status), 10)
	w.out = append(append(append(w.out, ' '), http.StatusText(status)...), "\r\n"...)
	if w.header["Date"] == nil {
		w.out = append(time.Now().UTC().AppendFormat(append(w.out, "Date: "...), http.TimeFormat), "\r\n"...)
	}

	w.out = http1.AppendHeader(w.out, w.header)
}

// Write implements http.ResponseWriter.
func (w *responseWriter) Write(p []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	switch {
	case !w.hasBody():
		return 0, http.ErrBodyNotAllowed
	case len(p) <= smallBody || w.length < 0:
		w.body = append(w.body, p...)
		return len(p), nil
	}

	if err := w.flush(); err != nil {
		return 0, err
	}

	return w.conn.Write(p)
}

func (w *responseWriter) hasBody() bool {
	return w.status != http.StatusNoContent && w.status != http.StatusNotModified
}

// SetReadDeadline limits the time for the rest of the request, if it has not arrived yet.
func (w *responseWriter) SetReadDeadline(deadline time.Time) error {
	c := w.conn
	if int64(c.in.Buffered()) >= c.body.Left {
		return nil
	}

	c.idleSince.Store(time.Now().UnixNano())
	c.renewal = time.Time{}
	return c.SetReadDeadline(deadline)
}

// SetWriteDeadline limits the time for the answer.
func (w *responseWriter) SetWriteDeadline(deadline time.Time) error {
	w.deadline = deadline
	return nil
}

// flush sends what was written so far.
func (w *responseWriter) flush() error {
	if !w.isHeadSent {
		w.endHead()
	}

	out := append(w.out, w.body...)
	w.out, w.body = out[:0], w.body[:0]
	if len(out) == 0 {
		return nil
	}

	if w.deadline.IsZero() {
		w.deadline = time.Now().Add(idleTimeout)
	}

	if late := w.conn.writeDeadline.Sub(w.deadline); late < 0 || late > deadlineSlack {
		w.conn.writeDeadline = w.deadline.Add(deadlineSlack)
		_ = w.conn.SetWriteDeadline(w.conn.writeDeadline)
	}

	_, err := w.conn.Write(out)
	return err
}

func (w *responseWriter) endHead() {
	w.WriteHeader(http.StatusOK)
	switch {
	case !w.hasBody():
		w.length = -1
	case w.length < 0:
		w.length = int64(len(w.body))
	}

	w.out, w.isHeadSent = http1.EndHead(w.out, w.length), true
}

// finish sends the rest of the answer. It returns true if the connection can have another request.
func (w *responseWriter) finish() bool {
	if err := w.flush(); err != nil {
		return false
	}

	c := w.conn
	if int64(c.in.Buffered()) >= c.body.Left {
		_, _ = c.in.Discard(int(c.body.Left))
		return !w.isLast
	}

	_ = c.SetReadDeadline(time.Now().Add(lastRead))
	_ = c.CloseWrite()
	_, _ = io.Copy(io.Discard, c.Conn)
	return false
}
