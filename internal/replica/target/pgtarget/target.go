// Package pgtarget is PostgreSQL as the target of a sync.
package pgtarget

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/replica/schema/pgschema"
	"github.com/mqbridge/mqb/message"
)

// target implements db.Target.
type target struct {
	postgres.Side
	queries postgres.SharedConn
	// runsTriggers means that the role may not switch them off. Asking again would fill the server's log.
	runsTriggers atomic.Bool
}

// New returns a target.
func New(options db.Options) (db.Target, error) {
	server, err := postgres.NewSide(options, "target")
	if err != nil {
		return nil, err
	}

	return &target{Side: server}, nil
}

func (*target) Traits() db.Traits {
	return db.Traits{System: message.SystemPostgres, IsAtomic: true, AltersInTransaction: true}
}

func (t *target) Close() error {
	t.queries.Close()
	return nil
}

// sessionPrefix begins the application_name of the sync's sessions. Their term follows.
func (t *target) sessionPrefix() string { return "mqb sync " + t.Sync + " " }

func (t *target) EndSessions(ctx context.Context, term uint64) error {
	return t.queries.Use(ctx, &t.Side, "end the sessions of an earlier run", func(conn *pgx.Conn) error {
		return postgres.EndSessions(ctx, conn, `starts_with(application_name, $1) AND substring(application_name FROM ' (\d+)$')::numeric BETWEEN 1 AND $2::int8`,
			t.sessionPrefix(), int64(term))
	})
}

// session implements db.Session.
type session struct {
	*target
	conn          *pgx.Conn
	defaultSchema string
	// skipsTriggers means that triggers and foreign keys of the target are off, as for the server's own replication.
	skipsTriggers bool
	hasStateTable bool
	// isTrial means that nothing may be committed, not even a type.
	isTrial bool

	plans     map[db.Name]*plan
	converter *db.Converter
	builder   statementBuilder
	// missedUpdates counts the rows that the plain updates of an Apply didn't find.
	missedUpdates int
	optimism      optimism
	// refix has the statements that undo unfixIdentities.
	refix []string
}

// The sync finds most of these by type assertion.
var _ interface {
	db.Session
	db.ComputedLister
	db.Executor
	db.Locator
	db.Matcher
	db.Protector
	db.Purger
	db.Rebuilder
	db.Recognizer
	db.RoleReleaser
	db.RunFinder
	db.Standby
	db.Trier
	pgschema.Session
} = (*session)(nil)

// preferKeys makes the planner find the rows of a set by their keys. By default, it would read a table of a
// million rows for ten thousand of them.
const preferKeys = "SET random_page_cost = 0.1; "

func (t *target) Connect(ctx context.Context, term uint64) (db.Session, error) {
	conn, defaultSchema, err := t.Dial(ctx)
	if err != nil {
		return nil, err
	}

	s := &session{target: t, conn: conn, defaultSchema: defaultSchema, plans: map[db.Name]*plan{}, converter: t.NewConverter(message.SystemPostgres)}
	s.builder = statementBuilder{converter: s.converter, fit: s.fit}

	if _, err = conn.Exec(ctx, preferKeys+"SET application_name = "+postgres.QuoteText(t.sessionPrefix()+strconv.FormatUint(term, 10))); err == nil && !t.runsTriggers.Load() {
		err = skipTriggers(ctx, conn)
		if s.skipsTriggers = err == nil; postgres.Code(err) == postgres.CodeNoRights {
			t.runsTriggers.Store(true)
			err = nil
		}
	}

	if err == nil {
		err = s.findHome(ctx)
	}

	if err != nil {
		postgres.CloseConn(conn)
		return nil, t.WrapError("connect", err)
	}

	return s, nil
}

