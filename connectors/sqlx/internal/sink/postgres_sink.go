package sink

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/checkpoint"
	ckpt "github.com/mqbridge/mqb/checkpoint/postgres"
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
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/route"
)

// PostgresSink is the connectors.TxSink of PostgreSQL.
type PostgresSink struct {
	*output.Postgres
	letters.Archive
	*tableTemplate
	deadLetters *PostgresSink // the route's dlq, if it is in the same database
	// isDeadLetters means that this is the endpoint of the dlq.
	isDeadLetters bool

	store connectors.Shared[*ckpt.Store]
}

var _ connectors.TxSink = (*PostgresSink)(nil)

func openPostgresSink(cfg *config.Endpoint, site connectors.Site) (*PostgresSink, error) {
	out, err := output.NewPostgres(cfg, site)
	if err != nil {
		return nil, err
	}

	s := &PostgresSink{Postgres: out, Archive: letters.InPostgres(out), tableTemplate: newTableTemplate(cfg, site)}
	s.store.Open = out.OpenStore
	return s, nil
}

// Store implements connectors.TxSink.
func (s *PostgresSink) Store(ctx context.Context) (checkpoint.Store, error) {
	store, err := s.store.Get(ctx)
	if err != nil {
		return nil, s.WrapError("open the checkpoint table", err)
	}

	return store, nil
}

// Close implements connectors.Sink. The owners of the writers close those.
func (s *PostgresSink) Close() error { return errors.Join(s.store.Close(), s.Postgres.Close()) }

// Check implements connectors.Sink. It reads the table, its columns and the types of the
// statement, and writes nothing.
func (s *PostgresSink) Check(ctx context.Context) error {
	prepared, err := s.newPrepared(ctx)
	switch {
	case err != nil && s.lacksQueue(err), lacksLetterTable(err):
		return nil
	case err != nil:
		return err
	}

	return prepared.Close()
}

// Prepare implements connectors.Sink. It looks at the tables, without taking a
// lock. It creates a missing queue.
func (s *PostgresSink) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	prepared, err := s.prepareWithLetterTable(ctx)
	if err == nil || !s.lacksQueue(err) {
		return prepared, err
	}

	if _, err := s.Client.Exec(ctx, create.QueueSQL(s.Config)); err != nil && !dialect.LostCreateRace(err) {
		return nil, s.WrapError("create table "+s.Config.QuotedTable(), err)
	}

	return s.prepareWithLetterTable(ctx)
}

// lacksQueue reports whether Prepare has to create the table.
func (s *PostgresSink) lacksQueue(err error) bool {
	return s.Config.CreatesQueue() && !s.isDeadLetters && postgres.Code(err) == postgres.CodeUndefinedTable
}

func (s *PostgresSink) newPrepared(ctx context.Context) (*postgresPrepared, error) {
	p := &postgresPrepared{sink: s, mark: postgres.NewWriter()}
	if err := s.Inspect(ctx, func(conn *pgx.Conn) error { return p.readTables(ctx, conn) }); err != nil {
		return nil, err
	}

	return p, nil
}

// postgresPrepared is a run that knows the tables. It holds no connection.
type postgresPrepared struct {
	sink *PostgresSink
	mark postgres.Writer
	plan
	target      *encode.Target  // with columns: auto; nil if the table has to be created
	deadLetters *deadLetterPlan // for the dlq, if this is it or it is in the same database
	unsafe      string          // a server setting that makes commits unsafe, or ""
}

// plan describes how to write the rows of a statement.
type plan struct {
	list    []plan            // of each statement of a list; the other fields are then empty
	stmt    *syntax.Statement // nil with columns: auto
	copy    bool
	types   []tableinfo.ColumnType // of the statement's values
	formats []int16
	// single is the statement for one row, and result its columns. COPY has neither.
	single *postgres.Statement
	result []pgconn.FieldDescription
	shape  tableinfo.Shape // of the table that an INSERT writes to
}

