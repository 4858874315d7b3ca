package sink

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/create"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/encode"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/letters"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/output"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/syntax"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// literalSink is the connectors.TxSink of MySQL and SQLite.
type literalSink struct {
	*output.Literal
	letters.Archive
	*tableTemplate
	// deadLetters is the route's dlq, if it is in the same database.
	deadLetters *literalSink
	// isDeadLetters means that this is the endpoint of the dlq.
	isDeadLetters bool
	// avoidsBulk is set once a bad row in LOAD DATA has cost a connection. It outlasts the runs.
	avoidsBulk *atomic.Bool

	store connectors.Shared[output.RecordStore]
}

var _ connectors.TxSink = (*literalSink)(nil)

func newLiteralSink(cfg *config.Endpoint, site connectors.Site) (connectors.Sink, error) {
	sink, err := openLiteralSink(cfg, site)
	if err != nil {
		return nil, err
	}

	if input := config.Of(site.Spec.Input.Config); input != nil && cfg.Loads() && sink.Dialect == dialect.SQLite && input.SystemName() == cfg.SystemName() {
		return nil, connectors.Permanent(fmt.Errorf("route %s: load_mode locks the SQLite file until the input has ended, but the input reads the same file", site.Spec.Name),
			"write to another file, or remove load_mode")
	}

	sink.isDeadLetters = site.Leg == connectors.LegDeadLetters
	if letters := cfg.LetterConfig(site); letters != nil {
		if sink.deadLetters, err = openLiteralSink(letters, site); err != nil {
			return nil, fmt.Errorf("dlq: %w", err)
		}

		sink.deadLetters.isDeadLetters = true
	}

	return sink, nil
}

func openLiteralSink(cfg *config.Endpoint, site connectors.Site) (*literalSink, error) {
	out, err := output.NewLiteral(cfg, site)
	if err != nil {
		return nil, err
	}

	s := &literalSink{Literal: out, Archive: letters.InLiteral(out), tableTemplate: newTableTemplate(cfg, site), avoidsBulk: new(atomic.Bool)}
	s.store.Open = out.DB.OpenStore
	return s, nil
}

// Store implements connectors.TxSink.
func (s *literalSink) Store(ctx context.Context) (checkpoint.Store, error) {
	store, err := s.store.Get(ctx)
	if err != nil {
		return nil, s.WrapError("open the checkpoint table", err)
	}

	return store, nil
}

// Close implements connectors.Sink. The owners of the writers close those.
func (s *literalSink) Close() error { return errors.Join(s.store.Close(), s.Literal.Close()) }

// Check implements connectors.Sink. It prepares the statements and writes nothing.
func (s *literalSink) Check(ctx context.Context) error {
	return s.WhileBusy(func() error { return s.checkOnce(ctx) })
}

