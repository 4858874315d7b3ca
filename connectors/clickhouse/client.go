package clickhouse

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/codec"
	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/route"
)

// client is what a source and a sink have in common. All runs of the route share its
// connections.
type client struct {
	config    *Config
	spec      *route.Spec
	address   string
	header    http.Header
	transport *http.Transport
}

func newClient(c *Config, spec *route.Spec) (*client, error) {
	fail := func(err error) (*client, error) {
		return nil, connectors.Permanent(fmt.Errorf("route %s: clickhouse: %w", spec.Name, err), "")
	}

	target, err := url.Parse(c.URL)
	if err != nil {
		return fail(errors.New("url is not a URL"))
	}

	header := http.Header{}
	user, password := c.Username, c.Password
	if user == "" && target.User != nil {
		user = target.User.Username()
		password, _ = target.User.Password()
	}

	if user != "" {
		header.Set("X-ClickHouse-User", user)
		header.Set("X-ClickHouse-Key", password)
	}

	target.User = nil
	connections, err := httpclient.New(httpclient.Settings{Target: target, TLS: c.TLS, Rules: spec.Access, ConnectTimeout: c.ConnectTimeout})
	if err != nil {
		return fail(err)
	}

	connections.DisableCompression = c.Compression == "none" // net/http decompresses the answers
	return &client{config: c, spec: spec, address: target.String(), header: header, transport: connections.Transport}, nil
}

// Close implements connectors.Source and connectors.Sink.
func (c *client) Close() error {
	c.transport.CloseIdleConnections()
	return nil
}

// Check implements connectors.Source and connectors.Sink. It asks for the columns of the table.
func (c *client) Check(ctx context.Context) error {
	response, err := c.post(ctx, url.Values{"query": {"DESCRIBE TABLE " + c.config.tableName()}}, nil)
	if err != nil {
		return c.wrapError("look at table "+c.config.Table, err)
	}

	return response.Close()
}

// post sends a statement. body has the rows of an insert.
func (c *client) post(ctx context.Context, parameters url.Values, body []byte) (io.ReadCloser, error) {
	cancel := context.CancelFunc(func() {})
	if timeout := c.config.RequestTimeout; timeout > 0 {
		ctx, cancel = context.WithTimeout(ctx, timeout)
	}

	parameters.Set("database", c.config.Database)
	separator := "?"
	if strings.Contains(c.address, "?") {
		separator = "&"
	}

	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.address+separator+parameters.Encode(), bytes.NewReader(body))
	if err != nil {
		cancel()
		return nil, err
	}

	request.Header = c.header.Clone()
	if body != nil && c.config.Compression == "gzip" {
		request.Header.Set("Content-Encoding", "gzip")
	}

	response, err := c.transport.RoundTrip(request)
	if err != nil {
		cancel()
		return nil, err
	}

	answer := &answer{response.Body, cancel}
	if response.StatusCode == http.StatusOK {
		return answer, nil
	}

	defer answer.Close()
	text, _ := io.ReadAll(io.LimitReader(response.Body, 4<<10))
	code, _ := strconv.Atoi(response.Header.Get("X-ClickHouse-Exception-Code"))
	return nil, &serverError{status: response.StatusCode, code: code, text: strings.TrimSpace(string(text))}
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

// compressor is reused, since it has large tables.
type compressor struct {
	gzip codec.Converter
	out  []byte
}

// compress returns rows as they are sent.
func (c *client) compress(to *compressor, rows []byte) []byte {
	if c.config.Compression == "none" {
		return rows
	}

	if to.gzip == nil {
		to.gzip = codec.NewGzipCompressor(1)
	}

	to.out, _ = to.gzip.Convert(to.out[:0], rows) // compressing into memory cannot fail
	return to.out
}

// serverError is an error that ClickHouse reports.
type serverError struct {
	status, code int
	text         string
}

func (e *serverError) Error() string {
	if e.text == "" {
		return fmt.Sprintf("the server answers with status %d", e.status)
	}

	text, _, _ := strings.Cut(e.text, " (version ")
	return text
}

const codeNoColumn = 16

// remedies are errors that say nothing about the rows, and what to do about them.
var remedies = map[int]string{
	codeNoColumn: "add the column, or remove it from columns",
	60:           "create the table, or correct its name",
	81:           "create the database, or correct its name",
	115:          "mqb needs ClickHouse 23.8 or later; if it is, remove unknown settings from url",
	241:          "the server has too little memory for the insert; use a smaller batch_size",
	252:          "the table gets too many small inserts; add the middleware buffer, or set async_insert: true",
	497:          "give the user INSERT and SELECT on the table",
	516:          "check username and password",
}

// dataCodes are errors about the values of a row.
var dataCodes = map[int]bool{
	6: true, 25: true, 26: true, 27: true, 32: true, 33: true, 38: true, 41: true, 53: true, 69: true, 70: true, 72: true, 117: true, 130: true, 131: true,
	321: true, 349: true, 376: true, 407: true, 441: true, 467: true, 469: true, 675: true, 676: true, 691: true,
}

func isDataError(err error) bool {
	var server *serverError
	return errors.As(err, &server) && dataCodes[server.code]
}

// wrapError says where an error happened, and what to do.
func (c *client) wrapError(operation string, err error) error {
	err = fmt.Errorf("route %s: clickhouse: %s: %w", c.spec.Name, operation, err)
	if errors.Is(err, context.Canceled) || connectors.Classify(err) != connectors.ClassRetryable {
		return err
	}

	if server, ok := errors.AsType[*serverError](err); ok && remedies[server.code] != "" {
		return &connectors.Error{Class: connectors.ClassRetryable, Err: err, Hint: remedies[server.code]}
	}

	return connectors.Connection(err)
}
