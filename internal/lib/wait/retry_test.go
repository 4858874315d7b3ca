package wait

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cenkalti/backoff/v6"
)

func TestRetryReturnsThePlainError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stopped := errors.New("stopped")
		ended, cancel := context.WithCancelCause(t.Context())
		cancel(stopped)

		for name, c := range map[string]struct {
			ctx           context.Context
			failure, want error
			limit         backoff.RetryOption
		}{
			"success":      {t.Context(), nil, nil, backoff.WithMaxTries(0)},
			"permanent":    {t.Context(), backoff.Permanent(io.EOF), io.EOF, backoff.WithMaxTries(0)},
			"out of tries": {t.Context(), io.EOF, io.EOF, backoff.WithMaxTries(2)},
			"out of time":  {t.Context(), io.EOF, io.EOF, backoff.WithMaxElapsedTime(time.Minute)},
			"canceled":     {ended, io.EOF, stopped, backoff.WithMaxTries(0)},
		} {
			if got, err := Retry(c.ctx, func() (int, error) { return 7, c.failure }, c.limit); err != c.want || got != 7 {
				t.Errorf("%s: got %d, %v, want %v", name, got, err, c.want)
			}
		}
	})
}
