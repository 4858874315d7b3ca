package postgres

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

// Side is one side of a sync.
type Side struct {
	db.Options
	Config *Config
	side   string // "source" or "target"
}

func NewSide(options db.Options, side string) (Side, error) {
	config, err := Parse(options.URL, Options{TLS: options.TLS, Access: options.Access, ApplicationName: "mqb sync"})
	if err != nil {
		return Side{}, fault.Permanent(fmt.Errorf("%s: %w", side, err), "")
	}

	return Side{Options: options, Config: config, side: side}, nil
}

// SessionSettings make the names of types and the text of money the same on both sides. Compiling a
// statement would take longer than running it.
const SessionSettings = `SET search_path = public; SET lc_monetary = 'C'; SET xmloption = content; SET jit = off; SET row_security = off`

// Dial opens a connection. defaultSchema is where the role creates tables, or public if it has no such schema.
func (s *Side) Dial(ctx context.Context) (conn *pgx.Conn, defaultSchema string, err error) {
	if conn, err = s.Config.ConnectText(ctx); err != nil {
		return nil, "", s.WrapError("connect", err)
	}

	settings := SessionSettings
	if s.side == "source" { // users stop their applications with this setting, and the sync still has to drop its publications
		settings += "; SET default_transaction_read_only = off"
	}

	results, err := conn.PgConn().Exec(ctx, "SELECT coalesce(current_schema(), 'public'), "+moneyDigitsSQL+"; "+settings).ReadAll()
	if err != nil {
		CloseConn(conn)
		return nil, "", s.WrapError("connect", err)
	}

	conn.PgConn().CustomData()[moneyDigitsKey] = string(results[0].Rows[0][1])
	return conn, string(results[0].Rows[0][0]), nil
}

// CloseConn doesn't wait for a server that hangs.
func CloseConn(conn *pgx.Conn) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = conn.Close(ctx)
}

// SQLSTATEs of the server.
const (
	CodeNotNull         = "23502"
	CodeForeignKey      = "23503"
	CodeUnique          = "23505"
	CodeExclusion       = "23P01"
	CodeNoSchema        = "3F000"
	CodeNoRights        = "42501"
	CodeUndefinedColumn = "42703"
	CodeUndefinedObject = "42704"
	CodeInUse           = "55006"
	CodeInternal        = "XX000"
)

// remedies are hints by SQLSTATE.
var remedies = map[string]string{
	"28000":      "let the user connect, in pg_hba.conf or in the access rules of your provider",
	"28P01":      "check the user and the password in the URL",
	"3D000":      "create the database, or correct the URL",
	CodeNoRights: "mqbctl sync SOURCE TARGET --check prints the missing rights",
	"53200":      "raise max_locks_per_transaction",
	"53300":      "raise max_connections and max_wal_senders, or lower --connections",
	"53400":      "drop unused replication slots, or raise max_replication_slots",
}

var routeSides = map[string]cause.Side{"source": cause.Input, "target": cause.Output}

// WrapError adds the side, the operation, the class and a hint to an error.
func (s *Side) WrapError(operation string, err error) error {
	if _, ok := errors.AsType[*fault.Error](err); err == nil || ok || errors.Is(err, context.Canceled) {
		return err
	}

	class, code := Classify(err), Code(err)
	hint := cmp.Or(GrantHint(err, s.Config.User()), remedies[code])
	isMissing := code == CodeUndefinedTable || code == CodeUndefinedColumn
	err = fmt.Errorf("%s: %s: %w%s", s.side, operation, ShortenConnectError(err), describePlace(err))
	err = cause.At(routeSides[s.side], err)
	if kind := causes[code].Kind; kind == cause.Password || kind == cause.Login {
		err = cause.Mark(err, cause.Cause{Kind: kind})
	}

	switch {
	case errors.Is(err, db.ErrValue):
		return fault.Permanent(err, db.ValueRemedy(err))
	case code == CodeInvalidText && s.side == "source":
		return fault.Permanent(err, EncodingHint)
	case isMissing && s.side == "source": // it was dropped a moment ago
		return err
	case code == CodeNotNull:
		return fault.Permanent(err, db.AllowNullRemedy)
	case isMissing:
		return fault.Permanent(err, "if the target's table was changed by hand, undo that")
	case class == ClassConnection || class == ClassSuspect:
		return fault.Connection(err)
	case class == ClassPermanent || class == ClassData:
		return fault.Permanent(err, hint)
	}

	return &fault.Error{Class: fault.Classify(err), Err: err, Hint: hint}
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

// QueryJSON decodes the rows of a query into a slice. The columns have the names of the fields.
func QueryJSON(ctx context.Context, db Querier, into any, sql string, args ...any) error {
	var text []byte
	if err := db.QueryRow(ctx, "SELECT coalesce(json_agg(found), '[]')::text FROM ("+sql+") found", args...).Scan(&text); err != nil {
		return err
	}

	return json.Unmarshal(text, into)
}

// EachRow calls a function with the text of each row of a result.
func EachRow(result *pgconn.ResultReader, each func(db.Row) error) error {
	for result.NextRow() {
		if err := each(result.Values()); err != nil {
			return err
		}
	}

	_, err := result.Close()
	return err
}

func MajorVersion(conn *pgx.Conn) (major int) {
	_, _ = fmt.Sscanf(fact(conn.PgConn(), "server_version"), "%d", &major)
	return major
}