func (s *literalSink) checkOnce(ctx context.Context) error {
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
func (s *literalSink) Prepare(ctx context.Context, _ connectors.Partition) (prepared connectors.Prepared, err error) {
	err = s.WhileBusy(func() (err error) {
		prepared, err = s.prepareOnce(ctx)
		return err
	})

	return prepared, err
}

func (s *literalSink) prepareOnce(ctx context.Context) (connectors.Prepared, error) {
	p, err := s.prepareWithLetterTable(ctx)
	if err != nil {
		return nil, err
	}

	if p.rows != nil || !s.Config.CreatesQueue() {
		p.release(ctx, nil)
		return p, nil
	}

	if _, err = p.conn.ExecContext(ctx, create.QueueSQL(s.Config)); err != nil {
		err = s.WrapError("create table "+s.Config.QuotedTable(), err)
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
	pool, err := s.DB.Connect()
	if err != nil {
		return nil, s.WrapError("connect", err)
	}

	if err := outputVersions.CheckServer(ctx, s.Dialect, pool); err != nil {
		_ = pool.Close()
		return nil, s.WrapError("connect", err)
	}

	p := &literalPrepared{sink: s, literalSession: &literalSession{db: pool, sessionState: sessionState{life: wait.NewLifetime()}}}
	if p.conn, err = pool.Conn(ctx); err != nil {
		_ = pool.Close()
		return nil, s.WrapError("connect", err)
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
	if p.mark, err = p.sink.DB.NewMark(ctx, p.conn); err == nil {
		p.maxStatement, err = p.sink.DB.MaxStatement(ctx, p.conn)
	}

	if err != nil {
		return p.sink.WrapError("look at the server", err)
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
		return nil, p.sink.WrapError("open the checkpoint table", err)
	}

	writer.store = writer.records
	if claim.Inbox != "" {
		err := writer.withConnection(ctx, func(ctx context.Context) error {
			return p.sink.WrapError("create table "+tx.InboxTable, writer.createInbox(ctx))
		})
		if err != nil {
			return nil, err
		}
	}

	var letters tx.Session
	if p.sink.deadLetters != nil {
		letters = newLiteralWriter(p, p.sink.deadLetters, p.letters, claim)
	}

	if err := writer.useTemplate(ctx, p.sink.tableTemplate); err != nil {
		return nil, err
	}

	if p.sink.Config.Loads() {
		return tx.NewLoadWriter(writer, claim), nil
	}

	return tx.NewWriter(writer, claim, letters), nil
}

// literalPlan says how the rows of a sink become statements.
type literalPlan struct {
	table  *tableinfo.Table
	target *encode.Target // with columns: auto
	// allowsBulk means that the rows of target may go through LOAD DATA.
	allowsBulk bool
	// list has the plan of each statement of a list. table is then empty.
	list []*literalPlan
	// The others are for the rows of a statement.
	stmt      *syntax.Statement
	types     []tableinfo.ColumnType
	insertion syntax.Insertion
	around    []string
}

// readPlan looks at the table. It returns nil if the table is missing and has to be created.
func (s *literalSink) readPlan(ctx context.Context, conn *sql.Conn) (*literalPlan, error) {
	if s.tableTemplate != nil {
		return nil, nil // each table is read at its first record
	}

	if s.Config.HasList() {
		return s.planList(ctx, conn)
	}

	return s.readPlanOf(ctx, conn, s.Config.Statement())
}

// readPlanOf is readPlan for one statement, which is nil with columns: auto.
func (s *literalSink) readPlanOf(ctx context.Context, conn *sql.Conn, stmt *syntax.Statement) (*literalPlan, error) {
	name := s.Config.TableName()
	if s.Config.InsertQuery != "" {
		if name = s.statementTable(stmt); name.Table == "" {
			return s.planStatement(ctx, conn, stmt, &tableinfo.Table{})
		}
	}

	op := stmt.DescribeLook(s.Dialect.QuoteTable(name))
	t, err := s.Catalog.ReadTable(ctx, conn, name)
	switch {
	case errors.Is(err, dialect.ErrNoTable) && s.isLetterTable() && s.Config.AutoCreateTable:
		return nil, &missingLetterTable{name}
	case errors.Is(err, dialect.ErrNoTable) && s.isLetterTable():
		return nil, letters.TableError(&s.Output, err)
	case errors.Is(err, dialect.ErrNoTable) && s.Config.AutoCreateTable:
		return nil, nil
	case errors.Is(err, dialect.ErrNoTable):
		hint := "create the table, or correct its name"
		if s.Config.InsertQuery == "" {
			hint = "create the table, correct its name, or use copy --create or auto_create_table"
		}

		return nil, connectors.Permanent(fmt.Errorf("route %s: %s: %s: %w", s.Spec.Name, s.Dialect, op, err), hint)
	case err != nil:
		return nil, s.WrapError(op, err)
	}

	if s.Config.Columns == "auto" {
		return s.planColumns(ctx, conn, t)
	}

	if s.isLetterTable() {
		if stmt, err = letters.Statement(&s.Output, t, hasKey(t.Keys, []string{"id"})); err != nil {
			return nil, err
		}
	}

	if strings.Contains(strings.ToUpper(stmt.Tail), "ON DUPLICATE KEY") && !slices.ContainsFunc(t.Keys, func(key tableinfo.UniqueKey) bool { return !key.Generated }) {
		return nil, connectors.Permanent(fmt.Errorf("route %s: %s: table %s has no unique index whose values come from messages, so ON DUPLICATE KEY would never find a row", s.Spec.Name, s.Dialect, t.Name),
			"CREATE UNIQUE INDEX … ON "+t.Name+" (…)")
	}

	return s.planStatement(ctx, conn, stmt, t)
}

// statementTable returns the table of an INSERT, or a name without a table.
func (s *literalSink) statementTable(stmt *syntax.Statement) (name dialect.TableName) {
	switch words := syntax.SplitWords(stmt.Table, s.Dialect); len(words) {
	case 1:
		name.Table = words[0].Name()
	case 3:
		name.Schema, name.Table = words[0].Name(), words[2].Name()
	}

	return name
}

// planStatement lets the server check a statement. It finds the types of its values in the
// table.
func (s *literalSink) planStatement(ctx context.Context, conn *sql.Conn, stmt *syntax.Statement, t *tableinfo.Table) (*literalPlan, error) {
	plan := &literalPlan{table: t, stmt: stmt, types: tableinfo.ValueTypes(stmt, t, s.Dialect)}
	plan.insertion, plan.around = syntax.NewInsertion(stmt, s.Dialect)
	if t.Name != "" && stmt.TakesWholePayload() && !t.HasColumn("payload") {
		return nil, connectors.Permanent(fmt.Errorf("route %s: %s: table %s has no column payload", s.Spec.Name, s.Dialect, t.Name),
			"set columns: auto to write each field to the column of its name, or add the column payload for whole records")
	}

	prepared, err := conn.PrepareContext(ctx, plan.insertion.Head+strings.Join(plan.around, "?")+plan.insertion.Tail)
	if err != nil {
		return nil, s.WrapError("prepare "+stmt.DescribeSource(), err)
	}

	return plan, s.WrapError("prepare "+stmt.DescribeSource(), prepared.Close())
}

// planColumns matches the configuration with the table.
func (s *literalSink) planColumns(ctx context.Context, conn *sql.Conn, t *tableinfo.Table) (*literalPlan, error) {
	target, err := encode.NewTarget(t, s.Config)
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: %s: %w", s.Spec.Name, s.Dialect, err), "")
	}

	target.Codecs = nil // rows are text
	key := s.Config.Key
	if key == nil {
		plan := &literalPlan{table: t, target: target}
		if s.Dialect == dialect.MySQL {
			plan.allowsBulk, err = allowsBulk(ctx, conn, t)
		}

		return plan, s.WrapError("look at table "+t.Name, err)
	}

	if !slices.ContainsFunc(t.Keys, func(index tableinfo.UniqueKey) bool { return sameColumns(index.Covered, key) }) {
		return nil, connectors.Permanent(fmt.Errorf("route %s: %s: table %s has no unique index on exactly the key (%s)", s.Spec.Name, s.Dialect, t.Name, strings.Join(key, ", ")),
			"CREATE UNIQUE INDEX "+s.Dialect.QuoteNames(s.Config.TableName().Table+"_key")+" ON "+t.Name+" ("+s.Dialect.QuoteNames(key...)+")")
	}

	for _, other := range t.Keys {
		if s.Dialect == dialect.MySQL && !sameColumns(other.Columns, key) {
			target.NoteOtherKey(other)
		}
	}

	return &literalPlan{table: t, target: target}, nil
}

func hasKey(keys []tableinfo.UniqueKey, columns []string) bool {
	return slices.ContainsFunc(keys, func(key tableinfo.UniqueKey) bool { return sameColumns(key.Columns, columns) })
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
	return s.isDeadLetters && s.Config.Columns == "" && s.Config.InsertQuery == ""
}
