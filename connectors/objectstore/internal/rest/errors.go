package rest

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
)

// ErrForeignAnswer is the error for a success that doesn't come from the store, such as the page of a proxy.
var ErrForeignAnswer = errors.New("the answer is not that of the store (check the endpoint and any proxy)")

// StatusError is the answer to a request that has failed.
type StatusError struct {
	Status        int
	Code, Message string
	RetryAfter    string
}

func (e StatusError) Error() string {
	text := fmt.Sprintf("status %d %s", e.Status, cmp.Or(e.Code, http.StatusText(e.Status)))
	if e.Message != "" {
		text += ": " + oneLine(e.Message)
	}

	return text
}

func (e StatusError) isBusy() bool {
	return e.Status == http.StatusRequestTimeout || e.Status == http.StatusTooManyRequests ||
		e.Status >= http.StatusInternalServerError && e.Status != http.StatusNotImplemented
}

// AnswerOf returns the StatusError in err. It is zero if the store didn't answer.
func AnswerOf(err error) StatusError {
	answer, _ := errors.AsType[StatusError](err)
	return answer
}

// SignInError means that there is no token.
type SignInError struct{ Err error }

func (e SignInError) Error() string { return "sign in: " + oneLine(e.Err.Error()) }
func (e SignInError) Unwrap() error { return e.Err }

func oneLine(text string) string {
	return fmt.Sprintf("%.800s", strings.Join(strings.Fields(text), " "))
}

// Explain adds to the failure that a store has found what holds for all stores.
func Explain(err error, failure blob.Failure) blob.Failure {
	answer := AnswerOf(err)
	switch {
	case errors.Is(err, errUnsafe):
		failure = blob.Failure{Kind: blob.Unsafe, Remedy: "use a store with conditional writes, or name_by: write_time"}
	case answer.Status == http.StatusRequestEntityTooLarge:
		failure = blob.Failure{Kind: blob.TooLarge, Remedy: "let the store and its proxies accept requests of 4 MiB"}
	case answer.Status == http.StatusBadGateway, errors.As(err, new(transportError)) && blob.IsHangUp(err):
		failure.Kind = blob.Interrupted
	}

	failure.RetryAfter = answer.RetryAfter
	return failure
}
