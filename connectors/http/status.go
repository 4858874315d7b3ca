package http

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/route"
)

// isAnswer reports whether a status settles its message.
func (w *writer) isAnswer(status int) bool {
	if w.config.isLookup {
		return status/100 == 2 || status == http.StatusNotFound
	}

	return status/100 == 2 || w.config.PassThroughStatus
}

// statusError says what a refused request means.
func (w *writer) statusError(req *http.Request, response *http.Response) error {
	answer, _ := io.ReadAll(io.LimitReader(response.Body, route.MaskedAnswerBytes))
	err := fmt.Errorf("route %s: http: %s %s: %s", w.spec.Name, req.Method, w.showURL(req.URL), w.mask(response.Status))
	if text := w.spec.Excerpt([]byte(w.mask(string(answer)))); text != "" {
		err = fmt.Errorf("%w: %q", err, text)
	}

	err = fault.WithStatus(err, strconv.Itoa(response.StatusCode))
	pause := throttle.AskedPause(response.StatusCode, response.Header)
	status := throttle.Meaning(response.StatusCode, pause)

	if slices.Contains(w.config.BadRecordStatuses, response.StatusCode) {
		return &connectors.Error{Class: connectors.ClassData, Err: err}
	}

	err = cause.Mark(err, cause.OfStatus(status, "path"))
	class, isDoubtful := classifyStatus(status)
	err = &connectors.Error{Class: class, Err: err, Hint: w.statusHint(status, response.Header, class, isDoubtful)}
	isTemporary := pause > 0 && (isDoubtful || status == http.StatusRequestEntityTooLarge)

	switch {
	case class == connectors.ClassConnection || isTemporary:
		return connectors.Unavailable(throttle.MarkStatus(err, status, pause), pause)
	case isDoubtful && !w.config.blamesRecords:
		return batches.Doubtful(err)
	}

	return err
}

// classifyStatus returns the class of a status that is not a success. If isDoubtful, the service may be at
// fault, and the class applies only while other records pass.
func classifyStatus(status int) (class connectors.Class, isDoubtful bool) {
	switch status {
	case http.StatusUnauthorized, http.StatusPaymentRequired, http.StatusProxyAuthRequired, http.StatusRequestTimeout,
		http.StatusMisdirectedRequest, http.StatusTooEarly, http.StatusUpgradeRequired, http.StatusTooManyRequests,
		http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout, http.StatusInsufficientStorage:
		return connectors.ClassConnection, false
	case http.StatusForbidden, http.StatusLocked:
		return connectors.ClassRetryable, true
	case http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotAcceptable, http.StatusGone, http.StatusUnsupportedMediaType,
		http.StatusNotImplemented, http.StatusHTTPVersionNotSupported:
		return connectors.ClassData, true
	}

	switch status / 100 {
	case 3:
		return connectors.ClassData, true
	case 4:
		return connectors.ClassData, false
	case 5:
		return connectors.ClassRetryable, true
	}

	return connectors.ClassConnection, false
}

func (w *writer) statusHint(status int, header http.Header, class connectors.Class, isDoubtful bool) string {
	switch {
	case status == http.StatusUnauthorized || status == http.StatusForbidden:
		return "check the credentials in auth, basic_auth, bearer_token or custom_headers"
	case status/100 == 3 && w.secretURL != "":
		return "redirects are not followed: check url"
	case status/100 == 3:
		return "redirects are not followed: set url to " + strconv.Quote(route.MaskURL(header.Get("Location")))
	case isDoubtful:
		return httpclient.BadRecordHint(status)
	case class == connectors.ClassData && !w.config.isLookup:
		return "pass_through_status: true accepts every status as an answer"
	}

	return ""
}