// skipTriggers needs no right if an administrator has given the role this setting. Managed services permit only SET
// for it, and not set_config.
func skipTriggers(ctx context.Context, conn *pgx.Conn) error {
	var role string
	err := conn.QueryRow(ctx, "SHOW session_replication_role", pgx.QueryExecModeSimpleProtocol).Scan(&role)
	if err == nil && role != "replica" {
		_, err = conn.Exec(ctx, "SET session_replication_role = replica")
	}

	return err
}

func (s *session) Close() error {
	postgres.CloseConn(s.conn)
	return nil
}

// Conn lends the connection to a db.Finisher.
func (s *session) Conn() *pgx.Conn { return s.conn }

// Resolve adds the schema to a name that has none.
func (s *session) Resolve(name db.Name) db.Name {
	if name.Schema == "" {
		name.Schema = s.defaultSchema
	}

	return name
}

func (s *session) quoted(name db.Name) string { return postgres.QuoteName(s.Resolve(name)) }
func (s *session) stateTable() string         { return postgres.Quote(s.defaultSchema, db.StateTable) }

var beginStatements = [...]string{"BEGIN", "SET CONSTRAINTS ALL DEFERRED"}

func (s *session) isInTransaction() bool { return s.conn.PgConn().TxStatus() != 'I' }

// newBatch returns a batch that begins a transaction if there is none.
func (s *session) newBatch() *pgconn.Batch {
	batch := &pgconn.Batch{}
	if !s.isInTransaction() {
		for _, sql := range beginStatements {
			batch.ExecParams(sql, nil, nil, nil, nil)
		}
	}

	return batch
}

// exec runs statements in the transaction.
func (s *session) exec(ctx context.Context, statements ...string) error {
	batch := s.newBatch()
	for _, sql := range statements {
		batch.ExecParams(sql, nil, nil, nil, nil)
	}

	return s.conn.PgConn().ExecBatch(ctx, batch).Close()
}

// attempt runs statements, and takes them back if they fail.
func (s *session) attempt(ctx context.Context, statements ...string) error {
	err := s.exec(ctx, append(append([]string{"SAVEPOINT attempt"}, statements...), "RELEASE attempt")...)
	if postgres.Code(err) != "" {
		err = errors.Join(err, s.undoAttempt(ctx))
	}

	return err
}

func (s *session) undoAttempt(ctx context.Context) error {
	_, err := s.conn.Exec(ctx, "ROLLBACK TO attempt; RELEASE attempt")
	return err
}

func (s *session) Rollback(ctx context.Context) (err error) {
	if clear(s.plans); s.isInTransaction() {
		s.hasStateTable, s.refix = false, nil
		_, err = s.conn.Exec(ctx, "ROLLBACK")
	}

	return s.WrapError("roll back", err)
}

// Execute implements db.Executor.
func (s *session) Execute(ctx context.Context, statement string) error {
	_, err := s.conn.Exec(ctx, statement)
	return s.WrapError(statement, err)
}

// termItem is the row of the state table that has the term.
const termItem = ""

func (s *session) findStateTable(ctx context.Context) error {
	if s.hasStateTable {
		return nil
	}

	return s.conn.QueryRow(ctx, "SELECT EXISTS (SELECT FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE nspname = $1 AND relname = $2)",
		s.defaultSchema, db.StateTable).Scan(&s.hasStateTable)
}

func (s *session) State(ctx context.Context, names ...string) (term uint64, items map[string][]byte, err error) {
	items = map[string][]byte{}
	if err := s.findStateTable(ctx); err != nil || !s.hasStateTable {
		return 0, items, s.WrapError("read "+db.StateTable, err)
	}

	rows, _ := s.conn.Query(ctx, "SELECT item, value FROM "+s.stateTable()+" WHERE sync = $1 AND ($2 OR item = ANY ($3::text[]))",
		s.Sync, len(names) == 0, append([]string{termItem}, names...))
	var item, value string
	_, err = pgx.ForEachRow(rows, []any{&item, &value}, func() (err error) {
		if item == termItem {
			term, err = strconv.ParseUint(value, 10, 64)
		} else {
			items[item] = []byte(value)
		}

		return err
	})
	return term, items, s.WrapError("read "+db.StateTable, err)
}

