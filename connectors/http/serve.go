package http

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/listen"
	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

// call is a request with its answer.
type call struct {
	request, replies *message.Batch
	lease            message.Lease // of a large body
	compressed       []byte        // the body as it was signed, if the payload differs
	done             chan error    // has one slot
	refused          error
	headers          headerBuilder // of the answer
}

var calls = sync.Pool{New: func() any {
	return &call{request: message.NewBatch(), replies: message.NewBatch(), done: make(chan error, 1)}
}}

// release makes a call available to other requests. Nobody else may use it any more.
func (c *call) release() {
	c.lease.Release()
	if cap(c.request.Arena) > 2*freeBytes || cap(c.replies.Arena) > 2*freeBytes {
		return
	}

	c.request.Clear()
	c.replies.Clear()
	c.refused, c.compressed = nil, nil
	calls.Put(c)
}

// serveHTTP is the listen.Handler of a run.
func (r *reader) serveHTTP(w http.ResponseWriter, req *http.Request) bool {
	s := r.source
	if !listen.Authorize(w, req, s.config.BasicAuth) || !s.tokens.Authorize(w, req, r.claim.Log) {
		return true
	}

	deadline := time.Now().Add(s.config.RequestTimeout)
	c := calls.Get().(*call)
	if err := s.readRequest(c, w, req, deadline); err != nil {
		c.release()
		if errors.As(err, new(unauthorizedError)) {
			listen.Unauthorized(w, req, r.claim.Log, err)
		} else {
			s.refuseBody(w, err)
		}

		return true
	}

	listen.Received(req)
	ctx := wait.WithDeadline(req.Context(), nil, deadline)
	defer ctx.Stop()
	process := r.awaitSettled
	if r.handle != nil {
		process = r.callDirectly
	}

	isOurs, err := process(ctx, c)
	if errors.Is(err, errNextRun) {
		// The next run sees the request as if nobody had read it.
		body := c.compressed
		if body == nil {
			body = c.request.Payload(0)
			req.Header.Del("Content-Encoding")
		}

		req.Body, req.ContentLength = receivedBody{io.NopCloser(bytes.NewReader(body))}, int64(len(body))
		c.lease.Release()
		return false
	}

	if !isOurs {
		c = &call{replies: message.NewBatch()} // the run may still use the other one
	}

	s.answer(ctx, w, req, c, err, &r.claim)
	if isOurs {
		c.release()
	}

	return true
}

// callDirectly passes a request through the route on this goroutine. isOurs is false if the route
// still uses the call.
func (r *reader) callDirectly(ctx context.Context, c *call) (isOurs bool, err error) {
	s := r.source
	select { // without ctx.Done, which costs a timer
	case s.slots <- struct{}{}:
	default:
		select {
		case s.slots <- struct{}{}:
		case <-ctx.Done():
			return true, ctx.Err()
		}
	}

	if !r.calls.Enter() {
		<-s.slots
		return true, errNextRun
	}

	leave := func() {
		r.calls.Leave()
		<-s.slots
	}
	number, ok := r.nextNumber()
	if !ok {
		leave()
		return true, errNextRun
	}

	record := c.request.Msg(0)
	record.Ordinal, record.Next = number, number+1
	if !s.config.FireAndForget {
		defer leave()
		return true, r.handle(ctx, c.request, c.replies)
	}

	go func() {
		defer leave()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.config.RequestTimeout)
		defer cancel()
		if err := r.handle(ctx, c.request, c.replies); err != nil {
			r.claim.Log.Warn("message lost after its client got 202 (fire_and_forget)", logging.Loss, "error", err)
		}

		c.release()
	}()
	return false, nil
}

// awaitSettled hands a request to Read and waits until its record is settled. isOurs is false if
// the run still uses the call.
func (r *reader) awaitSettled(ctx context.Context, c *call) (isOurs bool, err error) {
	select {
	case r.arrivals <- c:
	case <-r.ended:
		return true, errNextRun
	case <-ctx.Done():
		return true, ctx.Err()
	}

	if r.source.config.FireAndForget {
		return false, nil
	}

	select {
	case err := <-c.done:
		return true, err
	case <-ctx.Done():
		return false, ctx.Err()
	}
}

// answer writes the response: the first reply, or what became of the message.
func (s *source) answer(ctx context.Context, w http.ResponseWriter, req *http.Request, c *call, err error, claim *connectors.Claim) {
	if conn, ok := w.(interface{ SetWriteDeadline(time.Time) error }); ok {
		_ = conn.SetWriteDeadline(time.Now().Add(s.config.RequestTimeout))
	}

	header, replies := w.Header(), c.replies
	maps.Copy(header, s.headers)

	switch refused, isRefused := errors.AsType[*connectors.RowsError](err); {
	case isRefused:
		// The reason may contain names of internal systems, so it is only logged.
		claim.Log.Warn("request refused", "path", req.URL.Path, "error", refused.Rows[0].Err)
		http.Error(w, "the message was refused", http.StatusUnprocessableEntity)
		return
	case err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded):
		claim.Log.Warn("request timed out", "path", req.URL.Path, "timeout", s.config.RequestTimeout, "error", err)
		http.Error(w, "no answer in time", http.StatusGatewayTimeout)
		return
	case err != nil:
		if req.Context().Err() == nil { // else the client has gone
			claim.Log.Warn("request failed, the client should send it again", "path", req.URL.Path, "error", err)
		}

		listen.Unavailable(w)
		return
	case replies.Len() == 0:
		w.WriteHeader(http.StatusAccepted)
		return
	}

	c.headers.begin(header)
	c.headers.setMetadata(replies, 0, true)
	maps.Copy(header, s.headers)

	body := replies.Payload(0)
	if header["Content-Type"] == nil && len(body) > 0 {
		header["Content-Type"] = octetStream
	}

	if s.config.CompressionEnabled && int64(len(body)) >= int64(s.config.Threshold) && header["Content-Encoding"] == nil && acceptsGzip(req.Header) {
		if compressed, err := httpclient.Compress("gzip", body); err == nil && len(compressed) < len(body) {
			body = compressed
			header.Set("Content-Encoding", "gzip")
			header.Add("Vary", "Accept-Encoding")
		}
	}

	status := http.StatusOK
	if text, ok := replies.Meta(0, metaStatus); ok {
		if code, err := strconv.Atoi(string(text)); err == nil && code >= 200 && code <= 599 {
			status = code
		}
	}

	if status != http.StatusNoContent && status != http.StatusNotModified && req.Method != http.MethodHead {
		c.headers.set("Content-Length", strconv.AppendInt(make([]byte, 0, 20), int64(len(body)), 10))
	}

	w.WriteHeader(status)
	_, _ = w.Write(body)
}

var octetStream = []string{"application/octet-stream"}

func acceptsGzip(header http.Header) bool {
	for part := range strings.SplitSeq(strings.Join(header["Accept-Encoding"], ","), ",") {
		name, weight, _ := strings.Cut(strings.TrimSpace(part), ";")
		if name = strings.TrimSpace(name); name == "gzip" || name == "*" {
			return strings.Trim(strings.TrimPrefix(strings.TrimSpace(weight), "q="), "0.") != "" || weight == ""
		}
	}

	return false
}
