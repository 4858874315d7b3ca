package wire

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/lib/stateformat"
	"github.com/mqbridge/mqb/lease"
)

// Code is the kind of an Error. Codes are stable.
type Code string

const (
	CodeFailed      Code = "failed"
	CodeUsage       Code = "usage"
	CodeInvalid     Code = "invalid_configuration"
	CodeUnreachable Code = "unreachable"
	CodeRefused     Code = "refused"
	CodeNotFound    Code = "not_found"
	// CodeUnknownClient means that the client has no valid token or certificate.
	CodeUnknownClient Code = "unauthenticated"
	// CodeForbidden means that the client's role does not allow the call.
	CodeForbidden Code = "forbidden"
)

// Error is the answer of a failed call, and the error that the client returns.
type Error struct {
	Message string   `json:"error"`
	Code    Code     `json:"code"`
	Hint    string   `json:"hint,omitempty"`
	Details []string `json:"details,omitempty"`
}

func (e *Error) Error() string {
	text := strings.Join(append([]string{e.Message}, e.Details...), "\n  ")
	if e.Hint != "" {
		text += "\nhint: " + e.Hint
	}

	return text
}

// ExitCode is the exit code of a command that failed with this error: 1 failed,
// 2 usage, 3 invalid configuration, 4 unreachable, 5 refused.
func (e *Error) ExitCode() int {
	switch e.Code {
	case CodeUsage:
		return 2
	case CodeInvalid:
		return 3
	case CodeUnreachable:
		return 4
	case CodeRefused, CodeUnknownClient, CodeForbidden:
		return 5
	}

	return 1
}

// HTTPStatus is the status of an answer with this error.
func (e *Error) HTTPStatus() int {
	switch e.Code {
	case CodeUsage:
		return http.StatusBadRequest
	case CodeInvalid:
		return http.StatusUnprocessableEntity
	case CodeUnreachable:
		return http.StatusServiceUnavailable
	case CodeRefused:
		return http.StatusConflict
	case CodeNotFound:
		return http.StatusNotFound
	case CodeUnknownClient:
		return http.StatusUnauthorized
	case CodeForbidden:
		return http.StatusForbidden
	}

	return http.StatusInternalServerError
}

// AsError converts any error to an Error.
func AsError(err error) *Error {
	var e *Error
	var invalid *catalog.Invalid
	var refusal *catalog.Refusal
	switch {
	case err == nil:
		return nil
	case errors.As(err, &e):
		return e
	case errors.As(err, &invalid):
		if len(invalid.Problems) == 1 {
			return &Error{Message: invalid.Problems[0].Error(), Code: CodeInvalid}
		}

		return &Error{Message: fmt.Sprintf("%d errors in the configuration", len(invalid.Problems)), Code: CodeInvalid, Details: lists.Map(invalid.Problems, error.Error)}
	case errors.As(err, &refusal):
		plain := *refusal
		plain.Hint = ""
		return &Error{Message: plain.Error(), Code: CodeRefused, Hint: refusal.Hint}
	case errors.As(err, new(*stateformat.TooNewError)):
		return &Error{Message: err.Error(), Code: CodeRefused}
	case errors.Is(err, catalog.ErrNotFound):
		return &Error{Message: err.Error(), Code: CodeNotFound, Hint: "mqbctl routes, leases and nodes list the valid names"}
	case errors.Is(err, catalog.ErrOutOfTime):
		return &Error{
			Message: err.Error(), Code: CodeUnreachable,
			Hint: "apply the file again to continue; mqbctl doctor shows whether the coordinator is slow",
		}
	case errors.Is(err, lease.ErrUnavailable), errors.Is(err, context.DeadlineExceeded):
		return &Error{
			Message: err.Error(), Code: CodeUnreachable,
			Hint: "mqbctl doctor shows which nodes are missing; another node may still answer (--server)",
		}
	case connectors.Classify(err) == connectors.ClassConnection:
		return &Error{Message: err.Error(), Code: CodeUnreachable}
	}

	return &Error{Message: err.Error(), Code: CodeFailed}
}

// WrongPeerError means that another process answers at the address of a node.
type WrongPeerError struct {
	Asked    lease.Node
	Answered string
}

func (e *WrongPeerError) Error() string {
	if e.Answered == e.Asked.Name {
		return "another process with its name answers at its address " + e.Asked.Address
	}

	return fmt.Sprintf("node %s answers at its address %s", e.Answered, e.Asked.Address)
}
