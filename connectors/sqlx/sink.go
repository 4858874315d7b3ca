package sqlx

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/checkpoint"
	ckpt "github.com/mqbridge/mqb/checkpoint/postgres"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/route"
)

// Timeouts of a writer's session. They end blocked statements of a live process. The next
// owner ends the session of a frozen one (Store.EndSession).
const (
	lockTimeout      = 10 * time.Second
	statementTimeout = 2 * time.Minute
	// statementsPerCommit makes the limit of a commit from that of a statement. Only the server enforces
	// the latter, and it may be frozen.
	statementsPerCommit = 3
	// silentTimeout releases the locks of a frozen writer if no other node takes over.
	silentTimeout = time.Minute
)

// outputVersions are the oldest servers to write to. PostgreSQL's catalog must know generated columns.
var outputVersions = lowestVersions{feature: "the sqlx output", postgres: "12", mysql: "5.7", mariadb: "10.3"}

// sink is the connectors.TxSink of PostgreSQL.
type sink struct {
	*postgresOutput
	letterStore
	deadLetters *sink // the route's dlq, if it is in the same database
	// isDeadLetters means that this is the endpoint of the dlq.
	isDeadLetters bool

	store connectors.Shared[*ckpt.Store]
}

var _ connectors.TxSink = (*sink)(nil)

// newSink returns the output that writes to a table.
func newSink(cfg *endpoint, site connectors.Site) (connectors.Sink, error) {
	if site.Leg == connectors.LegDeadLetters && cfg.CheckApply("key", nil) != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: sqlx: a dlq stores each dead letter as a row, and applies no changes", site.Spec.Name),
			"remove operation, on_delete, deleted_column and on_truncate from the dlq")
	}

	if cfg.dialect() != dialectPostgres {
		return newLiteralSink(cfg, site)
	}

	sink, err := openSink(cfg, site)
	if err != nil {
		return nil, err
	}

	sink.isDeadLetters = site.Leg == connectors.LegDeadLetters
	if letters := cfg.letterConfig(site); letters != nil {
		if sink.deadLetters, err = openSink(letters, site); err != nil {
			return nil, fmt.Errorf("dlq: %w", err)
		}
	}

	return sink, nil
}

// letterConfig returns the configuration of the dlq if it is in the same database, else nil.
func (c *endpoint) letterConfig(site connectors.Site) *endpoint {
	if site.DeadLetters == nil {
		return nil
	}

	if letters := endpointOf(site.DeadLetters.Config); letters != nil && letters.systemName() == c.systemName() {
		return letters
	}

	return nil
}

func openSink(cfg *endpoint, site connectors.Site) (*sink, error) {
	out, err := newPostgresOutput(cfg, site)
	if err != nil {
		return nil, err
	}

	s := &sink{postgresOutput: out, letterStore: postgresLetters(out)}
	s.store.Open = out.openStore
	return s, nil
}

// Store implements connectors.TxSink.
func (s *sink) Store(ctx context.Context) (checkpoint.Store, error) {
	store, err := s.store.Get(ctx)
	if err != nil {
		return nil, s.wrapError("open the checkpoint table", err)
	}

	return store, nil
}

// Close implements connectors.Sink. The owners of the writers close those.
func (s *sink) Close() error { return errors.Join(s.store.Close(), s.postgresOutput.Close()) }

// Check implements connectors.Sink. It reads the table, its columns and the types of the
// statement, and writes nothing.
func (s *sink) Check(ctx context.Context) error {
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
func (s *sink) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	prepared, err := s.prepareWithLetterTable(ctx)
	if err == nil || !s.lacksQueue(err) {
		return prepared, err
	}

	if _, err := s.client.Exec(ctx, queueSQL(s.cfg)); err != nil && !lostCreateRace(err) {
		return nil, s.wrapError("create table "+s.cfg.quotedTable(), err)
	}

	return s.prepareWithLetterTable(ctx)
}

// lacksQueue reports whether Prepare has to create the table.
func (s *sink) lacksQueue(err error) bool {
	return s.cfg.createsQueue() && !s.isDeadLetters && postgres.Code(err) == postgres.CodeUndefinedTable
}

func (s *sink) newPrepared(ctx context.Context) (*prepared, error) {
	p := &prepared{sink: s, mark: postgres.NewWriter()}
	if err := s.inspect(ctx, func(conn *pgx.Conn) error { return p.readTables(ctx, conn) }); err != nil {
		return nil, err
	}

	return p, nil
}

