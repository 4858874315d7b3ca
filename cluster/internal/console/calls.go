package console

import (
	"bytes"
	"cmp"
	"io"
	"net/http"
)

// localTransport passes the calls of a client to the handler of the API.
type localTransport struct {
	calls http.Handler
	// browser is the address for the audit log.
	browser string
}

func (t localTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	call := request.Clone(request.Context())
	call.RemoteAddr = t.browser
	if call.Body == nil {
		call.Body = http.NoBody
	}

	defer call.Body.Close()

	answer := &localAnswer{header: http.Header{}}
	t.calls.ServeHTTP(answer, call)

	return &http.Response{StatusCode: cmp.Or(answer.status, http.StatusOK), Header: answer.header, Body: io.NopCloser(&answer.Buffer)}, nil
}

// localAnswer is an http.ResponseWriter in memory.
type localAnswer struct {
	bytes.Buffer
	header http.Header
	status int
}

func (a *localAnswer) Header() http.Header    { return a.header }
func (a *localAnswer) WriteHeader(status int) { a.status = status }
