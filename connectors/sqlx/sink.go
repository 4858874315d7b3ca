package sqlx

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/checkpoint"
	ckpt "github.com/mqbridge/mqb/checkpoint/postgres"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/tx"
	dial "github.com/mqbridge/mqb/internal/dial/postgres"
	"github.com/mqbridge/mqb/route"
)

// Timeouts of a writer's session. They end blocked statements of a live process. The next
// owner ends the session of a frozen one (Store.EndSession).
const (
	lockTimeout      = 10 * time.Second
	statementTimeout = 2 * time.Minute
	// silentTimeout releases the locks of a frozen writer if no other node takes over.
	silentTimeout = time.Minute
)

// outputVersions are the oldest servers to write to. PostgreSQL's catalog must know generated columns.
var outputVersions = lowestVersions{feature: "the sqlx output", postgres: "12", mysql: "5.7", mariadb: "10.3"}

// sink is a connectors.TxSink.
type sink struct {
	cfg         *Config
	spec        *route.Spec
	dial        *dial.Config
	tls         *tls.Config // nil: use the settings of url
	deadLetters *sink       // the route's dlq, if it is in the same database
	// isDeadLetters means that this is the endpoint of the dlq.
	isDeadLetters bool

	store connectors.Shared[*ckpt.Store]
}

var _ connectors.TxSink = (*sink)(nil)

func newSink(config any, site connectors.Site) (connectors.Sink, error) {
	cfg := config.(*Config)
	if cfg.LookupQuery != "" {
		return newLookupSink(cfg, site)
	}

	if site.Leg == connectors.LegDeadLetters && cfg.CheckApply("key", nil) != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: sqlx: a dlq stores each dead letter as a row, and applies no changes", site.Spec.Name),
			"remove operation, on_delete, deleted_column and on_truncate from the dlq")
	}

	if cfg.dialect() != dialectPostgres {
		return newLiteralSink(cfg, site)
	}

	sink, err := openSink(cfg, site.Spec)
	if err != nil {
		return nil, err
	}

	sink.isDeadLetters = site.Leg == connectors.LegDeadLetters
	if letters := cfg.letterConfig(site); letters != nil {
		if sink.deadLetters, err = openSink(letters, site.Spec); err != nil {
			return nil, fmt.Errorf("dlq: %w", err)
		}
	}

	return sink, nil
}

// letterConfig returns the configuration of the dlq if it is in the same database, else nil.
func (c *Config) letterConfig(site connectors.Site) *Config {
	if site.DeadLetters == nil {
		return nil
	}

	if letters, ok := site.DeadLetters.Config.(*Config); ok && letters.systemName() == c.systemName() {
		return letters
	}

	return nil
}

func openSink(cfg *Config, spec *route.Spec) (*sink, error) {
	if err := cfg.parseConfig(); err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: sqlx: %w", spec.Name, err), "")
	}

	settings, err := cfg.TLS.ClientIfGiven(spec.Access)
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: sqlx: %w", spec.Name, err), "")
	}

	s := &sink{cfg: cfg, spec: spec, tls: settings}
	s.store.Open = s.openStore
	timeout, silence := statementTimeout, silentTimeout
	if cfg.loads() {
		timeout, silence = loadTimeout, loadTimeout
	}

	s.dial, err = dial.Parse(cfg.URL, dial.Options{
		TLS: s.tls, Access: spec.Access,
		ApplicationName: "mqb " + spec.Name, ConnectTimeout: cfg.AcquireTimeout,
		LockTimeout: lockTimeout, StatementTimeout: timeout, IdleInTransaction: silence,
	})
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: sqlx: %w", spec.Name, err), "")
	}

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

func (s *sink) openStore(ctx context.Context) (*ckpt.Store, error) {
	return ckpt.OpenWith(ctx, s.cfg.URL, ckpt.DefaultTable, dial.Options{
		TLS: s.tls, Access: s.spec.Access,
		ConnectTimeout: s.cfg.AcquireTimeout, MaxConns: s.cfg.MaxConnections, MinConns: s.cfg.MinConnections,
		MaxIdle: s.cfg.IdleTimeout, MaxConnLifetime: s.cfg.MaxLifetime,
	})
}

// Close closes the store. The owners of the writers close those.
func (s *sink) Close() error { return s.store.Close() }

// Check implements connectors.Sink. It reads the table, its columns and the types of the
// statement, and writes nothing.
func (s *sink) Check(ctx context.Context) error {
	prepared, err := s.newPrepared(ctx)
	switch {
	case err != nil && s.lacksQueue(err):
		return nil
	case err != nil:
		return err
	}

	return prepared.Close()
}

// Prepare implements connectors.Sink. It connects and prepares the statements, without
// taking a lock. It creates a missing queue.
func (s *sink) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	prepared, err := s.newPrepared(ctx)
	if err == nil || !s.lacksQueue(err) {
		return prepared, err
	}

	conn, err := s.dial.Connect(ctx)
	if err != nil {
		return nil, s.wrapError("connect", err)
	}
	defer conn.Close(ctx)

	if _, err := conn.Exec(ctx, dialectPostgres.queueSQL(s.cfg.table)); err != nil && !lostCreateRace(err) {
		return nil, s.wrapError("create table "+s.cfg.table.quotedName(), err)
	}

	return s.newPrepared(ctx)
}

