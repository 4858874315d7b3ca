// Package clickhouse has a client of ClickHouse's HTTP interface, and the meaning of its types.
package clickhouse

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/internal/lib/limit"
)

// Client sends statements to one server. It is safe for concurrent use.
type Client struct {
	Transport *http.Transport
	// Address is the URL of the interface, without a user. Its query may have settings.
	Address                  string
	User, Password, Database string
	// IsGzip means that the callers compress the rows of inserts.
	IsGzip bool
	// Timeout bounds each request, unless it is 0.
	Timeout time.Duration

	guard *guard // see Guarded
}

// Post sends the statement in the parameter "query". body has the rows of an insert.
func (c *Client) Post(ctx context.Context, parameters url.Values, body []byte) (io.ReadCloser, error) {
	for {
		c.guard.addTo(parameters)
		if answer, err := c.postOnce(ctx, parameters, body); !c.guard.noteRefusal(err, parameters) {
			return answer, err
		}
	}
}

func (c *Client) postOnce(ctx context.Context, parameters url.Values, body []byte) (io.ReadCloser, error) {
	cancel := context.CancelFunc(func() {})
	if c.Timeout > 0 {
		ctx, cancel = context.WithTimeout(ctx, c.Timeout)
	}

	parameters.Set("database", c.Database)
	separator := "?"
	if strings.Contains(c.Address, "?") {
		separator = "&"
	}

	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.Address+separator+parameters.Encode(), bytes.NewReader(body))
	if err != nil {
		cancel()
		return nil, err
	}

	if c.User != "" {
		request.Header.Set("X-ClickHouse-User", c.User)
		request.Header.Set("X-ClickHouse-Key", c.Password)
	}

	if body != nil && c.IsGzip {
		request.Header.Set("Content-Encoding", "gzip")
	}

	response, err := c.Transport.RoundTrip(request)
	if err != nil {
		cancel()
		return nil, err
	}

	answer := &answer{response.Body, cancel}
	code, _ := strconv.Atoi(response.Header.Get("X-ClickHouse-Exception-Code"))
	if response.StatusCode == http.StatusOK && code == 0 {
		return answer, nil
	}

	defer answer.Close()
	text, _ := io.ReadAll(io.LimitReader(response.Body, maxErrorBytes))
	return nil, &ServerError{Status: response.StatusCode, Code: code, Text: strings.TrimSpace(string(text)), Pause: throttle.AskedPause(response.StatusCode, response.Header)}
}

const maxErrorBytes = 4 << 10

// Finish waits for the end of a statement without a result. Only an empty answer is a success: an error may
// come after the status, and a proxy may answer in place of the server.
func Finish(answer io.ReadCloser, err error) error {
	if err != nil {
		return err
	}

	defer answer.Close()

	text, err := io.ReadAll(io.LimitReader(answer, maxErrorBytes))
	if late := FindException(text); late != nil {
		return late
	}

	if len(bytes.TrimSpace(text)) > 0 {
		return fmt.Errorf("the answer is not one of ClickHouse: %.100q", text)
	}

	return err
}

var exceptionPattern = regexp.MustCompile(`Code: (\d+)\. DB::\w*Exception[^\r\n]*`)

// FindException returns the error that the server has written into an answer after its status, or nil.
func FindException(text []byte) *ServerError {
	match := exceptionPattern.FindSubmatch(text)
	if match == nil {
		return nil
	}

	code, _ := strconv.Atoi(string(match[1]))
	return &ServerError{Status: http.StatusOK, Code: code, Text: fmt.Sprintf("%.1000s", match[0])}
}

// maxAnswerBytes bounds an answer that is read whole, such as a page of rows.
const maxAnswerBytes = 1 << 30

// ReadAnswer reads an answer to its end.
func ReadAnswer(answer io.Reader) ([]byte, error) {
	text, err := limit.ReadAll(answer, maxAnswerBytes)
	if errors.As(err, new(*limit.Error)) {
		return nil, fmt.Errorf("the answer is %w (ask for fewer rows, for example with a smaller batch_size)", err)
	}

	return text, err
}

// Query returns the whole answer, or nil if it has no rows.
func (c *Client) Query(ctx context.Context, query string, parameters url.Values) ([]byte, error) {
	parameters.Set("query", query)
	response, err := c.Post(ctx, parameters, nil)
	if err != nil {
		explainRefusal(err, parameters)
		return nil, err
	}

	defer response.Close()
	text, err := ReadAnswer(response)
	if len(text) == 0 {
		text = nil
	}

	return text, err
}

// answer is the body of a response. Closing it ends the request.
type answer struct {
	io.ReadCloser
	cancel context.CancelFunc
}

func (a *answer) Close() error {
	defer a.cancel()
	_, _ = io.CopyN(io.Discard, a.ReadCloser, 64<<10) // so that the connection can be used again
	return a.ReadCloser.Close()
}

// ServerError is an error that ClickHouse reports.
type ServerError struct {
	Status, Code int
	Text         string
	Pause        time.Duration // that a proxy asks for

	remedy string // see Remedy
}

func (e *ServerError) Error() string {
	if e.Text == "" && e.Code != 0 {
		return fmt.Sprintf("the server answers with error %d", e.Code)
	}

	if e.Text == "" {
		return fmt.Sprintf("the server answers with status %d", e.Status)
	}

	text, _, _ := strings.Cut(e.Text, " (version ")
	return text
}

// Code returns the code of a ServerError, or 0.
func Code(err error) int {
	if server, ok := errors.AsType[*ServerError](err); ok {
		return server.Code
	}

	return 0
}

// dataCodes are from src/Common/ErrorCodes.cpp: a value that can't be parsed or converted, or breaks a constraint.
var dataCodes = map[int]bool{
	6: true, 25: true, 26: true, 27: true, 32: true, 33: true, 38: true, 41: true, 53: true, 69: true, 70: true, 72: true, 117: true, 130: true, 131: true,
	321: true, 349: true, 376: true, 407: true, 441: true, 467: true, 469: true, 675: true, 676: true, 691: true,
	19: true, 120: true, 128: true, 190: true, 366: true, 563: true, 632: true,
}

// IsDataError reports whether the server has refused the values of a row.
func IsDataError(err error) bool { return dataCodes[Code(err)] }

// MayBeDataError reports whether an expression of the table or of a view has failed, as it does for some
// rows or for all: BAD_ARGUMENTS, ILLEGAL_DIVISION, TOO_DEEP_RECURSION or throwIf.
func MayBeDataError(err error) bool {
	code := Code(err)
	return code == 36 || code == 153 || code == 306 || code == 395
}
