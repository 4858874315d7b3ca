package wait

import (
	"context"
	"errors"

	"github.com/cenkalti/backoff/v6"
)

// Retry is backoff.Retry without the library's words around the error, which users would read. It returns the last
// error of the operation, or the cause of ctx if that has ended the tries.
func Retry[T any](ctx context.Context, operation backoff.Operation[T], options ...backoff.RetryOption) (T, error) {
	result, err := backoff.Retry(ctx, operation, options...)
	failure := backoff.AsRetryError(err)
	switch {
	case failure == nil:
		return result, err
	case errors.Is(failure.Cause, backoff.ErrPermanent), errors.Is(failure.Cause, backoff.ErrExhausted), errors.Is(failure.Cause, backoff.ErrMaxElapsedTime):
		return result, failure.LastErr
	}

	return result, failure.Cause
}
