package sqltarget

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/fault"
	"github.com/mqbridge/mqb/message"
)

// mysqlLockTimeout is how long a statement waits for a row or a table. While a schema change waits, the table's
// readers wait too.
const mysqlLockTimeout = 30 * time.Second

// Error numbers of the server.
const (
	codeDatabaseDenied  = 1044
	codeLoginDenied     = 1045
	codeNoSuchDatabase  = 1049
	codeRowTooLarge     = 1118
	codeTableDenied     = 1142
	codeColumnDenied    = 1143
	codeDivisionByZero  = 1365
	codeDuplicateInName = 1586 // as dial.CodeDuplicate, with the name of the index
)

type mysqlTarget struct {
	options db.Options
	config  *dial.Config
	pool    *sql.DB
	group   dial.Group
}

// NewMySQL returns the target for a mysql:// or mariadb:// URL. Its sessions are also db.Executors.
func NewMySQL(options db.Options) (db.Target, error) {
	config, err := dial.Parse(options.URL, dial.Options{TLS: options.TLS, Access: options.Access, LockTimeout: mysqlLockTimeout, MultiStatements: true})
	if err != nil {
		return nil, fault.Permanent(err, "")
	}

	pool, err := config.ForSync().Pool()
	if err != nil {
		return nil, fault.Permanent(err, "")
	}

	pool.SetMaxIdleConns(0) // closing a connection ends its transaction and its locks
	return &mysqlTarget{options: options, config: config, pool: pool, group: dial.NewGroup(config.Database() + "/" + options.Sync)}, nil
}

func (t *mysqlTarget) Traits() db.Traits {
	return db.Traits{System: message.SystemMySQL, IsAtomic: true}
}

func (t *mysqlTarget) Close() error { return t.pool.Close() }

func (t *mysqlTarget) EndSessions(ctx context.Context, term uint64) error {
	conn, err := t.pool.Conn(ctx)
	if err == nil {
		defer conn.Close()
		err = t.group.End(ctx, conn, term)
	}

	if err != nil {
		return fmt.Errorf("end the sessions of earlier runs: %w", classified(err, classifyMySQL))
	}

	return nil
}

func (t *mysqlTarget) Connect(ctx context.Context, term uint64) (db.Session, error) {
	s, err := t.connect(ctx, term)
	if err != nil {
		return nil, err
	}

	return s, nil
}

func (t *mysqlTarget) connect(ctx context.Context, term uint64) (*mysqlSession, error) {
	s := &mysqlSession{target: t, term: term, touched: map[db.Name]bool{}}
	s.session = newSession(s, mysqlSyntax, t.options)
	if err := s.open(ctx); err != nil {
		_ = s.Close()
		return nil, s.wrap(err, "connect to "+t.config.Address(), db.Name{})
	}

	return s, nil
}

// mysqlSession has two connections, since a schema change would commit the transaction.
type mysqlSession struct {
	*session
	target *mysqlTarget
	term   uint64
	server mysqlServer

	// rows has the transaction. schema has none: it changes tables, and reads those that the transaction hasn't
	// touched. A read in the transaction would keep a table from being altered.
	rows, schema *sql.Conn
	touched      map[db.Name]bool
}

var _ db.Executor = (*mysqlSession)(nil)

func (s *mysqlSession) open(ctx context.Context) (err error) {
	for _, conn := range []**sql.Conn{&s.schema, &s.rows} {
		if *conn, err = s.target.pool.Conn(ctx); err != nil {
			return err
		}

		if err := s.configure(ctx, *conn); err != nil {
			return err
		}
	}

	if s.server, err = describeServer(ctx, s.schema); err != nil {
		return err
	}

	const packetHeader = 64
	s.maxStatement = s.server.maxPacket - packetHeader
	settings := "SET autocommit = 0, completion_type = 0"
	if !s.server.isMariaDB { // beyond this limit, a list of long keys would read the whole table
		settings += ", range_optimizer_max_mem_size = 0"
	}

	if _, err := s.rows.ExecContext(ctx, settings); err != nil || s.term == 0 {
		return err
	}

	// The source forgets what the target has committed.
	if err := dial.CheckDurability(ctx, s.schema); err != nil && !dial.IsLost(err) && ctx.Err() == nil {
		return fault.Permanent(err, "")
	}

	return ctx.Err()
}

func (s *mysqlSession) configure(ctx context.Context, conn *sql.Conn) error {
	if err := dial.KeepWrittenValues(ctx, conn); err != nil {
		return err
	}

	// The source has checked its foreign keys, and the changes of a commit come in another order.
	if _, err := conn.ExecContext(ctx, "SET foreign_key_checks = 0, sql_safe_updates = 0, sql_quote_show_create = 1, sql_auto_is_null = 0"); err != nil || s.term == 0 {
		return err
	}

	return s.target.group.Join(ctx, conn, s.term)
}

func (s *mysqlSession) Close() error {
	for _, conn := range []*sql.Conn{s.rows, s.schema} {
		if conn != nil {
			_ = conn.Close() // it fails only if the connection is closed already
		}
	}

	return nil
}

func (s *mysqlSession) write(ctx context.Context, statements string) (matched int64, err error) {
	// database/sql would tell only about the last statement.
	err = s.rows.Raw(func(conn any) error {
		result, err := conn.(driver.ExecerContext).ExecContext(ctx, statements, nil)
		if err != nil {
			return err
		}

		for _, rows := range result.(interface{ AllRowsAffected() []int64 }).AllRowsAffected() {
			matched += rows
		}

		return nil
	})

	return matched, err
}

func (s *mysqlSession) end(ctx context.Context, statement string) error {
	clear(s.touched)
	return s.exec(ctx, statement)
}

func (s *mysqlSession) touch(table db.Name) { s.touched[table] = true }

