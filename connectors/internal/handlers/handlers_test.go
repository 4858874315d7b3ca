package handlers

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/panics"
)

func TestAPanicEndsTheRunAndConfirmsNothing(t *testing.T) {
	for value, endsRun := range map[any]bool{"a bug": true, http.ErrAbortHandler: false} {
		run, end := context.WithCancelCause(t.Context())
		handler := Supervise(panics.WithSupervisor(run, end), func(http.ResponseWriter, *http.Request) bool { panic(value) })
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { handler(w, r) }))

		request, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, server.URL, nil)
		if response, err := server.Client().Do(request); err == nil {
			_ = response.Body.Close()
			t.Errorf("%v: the client got %s", value, response.Status)
		}

		server.Close()
		if reason := context.Cause(run); (connectors.Classify(reason) == connectors.ClassBug) != endsRun {
			t.Errorf("%v: the run has ended with %v", value, reason)
		}

		end(nil)
	}
}
