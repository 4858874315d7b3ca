package clickhouse

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/route"
)

// client is what a source and a sink have in common. All runs of the route share its
// connections.
type client struct {
	clickhouse.Client
	config *Config
	spec   *route.Spec
}

// Defaults of request_timeout_ms. A page may need a scan of the whole table.
const (
	insertTimeout = 5 * time.Minute
	pageTimeout   = time.Hour
)

func newClient(c *Config, spec *route.Spec, timeout time.Duration, safeguards ...clickhouse.Safeguards) (*client, error) {
	fail := func(err error) (*client, error) {
		return nil, connectors.Permanent(fmt.Errorf("route %s: clickhouse: %w", spec.Name, err), "")
	}

	target, err := url.Parse(c.URL)
	if err != nil {
		return fail(errors.New("url is not a URL"))
	}

	user, password := c.Username, c.Password
	if user == "" && target.User != nil {
		user = target.User.Username()
		password, _ = target.User.Password()
	}

	target.User = nil
	connections, err := httpclient.New(httpclient.Settings{Target: target, TLS: c.TLS, Rules: spec.Access, ConnectTimeout: c.ConnectTimeout})
	if err != nil {
		return fail(err)
	}

	if c.waitsForever {
		timeout = 0
	}

	connections.DisableCompression = c.Compression == "none" // net/http decompresses the answers
	base := clickhouse.Client{
		Transport: connections.Transport, Address: target.String(), User: user, Password: password, Database: c.Database,
		IsGzip: c.Compression == "gzip", Timeout: cmp.Or(c.RequestTimeout, timeout),
	}

	// A run sends the same safeguards, and warns in the route's log if the server refuses one.
	return &client{Client: *base.Guarded(slog.New(slog.DiscardHandler), safeguards...), config: c, spec: spec}, nil
}

// through returns a copy that sends its requests through another client.
func (c *client) through(other *clickhouse.Client) *client {
	return &client{Client: *other, config: c.config, spec: c.spec}
}

// Close implements connectors.Source and connectors.Sink.
func (c *client) Close() error {
	c.Transport.CloseIdleConnections()
	return nil
}

// Check implements connectors.Source and connectors.Sink. It asks for the columns of the table.
func (c *client) Check(ctx context.Context) error {
	response, err := c.Post(ctx, url.Values{"query": {"DESCRIBE TABLE " + c.config.tableName()}}, nil)
	if err != nil {
		return c.wrapError("look at table "+c.config.Table, err)
	}

	return response.Close()
}

// compressor is reused, since it has large tables.
type compressor struct {
	gzip compress.Converter
	out  []byte
}

// compress returns rows as they are sent.
func (c *client) compress(to *compressor, rows []byte) []byte {
	if c.config.Compression == "none" {
		return rows
	}

	if to.gzip == nil {
		to.gzip = compress.NewGzipCompressor(1)
	}

	to.out, _ = to.gzip.Convert(to.out[:0], rows) // compressing into memory cannot fail
	return to.out
}

const (
	codeNoColumn = 16
	// codeTooManyParts is also the error of an insert with more than max_partitions_per_insert_block.
	codeTooManyParts = 252
)

// isTooLarge reports whether the server, or a proxy in front of it, may accept the rows in smaller inserts.
func isTooLarge(err error) bool {
	server, ok := errors.AsType[*clickhouse.ServerError](err)
	return ok && (server.Code == codeTooManyParts && strings.Contains(server.Text, "Too many partitions") || server.Status == http.StatusRequestEntityTooLarge)
}

// remedies are errors that say nothing about the rows, and what to do about them.
var remedies = map[int]string{
	codeNoColumn:     "add the column, or remove it from columns",
	codeNoTable:      "create the table, or correct its name",
	81:               "create the database, or correct its name",
	115:              "mqb needs ClickHouse 23.8 or later; if it is, remove unknown settings from url",
	164:              "the user or the server is read-only",
	241:              "the server has too little memory for the insert; use a smaller batch_size",
	242:              "the replica has lost its connection to Keeper",
	codeTooManyParts: "the table gets too many small inserts; add the step buffer, or set async_insert: true",
	497:              "give the user INSERT and SELECT on the table",
	516:              "check username and password",
}

// wrapError says where an error happened, and what to do.
func (c *client) wrapError(operation string, err error) error {
	err = fmt.Errorf("route %s: clickhouse: %s: %w", c.spec.Name, operation, err)
	if errors.Is(err, context.Canceled) || connectors.Classify(err) != connectors.ClassRetryable {
		return err
	}

	server, ok := errors.AsType[*clickhouse.ServerError](err)
	if !ok {
		return connectors.Connection(err)
	}

	if clickhouse.IsForbiddenSetting(err) {
		return connectors.Permanent(err, clickhouse.Remedy(err))
	}

	// Behind a balancer, a new connection may lead to a replica that is not read-only.
	c.Transport.CloseIdleConnections()

	if remedy := cmp.Or(clickhouse.Remedy(err), remedies[server.Code]); remedy != "" {
		err = fmt.Errorf("%w (%s)", err, remedy)
	}

	return connectors.Unavailable(err, server.Pause)
}
