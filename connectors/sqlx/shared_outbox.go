package sqlx

import (
	"cmp"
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
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/durable"
	"github.com/mqbridge/mqb/route"
)

const (
	// laneTableSuffix ends the name of the table with one row for each partition.
	laneTableSuffix = "_partitions"
	// maxOutboxName leaves room for the suffix in the 63 bytes that PostgreSQL keeps of a name.
	maxOutboxName = 63 - len(laneTableSuffix)
	// outboxConnections is how often the partitions of a route open a file of SQLite.
	outboxConnections = 4
	// outboxTimeout bounds one statement.
	outboxTimeout = time.Minute
	// purgeRows is how many rows one statement deletes.
	purgeRows = 5000
)

// SharedOutboxType is the store of delivery_mode: shared_outbox.
func SharedOutboxType() connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      route.OutboxType,
			NewConfig: func() any { return new(outboxChecker) },
			Source: func(config any) route.SourceCapabilities {
				return route.SourceCapabilities{
					Resume: route.ResumeByRedelivery, StableIdentity: true, Locality: outboxDialect(config.(*route.Outbox).URL).locality(),
					Why: "a message waits in the outbox until the output has confirmed it",
				}
			},
			Sink: func(config any) route.SinkCapabilities { return intakeCapabilities(config.(*route.Outbox)) },
		},
		NewSource: func(config any, site connectors.Site) (connectors.Source, error) {
			store, err := newOutboxStore(config.(*route.Outbox), site)
			if err != nil {
				return nil, err
			}

			return outboxSource{store}, nil
		},
		NewSink: func(config any, site connectors.Site) (connectors.Sink, error) {
			store, err := newOutboxStore(config.(*route.Outbox), site)
			if err != nil {
				return nil, err
			}

			return intakeSink{store}, nil
		},
		OwnState: outboxState,
	}
}

func outboxDialect(url string) dialect { return dialectOf(cmp.Or(url, "sqlite:")) }

func intakeCapabilities(outbox *route.Outbox) route.SinkCapabilities {
	out := route.SinkCapabilities{Durable: true, Locality: outboxDialect(outbox.URL).locality(), Raise: "delivery_mode: direct_hold, with an output that is transactional"}
	if outboxDialect(outbox.URL) == dialectPostgres {
		out.Condition = "PostgreSQL runs with fsync = on"
	}

	if outbox.Identity == route.OutboxByNothing {
		out.Why = "a message may be another one when its record is read again, so the outbox stores both"
		return out
	}

	out.Repeat, out.Window = route.RepeatByKey, outbox.Retention.String()+" after the message was sent"
	out.Why = "the outbox drops a message whose id it has"
	return out
}

type outboxChecker struct{}

// CheckOutbox implements route.OutboxChecker.
func (*outboxChecker) CheckOutbox(settings route.OutboxSettings) (errs []error) {
	if settings.URL != "" {
		errs = (&endpoint{URL: settings.URL}).validateURL()
	}

	name, err := parseTableName(settings.Table)
	refuse := route.NewRefuser(&errs)
	refuse(err != nil, "table", fmt.Sprint(err), "")
	refuse(len(name.table) > maxOutboxName, "table", fmt.Sprintf("has more than %d bytes", maxOutboxName), "use a shorter name")
	refuse(name.schema != "" && outboxDialect(settings.URL) == dialectSQLite, "table", "SQLite has no schemas", "use a name without a dot")
	return errs
}

// outboxStore is the two tables of an outbox. The messages of one partition are a lane. A message waits
// while its completed_at is 0. Times are milliseconds on the clock of the database.
//
// Each change is a single statement outside of a transaction, so a frozen process holds no lock
// on a server.
type outboxStore struct {
	*route.Outbox
	routeName       string
	dialect         dialect
	messages, lanes string // quoted names
	// db is nil if there is no default file: the route isn't stored yet, or the process has no data directory.
	db   *sql.DB
	file string // of SQLite
	// node is set if the lanes belong to this node, but others on its machine may open the same file.
	node string
}

