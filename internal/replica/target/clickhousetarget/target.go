// Package clickhousetarget is the target of a sync in ClickHouse.
//
// ClickHouse has no transactions, so each write is an insert into a ReplacingMergeTree, and a delete is a
// row with a mark. The version of a row is its term and a counter. Thus a term outranks all earlier ones, and it
// may repeat their writes.
//
// Versions don't stop a late insert of a key that the next term never writes, as after a truncate. So
// each statement also makes the server compare the term, and a claim ends those that are still running.
package clickhousetarget

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"strings"
	"sync/atomic"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/internal/db/clickhouse/clickhousejson"
	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/message"
)

// The columns that each table has besides the source's columns.
const (
	versionColumn = db.OwnPrefix + "version"
	deletedColumn = db.OwnPrefix + "deleted"
)

const (
	// counterBits is the lower part of a version. The term is above it.
	counterBits = 40
	maxTerm     = 1<<(64-counterBits) - 1
)

type target struct {
	options  db.Options
	client   *clickhouse.Client
	database string
	// counter is shared by the sessions of a term, since several may write to one table.
	counter   atomic.Uint64
	wideTypes atomic.Pointer[clickhousejson.WideTypes]
}

// New returns the target at clickhouse://user:password@host:8123/database, which is the HTTP
// interface. clickhouses:// uses TLS. The parameters of the URL are settings of the server.
func New(options db.Options) (db.Target, error) {
	parsed, err := url.Parse(options.URL)
	if err != nil || parsed.Scheme != "clickhouse" && parsed.Scheme != "clickhouses" || parsed.Hostname() == "" {
		// The parser's error would quote the password.
		return nil, fault.Permanent(errors.New("clickhouse: the URL is malformed"), "write clickhouse://user:password@host:8123/database")
	}

	scheme, port := "http", "8123"
	if parsed.Scheme == "clickhouses" || options.TLS != nil {
		scheme, port = "https", "8443"
	}

	address := &url.URL{Scheme: scheme, Host: net.JoinHostPort(parsed.Hostname(), cmp.Or(parsed.Port(), port)), Path: "/", RawQuery: parsed.RawQuery}
	connections, err := httpclient.New(httpclient.Settings{Target: address, Rules: options.Access})
	if err != nil {
		return nil, fault.Permanent(fmt.Errorf("clickhouse: %w", err), "")
	}

	if options.TLS != nil {
		connections.TLSClientConfig = options.TLS.Clone()
	}

	password, _ := parsed.User.Password()
	return &target{
		options:  options,
		database: cmp.Or(strings.Trim(parsed.Path, "/"), "default"),
		// All statements name their database. The database of a request must exist, and this one always does.
		client: clickhouse.Client{Transport: connections.Transport, Address: address.String(), User: parsed.User.Username(), Password: password, Database: "system"}.
			Guarded(cmp.Or(options.Log, slog.Default()), clickhouse.ReadSafeguards(), writeSafeguards(), wholeResults()),
	}, nil
}

// Traits implements db.Target.
func (*target) Traits() db.Traits { return db.Traits{System: message.SystemClickHouse} }

// Connect implements db.Target. HTTP has no lasting session, so only the first call sends something.
func (t *target) Connect(ctx context.Context, term uint64) (db.Session, error) {
	if term > maxTerm {
		return nil, fault.Permanent(fmt.Errorf("clickhouse: term %d doesn't fit into the version of a row", term), "sync into a new database")
	}

	wide, err := t.findWideTypes(ctx)
	if err != nil {
		return nil, wrapError("connect", err)
	}

	return &session{target: t, term: term, encoder: newEncoder(t.options, wide)}, nil
}

// EndSessions implements db.Target. It waits for the end of the statements that are running. The
// next claim makes the server refuse further ones.
func (t *target) EndSessions(ctx context.Context, term uint64) error {
	_, err := t.query(ctx, fmt.Sprintf("KILL QUERY WHERE user = currentUser() AND Settings['log_comment'] BETWEEN %s AND %s SYNC",
		clickhouse.QuoteText(t.label(1)), clickhouse.QuoteText(t.label(term))))
	if clickhouse.Code(err) == codeNothingToKill {
		return nil
	}

	return wrapError("end the statements of earlier runs", err)
}

// label marks the statements of a term. Labels sort like their terms.
func (t *target) label(term uint64) string {
	return fmt.Sprintf("mqb sync %s into %q, term %020d", t.options.Sync, t.database, term)
}

// Close implements db.Target.
func (t *target) Close() error {
	t.client.Transport.CloseIdleConnections()
	return nil
}

type session struct {
	*target
	term    uint64
	encoder *encoder
}

// Rollback implements db.Session. Writes can't be undone.
func (*session) Rollback(context.Context) error { return nil }

// Close implements db.Session.
func (*session) Close() error { return nil }

// nextVersion returns the version for the next write to a table.
//
// A session without a term must replace all present rows, and lose against the owner's next write. It
// repeats the table's highest version, since the later of two equal ones wins.
func (s *session) nextVersion(ctx context.Context, table db.Name) (uint64, error) {
	if s.term == 0 {
		return s.highestVersion(ctx, table)
	}

	return s.term<<counterBits | s.counter.Add(1), nil
}

func (t *target) highestVersion(ctx context.Context, table db.Name) (uint64, error) {
	return t.queryNumber(ctx, "SELECT max("+versionColumn+") FROM "+t.quoteTable(table))
}
