package outbox

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/lib/durable"
	"github.com/mqbridge/mqb/route"
)

const (
	// laneTableSuffix ends the name of the table with one row for each partition.
	laneTableSuffix = "_partitions"
	// maxOutboxName leaves room for the suffix in the 63 bytes that PostgreSQL keeps of a name.
	maxOutboxName = 63 - len(laneTableSuffix)
	// outboxConnections is how often the partitions of a route open a file of SQLite.
	outboxConnections = 4
	// Timeout bounds one statement.
	Timeout = time.Minute
	// purgeRows is how many rows one statement deletes.
	purgeRows = 5000
)

// Store is the two tables of an outbox. The messages of one partition are a lane. A message waits
// while its completed_at is 0. Times are milliseconds on the clock of the database.
//
// Each change is a single statement outside of a transaction, so a frozen process holds no lock
// on a server.
type Store struct {
	*route.Outbox
	routeName       string
	dialect         dialect.Dialect
	Messages, lanes string // quoted names, for use after hasTables has found the tables
	// givenNames has both as the route spells them.
	givenNames [2]string
	pg         postgresTables
	// db is nil if there is no default file: the route isn't stored yet, or the process has no data directory.
	db   *sql.DB
	file string // of SQLite
	// node is set if the lanes belong to this node, but others on its machine may open the same file.
	node string
}

// NewStore returns the tables of an outbox. It doesn't connect.
func NewStore(outbox *route.Outbox, site connectors.Site) (*Store, error) {
	s := &Store{Outbox: outbox, routeName: site.Spec.Name, dialect: outboxDialect(outbox.URL)}
	name, err := dialect.ParseTableName(outbox.Table)
	if err == nil {
		s.Messages = s.dialect.QuoteTable(name)
		s.lanes = s.dialect.QuoteTable(dialect.TableName{Schema: name.Schema, Table: name.Table + laneTableSuffix})
		s.givenNames = [2]string{s.Messages, s.lanes}
		s.db, err = s.newPool(site)
	}

	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: outbox: %w", s.routeName, err), "")
	}

	if s.db != nil && s.dialect == dialect.SQLite {
		s.db.SetMaxOpenConns(outboxConnections)
		s.db.SetMaxIdleConns(outboxConnections)
		s.db.SetConnMaxIdleTime(time.Minute)
	}

	return s, nil
}

func (s *Store) newPool(site connectors.Site) (*sql.DB, error) {
	rules, sharing := site.Spec.Access, (&config.Endpoint{}).Sharing(site)
	switch {
	case s.dialect == dialect.Postgres:
		server, err := postgres.Parse(s.URL, postgres.Options{Access: rules, ApplicationName: "mqb " + s.routeName})
		if err != nil {
			return nil, err
		}

		s.pg.client = server.NewClient(sharing)
		return s.pg.client.DB(), nil
	case s.dialect == dialect.MySQL:
		server, err := mysql.Parse(s.URL, mysql.Options{Access: rules})
		if err != nil {
			return nil, err
		}

		return server.NewClient("outbox", sharing).DB(), nil
	case s.URL != "":
		file, err := sqlite.Parse(s.URL, sqlite.Options{Access: rules, LockTimeout: config.LockTimeout})
		if err != nil {
			return nil, err
		}

		if s.file = file.Path(); !site.Spec.SharedStorage {
			s.node = site.Env.Node
		}

		return file.Pool()
	case s.ID == "" || site.Env.DataDir == "":
		return nil, nil
	}

	// The route has no say in this path, so the access rules don't apply.
	path, err := filepath.Abs(filepath.Join(site.Env.DataDir, "outbox", s.ID+".db"))
	if err != nil {
		return nil, err
	}

	s.file = path
	return sqlite.File(path, sqlite.Options{LockTimeout: config.LockTimeout}).Pool()
}

// Close implements connectors.Source and connectors.Sink.
func (s *Store) Close() error {
	if s.db == nil {
		return nil
	}

	return s.db.Close()
}

