package sqlx

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/lists"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/route"
)

// database is what differs between MySQL and SQLite.
type database interface {
	// connect returns the database for one run, which closes it.
	connect() (*sql.DB, error)
	// connectAlone is connect without the connections of the node.
	connectAlone() (*sql.DB, error)
	close() error
	openStore(ctx context.Context) (recordStore, error)
	// newMark names a run, so that the next owner can end its transaction, or returns nil.
	newMark(ctx context.Context, conn *sql.Conn) (*mysql.Writer, error)
	// maxStatement returns the largest statement in bytes.
	maxStatement(ctx context.Context, conn *sql.Conn) (int, error)
	// columnsSQL selects the name, type, default and properties of the columns of a table.
	// Its parameters are the schema, which may be "", and the table.
	columnsSQL() string
	// newColumn returns false for a column that no INSERT may list.
	newColumn(name, typ, properties string, hasDefault bool) (tableColumn, bool)
	// checkTable returns an error if rows of the table can't be rolled back.
	checkTable(ctx context.Context, conn *sql.Conn, name tableName) error
	// completeTypes adds to the types of a table what columnsSQL doesn't tell.
	completeTypes(ctx context.Context, conn *sql.Conn, t *table) error
	uniqueKeys(ctx context.Context, conn *sql.Conn, name tableName) ([]uniqueKey, error)
	classify(err error) connectors.Class
	// isRefusal reports whether the content of a row caused an error.
	isRefusal(err error) bool
	// isBusy reports whether another session has locked the whole database.
	isBusy(err error) bool
	hint(err error) string
}

// recordStore is a checkpoint store whose records can change in a transaction of the sink.
type recordStore interface {
	checkpoint.Store
	SwapIn(ctx context.Context, transaction *sql.Conn, key string, expected uint64, rec checkpoint.Record) error
}

// uniqueKey is a unique index.
type uniqueKey struct {
	name    string
	columns []string
	// covered also names the columns of which MySQL indexes only the beginning.
	covered []string
	// generated means that a column of the key is auto-incremented.
	generated bool
}

// literalSink is the connectors.TxSink of MySQL and SQLite.
type literalSink struct {
	cfg     *Config
	spec    *route.Spec
	db      database
	dialect dialect
	// deadLetters is the route's dlq, if it is in the same database.
	deadLetters *literalSink
	// isDeadLetters means that this is the endpoint of the dlq.
	isDeadLetters bool

	store connectors.Shared[recordStore]
}

var _ connectors.TxSink = (*literalSink)(nil)

func newLiteralSink(cfg *Config, site connectors.Site) (connectors.Sink, error) {
	sink, err := openLiteralSink(cfg, site)
	if err != nil {
		return nil, err
	}

	if input, ok := site.Spec.Input.Config.(*Config); ok && cfg.loads() && sink.dialect == dialectSQLite && input.systemName() == cfg.systemName() {
		return nil, connectors.Permanent(fmt.Errorf("route %s: sqlx: load_mode locks the SQLite file until the input has ended, but the input reads the same file", site.Spec.Name),
			"write to another file, or remove load_mode")
	}

	sink.isDeadLetters = site.Leg == connectors.LegDeadLetters
	if letters := cfg.letterConfig(site); letters != nil {
		if sink.deadLetters, err = openLiteralSink(letters, site); err != nil {
			return nil, fmt.Errorf("dlq: %w", err)
		}

		sink.deadLetters.isDeadLetters = true
	}

	return sink, nil
}

func openLiteralSink(cfg *Config, site connectors.Site) (*literalSink, error) {
	spec, err := site.Spec, cfg.parseConfig()
	s := &literalSink{cfg: cfg, spec: spec, dialect: cfg.dialect()}
	if err == nil && s.dialect == dialectMySQL {
		s.db, err = newMySQL(cfg, site)
	} else if err == nil {
		s.db, err = newSQLite(cfg, spec)
	}

	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: sqlx: %w", spec.Name, err), "")
	}

	s.store.Open = s.db.openStore
	return s, nil
}

// Store implements connectors.TxSink.
func (s *literalSink) Store(ctx context.Context) (checkpoint.Store, error) {
	store, err := s.store.Get(ctx)
	if err != nil {
		return nil, s.wrapError("open the checkpoint table", err)
	}

	return store, nil
}

