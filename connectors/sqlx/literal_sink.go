package sqlx

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/lists"
	"github.com/mqbridge/mqb/internal/wait"
)

// literalSink is the connectors.TxSink of MySQL and SQLite.
type literalSink struct {
	*literalOutput
	letterStore
	// deadLetters is the route's dlq, if it is in the same database.
	deadLetters *literalSink
	// isDeadLetters means that this is the endpoint of the dlq.
	isDeadLetters bool

	store connectors.Shared[recordStore]
}

var _ connectors.TxSink = (*literalSink)(nil)

func newLiteralSink(cfg *endpoint, site connectors.Site) (connectors.Sink, error) {
	sink, err := openLiteralSink(cfg, site)
	if err != nil {
		return nil, err
	}

	if input := endpointOf(site.Spec.Input.Config); input != nil && cfg.loads() && sink.dialect == dialectSQLite && input.systemName() == cfg.systemName() {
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

func openLiteralSink(cfg *endpoint, site connectors.Site) (*literalSink, error) {
	out, err := newLiteralOutput(cfg, site)
	if err != nil {
		return nil, err
	}

	s := &literalSink{literalOutput: out, letterStore: literalLetters(out)}
	s.store.Open = out.db.openStore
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
func (s *literalSink) Close() error { return errors.Join(s.store.Close(), s.literalOutput.Close()) }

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

	if _, err = p.conn.ExecContext(ctx, queueSQL(s.cfg)); err != nil {
		err = s.wrapError("create table "+s.cfg.quotedTable(), err)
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

	if err := outputVersions.checkServer(ctx, s.dialect, pool); err != nil {
		_ = pool.Close()
		return nil, s.wrapError("connect", err)
	}

	p := &literalPrepared{sink: s, literalSession: &literalSession{db: pool, sessionState: sessionState{life: wait.NewLifetime()}}}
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
	if writer.records, err = p.sink.store.Get(ctx); err != nil {
		return nil, p.sink.wrapError("open the checkpoint table", err)
	}

	writer.store = writer.records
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
	stmt, name := s.cfg.statement(), s.cfg.tableName()
	if s.cfg.InsertQuery != "" {
		if name = s.statementTable(stmt); name.table == "" {
			return s.planStatement(ctx, conn, stmt, &table{})
		}
	}

	op := "look at table " + s.dialect.quoteTable(name)
	t, err := s.catalog.readTable(ctx, conn, name)
	switch {
	case errors.Is(err, errNoTable) && s.isLetterTable() && s.cfg.AutoCreateTable:
		return nil, &missingLetterTable{name}
	case errors.Is(err, errNoTable) && s.isLetterTable():
		return nil, letterTableError(&s.output, err)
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

	keys, err := s.catalog.uniqueKeys(ctx, conn, name)
	if err == nil {
		err = s.catalog.checkTable(ctx, conn, name)
	}

	if err == nil {
		err = s.catalog.completeTypes(ctx, conn, t)
	}

	if err != nil {
		return nil, s.wrapError(op, err)
	}

	t.describeFields(keys)
	if s.cfg.Columns == "auto" {
		return s.planColumns(ctx, conn, t, keys)
	}

	if s.isLetterTable() {
		if stmt, err = letterStatement(&s.output, t, hasKey(keys, []string{"id"})); err != nil {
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
	plan := &literalPlan{table: t, stmt: stmt, types: valueTypes(stmt, t, s.dialect)}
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
		if s.dialect == dialectMySQL {
			plan.allowsBulk, err = allowsBulk(ctx, conn, t)
		}

		return plan, s.wrapError("look at table "+t.name, err)
	}

	if !slices.ContainsFunc(keys, func(index uniqueKey) bool { return sameColumns(index.covered, key) }) {
		return nil, connectors.Permanent(fmt.Errorf("route %s: sqlx: table %s has no unique index on exactly the key (%s)", s.spec.Name, t.name, strings.Join(key, ", ")),
			"CREATE UNIQUE INDEX "+s.dialect.quoteNames(s.cfg.tableName().table+"_key")+" ON "+t.name+" ("+s.dialect.quoteNames(key...)+")")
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