// Check implements connectors.Source and connectors.Sink. The first run creates what is missing.
func (s *Store) Check(ctx context.Context) error {
	_, err := s.hasTables(ctx)
	return s.wrapError("open", err)
}

// hasTables reports whether the tables exist. It creates no file.
func (s *Store) hasTables(ctx context.Context) (bool, error) {
	if s.db == nil {
		return false, nil
	}

	if _, err := os.Stat(s.file); s.file != "" && errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}

	if s.pg.client != nil {
		if isFound, err := s.findPostgresTables(ctx); !isFound {
			return false, err
		}
	}

	err := s.checkColumns(ctx, 0, s.Messages)
	if err == nil {
		err = s.checkColumns(ctx, 1, s.lanes)
	}

	if postgres.Code(err) == postgres.CodeUndefinedTable || mysql.Code(err) == mysql.CodeNoSuchTable ||
		sqlite.Code(err) != 0 && strings.Contains(err.Error(), "no such table") { // SQLite has no code for it
		return false, nil
	}

	return err == nil, err
}

// checkColumns takes the place of a table in givenNames. If the first is somebody else's, this fails before a second one is created.
func (s *Store) checkColumns(ctx context.Context, place int, table string) error {
	columns := [...]string{"id, lane, message_id, metadata, payload, created_at, completed_at", "lane, outbox, node, route, source_partition, epoch"}
	_, err := s.Exec(ctx, "SELECT "+columns[place]+" FROM "+table+" WHERE 1 = 0")

	return err
}

// ensureTables creates missing tables. CREATE needs its privilege even if they exist, so it looks first.
func (s *Store) ensureTables(ctx context.Context) error {
	if s.db == nil {
		return connectors.Permanent(fmt.Errorf("route %s: outbox: this node has no data directory", s.routeName), "give it one, or set outbox: {url: postgres://…}")
	}

	if exist, err := s.hasTables(ctx); err == nil && s.pg.client != nil {
		return s.ensurePostgresTables(ctx)
	} else if exist || err != nil {
		return s.wrapError("open", err)
	}

	statements := s.definitions()
	if s.URL == "" {
		if err := durable.MkdirAll(filepath.Dir(s.file)); err != nil {
			return s.wrapError("create", err)
		}

		statements = append([]string{"PRAGMA journal_mode = WAL"}, statements...)
	}

	for _, statement := range statements {
		if _, err := s.Exec(ctx, statement); err != nil {
			return s.explainCreate(err)
		}
	}

	return nil
}

func (s *Store) explainCreate(err error) error {
	if lacksOutboxRight(err) {
		return connectors.Permanent(fmt.Errorf("route %s: outbox: create %s: %w", s.routeName, s.Table, err),
			"grant CREATE, or let an administrator run: "+strings.Join(s.definitions(), "; "))
	}

	return s.wrapError("create", err)
}

// definitions returns the statements that create the tables. The unique key of three columns is
// the index of all queries. As a constraint, it needs no statement of its own.
func (s *Store) definitions() []string {
	types := s.dialect.Phrases().Outbox
	return []string{
		fmt.Sprintf("CREATE TABLE IF NOT EXISTS %s (id %s, lane %[3]s NOT NULL, message_id %[3]s NOT NULL UNIQUE, metadata %[4]s, payload %[4]s, "+
			"created_at bigint NOT NULL, completed_at bigint NOT NULL DEFAULT 0, UNIQUE (lane, completed_at, id))%s", s.givenNames[0], types.ID, types.Hash, types.Bytes, types.Options),
		fmt.Sprintf("CREATE TABLE IF NOT EXISTS %s (lane %[2]s PRIMARY KEY, outbox %[2]s NOT NULL, node text NOT NULL, route text NOT NULL, source_partition text NOT NULL, "+
			"epoch bigint NOT NULL DEFAULT 0)%s", s.givenNames[1], types.Hash, types.Options),
	}
}

// now returns the SQL for the current time.
func (s *Store) now() string { return s.dialect.Phrases().NowMillis }