// Close implements connectors.Sink. The owners of the writers close those.
func (s *literalSink) Close() error { return errors.Join(s.store.Close(), s.db.close()) }

// Check implements connectors.Sink. It prepares the statements and writes nothing.
func (s *literalSink) Check(ctx context.Context) error {
	prepared, err := s.newPrepared(ctx)
	if lacksLetterTable(err) {
		return nil
	}

	if err != nil {
		return err
	}

	prepared.release(ctx, nil)
	return prepared.Close()
}

// Prepare implements connectors.Sink. It connects and looks at the tables, without taking a
// lock. It creates a missing queue.
func (s *literalSink) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	p, err := s.prepareWithLetterTable(ctx)
	if err != nil {
		return nil, err
	}

	if p.rows != nil || !s.cfg.createsQueue() {
		p.release(ctx, nil)
		return p, nil
	}

	if _, err = p.conn.ExecContext(ctx, s.dialect.queueSQL(s.cfg.table)); err != nil {
		err = s.wrapError("create table "+s.dialect.quoteTable(s.cfg.table), err)
	} else {
		p.rows, err = s.newPlan(ctx, p.conn)
	}

	if err != nil {
		_ = p.Close()
		return nil, err
	}

	p.release(ctx, nil)
	return p, nil
}

// newPrepared returns a run that still has its connection.
func (s *literalSink) newPrepared(ctx context.Context) (*literalPrepared, error) {
	pool, err := s.db.connect()
	if err != nil {
		return nil, s.wrapError("connect", err)
	}

	if err := s.dialect.checkVersion(ctx, pool, outputVersions); err != nil {
		_ = pool.Close()
		return nil, s.wrapError("connect", err)
	}

	p := &literalPrepared{sink: s, literalSession: &literalSession{db: pool, life: wait.NewLifetime()}}
	if p.conn, err = pool.Conn(ctx); err != nil {
		_ = pool.Close()
		return nil, s.wrapError("connect", err)
	}

	if err := p.prepare(ctx); err != nil {
		_ = p.Close()
		return nil, err
	}

	return p, nil
}

// literalPrepared is a run that knows the tables.
type literalPrepared struct {
	*literalSession
	sink          *literalSink
	maxStatement  int
	rows, letters *literalPlan // nil for a table that has to be created
}

func (p *literalPrepared) prepare(ctx context.Context) (err error) {
	if p.mark, err = p.sink.db.newMark(ctx, p.conn); err == nil {
		p.maxStatement, err = p.sink.db.maxStatement(ctx, p.conn)
	}

	if err != nil {
		return p.sink.wrapError("look at the server", err)
	}

	if p.rows, err = p.sink.newPlan(ctx, p.conn); err != nil {
		return err
	}

	if p.sink.deadLetters != nil {
		if p.letters, err = p.sink.deadLetters.newPlan(ctx, p.conn); err != nil {
			return fmt.Errorf("dlq: %w", err)
		}
	}

	return nil
}

func (p *literalPrepared) Session() string {
	if p.mark == nil {
		return ""
	}

	return p.mark.Session()
}

// Open implements connectors.Prepared.
func (p *literalPrepared) Open(ctx context.Context, claim connectors.Claim) (connectors.Writer, error) {
	writer := newLiteralWriter(p, p.sink, p.rows, claim)
	if claim.Leg == connectors.LegDeadLetters {
		return tx.NewDeadLetterWriter(writer, claim), nil
	}

	var err error
	if writer.store, err = p.sink.store.Get(ctx); err != nil {
		return nil, p.sink.wrapError("open the checkpoint table", err)
	}

	if claim.Inbox != "" {
		err := writer.withConnection(ctx, func(ctx context.Context) error {
			return p.sink.wrapError("create table "+tx.InboxTable, writer.createInbox(ctx))
		})
		if err != nil {
			return nil, err
		}
	}

	var letters tx.Session
	if p.sink.deadLetters != nil {
		letters = newLiteralWriter(p, p.sink.deadLetters, p.letters, claim)
	}

	if p.sink.cfg.loads() {
		return tx.NewLoadWriter(writer, claim), nil
	}

	return tx.NewWriter(writer, claim, letters), nil
}

// literalPlan says how the rows of a sink become statements.
type literalPlan struct {
	table  *table
	target *target // with columns: auto
	// allowsBulk means that the rows of target may go through LOAD DATA.
	allowsBulk bool
	// The others are for the rows of a statement.
	stmt      *statement
	types     []columnType
	insertion insertion
	around    []string
}

