package http

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/mqbridge/mqb/connectors/listen"
	"github.com/mqbridge/mqb/internal/dial/httpclient"
)

// freeBytes is the largest body that doesn't count against the memory budget.
const freeBytes = listen.FreeBytes

// unauthorizedError means that the signature of a request is missing or wrong.
type unauthorizedError struct{ error }

// receivedBody is a body that an earlier run has read from the connection. It must get no read deadline:
// net/http now reads to notice a hang-up, and a timeout there would cancel all later requests of the connection.
type receivedBody struct{ io.ReadCloser }

// readRequest reads the body and the headers into the call.
func (s *source) readRequest(c *call, w http.ResponseWriter, req *http.Request, deadline time.Time) (err error) {
	if req.ContentLength > s.bodies.Limit {
		return listen.ErrTooLarge
	}

	if _, isReceived := req.Body.(receivedBody); !isReceived && req.ContentLength != 0 {
		_ = http.NewResponseController(w).SetReadDeadline(deadline)
	}

	encoding := req.Header.Get("Content-Encoding")
	switch {
	case s.verifier != nil:
		err = s.readSigned(c, req, encoding)
	case req.ContentLength == 0:
	case encoding != "":
		err = s.readCompressed(c, http.MaxBytesReader(w, req.Body, s.bodies.Limit), encoding)
	default:
		c.request.Arena, err = s.bodies.Read(c.request.Arena, req.Body, &c.lease)
	}

	if err != nil {
		return err
	}

	c.request.Add(0, len(c.request.Arena), 0, 0)
	s.addRequestMetadata(c.request, req)

	return nil
}

// readSigned reads a body and checks its signature. It decompresses only a body that has passed.
func (s *source) readSigned(c *call, req *http.Request, encoding string) error {
	head, err := s.verifier.readHead(req.Header, time.Now())
	if err != nil {
		return unauthorizedError{err}
	}

	if c.request.Arena, err = s.bodies.Read(c.request.Arena, req.Body, &c.lease); err != nil {
		return err
	}

	if err := s.verifier.verify(head, c.request.Arena); err != nil {
		return unauthorizedError{err}
	}

	if encoding == "" || len(c.request.Arena) == 0 {
		return nil
	}

	c.compressed, c.request.Arena = c.request.Arena, nil

	return s.readCompressed(c, bytes.NewReader(c.compressed), encoding)
}

func (s *source) readCompressed(c *call, body io.Reader, encoding string) error {
	decoded, end, err := httpclient.Decompress(encoding, body)
	if err != nil {
		return err
	}
	defer end()

	c.request.Arena, err = s.bodies.Read(c.request.Arena, decoded, &c.lease)

	return err
}

// refuseBody answers a request whose body could not be read.
func (s *source) refuseBody(w http.ResponseWriter, err error) {
	if errors.As(err, new(*http.MaxBytesError)) {
		err = listen.ErrTooLarge
	}

	if errors.Is(err, listen.ErrBusy) {
		w.Header().Set("Retry-After", "1")
	} else {
		w.Header().Set("Connection", "close") // the rest of the body is not read
	}

	setting := "max_body_bytes"
	if s.bodies.Limit < int64(s.config.MaxBodyBytes) {
		setting = "max_record_bytes"
	}

	http.Error(w, s.bodies.Explain(err, setting).Error(), bodyStatus(err))
}

// bodyStatus returns the status for a request whose body could not be read.
func bodyStatus(err error) int {
	switch {
	case errors.Is(err, listen.ErrTooLarge):
		return http.StatusRequestEntityTooLarge
	case errors.Is(err, listen.ErrBusy):
		return http.StatusServiceUnavailable
	case errors.Is(err, httpclient.ErrEncoding):
		return http.StatusUnsupportedMediaType
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, context.DeadlineExceeded):
		return http.StatusRequestTimeout
	}

	return http.StatusBadRequest
}