func (p *postgresPrepared) readTables(ctx context.Context, conn *pgx.Conn) error {
	var version string
	err := conn.QueryRow(ctx, dialect.VersionSQL).Scan(&version)
	if err == nil {
		err = outputVersions.Check(version)
	}

	if err != nil {
		return p.sink.WrapError("look at the server", err)
	}

	switch cfg := p.sink.Config; {
	case p.sink.isDeadLetters:
		p.deadLetters, err = p.sink.prepareDeadLetters(ctx, conn)
	case p.sink.tableTemplate != nil: // each table is read at its first record
	case cfg.Columns == "auto":
		p.target, err = p.sink.findTarget(ctx, conn)
	default:
		p.plan, err = p.sink.planQuery(ctx, conn)
	}

	if err != nil {
		return err
	}

	if p.sink.deadLetters != nil {
		if p.deadLetters, err = p.sink.deadLetters.prepareDeadLetters(ctx, conn); err != nil {
			return fmt.Errorf("dlq: %w", err)
		}
	}

	var fsync string
	if err := conn.QueryRow(ctx, "SHOW fsync").Scan(&fsync); err != nil {
		return p.sink.WrapError("read the server's settings", err)
	}

	if fsync == "on" {
		return nil
	}

	provider, err := postgres.FindProvider(ctx, conn)
	if err != nil {
		return p.sink.WrapError("read the server's settings", err)
	}

	if provider.HasRemoteLog {
		return nil
	}

	// Never lower a guarantee silently (invariant 9).
	if p.unsafe = "fsync = " + fsync; p.sink.Spec.RequiredDelivery == route.ExactlyOnce {
		return connectors.Permanent(fmt.Errorf("route %s: PostgreSQL: the server runs with %s, so a crash may lose a commit", p.sink.Spec.Name, p.unsafe),
			"required_delivery: exactly-once needs fsync = on")
	}

	return nil
}

// planStatement finds out the types of a statement's values.
func (s *PostgresSink) planStatement(ctx context.Context, conn *pgx.Conn, stmt *syntax.Statement, copy bool) (plan, error) {
	x := plan{stmt: stmt, copy: copy}
	if stmt.Table != "" {
		var err error
		if x.shape, err = tableinfo.ReadShape(ctx, conn, stmt.Table); err != nil {
			return plan{}, s.WrapError(stmt.DescribeLook(stmt.Table), err)
		}
	}

	var oids []uint32
	if copy {
		if err := s.checkCopy(ctx, conn, stmt.Table); err != nil {
			return plan{}, err
		}

		description, err := conn.PgConn().Prepare(ctx, "", "SELECT "+stmt.CopyColumns+" FROM "+stmt.Table+" LIMIT 0", nil)
		if err != nil {
			return plan{}, s.WrapError("look at table "+stmt.Table, err)
		}

		for _, f := range description.Fields {
			oids = append(oids, f.DataTypeOID)
		}
	} else {
		description, err := conn.PgConn().Prepare(ctx, "", stmt.SQL, nil)
		if err != nil {
			return plan{}, s.WrapError("prepare "+stmt.DescribeSource(), err)
		}

		oids, x.result = description.ParamOIDs, description.Fields
		x.single = postgres.NewStatement(stmt.SQL, oids, x.result)
		if strings.Contains(strings.ToUpper(stmt.SQL), "CONFLICT") {
			if err := checkConflictKey(ctx, conn, stmt.SQL, oids); err != nil {
				return plan{}, s.WrapError("plan "+stmt.DescribeSource(), err)
			}
		}
	}

	if len(oids) != stmt.ValueCount() {
		return plan{}, connectors.Permanent(fmt.Errorf("route %s: PostgreSQL: insert_query has %d values for %d columns of table %s", s.Spec.Name, stmt.ValueCount(), len(oids), stmt.Table),
			"list the columns in insert_query")
	}

	var err error
	if x.types, err = tableinfo.ReadValueTypes(ctx, conn, stmt, oids); err != nil {
		return plan{}, s.WrapError("look at the types of the values", err)
	}

	for _, typ := range x.types {
		x.formats = append(x.formats, encode.FormatOf(typ.OID))
	}

	return x, nil
}

// checkConflictKey lets the server plan a statement. Only then does it look for the unique index
// for ON CONFLICT. Other errors may come from the missing values.
func checkConflictKey(ctx context.Context, conn *pgx.Conn, sql string, types []uint32) error {
	if err := conn.PgConn().ExecParams(ctx, "EXPLAIN "+sql, make([][]byte, len(types)), types, nil, nil).Read().Err; postgres.Code(err) == dialect.CodeNoConflictKey {
		return err
	}

	return nil
}

