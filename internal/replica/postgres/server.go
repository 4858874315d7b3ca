// Package postgres is PostgreSQL as the source and as the target of a sync. Rows have the server's text
// for each value.
package postgres

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/cause"
	dial "github.com/mqbridge/mqb/internal/dial/postgres"
	"github.com/mqbridge/mqb/internal/replica"
)

// server is one side of a sync.
type server struct {
	replica.Options
	dial *dial.Config
	side string // "source" or "target"
}

func newServer(options replica.Options, side string) (server, error) {
	config, err := dial.Parse(options.URL, dial.Options{TLS: options.TLS, Access: options.Access, ApplicationName: "mqb sync"})
	if err != nil {
		return server{}, connectors.Permanent(fmt.Errorf("%s: %w", side, err), "")
	}

	return server{Options: options, dial: config, side: side}, nil
}

// sessionSettings make the names of types and the text of money the same on both sides. Compiling a
// statement would take longer than running it.
const sessionSettings = `SET search_path = public; SET lc_monetary = 'C'; SET xmloption = content; SET jit = off; SET row_security = off`

// connect opens a connection. defaultSchema is where the role creates tables, or public if it has no such schema.
func (s *server) connect(ctx context.Context) (conn *pgx.Conn, defaultSchema string, err error) {
	if conn, err = s.dial.ConnectText(ctx); err != nil {
		return nil, "", s.wrapError("connect", err)
	}

	results, err := conn.PgConn().Exec(ctx, "SELECT coalesce(current_schema(), 'public'); "+sessionSettings).ReadAll()
	if err != nil {
		closeConn(conn)
		return nil, "", s.wrapError("connect", err)
	}

	return conn, string(results[0].Rows[0][0]), nil
}

// closeConn doesn't wait for a server that hangs.
func closeConn(conn *pgx.Conn) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = conn.Close(ctx)
}

// SQLSTATEs of the server.
const (
	codeNotNull         = "23502"
	codeForeignKey      = "23503"
	codeUnique          = "23505"
	codeExclusion       = "23P01"
	codeNoSchema        = "3F000"
	codeNoRights        = "42501"
	codeUndefinedColumn = "42703"
	codeUndefinedObject = "42704"
	codeInUse           = "55006"
	codeLockTimeout     = "55P03"
)

const recopyHint = "if the target's table was changed by hand, run mqbctl sync recopy SOURCE TARGET TABLE"

// remedies are hints by SQLSTATE.
var remedies = map[string]string{
	"28000":      "let the user connect in pg_hba.conf",
	"28P01":      "check the user and the password in the URL",
	"3D000":      "create the database, or correct the URL",
	codeNoRights: "mqbctl sync SOURCE TARGET --check prints the missing rights",
	"53200":      "raise max_locks_per_transaction",
	"53300":      "raise max_connections and max_wal_senders, or lower --connections",
	"53400":      "drop unused replication slots, or raise max_replication_slots",
}

var routeSides = map[string]cause.Side{"source": cause.Input, "target": cause.Output}

// wrapError adds the side, the operation, the class and a hint to an error.
func (s *server) wrapError(operation string, err error) error {
	if _, ok := errors.AsType[*connectors.Error](err); err == nil || ok || errors.Is(err, context.Canceled) {
		return err
	}

	class, code := dial.Classify(err), dial.Code(err)
	hint := remedies[code]
	isMissing := code == dial.CodeUndefinedTable || code == codeUndefinedColumn
	err = fmt.Errorf("%s: %s: %w%s", s.side, operation, dial.ShortenConnectError(err), describePlace(err))
	err = cause.At(routeSides[s.side], err)
	switch {
	case errors.Is(err, replica.ErrValue):
		return connectors.Permanent(err, "change the value in the source and copy the table again, give the target's column another type, or leave the column out")
	case isMissing && s.side == "source": // it was dropped a moment ago
		return err
	case isMissing || code == codeNotNull:
		return connectors.Permanent(err, recopyHint)
	case class == dial.ClassConnection || class == dial.ClassSuspect:
		return connectors.Connection(err)
	case class == dial.ClassPermanent || class == dial.ClassData:
		return connectors.Permanent(err, hint)
	}

	return &connectors.Error{Class: connectors.Classify(err), Err: err, Hint: hint}
}

// describePlace returns where a COPY has failed.
func describePlace(err error) string {
	if failure, ok := errors.AsType[*pgconn.PgError](err); ok && strings.HasPrefix(failure.Where, "COPY ") {
		if _, column, ok := strings.Cut(failure.Where, ", column "); ok {
			return ", in column " + column
		}
	}

	return ""
}

func quote(names ...string) string { return pgx.Identifier(names).Sanitize() }

func quoteName(name replica.Name) string { return quote(name.Schema, name.Table) }

// quoteText needs standard_conforming_strings, which each connection has.
func quoteText(text string) string { return "'" + strings.ReplaceAll(text, "'", "''") + "'" }

func quoteColumns(table *replica.Table, columns []int) string {
	return joinColumns(columns, ", ", func(i int) string { return quote(table.Columns[i].Name) })
}

func joinColumns(columns []int, separator string, text func(column int) string) string {
	texts := make([]string, len(columns))
	for n, column := range columns {
		texts[n] = text(column)
	}

	return strings.Join(texts, separator)
}

func allColumns(table *replica.Table) []int {
	columns := make([]int, len(table.Columns))
	for i := range columns {
		columns[i] = i
	}

	return columns
}

// queryJSON decodes the rows of a query into a slice. The columns have the names of the fields.
func queryJSON(ctx context.Context, db dial.Querier, into any, sql string, args ...any) error {
	var text []byte
	if err := db.QueryRow(ctx, "SELECT coalesce(json_agg(found), '[]')::text FROM ("+sql+") found", args...).Scan(&text); err != nil {
		return err
	}

	return json.Unmarshal(text, into)
}

// eachRow calls a function with the text of each row of a result.
func eachRow(result *pgconn.ResultReader, each func(replica.Row) error) error {
	for result.NextRow() {
		if err := each(result.Values()); err != nil {
			return err
		}
	}

	_, err := result.Close()
	return err
}
