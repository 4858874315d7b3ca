package httpbulk

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/internal/lib/limit"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/route"
)

// answer is the response to a request.
type answer struct {
	status int
	body   []byte
	pause  time.Duration // that the service asks for
}

// meaning returns the status, or 429 for a 403 that is about a quota.
func (a *answer) meaning() int { return throttle.Meaning(a.status, a.pause) }

// parse returns the body, or no value unless it is whole JSON. gjson also finds values in broken text.
func (a *answer) parse() gjson.Result {
	if !gjson.ValidBytes(a.body) {
		return gjson.Result{}
	}

	return gjson.ParseBytes(a.body)
}

// isWebPage reports whether the body is an HTML document, such as the login page of a proxy.
func (a *answer) isWebPage() bool {
	text := bytes.TrimSpace(a.body)
	text = bytes.ToLower(text[:min(len(text), len("<!doctype html"))])

	return bytes.HasPrefix(text, []byte("<!doctype html")) || bytes.HasPrefix(text, []byte("<html"))
}

// judge says what an answer means for all records of its request.
func (s *sink) judge(a *answer) verdict {
	status := a.meaning()
	if listed := s.config.BadRecordStatuses; slices.Contains(listed, status) || slices.Contains(listed, a.status) {
		status = a.status // the list is about the status that was sent
	}

	verdict := s.dialect.judgeAnswer(status, a.parse())
	switch {
	case verdict == succeeded && a.isWebPage() && !strings.Contains(s.headers.Get("Accept"), "text/html"):
		return notUnderstood
	case verdict == recordFault && s.isCompressionInDoubt() && a.status != http.StatusRequestEntityTooLarge:
		return eitherFault
	}

	return verdict
}

// isCompressionInDoubt reports whether the service may take a compressed body for a malformed one.
func (s *sink) isCompressionInDoubt() bool {
	return s.config.dialect != nil && s.config.Compression != "none" && s.config.Compression != "gzip"
}

// requestError returns the error for a batches.Splitter, or nil after a success.
func (s *sink) requestError(verdict verdict, a *answer, cause error) error {
	switch {
	case verdict == succeeded:
		return nil
	case verdict == eitherFault:
		return batches.Doubtful(s.wrap(cause))
	case verdict != recordFault:
		return s.unavailable(verdict, a, cause)
	case a.status == http.StatusRequestEntityTooLarge:
		return batches.TooLarge(s.wrap(cause))
	}

	return batches.HasBadRecord(s.wrap(cause))
}

// answerError is requestError for an answer that is its own cause.
func (s *sink) answerError(verdict verdict, a *answer) error {
	if verdict == succeeded {
		return nil
	}

	cause := s.describe(a)
	if s.config.dialect == nil && (verdict == eitherFault || verdict == serviceFault && a.status == http.StatusInternalServerError) {
		cause = fmt.Errorf("%w (%s)", cause, httpclient.BadRecordHint(a.status))
	}

	return s.requestError(verdict, a, cause)
}

// recordError returns the error of one record, or nil after a success.
func (s *sink) recordError(verdict verdict, a *answer, cause error) error {
	switch verdict {
	case succeeded:
		return nil
	case recordFault, eitherFault:
		return s.dataError(cause)
	default:
		return s.unavailable(verdict, a, cause)
	}
}

func (s *sink) unavailable(verdict verdict, a *answer, cause error) error {
	// The address may lead to a healthy server by now.
	if a.meaning() != http.StatusTooManyRequests {
		s.client.CloseIdleConnections()
	}

	switch {
	case verdict == notUnderstood && s.config.dialect == nil:
		cause = fmt.Errorf("the answer is not understood: %w (check url, proxies, and the JSON pointers)", cause)
	case verdict == notUnderstood:
		cause = fmt.Errorf("the answer is not understood: %w (check url and proxies)", cause)
	case a.status == http.StatusUnauthorized || a.meaning() == http.StatusForbidden:
		cause = fmt.Errorf("%w (check the credentials and their rights)", cause)
	}

	return connectors.Unavailable(throttle.MarkStatus(s.wrap(cause), a.status, a.pause), a.pause)
}

// callError classifies the error of a call that has no answer.
func (s *connection) callError(operation string, err error) error {
	if errors.Is(err, context.Canceled) {
		return err
	}

	wrapped := s.wrap(fmt.Errorf("%s: %w", operation, fault.Reword(err, s.mask)))
	switch {
	case access.IsDenied(err), connectors.Classify(err) == connectors.ClassPermanent:
		return connectors.Permanent(wrapped, "")
	case errors.As(err, new(*limit.Error)):
		return batches.Doubtful(wrapped)
	}

	s.client.CloseIdleConnections() // HTTP/2 keeps a connection after a timeout
	return connectors.Connection(wrapped)
}

func (s *sink) dataError(err error) error {
	return &connectors.Error{Class: connectors.ClassData, Err: s.wrap(err)}
}

func (s *connection) wrap(err error) error {
	return fmt.Errorf("route %s: %s: %w", s.spec.Name, s.name, err)
}

// describe quotes the status and the beginning of the body.
func (s *connection) describe(a *answer) error {
	text := fmt.Sprintf("the service answered %d %s", a.status, http.StatusText(a.status))
	if excerpt := s.excerpt(string(a.body[:min(len(a.body), route.MaskedAnswerBytes)])); excerpt != "" {
		text += ": " + excerpt
	}

	return cause.Mark(fault.WithStatus(errors.New(text), strconv.Itoa(a.status)), cause.OfStatus(a.meaning(), "path or index"))
}

func (s *connection) mask(text string) string {
	return s.spec.MaskText(text, append([]route.Secret{s.login.Token()}, s.secrets...)...)
}

// excerpt returns the beginning of a text from the service on one line, without secrets.
func (s *connection) excerpt(text string) string {
	masked := s.mask(text[:min(len(text), route.MaskedAnswerBytes)])
	return strings.Join(strings.FieldsFunc(s.spec.Excerpt([]byte(masked)), func(r rune) bool { return r <= ' ' }), " ")
}