// newPlan looks at the table. It returns nil if the table is missing and has to be created.
func (s *literalSink) newPlan(ctx context.Context, conn *sql.Conn) (*literalPlan, error) {
	stmt, name := s.cfg.stmt, s.cfg.table
	if s.cfg.InsertQuery != "" {
		if name = s.statementTable(stmt); name.table == "" {
			return s.planStatement(ctx, conn, stmt, &table{})
		}
	}

	op := "look at table " + s.dialect.quoteTable(name)
	t, err := s.readTable(ctx, conn, name)
	switch {
	case errors.Is(err, errNoTable) && s.isLetterTable() && s.cfg.AutoCreateTable:
		return nil, &missingLetterTable{name}
	case errors.Is(err, errNoTable) && s.isLetterTable():
		return nil, s.letterTableError(err)
	case errors.Is(err, errNoTable) && s.cfg.AutoCreateTable:
		return nil, nil
	case errors.Is(err, errNoTable):
		hint := "create the table, or correct its name"
		if s.cfg.InsertQuery == "" {
			hint = "create the table, correct its name, or set auto_create_table"
		}

		return nil, connectors.Permanent(fmt.Errorf("route %s: sqlx %s: %w", s.spec.Name, op, err), hint)
	case err != nil:
		return nil, s.wrapError(op, err)
	}

	keys, err := s.db.uniqueKeys(ctx, conn, name)
	if err == nil {
		err = s.db.checkTable(ctx, conn, name)
	}

	if err == nil {
		err = s.db.completeTypes(ctx, conn, t)
	}

	if err != nil {
		return nil, s.wrapError(op, err)
	}

	t.describeFields(keys)
	if s.cfg.Columns == "auto" {
		return s.planColumns(ctx, conn, t, keys)
	}

	if s.isLetterTable() {
		if stmt, err = s.newLetterStatement(t, keys); err != nil {
			return nil, err
		}
	}

	if strings.Contains(strings.ToUpper(stmt.tail), "ON DUPLICATE KEY") && !slices.ContainsFunc(keys, func(key uniqueKey) bool { return !key.generated }) {
		return nil, connectors.Permanent(fmt.Errorf("route %s: sqlx: table %s has no unique index whose values come from messages, so ON DUPLICATE KEY would never find a row", s.spec.Name, t.name),
			"CREATE UNIQUE INDEX … ON "+t.name+" (…)")
	}

	return s.planStatement(ctx, conn, stmt, t)
}

// statementTable returns the table of an INSERT, or a name without a table.
func (s *literalSink) statementTable(stmt *statement) (name tableName) {
	switch words := splitWords(stmt.table, s.dialect); len(words) {
	case 1:
		name.table = words[0].name()
	case 3:
		name.schema, name.table = words[0].name(), words[2].name()
	}

	return name
}

// planStatement lets the server check a statement. It finds the types of its values in the
// table.
func (s *literalSink) planStatement(ctx context.Context, conn *sql.Conn, stmt *statement, t *table) (*literalPlan, error) {
	plan := &literalPlan{table: t, stmt: stmt, types: stmt.valueTypes(t, s.dialect)}
	plan.insertion, plan.around = newInsertion(stmt, s.dialect)
	if t.name != "" && stmt.tokens == nil && !t.hasColumn("payload") {
		return nil, connectors.Permanent(fmt.Errorf("route %s: sqlx: table %s has no column payload", s.spec.Name, t.name),
			"set columns: auto to write each field to the column of its name, or add the column payload for whole records")
	}

	prepared, err := conn.PrepareContext(ctx, plan.insertion.head+strings.Join(plan.around, "?")+plan.insertion.tail)
	if err != nil {
		return nil, s.wrapError("prepare "+stmt.describeSource(), err)
	}

	return plan, s.wrapError("prepare "+stmt.describeSource(), prepared.Close())
}

