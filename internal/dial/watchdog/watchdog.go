// Package watchdog ends HTTP requests that make no progress.
package watchdog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"
)

// Watchdog is an HTTP client that ends a request once it makes no progress. Unlike a deadline, it
// doesn't cut off a large transfer on a slow network.
type Watchdog struct {
	Client *http.Client
	// Silence is how long the server may neither accept nor send a byte. The time between two reads of
	// an answer doesn't count.
	Silence time.Duration
	// Work is more time for the server to begin its answer.
	Work time.Duration
}

// drainRate is in bytes per second. When the last byte of a request has left, it may still wait in
// buffers and proxies. They are expected to drain at this rate.
const drainRate = 1 << 20

// SilenceError is the error of a request that a Watchdog has ended.
type SilenceError struct{ Limit time.Duration }

func (e SilenceError) Error() string { return fmt.Sprintf("the server was silent for %v", e.Limit) }

// Do sends a request.
func (w Watchdog) Do(request *http.Request) (*http.Response, error) {
	call := &watchedCall{Watchdog: w}
	call.ctx, call.cancel = context.WithCancelCause(request.Context())
	request = request.WithContext(call.ctx)

	limit := w.Silence + w.Work
	if size := request.ContentLength; size > 0 {
		request.Body = &watchedRequest{request.Body, call, size, limit + time.Duration(size/drainRate)*time.Second}
	}

	call.timer = time.AfterFunc(limit, func() { call.cancel(SilenceError{w.Silence}) })
	response, err := w.Client.Do(request) // #nosec G704 -- the dialer checks the address
	call.timer.Stop()
	if err != nil {
		defer call.cancel(nil)
		return nil, call.explain(err)
	}

	response.Body = &watchedAnswer{response.Body, call}
	return response, nil
}

type watchedCall struct {
	Watchdog
	ctx    context.Context
	cancel context.CancelCauseFunc
	timer  *time.Timer
}

// explain replaces the error of a call that the watchdog has ended.
func (c *watchedCall) explain(err error) error {
	silence, ok := errors.AsType[SilenceError](context.Cause(c.ctx))
	if !ok {
		return err
	}

	c.Client.CloseIdleConnections() // they probably lead to the same dead end
	return silence
}

type watchedRequest struct {
	io.ReadCloser
	call        *watchedCall
	left        int64
	answerLimit time.Duration
}

func (r *watchedRequest) Read(p []byte) (int, error) {
	n, err := r.ReadCloser.Read(p)
	if r.left -= int64(n); r.left > 0 {
		r.call.timer.Reset(r.call.Silence)
	} else if n > 0 {
		r.call.timer.Reset(r.answerLimit)
	}

	return n, err
}

type watchedAnswer struct {
	io.ReadCloser
	call *watchedCall
}

func (a *watchedAnswer) Read(p []byte) (int, error) {
	a.call.timer.Reset(a.call.Silence)
	defer a.call.timer.Stop()

	n, err := a.ReadCloser.Read(p)
	if err != nil && err != io.EOF { //nolint:errorlint // a reader ends with io.EOF itself
		err = a.call.explain(err)
	}

	return n, err
}

func (a *watchedAnswer) Close() error {
	defer a.call.cancel(nil)
	return a.ReadCloser.Close()
}