func (s *mysqlSession) query(ctx context.Context, table db.Name, query string) (*sql.Rows, error) {
	if s.touched[table] {
		return s.rows.QueryContext(ctx, query)
	}

	return s.schema.QueryContext(ctx, query)
}

func (s *mysqlSession) createStateTable(ctx context.Context) error {
	_, err := s.schema.ExecContext(ctx, "CREATE TABLE IF NOT EXISTS "+db.StateTable+" (sync varbinary(40) NOT NULL, name varbinary(200) NOT NULL,"+
		" term bigint unsigned NOT NULL, value longtext NOT NULL, PRIMARY KEY (sync, name)) ENGINE = InnoDB CHARACTER SET utf8mb4")
	return err
}

// lockTerm takes a shared lock, so that the sessions of a term commit side by side, and a claim waits for them.
func (s *mysqlSession) lockTerm(ctx context.Context) (term uint64, err error) {
	err = sqlrows.Query(ctx, s.rows, s.selectTerm()+" LOCK IN SHARE MODE").Each([]any{&term}, func() {})
	return term, err
}

// upsertClause guards ON DUPLICATE KEY UPDATE, which updates any row that has an equal value in any unique
// index. If that row has another key, the statement divides by zero, and fails like a plain INSERT.
func (s *mysqlSession) upsertClause(p *plan) string {
	stored := func(i int) string { return p.table.quoted + "." + p.to[i].quoted }
	inserted := func(i int) string { return "VALUES(" + p.to[i].quoted + ")" }

	var conditions, assignments []string
	for _, i := range p.from.Key {
		switch {
		case p.to[i].isComputed: // it has no inserted value to compare
		case s.sharesCollation(p.from, i, p.to[i]): // the source is as lenient as the target
			conditions = append(conditions, stored(i)+" = "+inserted(i))
		default:
			conditions = append(conditions, s.exactly(stored(i), p.to[i])+" = "+s.exactly(inserted(i), p.to[i]))
		}
	}

	// The guard comes first, since later assignments see the new values. It prefers a type that IF leaves alone.
	guarded := p.written[max(0, slices.IndexFunc(p.written, func(i int) bool { return p.to[i].Type == message.TypeInt || p.to[i].Type == message.TypeText }))]
	value := inserted(guarded)
	if typ := p.to[guarded].Type; typ == message.TypeBits || typ == message.TypeInt {
		value += " + 0"
	}

	assignments = append(assignments, fmt.Sprintf("%s = IF(1 / (%s), %s, NULL)", stored(guarded), strings.Join(append(conditions, "1"), " AND "), value))
	for _, i := range p.written {
		if i != guarded {
			assignments = append(assignments, stored(i)+" = "+inserted(i))
		}
	}

	return " ON DUPLICATE KEY UPDATE " + strings.Join(assignments, ", ")
}

func (s *mysqlSession) orderOf(_ context.Context, _ *table, to *column, _ message.Type, _ []string) (func(string) string, error) {
	if to.Type == message.TypeText {
		return nil, errors.ErrUnsupported
	}

	return func(value string) string { return value }, nil
}

func (s *mysqlSession) isConflict(err error) bool {
	code := dial.Code(err)
	return code == dial.CodeDuplicate || code == codeDuplicateInName || code == codeDivisionByZero
}

func (s *mysqlSession) classify(err error) error { return classifyMySQL(err) }

func classifyMySQL(err error) error {
	const changeColumn = "change the target's column, or leave it out of the sync"
	switch code := dial.Code(err); code {
	case 0:
		if dial.IsLost(err) || errors.Is(err, sql.ErrConnDone) {
			return fault.Connection(err)
		}

		return err
	case 1040, 1053, 1203, 1226, 1290, 1317, 1792, 1836, 1927, 3169: // too many connections, shutdown, read-only, killed
		return fault.Connection(err)
	case codeLoginDenied, codeDatabaseDenied:
		return fault.Permanent(err, "check the user, its rights and the password in the URL")
	case codeNoSuchDatabase:
		return fault.Permanent(err, "create the database, or correct the URL")
	case codeTableDenied, codeColumnDenied:
		return fault.Permanent(err, "grant "+strings.Join(neededRights(), ", ")+" on the database")
	case 1095: // the session isn't ours
		return fault.Permanent(err, "end that session, or use the same user as the earlier run")
	case dial.CodeDuplicate, codeDuplicateInName, codeDivisionByZero:
		return fault.Permanent(err, "the target takes two rows of the source for equal: drop its unique index, or give the column a binary collation")
	case 1292: // a date or a time
		return fault.Permanent(fmt.Errorf("%w: %w", db.ErrValue, err), changeColumn+"; dates such as 0000-00-00 need a sql_mode without NO_ZERO_DATE and NO_ZERO_IN_DATE")
	case 1364:
		return fault.Permanent(err, "give the target's column a default, or allow NULL")
	case 1300, 1366, 1411, 1526, 1918, 3819, 3854, 3988: // wrong text or value, no partition, CHECK
		return fault.Permanent(fmt.Errorf("%w: %w", db.ErrValue, err), changeColumn)
	case 1267, 1553, 1665, 1709, 1832, 1833, 3750, 3780: // collations, foreign keys in the way, settings of the server
		return fault.Permanent(err, "")
	}

	switch dial.State(err)[:2] {
	case "01", "22", "23": // warnings of the strict mode, data, constraints
		return fault.Permanent(fmt.Errorf("%w: %w", db.ErrValue, err), changeColumn)
	case "08":
		return fault.Connection(err)
	case "0A", "21", "28", "3D", "42", "44", "45":
		return fault.Permanent(err, "")
	}

	return &fault.Error{Class: fault.ClassRetryable, Err: err}
}