// createStateTable takes a lock, since CREATE TABLE IF NOT EXISTS can fail if two sessions run it at once.
func (s *session) createStateTable(ctx context.Context) error {
	if err := s.findStateTable(ctx); err != nil || s.hasStateTable {
		return err
	}

	return s.exec(ctx, "SELECT pg_advisory_xact_lock(hashtext('"+db.StateTable+"'))",
		"CREATE TABLE IF NOT EXISTS "+s.stateTable()+` (sync text COLLATE "C", item text COLLATE "C", value text NOT NULL, PRIMARY KEY (sync, item)) WITH (fillfactor = 50)`,
		postgres.RestrictStateSQL(s.stateTable()))
}

func (s *session) Commit(ctx context.Context, update db.Update) error {
	if len(s.refix) > 0 {
		if err := s.prepareAlter(ctx); err != nil {
			return err
		}
	}

	fence := s.fenceSQL(update)
	if fence != "" || len(update.Items) > 0 {
		if err := s.createStateTable(ctx); err != nil {
			return s.WrapError("create "+db.StateTable, err)
		}
	}

	batch := s.newBatch()
	if fence != "" {
		// A statement that finds no row wouldn't stop the COMMIT that is sent with it, so it divides by zero.
		batch.ExecParams("WITH held AS ("+fence+") SELECT 1 / count(*) FROM held", nil, nil, nil, nil)
	}

	if len(update.Items) > 0 {
		names := slices.Sorted(maps.Keys(update.Items))
		s.builder.arrays.Reset()
		s.builder.arrays.Begin(len(names))
		for _, name := range names {
			s.builder.arrays.Add([]byte(name))
		}

		s.builder.arrays.Begin(len(names))
		for _, name := range names {
			s.builder.arrays.Add(update.Items[name])
		}

		batch.ExecParams(strings.NewReplacer("$table", s.stateTable(), "$sync", postgres.QuoteText(s.Sync)).Replace(storeItemsSQL), s.builder.arrays.Params(), nil, postgres.BinaryFormat, nil)
	}

	batch.ExecParams("COMMIT", nil, nil, nil, nil)
	err := s.conn.PgConn().ExecBatch(ctx, batch).Close()
	if postgres.Code(err) == postgres.CodeDivisionByZero {
		return fmt.Errorf("target: a later run has claimed the sync: %w", checkpoint.ErrFenced)
	}

	if err == nil && update.IsClaim {
		err = s.markHome(ctx)
	}

	return s.WrapError("commit", err)
}

const storeItemsSQL = `WITH u(item, value) AS (SELECT * FROM unnest($1::text[], $2::text[])),
		removed AS (DELETE FROM $table WHERE sync = $sync AND item = ANY (ARRAY(SELECT item FROM u WHERE value IS NULL)))
	INSERT INTO $table SELECT $sync, item, value FROM u WHERE value IS NOT NULL ON CONFLICT (sync, item) DO UPDATE SET value = excluded.value`

// fenceSQL returns a statement that locks the term and has one row, if the term is the expected one.
func (s *session) fenceSQL(update db.Update) string {
	where := fmt.Sprintf(" WHERE sync = %s AND item = '' AND value = '%d'", postgres.QuoteText(s.Sync), update.Term)
	switch {
	case update.IsClaim && update.Term == 0:
		return "INSERT INTO " + s.stateTable() + " VALUES (" + postgres.QuoteText(s.Sync) + ", '', '1') ON CONFLICT DO NOTHING RETURNING 1"
	case update.IsClaim:
		return fmt.Sprintf("UPDATE %s SET value = '%d'%s RETURNING 1", s.stateTable(), update.Term+1, where)
	case update.Term > 0:
		return "SELECT FROM " + s.stateTable() + where + " FOR SHARE"
	}

	return ""
}