// findTarget matches the configuration with the table. It returns nil if the table is
// missing and has to be created.
func (s *PostgresSink) findTarget(ctx context.Context, conn *pgx.Conn) (*encode.Target, error) {
	op := "look at table " + s.Config.QuotedTable()
	table, err := tableinfo.ReadPostgresTable(ctx, conn, s.Config.TableName())
	switch {
	case errors.Is(err, dialect.ErrNoTable) && s.Config.AutoCreateTable:
		return nil, nil
	case errors.Is(err, dialect.ErrNoTable):
		return nil, connectors.Permanent(fmt.Errorf("route %s: PostgreSQL: %s: %w", s.Spec.Name, op, err), "create the table, correct its name, or use copy --create or auto_create_table")
	case err != nil:
		return nil, s.WrapError(op, err)
	}

	if s.Config.IdentityColumns == "generate" {
		table.LeaveToServer(func(column tableinfo.Column) bool { return column.IsIdentity })
	}

	x, err := encode.NewTarget(table, s.Config)
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: PostgreSQL: %w", s.Spec.Name, err), "")
	}

	key := s.Config.Key
	if key == nil {
		return x, s.checkCopy(ctx, conn, table.Name)
	}

	if !table.IsUnique(key...) {
		return nil, connectors.Permanent(fmt.Errorf("route %s: PostgreSQL: table %s has no unique index on exactly the key (%s)", s.Spec.Name, table.Name, strings.Join(key, ", ")),
			fmt.Sprintf("CREATE UNIQUE INDEX ON %s (%s)", table.Name, dialect.Postgres.QuoteNames(key...)))
	}

	return x, nil
}

// checkCopy reports at the start why COPY would fail at the first row.
func (s *PostgresSink) checkCopy(ctx context.Context, conn *pgx.Conn, table string) error {
	why, err := tableinfo.CopyObstacle(ctx, conn, table)
	switch {
	case err != nil:
		return s.WrapError("look at table "+table, err)
	case why != "":
		return connectors.Permanent(fmt.Errorf("route %s: PostgreSQL: COPY cannot write to %s, which %s", s.Spec.Name, table, why), "use an insert_query without bulk_copy")
	}

	return nil
}

func (p *postgresPrepared) Session() string { return p.mark.Session() }

func (p *postgresPrepared) Close() error { return nil }

// Open implements connectors.Prepared. The table of the records exists only after the claim.
func (p *postgresPrepared) Open(ctx context.Context, claim connectors.Claim) (connectors.Writer, error) {
	if p.unsafe != "" {
		claim.Log.Warn("the server may lose commits in a crash, since it runs with "+p.unsafe, "setting", p.unsafe, logging.Loss)
	}

	run := &postgresSession{client: p.sink.Client, mark: p.mark, sessionState: sessionState{life: wait.NewLifetime()}}
	if claim.Leg == connectors.LegDeadLetters {
		if p.deadLetters == nil {
			err := p.sink.Inspect(ctx, func(conn *pgx.Conn) (err error) {
				p.deadLetters, err = p.sink.prepareDeadLetters(ctx, conn)
				return err
			})
			if err != nil {
				return nil, err
			}
		}

		writer := run.newWriter(p.sink, claim, p.deadLetters.plan, p.deadLetters.target)
		if err := writer.start(ctx); err != nil {
			return nil, err
		}

		return tx.NewDeadLetterWriter(writer, claim), nil
	}

	writer := run.newWriter(p.sink, claim, p.plan, p.target)
	writer.edits = p.sink.Config.NewEditReader(claim)
	var letters tx.Session
	if p.sink.deadLetters != nil {
		letters = run.newWriter(p.sink.deadLetters, claim, p.deadLetters.plan, p.deadLetters.target)
	}

	store, err := p.sink.store.Get(ctx)
	if err != nil {
		return nil, p.sink.WrapError("open the checkpoint table", err)
	}

	writer.store, run.checkpoints, run.fence = store, store.Table(), postgres.NewStatement(store.FenceSQL(), nil, nil)
	if err := writer.start(ctx); err != nil {
		return nil, err
	}

	if err := writer.useTemplate(ctx, p.sink.tableTemplate); err != nil {
		return nil, err
	}

	if p.sink.Config.Loads() {
		return tx.NewLoadWriter(writer, claim), nil
	}

	return tx.NewWriter(writer, claim, letters), nil
}

// newWriter adds a writer for the sink to.
func (s *postgresSession) newWriter(to *PostgresSink, claim connectors.Claim, rows plan, x *encode.Target) *postgresWriter {
	w := &postgresWriter{postgresSession: s, sink: to, plan: rows, rowStatements: map[int]*postgres.Statement{1: rows.single}}
	w.committer = newCommitter(w, &s.sessionState, &to.Output, claim)
	w.target.Store(x)
	s.writers = append(s.writers, w)
	return w
}

// start creates the inbox, and reports a missing right before the first rows arrive.
func (w *postgresWriter) start(ctx context.Context) error {
	err := w.withConnection(ctx, func(ctx context.Context) error { return w.sink.WrapError(opPrepare, w.equip(ctx, 0)) })
	if err != nil || w.fence == nil || w.claim.Inbox == "" {
		return err
	}

	return w.sink.WrapError("create table "+tx.InboxTable, w.createInbox(ctx))
}