// lacksQueue reports whether Prepare has to create the table.
func (s *sink) lacksQueue(err error) bool {
	return s.cfg.createsQueue() && !s.isDeadLetters && dial.Code(err) == dial.CodeUndefinedTable
}

func (s *sink) newPrepared(ctx context.Context) (*prepared, error) {
	conn, err := s.dial.Connect(ctx)
	if err != nil {
		return nil, s.wrapError("connect", err)
	}

	p := &prepared{sink: s, conn: conn}
	if err := p.prepareStatements(ctx); err != nil {
		_ = p.Close()
		return nil, err
	}

	return p, nil
}

// prepared is a connection with prepared statements.
type prepared struct {
	sink       *sink
	conn       *pgx.Conn
	session    string
	shapeCheck *pgconn.StatementDescription // prepared from shapeSQL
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
	shape   shape // of the table that an INSERT writes to
}

func (p *prepared) prepareStatements(ctx context.Context) error {
	var version string
	err := p.conn.QueryRow(ctx, versionSQL).Scan(&version)
	if err == nil {
		err = outputVersions.check(version)
	}

	if err != nil {
		return p.sink.wrapError("look at the server", err)
	}

	if p.session, err = dial.Session(ctx, p.conn); err != nil {
		return p.sink.wrapError("name the session", err)
	}

	if p.shapeCheck, err = p.conn.PgConn().Prepare(ctx, shapeName, shapeSQL, nil); err != nil {
		return p.sink.wrapError("prepare the check of the table", err)
	}

	switch cfg := p.sink.cfg; {
	case p.sink.isDeadLetters:
		p.deadLetters, err = p.sink.prepareDeadLetters(ctx, p.conn)
	case cfg.Columns == "auto":
		p.target, err = p.sink.findTarget(ctx, p.conn, rowsName)
	default:
		p.plan, err = p.sink.planStatement(ctx, p.conn, rowsName, cfg.stmt, cfg.useCopy())
	}

	if err != nil {
		return err
	}

	if p.sink.deadLetters != nil {
		if p.deadLetters, err = p.sink.deadLetters.prepareDeadLetters(ctx, p.conn); err != nil {
			return fmt.Errorf("dlq: %w", err)
		}
	}

	var fsync string
	if err := p.conn.QueryRow(ctx, "SHOW fsync").Scan(&fsync); err != nil {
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
func (s *sink) planStatement(ctx context.Context, conn *pgx.Conn, name string, stmt *statement, copy bool) (plan, error) {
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
		description, err := conn.PgConn().Prepare(ctx, statementName(name, 1), stmt.sql, nil)
		if err != nil {
			return plan{}, s.wrapError("prepare "+stmt.describeSource(), err)
		}

		oids = description.ParamOIDs
		if strings.Contains(strings.ToUpper(stmt.sql), "CONFLICT") {
			if err := checkConflictKey(ctx, conn, statementName(name, 1), len(oids)); err != nil {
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
func checkConflictKey(ctx context.Context, conn *pgx.Conn, name string, values int) error {
	nulls := strings.TrimSuffix(strings.Repeat("NULL, ", values), ", ")
	if values > 0 {
		nulls = "(" + nulls + ")"
	}

	if _, err := conn.PgConn().Exec(ctx, "EXPLAIN EXECUTE "+quoteNames(name)+nulls).ReadAll(); dial.Code(err) == codeNoConflictKey {
		return err
	}

	return nil
}

// codeNoConflictKey means that no unique index has the columns after ON CONFLICT.
const codeNoConflictKey = "42P10"

// findTarget matches the configuration with the table. It returns nil if the table is
// missing and has to be created.
func (s *sink) findTarget(ctx context.Context, conn *pgx.Conn, name string) (*target, error) {
	op := "look at table " + s.cfg.table.quotedName()
	table, err := readTable(ctx, conn, s.cfg.table)
	switch {
	case errors.Is(err, errNoTable) && s.cfg.AutoCreateTable:
		return nil, nil
	case errors.Is(err, errNoTable):
		return nil, connectors.Permanent(fmt.Errorf("route %s: sqlx %s: %w", s.spec.Name, op, err), "create the table, correct its name, or set auto_create_table")
	case err != nil:
		return nil, s.wrapError(op, err)
	}

	x, err := newTarget(name, table, s.cfg)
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
			fmt.Sprintf("CREATE UNIQUE INDEX ON %s (%s)", table.name, quoteNames(key...)))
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

func (p *prepared) Session() string { return p.session }

func (p *prepared) Close() error { return closeConn(p.conn) }

// Open implements connectors.Prepared. It prepares the fence, because the table of the
// records exists only after the claim.
func (p *prepared) Open(ctx context.Context, claim connectors.Claim) (connectors.Writer, error) {
	if p.unsafe != "" {
		claim.Log.Warn("the server may lose commits in a crash", "setting", p.unsafe)
	}

	if claim.Leg == connectors.LegDeadLetters {
		writer, err := p.openDeadLetters(ctx, p.sink, claim)
		if err != nil {
			return nil, err
		}

		return tx.NewDeadLetterWriter(writer, claim), nil
	}

	writer, err := p.newWriter(ctx, p.sink, claim, rowsName, p.plan, p.target)
	if err != nil {
		return nil, err
	}

	var letters tx.Session
	if p.sink.deadLetters != nil {
		if letters, err = p.openDeadLetters(ctx, p.sink.deadLetters, claim); err != nil {
			return nil, fmt.Errorf("dlq: %w", err)
		}
	}

	if writer.store, err = p.sink.store.Get(ctx); err != nil {
		return nil, p.sink.wrapError("open the checkpoint table", err)
	}

	if writer.fence, err = writer.pg.Prepare(ctx, fenceName, ckpt.FenceSQL(ckpt.DefaultTable), nil); err != nil {
		return nil, p.sink.wrapError("prepare the fence", err)
	}

	if claim.Inbox != "" {
		if err := writer.createInbox(ctx); err != nil {
			return nil, p.sink.wrapError("create table "+tx.InboxTable, err)
		}
	}

	if p.sink.cfg.loads() {
		return tx.NewLoadWriter(writer, claim), nil
	}

	return tx.NewWriter(writer, claim, letters), nil
}

// openDeadLetters creates the writer of a dlq with the sink to.
func (p *prepared) openDeadLetters(ctx context.Context, to *sink, claim connectors.Claim) (*writer, error) {
	if p.deadLetters == nil {
		var err error
		if p.deadLetters, err = to.prepareDeadLetters(ctx, p.conn); err != nil {
			return nil, err
		}
	}

	return p.newWriter(ctx, to, claim, deadLetterName, p.deadLetters.plan, p.deadLetters.target)
}

// newWriter creates a writer for the sink to on this connection.
func (p *prepared) newWriter(ctx context.Context, to *sink, claim connectors.Claim, name string, rows plan, x *target) (*writer, error) {
	w := &writer{sink: to, conn: p.conn, pg: p.conn.PgConn(), claim: claim, shapeCheck: p.shapeCheck, name: name, plan: rows, rowsPrepared: map[int]bool{1: true}}
	if name == rowsName {
		w.edits = to.cfg.newEditReader(claim.Log)
	}

	if x != nil {
		if err := x.prepareStage(ctx, p.conn); err != nil {
			return nil, to.wrapError("create the temporary table for upserts", err)
		}

		w.target.Store(x)
	}

	return w, nil
}

func closeConn(conn *pgx.Conn) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	return conn.Close(ctx)
}

// wrapError adds the class, the route and the operation to an error.
func (s *sink) wrapError(op string, err error) error {
	if err == nil {
		return nil
	}

	class := dial.Classify(err)
	err = fmt.Errorf("route %s: sqlx %s: %w", s.spec.Name, op, withDetail(dial.ShortenConnectError(err)))
	switch class {
	case dial.ClassConnection:
		return connectors.Connection(err)
	case dial.ClassPermanent, dial.ClassData:
		return connectors.Permanent(err, s.errorHint(err))
	case dial.ClassSuspect:
		return fmt.Errorf("%w: %w", connectors.ErrSuspect, err)
	}

	return err
}

// withDetail adds the details that the server sent with its message.
func withDetail(err error) error {
	var pg *pgconn.PgError
	if !errors.As(err, &pg) || pg.Detail == "" && pg.Where == "" {
		return err
	}

	detail := cmp.Or(pg.Detail, pg.Where)
	return fmt.Errorf("%w: %s", err, detail)
}

// wholePayload reports whether the sink writes each payload unchanged into one column.
func (s *sink) wholePayload() bool { return s.cfg.InsertQuery == "" && s.cfg.Columns == "" }

func (s *sink) errorHint(err error) string {
	switch dial.Code(err) {
	case dial.CodeUndefinedTable:
		if s.wholePayload() {
			return "create the table with a column payload, correct its name, or set auto_create_table: true"
		}

		return "create the table, or correct its name"
	case "42703":
		if s.wholePayload() {
			return "set columns: auto to write each field to the column of its name, or add the column payload for whole records"
		}

		return "add the column, or correct its name"
	case codeNoConflictKey:
		return "create a unique index on exactly the columns after ON CONFLICT"
	case "42704":
		return "url contains a parameter that is neither a key of this output nor a setting of the server; remove it"
	case "42501":
		return "grant INSERT on the table (with a key also SELECT, UPDATE and DELETE, and TEMPORARY on the database), and SELECT, INSERT and UPDATE on " + ckpt.DefaultTable +
			"; a route from a queue also needs SELECT and INSERT on " + tx.InboxTable + ", or CREATE on the schema"
	case dial.CodeProtocol:
		return "url seems to lead to a connection pooler; use the address of the server itself"
	case "28P01", "28000":
		return "check the user and the password in url"
	case "3D000":
		return "create the database, or correct url"
	}

	return ""
}
