package aws

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/aws/smithy-go"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/dial/awsclient"
	"github.com/mqbridge/mqb/internal/dial/watchdog"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/flow/throttle"
)

// isDenied reports whether the identity is known but lacks a permission.
func isDenied(err error) bool {
	code := codeOf(err)
	return strings.HasPrefix(code, "AccessDenied") || strings.HasPrefix(code, "AuthorizationError")
}

// isMissing reports whether the queue or topic doesn't exist.
func isMissing(err error) bool {
	code := codeOf(err)
	return strings.Contains(code, "NonExistentQueue") || code == "QueueDoesNotExist" || strings.HasPrefix(code, "NotFound")
}

// isTooLarge reports whether AWS or a proxy refuses the size of a request.
func isTooLarge(err error) bool {
	return strings.HasPrefix(codeOf(err), "BatchRequestTooLong") || strings.HasPrefix(codeOf(err), "TooManyEntriesInBatchRequest") ||
		awsclient.Status(err) == http.StatusRequestEntityTooLarge
}

// isInvalid reports whether AWS refuses a parameter. It may be one of a message, or of the queue or topic.
func isInvalid(err error) bool {
	switch strings.TrimSuffix(codeOf(err), "Exception") {
	case "InvalidParameterValue", "InvalidParameter", "ParameterValueInvalid":
		return true
	}

	return false
}

// blamesMessage reports whether AWS surely refuses a message as it is.
func blamesMessage(err error) bool {
	switch strings.TrimSuffix(codeOf(err), "Exception") {
	case "InvalidMessageContents", "InvalidAttributeValue", "InvalidAttributeName", "MessageTooLong":
		return true
	}

	answer, ok := errors.AsType[smithy.APIError](err)
	return isTooLarge(err) || ok && isInvalid(err) && badMessageText.MatchString(answer.ErrorMessage())
}

// badMessageText matches the explanations of isInvalid that are about a message. They have no codes of their own.
var badMessageText = regexp.MustCompile(`(?i)shorter than|too long|message ?(\(user\) )?attribute`)

// codeOf returns the error code of an answer without its name space, or "".
func codeOf(err error) string {
	if answer, ok := errors.AsType[smithy.APIError](err); ok {
		code := answer.ErrorCode()
		return strings.TrimPrefix(code[strings.IndexByte(code, '#')+1:], "AWS.SimpleQueueService.")
	}

	return ""
}

const (
	wrongKeyCodes   = "InvalidClientTokenId UnrecognizedClient InvalidAccessKeyId SignatureDoesNotMatch InvalidSignature IncompleteSignature AuthFailure"
	expiredKeyCodes = "ExpiredToken RequestExpired"
)

// remedies say what an answer means for the route and what to do about it. The route keeps retrying,
// so it recovers once the problem is fixed in AWS.
var remedies = []struct{ codes, hint string }{
	{"KmsDisabled KmsNotFound KmsInvalid KMSDisabled KMSNotFound KMSInvalid KMS.Disabled KMS.NotFound", "enable its KMS key, or give it another one"},
	{"NonExistentQueue QueueDoesNotExist NotFound", "create it, or correct its address and region"},
	{wrongKeyCodes, "check access_key, secret_key and the clock of the node"},
	{"NoCredentials", "set access_key and secret_key, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY on the node"},
	{expiredKeyCodes, "renew session_token, and check the clock of the node"},
	{"AccessDenied AuthorizationError KmsAccessDenied KMSAccessDenied", "allow the identity of the route this action"},
	{"Throttl", "too many requests: add a limiter to the route, or raise the quota in AWS"},
	{"OverLimit", "too many messages of the queue are being processed: read it with fewer routes"},
}

// wrapError adds the operation and a hint to an error. It blames no message, so messages wait.
func (c *client) wrapError(operation string, err error) error {
	wrapped := fmt.Errorf("route %s: aws: %s: %w", c.spec.Name, operation, shorten(err))
	if errors.Is(err, context.Canceled) {
		return wrapped
	}

	if isMissing(err) {
		wrapped = cause.Mark(wrapped, cause.Cause{Kind: cause.Missing, Object: "queue or topic"})
	}

	wrapped = connectors.Unavailable(wrapped, connectors.RetryAfter(awsclient.RetryAfter(err)))
	code := codeOf(err)

	if strings.Contains(code, "Throttl") {
		wrapped = throttle.Mark(wrapped)
	}

	for _, remedy := range remedies {
		for name := range strings.FieldsSeq(remedy.codes) {
			if strings.Contains(code, name) {
				if remedy.codes == wrongKeyCodes || remedy.codes == expiredKeyCodes {
					c.wasRefused.Store(true)
				}

				return &connectors.Error{Class: connectors.ClassConnection, Err: wrapped, Hint: remedy.hint}
			}
		}
	}

	return wrapped
}

// shortError is an error whose text leaves out the SDK's chain of operations.
type shortError struct {
	text string
	err  error
}

func (e shortError) Error() string { return e.text }
func (e shortError) Unwrap() error { return e.err }

func shorten(err error) error {
	if answer, ok := errors.AsType[smithy.APIError](err); ok && answer.ErrorCode() != "UnknownError" {
		return shortError{strings.TrimSuffix(answer.ErrorMessage(), ".") + " [" + codeOf(err) + "]", err}
	}

	if silence, ok := errors.AsType[watchdog.SilenceError](err); ok {
		return shortError{fmt.Sprintf("no answer after %v", silence.Limit), err}
	}

	if errors.Is(err, context.DeadlineExceeded) {
		return shortError{"no answer in time", err}
	}

	if status := awsclient.Status(err); status >= http.StatusMultipleChoices { // the page of a proxy
		return shortError{fmt.Sprintf("status %d %s", status, http.StatusText(status)), err}
	}

	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, net.ErrClosed) {
		return shortError{"connection lost", err}
	}

	if request, ok := errors.AsType[*url.Error](err); ok {
		return shortError{request.Err.Error(), err}
	}

	return err
}

// diagnose implements connectors.Type.Diagnose.
func diagnose(err error) cause.Cause {
	code := codeOf(err)
	isCode := func(name string) bool { return strings.HasPrefix(code, name) }
	switch {
	case slices.ContainsFunc(strings.Fields(wrongKeyCodes+" "+expiredKeyCodes), isCode):
		return cause.Cause{Kind: cause.Login}
	case isDenied(err):
		return cause.Cause{Kind: cause.Permission}
	case isCode("Throttl"):
		return cause.Cause{Kind: cause.Overloaded}
	}

	return cause.Cause{}
}
