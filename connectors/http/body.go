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

// bodyStatus returns the status for a request whose body could not be read.
func bodyStatus(err error) int {
	var tooLarge *http.MaxBytesError
	switch {
	case errors.Is(err, listen.ErrTooLarge), errors.As(err, &tooLarge):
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
