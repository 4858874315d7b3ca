// Package handlers supervises the HTTP handlers of inputs that listen.
package handlers

import (
	"context"
	"errors"
	"net/http"

	"github.com/mqbridge/mqb/connectors/listen"
	"github.com/mqbridge/mqb/internal/failure/panics"
)

// Supervise returns a handler whose panic ends the run of ctx. net/http alone would only close the connection,
// and leave the run in an unknown state.
func Supervise(ctx context.Context, handler listen.Handler) listen.Handler {
	endRun := panics.Supervisor(ctx)
	abort := func(bug error) {
		if panicked, _ := errors.AsType[*panics.PanicError](bug); panicked.Value != any(http.ErrAbortHandler) {
			endRun(bug)
		}

		panic(http.ErrAbortHandler) // otherwise the client would get 200
	}

	return func(w http.ResponseWriter, r *http.Request) bool {
		defer panics.Recover(abort)

		return handler(w, r)
	}
}
