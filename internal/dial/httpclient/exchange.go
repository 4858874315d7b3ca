package httpclient

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
)

// smallPayload is the size of the write buffer of net/http.
const smallPayload = 4 << 10

// Exchange is a request. After Finish, its memory serves the next request.
type Exchange struct {
	// Request has the method, the URL, the host and the headers. Payload is its body.
	Request http.Request
	Payload []byte

	readers sync.WaitGroup // of Payload, in net/http
}

// Send sends a request to the service of the client.
// Close the body of the response, then call Finish, even after an error.
func (c *Client) Send(ctx context.Context, x *Exchange) (*http.Response, error) {
	x.Request.ContentLength = int64(len(x.Payload))
	req := x.Request.Clone(ctx) // net/http may use it after it has returned
	switch {
	case len(x.Payload) > smallPayload:
		req.GetBody = x.openPayload
	case len(x.Payload) > 0:
		// net/http sends the body together with the headers if it recognizes the reader's type.
		payload := bytes.Clone(x.Payload)
		req.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(payload)), nil }
	}

	if req.GetBody != nil {
		req.Body, _ = req.GetBody()
	}

	response, err := c.RoundTrip(req)
	if errors.Is(err, io.EOF) {
		return nil, io.ErrUnexpectedEOF // the service hung up without an answer
	}

	return response, err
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
