package listen

import (
	"context"
	"io"
	"net/http"
	"time"
)

const (
	// hangUpGrace is how long a request continues after its client has stopped sending. Clients such as nc
	// close their half of the connection and still wait for the answer, and net/http would cancel them at once.
	hangUpGrace = time.Second
	// bodyGrace is how long a refused client may take for the rest of its body. net/http reads a small
	// rest before it sends the answer, and would wait for it without a limit.
	bodyGrace = 500 * time.Millisecond
)

// withGrace applies hangUpGrace and bodyGrace to the requests of HTTP/1.
func withGrace(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor > 1 {
			next.ServeHTTP(w, r)
			return
		}

		ctx, cancel := context.WithCancel(context.WithoutCancel(r.Context()))
		defer cancel()
		stop := context.AfterFunc(r.Context(), func() { time.AfterFunc(hangUpGrace, cancel) })
		defer stop()

		r = r.WithContext(ctx)
		body := &watchedBody{ReadCloser: r.Body, hasEnded: r.Body == http.NoBody}
		r.Body = body
		next.ServeHTTP(w, r)

		// The handler of a request that was received or hijacked sets its own deadlines.
		if c, ok := ctx.Value(connKey{}).(*conn); ok && c.idleSince.Load() != 0 {
			_ = c.SetWriteDeadline(time.Now().Add(idleTimeout))
			if !body.hasEnded {
				_ = c.SetReadDeadline(time.Now().Add(bodyGrace))
			}
		}
	}
}

// watchedBody notes the end of a body. Asking a chunked body for it would wait for the client.
type watchedBody struct {
	io.ReadCloser
	hasEnded bool
}

// Read implements io.Reader.
func (b *watchedBody) Read(dst []byte) (int, error) {
	n, err := b.ReadCloser.Read(dst)
	b.hasEnded = b.hasEnded || err == io.EOF

	return n, err
}
