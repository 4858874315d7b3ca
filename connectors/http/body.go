package http

import (
	"context"
	"errors"
	"net/http"
	"os"

	"github.com/mqbridge/mqb/connectors/listen"
	"github.com/mqbridge/mqb/internal/dial/httpclient"
)

// freeBytes is the largest body that doesn't count against the memory budget.
const freeBytes = listen.FreeBytes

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