// prepared is a run that knows the tables. It holds no connection.
type prepared struct {
	sink *sink
	mark postgres.Writer
	plan
	target      *target         // with columns: auto; nil if the table has to be created
	deadLetters *deadLetterPlan // for the dlq, if this is it or it is in the same database
	unsafe      string          // a server setting that makes commits unsafe, or ""
}

// plan describes how to write the rows of a statement.
type plan struct {
	stmt    *statement // nil with columns: auto
	copy    bool
	types   []columnType // of the statement's values
	formats []int16
	// single is the statement for one row, and result its columns. COPY has neither.
	single *postgres.Statement
	result []pgconn.FieldDescription
	shape  shape // of the table that an INSERT writes to
}

func (p *prepared) readTables(ctx context.Context, conn *pgx.Conn) error {
	var version string
	err := conn.QueryRow(ctx, versionSQL).Scan(&version)
	if err == nil {
		err = outputVersions.check(version)
	}

	if err != nil {
		return p.sink.wrapError("look at the server", err)
	}

	switch cfg := p.sink.cfg; {
	case p.sink.isDeadLetters:
		p.deadLetters, err = p.sink.prepareDeadLetters(ctx, conn)
	case cfg.Columns == "auto":
		p.target, err = p.sink.findTarget(ctx, conn)
	default:
		p.plan, err = p.sink.planStatement(ctx, conn, cfg.statement(), cfg.useCopy())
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
		return p.sink.wrapError("read the server's settings", err)
	}

	if fsync != "on" {
		p.unsafe = "fsync = " + fsync
		// Never lower a guarantee silently (invariant 9).
		if p.sink.spec.RequiredDelivery == route.ExactlyOnce {
			return connectors.Permanent(fmt.Errorf("route %s: sqlx: the server runs with %s, so a crash may lose a commit", p.sink.spec.Name, p.unsafe),
				"required_delivery: exactly-once needs fsync = on")
		}
	}

	return nil
}

// planStatement finds out the types of a statement's values.
func (s *sink) planStatement(ctx context.Context, conn *pgx.Conn, stmt *statement, copy bool) (plan, error) {
	x := plan{stmt: stmt, copy: copy}
	if stmt.table != "" {
		var err error
		if x.shape, err = readShape(ctx, conn, stmt.table); err != nil {
			return plan{}, s.wrapError("look at table "+stmt.table, err)
		}
	}

	var oids []uint32
	if copy {
		if err := s.checkCopy(ctx, conn, stmt.table); err != nil {
			return plan{}, err
		}

		description, err := conn.PgConn().Prepare(ctx, "", "SELECT "+stmt.copyColumns+" FROM "+stmt.table+" LIMIT 0", nil)
		if err != nil {
			return plan{}, s.wrapError("look at table "+stmt.table, err)
		}

		for _, f := range description.Fields {
			oids = append(oids, f.DataTypeOID)
		}
	} else {
		description, err := conn.PgConn().Prepare(ctx, "", stmt.sql, nil)
		if err != nil {
			return plan{}, s.wrapError("prepare "+stmt.describeSource(), err)
		}

		oids, x.result = description.ParamOIDs, description.Fields
		x.single = postgres.NewStatement(stmt.sql, oids, x.result)
		if strings.Contains(strings.ToUpper(stmt.sql), "CONFLICT") {
			if err := checkConflictKey(ctx, conn, stmt.sql, oids); err != nil {
				return plan{}, s.wrapError("plan "+stmt.describeSource(), err)
			}
		}
	}

	if len(oids) != stmt.valueCount() {
		return plan{}, connectors.Permanent(fmt.Errorf("route %s: sqlx: insert_query has %d values for %d columns of table %s", s.spec.Name, stmt.valueCount(), len(oids), stmt.table),
			"list the columns in insert_query")
	}

	var err error
	if x.types, err = readValueTypes(ctx, conn, stmt, oids); err != nil {
		return plan{}, s.wrapError("look at the types of the values", err)
	}

	for _, typ := range x.types {
		x.formats = append(x.formats, formatOf(typ.oid))
	}

	return x, nil
}

// checkConflictKey lets the server plan a statement. Only then does it look for the unique index
// for ON CONFLICT. Other errors may come from the missing values.
func checkConflictKey(ctx context.Context, conn *pgx.Conn, sql string, types []uint32) error {
	if err := conn.PgConn().ExecParams(ctx, "EXPLAIN "+sql, make([][]byte, len(types)), types, nil, nil).Read().Err; postgres.Code(err) == codeNoConflictKey {
		return err
	}

	return nil
}

// codeNoConflictKey means that no unique index has the columns after ON CONFLICT.
const codeNoConflictKey = "42P10"