func (s *Store) param(n int) string { return s.dialect.Parameter(n) }

// unprepared keeps PostgreSQL from preparing a statement, since few have the same text.
func (s *Store) unprepared(args []any) []any {
	if s.dialect == dialect.Postgres {
		return append([]any{pgx.QueryExecModeExec}, args...)
	}

	return args
}

// Exec runs one statement, outside of a transaction.
func (s *Store) Exec(ctx context.Context, statement string, args ...any) (affected int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	result, err := s.db.ExecContext(ctx, statement, s.unprepared(args)...)
	if err != nil {
		return 0, err
	}

	return result.RowsAffected()
}

// each scans the rows of a query into columns, and calls visit for each.
func (s *Store) each(ctx context.Context, columns []any, visit func(), query string, args ...any) error {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	return sqlrows.Query(ctx, s.db, query, s.unprepared(args)...).Each(columns, visit)
}

// Number returns the result of a query, or 0 if it has no row.
func (s *Store) Number(ctx context.Context, query string, args ...any) (n int64, err error) {
	err = s.each(ctx, []any{&n}, func() {}, query, args...)
	return n, err
}

// laneOf returns the lane of a partition of the input.
func (s *Store) laneOf(partition string) string {
	sum := sha256.Sum256(appendSized(appendSized(appendSized(nil, s.ID), s.node), partition))
	return hex.EncodeToString(sum[:16])
}

// WaitingIn is the end of a query for the messages that wait in the lane of the first parameter.
func (s *Store) WaitingIn() string {
	return " FROM " + s.Messages + " WHERE lane = " + s.param(1) + " AND completed_at = 0"
}

// inOwnLanes is the condition for all messages of the outbox whose id is the first parameter.
func (s *Store) inOwnLanes() string {
	return "lane IN (SELECT lane FROM " + s.lanes + " WHERE outbox = " + s.param(1) + ")"
}

// deleteSome deletes up to purgeRows messages, and reports whether more may be left.
func (s *Store) deleteSome(ctx context.Context, condition string, args ...any) (hasMore bool, err error) {
	condition += " LIMIT " + strconv.Itoa(purgeRows)
	if s.dialect != dialect.MySQL {
		condition = "id IN (SELECT id FROM " + s.Messages + " WHERE " + condition + ")"
	}

	deleted, err := s.Exec(ctx, "DELETE FROM "+s.Messages+" WHERE "+condition, args...)
	return deleted == purgeRows, err
}

// skipDuplicates is the end of an INSERT that leaves out rows whose key exists.
func (s *Store) skipDuplicates(key string) string {
	return s.dialect.OnConflict([]string{key}, nil)
}

func lacksOutboxRight(err error) bool {
	return postgres.Code(err) == "42501" || mysql.Code(err) == dialect.CodeNoTableRight || mysql.Code(err) == dialect.CodeNoColumnRight
}

// wrapError adds the class, the route and the operation to an error.
func (s *Store) wrapError(operation string, err error) error {
	if err == nil || errors.Is(err, context.Canceled) {
		return err
	}

	out := &connectors.Error{Class: s.dialect.Classify(err), Hint: dialect.SQLiteHint(err), Err: fmt.Errorf("route %s: outbox: %s %s: %w", s.routeName, operation, s.Table, postgres.ShortenConnectError(err))}
	if s.dialect == dialect.Postgres && out.Class != connectors.ClassPermanent && out.Class != connectors.ClassConnection {
		out.Class = connectors.ClassRetryable
	}

	switch {
	case lacksOutboxRight(err):
		out.Hint = "grant SELECT, INSERT, UPDATE and DELETE on " + strings.Join(s.givenNames[:], " and ")
	case dialect.IsMisnamed(err):
		out.Hint = "outbox.table must name a table that mqb has defined, or one that doesn't exist yet"
	case out.Class == connectors.ClassSuspect: // nobody ends these sessions to take over
		out.Class = connectors.ClassConnection
	}

	return out
}