func newOutboxStore(outbox *route.Outbox, site connectors.Site) (*outboxStore, error) {
	s := &outboxStore{Outbox: outbox, routeName: site.Spec.Name, dialect: outboxDialect(outbox.URL)}
	name, err := parseTableName(outbox.Table)
	if err == nil {
		s.messages = s.dialect.quoteTable(name)
		s.lanes = s.dialect.quoteTable(tableName{schema: name.schema, table: name.table + laneTableSuffix})
		s.db, err = s.newPool(site)
	}

	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: outbox: %w", s.routeName, err), "")
	}

	if s.db != nil && s.dialect == dialectSQLite {
		s.db.SetMaxOpenConns(outboxConnections)
		s.db.SetMaxIdleConns(outboxConnections)
		s.db.SetConnMaxIdleTime(time.Minute)
	}

	return s, nil
}

func (s *outboxStore) newPool(site connectors.Site) (*sql.DB, error) {
	rules, sharing := site.Spec.Access, (&endpoint{}).sharing(site)
	switch {
	case s.dialect == dialectPostgres:
		server, err := postgres.Parse(s.URL, postgres.Options{Access: rules, ApplicationName: "mqb " + s.routeName})
		if err != nil {
			return nil, err
		}

		return server.NewClient(sharing).DB(), nil
	case s.dialect == dialectMySQL:
		server, err := mysql.Parse(s.URL, mysql.Options{Access: rules})
		if err != nil {
			return nil, err
		}

		return server.NewClient("outbox", sharing).DB(), nil
	case s.URL != "":
		file, err := sqlite.Parse(s.URL, sqlite.Options{Access: rules, LockTimeout: lockTimeout})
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
	return sqlite.File(path, sqlite.Options{LockTimeout: lockTimeout}).Pool()
}

// Close implements connectors.Source and connectors.Sink.
func (s *outboxStore) Close() error {
	if s.db == nil {
		return nil
	}

	return s.db.Close()
}

// Check implements connectors.Source and connectors.Sink. The first run creates what is missing.
func (s *outboxStore) Check(ctx context.Context) error {
	_, err := s.hasTables(ctx)
	return s.wrapError("open", err)
}

// hasTables reports whether the tables exist. It creates no file.
func (s *outboxStore) hasTables(ctx context.Context) (bool, error) {
	if s.db == nil {
		return false, nil
	}

	if _, err := os.Stat(s.file); s.file != "" && errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}

	// If the first table is somebody else's, this fails before a second one is created.
	_, err := s.exec(ctx, "SELECT id, lane, message_id, metadata, payload, created_at, completed_at FROM "+s.messages+" WHERE 1 = 0")
	if err == nil {
		_, err = s.exec(ctx, "SELECT lane, outbox, node, route, source_partition, epoch FROM "+s.lanes+" WHERE 1 = 0")
	}

	if postgres.Code(err) == postgres.CodeUndefinedTable || mysql.Code(err) == mysql.CodeNoSuchTable ||
		sqlite.Code(err) != 0 && strings.Contains(err.Error(), "no such table") { // SQLite has no code for it
		return false, nil
	}

	return err == nil, err
}

// ensureTables creates missing tables. CREATE needs its privilege even if they exist, so it looks first.
func (s *outboxStore) ensureTables(ctx context.Context) error {
	if s.db == nil {
		return connectors.Permanent(fmt.Errorf("route %s: outbox: this node has no data directory", s.routeName), "give it one, or set outbox: {url: postgres://…}")
	}

	if exist, err := s.hasTables(ctx); exist || err != nil {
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
		_, err := s.exec(ctx, statement)
		if lostCreateRace(err) {
			_, err = s.exec(ctx, statement)
		}

		if lacksOutboxRight(err) {
			return connectors.Permanent(fmt.Errorf("route %s: outbox: create %s: %w", s.routeName, s.Table, err),
				"grant CREATE, or let an administrator run: "+strings.Join(s.definitions(), "; "))
		}

		if err != nil {
			return s.wrapError("create", err)
		}
	}

	return nil
}

// definitions returns the statements that create the tables. The unique key of three columns is
// the index of all queries. As a constraint, it needs no statement of its own.
func (s *outboxStore) definitions() []string {
	types := s.dialect.phrases().outbox
	return []string{
		fmt.Sprintf("CREATE TABLE IF NOT EXISTS %s (id %s, lane %[3]s NOT NULL, message_id %[3]s NOT NULL UNIQUE, metadata %[4]s, payload %[4]s, "+
			"created_at bigint NOT NULL, completed_at bigint NOT NULL DEFAULT 0, UNIQUE (lane, completed_at, id))%s", s.messages, types.id, types.hash, types.bytes, types.options),
		fmt.Sprintf("CREATE TABLE IF NOT EXISTS %s (lane %[2]s PRIMARY KEY, outbox %[2]s NOT NULL, node text NOT NULL, route text NOT NULL, source_partition text NOT NULL, "+
			"epoch bigint NOT NULL DEFAULT 0)%s", s.lanes, types.hash, types.options),
	}
}