// planColumns matches the configuration with the table.
func (s *literalSink) planColumns(ctx context.Context, conn *sql.Conn, t *table, keys []uniqueKey) (*literalPlan, error) {
	target, err := newTarget(t, s.cfg)
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: sqlx: %w", s.spec.Name, err), "")
	}

	target.codecs = nil // rows are text
	key := s.cfg.Key
	if key == nil {
		plan := &literalPlan{table: t, target: target}
		if db, isMySQL := s.db.(*mysqlDatabase); isMySQL {
			plan.allowsBulk, err = db.allowsBulk(ctx, conn, t)
		}

		return plan, s.wrapError("look at table "+t.name, err)
	}

	if !slices.ContainsFunc(keys, func(index uniqueKey) bool { return sameColumns(index.covered, key) }) {
		return nil, connectors.Permanent(fmt.Errorf("route %s: sqlx: table %s has no unique index on exactly the key (%s)", s.spec.Name, t.name, strings.Join(key, ", ")),
			"CREATE UNIQUE INDEX "+s.dialect.quoteNames(s.cfg.table.table+"_key")+" ON "+t.name+" ("+s.dialect.quoteNames(key...)+")")
	}

	for _, other := range keys {
		if s.dialect == dialectMySQL && !sameColumns(other.columns, key) {
			target.noteOtherKey(other)
		}
	}

	return &literalPlan{table: t, target: target}, nil
}

func hasKey(keys []uniqueKey, columns []string) bool {
	return slices.ContainsFunc(keys, func(key uniqueKey) bool { return sameColumns(key.columns, columns) })
}

// sameColumns compares names in any order. Columns of MySQL and SQLite ignore case.
func sameColumns(a, b []string) bool {
	lower := func(names []string) []string {
		return slices.Sorted(slices.Values(lists.Map(names, strings.ToLower)))
	}

	return slices.Equal(lower(a), lower(b))
}

// isLetterTable reports whether the sink writes the parts of dead letters to the columns with
// known names.
func (s *literalSink) isLetterTable() bool {
	return s.isDeadLetters && s.cfg.Columns == "" && s.cfg.InsertQuery == ""
}

func (s *literalSink) newLetterStatement(t *table, keys []uniqueKey) (*statement, error) {
	switch {
	case !hasKey(keys, []string{"id"}):
		return nil, s.letterTableError(errors.New("the column id with a unique index is missing; without it, dead letters may be stored twice"))
	case !t.hasColumn("payload"):
		return nil, s.letterTableError(errors.New("the column payload is missing"))
	}

	stmt, err := letterStatement(t, s.dialect)
	if err != nil {
		return nil, s.letterTableError(err)
	}

	return stmt, nil
}

func (s *literalSink) letterTableError(err error) error {
	return connectors.Permanent(fmt.Errorf("route %s: sqlx look at table %s: %w", s.spec.Name, s.dialect.quoteTable(s.cfg.table), err),
		"create a table for dead letters: "+s.dialect.letterTable(s.cfg.table))
}

// readTable reads the columns of a table. Their digest reveals a later change.
func (s *literalSink) readTable(ctx context.Context, conn *sql.Conn, name tableName) (*table, error) {
	t := &table{name: s.dialect.quoteTable(name)}
	digest := fnv.New64a()
	var column, typ, properties string
	var standard sql.NullString
	rows := sqlrows.Query(ctx, conn, s.db.columnsSQL(), name.schema, name.table)
	err := rows.Each([]any{&column, &typ, &standard, &properties}, func() {
		fmt.Fprintf(digest, "%q %q %q %q\n", column, typ, standard.String, properties)
		if c, ok := s.db.newColumn(column, typ, strings.ToLower(properties), standard.Valid && standard.String != "NULL"); ok {
			t.insertColumns = append(t.insertColumns, c)
		}
	})
	if err != nil {
		return nil, err
	}

	t.columns = slices.DeleteFunc(slices.Clone(t.insertColumns), func(c tableColumn) bool { return c.isComputed })
	if len(t.columns) == 0 {
		return nil, missingTable(name)
	}

	t.source, t.shape = name, shape{table: t.name, digest: int64(digest.Sum64())}
	return t, nil
}

// wrapError adds the class, the route and the operation to an error.
func (s *literalSink) wrapError(op string, err error) error {
	if err == nil {
		return nil
	}

	class, hint := s.db.classify(err), s.db.hint(err)
	err = fmt.Errorf("route %s: sqlx %s: %w", s.spec.Name, op, err)
	switch class {
	case connectors.ClassConnection:
		return connectors.Connection(err)
	case connectors.ClassPermanent, connectors.ClassData:
		return connectors.Permanent(err, hint)
	case connectors.ClassSuspect:
		return fmt.Errorf("%w: %w", connectors.ErrSuspect, err)
	}

	return err
}