// findTarget matches the configuration with the table. It returns nil if the table is
// missing and has to be created.
func (s *sink) findTarget(ctx context.Context, conn *pgx.Conn) (*target, error) {
	op := "look at table " + s.cfg.quotedTable()
	table, err := readTable(ctx, conn, s.cfg.tableName())
	switch {
	case errors.Is(err, errNoTable) && s.cfg.AutoCreateTable:
		return nil, nil
	case errors.Is(err, errNoTable):
		return nil, connectors.Permanent(fmt.Errorf("route %s: sqlx %s: %w", s.spec.Name, op, err), "create the table, correct its name, or set auto_create_table")
	case err != nil:
		return nil, s.wrapError(op, err)
	}

	if s.cfg.IdentityColumns == "generate" {
		table.columns = slices.DeleteFunc(table.columns, func(column tableColumn) bool { return column.isIdentity })
	}

	x, err := newTarget(table, s.cfg)
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: sqlx: %w", s.spec.Name, err), "")
	}

	key := s.cfg.Key
	if key == nil {
		return x, s.checkCopy(ctx, conn, table.name)
	}

	unique, err := table.isUnique(ctx, conn, key)
	if err != nil {
		return nil, s.wrapError(op, err)
	}

	if !unique {
		return nil, connectors.Permanent(fmt.Errorf("route %s: sqlx: table %s has no unique index on exactly the key (%s)", s.spec.Name, table.name, strings.Join(key, ", ")),
			fmt.Sprintf("CREATE UNIQUE INDEX ON %s (%s)", table.name, dialectPostgres.quoteNames(key...)))
	}

	return x, nil
}

// checkCopy reports at the start why COPY would fail at the first row.
func (s *sink) checkCopy(ctx context.Context, conn *pgx.Conn, table string) error {
	why, err := copyObstacle(ctx, conn, table)
	switch {
	case err != nil:
		return s.wrapError("look at table "+table, err)
	case why != "":
		return connectors.Permanent(fmt.Errorf("route %s: sqlx: COPY cannot write to %s, which %s", s.spec.Name, table, why), "use an insert_query without bulk_copy")
	}

	return nil
}

func (p *prepared) Session() string { return p.mark.Session() }

func (p *prepared) Close() error { return nil }

// Open implements connectors.Prepared. The table of the records exists only after the claim.
func (p *prepared) Open(ctx context.Context, claim connectors.Claim) (connectors.Writer, error) {
	if p.unsafe != "" {
		claim.Log.Warn("the server may lose commits in a crash", "setting", p.unsafe)
	}

	run := &session{client: p.sink.client, mark: p.mark, sessionState: sessionState{life: wait.NewLifetime()}}
	if claim.Leg == connectors.LegDeadLetters {
		if p.deadLetters == nil {
			err := p.sink.inspect(ctx, func(conn *pgx.Conn) (err error) {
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
	writer.edits = p.sink.cfg.newEditReader(claim.Log)
	var letters tx.Session
	if p.sink.deadLetters != nil {
		letters = run.newWriter(p.sink.deadLetters, claim, p.deadLetters.plan, p.deadLetters.target)
	}

	var err error
	if writer.store, err = p.sink.store.Get(ctx); err != nil {
		return nil, p.sink.wrapError("open the checkpoint table", err)
	}

	run.fence = postgres.NewStatement(ckpt.FenceSQL(ckpt.DefaultTable), nil, nil)
	if err := writer.start(ctx); err != nil {
		return nil, err
	}

	if p.sink.cfg.loads() {
		return tx.NewLoadWriter(writer, claim), nil
	}

	return tx.NewWriter(writer, claim, letters), nil
}

// newWriter adds a writer for the sink to.
func (s *session) newWriter(to *sink, claim connectors.Claim, rows plan, x *target) *writer {
	w := &writer{session: s, sink: to, plan: rows, rowStatements: map[int]*postgres.Statement{1: rows.single}}
	w.committer = committer{driver: w, state: &s.sessionState, out: &to.output, claim: claim}
	w.target.Store(x)
	s.writers = append(s.writers, w)
	return w
}

// start creates the inbox, and reports a missing right before the first rows arrive.
func (w *writer) start(ctx context.Context) error {
	return w.withConnection(ctx, func(ctx context.Context) error {
		if err := w.equip(ctx, 0); err != nil {
			return w.sink.wrapError(opPrepare, err)
		}

		if w.fence == nil || w.claim.Inbox == "" {
			return nil
		}

		return w.sink.wrapError("create table "+tx.InboxTable, w.createInbox(ctx))
	})
}