// now returns the SQL for the current time.
func (s *outboxStore) now() string { return s.dialect.phrases().nowMillis }

func (s *outboxStore) param(n int) string { return s.dialect.parameter(n) }

// unprepared keeps PostgreSQL from preparing a statement, since few have the same text.
func (s *outboxStore) unprepared(args []any) []any {
	if s.dialect == dialectPostgres {
		return append([]any{pgx.QueryExecModeExec}, args...)
	}

	return args
}

func (s *outboxStore) exec(ctx context.Context, statement string, args ...any) (affected int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, outboxTimeout)
	defer cancel()
	result, err := s.db.ExecContext(ctx, statement, s.unprepared(args)...)
	if err != nil {
		return 0, err
	}

	return result.RowsAffected()
}

// each scans the rows of a query into columns, and calls visit for each.
func (s *outboxStore) each(ctx context.Context, columns []any, visit func(), query string, args ...any) error {
	ctx, cancel := context.WithTimeout(ctx, outboxTimeout)
	defer cancel()
	return sqlrows.Query(ctx, s.db, query, s.unprepared(args)...).Each(columns, visit)
}

// number returns the result of a query, or 0 if it has no row.
func (s *outboxStore) number(ctx context.Context, query string, args ...any) (n int64, err error) {
	err = s.each(ctx, []any{&n}, func() {}, query, args...)
	return n, err
}

// laneOf returns the lane of a partition of the input.
func (s *outboxStore) laneOf(partition string) string {
	sum := sha256.Sum256(appendSized(appendSized(appendSized(nil, s.ID), s.node), partition))
	return hex.EncodeToString(sum[:16])
}

// waitingIn is the end of a query for the messages that wait in the lane of the first parameter.
func (s *outboxStore) waitingIn() string {
	return " FROM " + s.messages + " WHERE lane = " + s.param(1) + " AND completed_at = 0"
}

// inOwnLanes is the condition for all messages of the outbox whose id is the first parameter.
func (s *outboxStore) inOwnLanes() string {
	return "lane IN (SELECT lane FROM " + s.lanes + " WHERE outbox = " + s.param(1) + ")"
}

// deleteSome deletes up to purgeRows messages, and reports whether more may be left.
func (s *outboxStore) deleteSome(ctx context.Context, condition string, args ...any) (hasMore bool, err error) {
	condition += " LIMIT " + strconv.Itoa(purgeRows)
	if s.dialect != dialectMySQL {
		condition = "id IN (SELECT id FROM " + s.messages + " WHERE " + condition + ")"
	}

	deleted, err := s.exec(ctx, "DELETE FROM "+s.messages+" WHERE "+condition, args...)
	return deleted == purgeRows, err
}

// skipDuplicates is the end of an INSERT that leaves out rows whose key exists.
func (s *outboxStore) skipDuplicates(key string) string {
	return s.dialect.onConflict([]string{key}, nil)
}

func lacksOutboxRight(err error) bool {
	return postgres.Code(err) == "42501" || mysql.Code(err) == codeNoTableRight || mysql.Code(err) == codeNoColumnRight
}

// wrapError adds the class, the route and the operation to an error.
func (s *outboxStore) wrapError(operation string, err error) error {
	if err == nil || errors.Is(err, context.Canceled) {
		return err
	}

	out := &connectors.Error{Class: s.dialect.classify(err), Hint: sqliteHint(err), Err: fmt.Errorf("route %s: outbox: %s %s: %w", s.routeName, operation, s.Table, postgres.ShortenConnectError(err))}
	if s.dialect == dialectPostgres && out.Class != connectors.ClassPermanent && out.Class != connectors.ClassConnection {
		out.Class = connectors.ClassRetryable
	}

	switch {
	case lacksOutboxRight(err):
		out.Hint = "grant SELECT, INSERT, UPDATE and DELETE on " + s.messages + " and " + s.lanes
	case isMisnamed(err):
		out.Hint = "outbox.table must name a table that mqb has defined, or one that doesn't exist yet"
	case out.Class == connectors.ClassSuspect: // nobody ends these sessions to take over
		out.Class = connectors.ClassConnection
	}

	return out
}
