package httpclient

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/mqbridge/mqb/internal/dial/http1"
)

// Exchange is a request with its answer. After Finish, its memory serves the next request.
type Exchange struct {
	// Request has the method, the URL, the host and the headers. Payload is its body.
	Request http.Request
	Payload []byte

	out      []byte
	parser   http1.Parser
	response http.Response
	answer   answerBody
	readers  sync.WaitGroup // of Payload, in net/http
}

// Send sends a request to the service of the client. For small requests it takes far less CPU time
// than RoundTrip. Close the body of the response, then call Finish, even after an error.
func (c *Client) Send(ctx context.Context, x *Exchange) (*http.Response, error) {
	x.Request.ContentLength = int64(len(x.Payload))
	if response, err := c.http1.send(ctx, x); !errors.Is(err, errNotOrdinary) {
		return response, err
	}

	req := x.Request.Clone(ctx) // net/http may use it after it has returned
	switch {
	case len(x.Payload) > alwaysSent:
		req.GetBody = x.openPayload
	case len(x.Payload) > 0:
		// net/http sends the body together with the headers if it recognizes the reader's type.
		payload := bytes.Clone(x.Payload)
		req.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(payload)), nil }
	}

	if req.GetBody != nil {
		req.Body, _ = req.GetBody()
	}

	return c.RoundTrip(req)
}

// Finish returns when nobody reads the payload any more.
func (x *Exchange) Finish() {
	x.readers.Wait()
	x.Payload = nil
}

// openPayload is called again if net/http finds that a kept connection was closed.
func (x *Exchange) openPayload() (io.ReadCloser, error) {
	x.readers.Add(1)
	reader := &payloadReader{readers: &x.readers}
	reader.Reset(x.Payload)
	return reader, nil
}

type payloadReader struct {
	bytes.Reader
	closed  atomic.Bool
	readers *sync.WaitGroup
}

// Close implements io.Closer. net/http may call it twice.
func (r *payloadReader) Close() error {
	if !r.closed.Swap(true) {
		r.readers.Done()
	}

	return nil
}
