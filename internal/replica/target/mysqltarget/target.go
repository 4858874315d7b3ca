// Package mysqltarget is the target of a sync in MySQL or MariaDB.
package mysqltarget

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/replica/schema/mysqlschema"
	"github.com/mqbridge/mqb/internal/replica/target/sqltarget"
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
	codeColumnDenied    = 1143
	codeDuplicateInName = 1586 // as mysql.CodeDuplicate, with the name of the index
)

type target struct {
	options db.Options
	config  *mysql.Config
	pool    *sql.DB
	group   mysql.Group
	// isFromMySQL means that the sessions have the mysql.SyncMode.
	isFromMySQL bool
	// refusedCopies has the names of the tables whose early parts may have refused a row of the copy.
	refusedCopies sync.Map
}

// New returns the target for a mysql:// or mariadb:// URL. Its sessions are also db.Executors.
func New(options db.Options) (db.Target, error) { return newTarget(options, false) }

// NewFromMySQL is New for a source in MySQL or MariaDB. It takes dates such as 0000-00-00 in any sql_mode of the server.
func NewFromMySQL(options db.Options) (db.Target, error) { return newTarget(options, true) }

func newTarget(options db.Options, isFromMySQL bool) (db.Target, error) {
	config, err := mysql.Parse(options.URL, mysql.Options{TLS: options.TLS, Access: options.Access, LockTimeout: mysqlLockTimeout, MultiStatements: true})
	if err != nil {
		return nil, fault.Permanent(err, "")
	}

	pool, err := config.ForSync().Pool()
	if err != nil {
		return nil, fault.Permanent(err, "")
	}

	pool.SetMaxIdleConns(0) // closing a connection ends its transaction and its locks
	return &target{options: options, config: config, pool: pool, group: mysql.NewGroup(config.Database() + "/" + options.Sync), isFromMySQL: isFromMySQL}, nil
}

func (t *target) Traits() db.Traits {
	return db.Traits{System: message.SystemMySQL, IsAtomic: true}
}

func (t *target) Close() error { return t.pool.Close() }

func (t *target) EndSessions(ctx context.Context, term uint64) error {
	conn, err := t.pool.Conn(ctx)
	if err == nil {
		defer conn.Close()
		err = t.group.End(ctx, conn, term)
	}

	if err != nil {
		return fmt.Errorf("end the sessions of earlier runs: %w", sqltarget.Classified(err, classifyMySQL))
	}

	return nil
}

func (t *target) Connect(ctx context.Context, term uint64) (db.Session, error) {
	s, err := t.connect(ctx, term)
	if err != nil {
		return nil, err
	}

	return s, nil
}

func (t *target) connect(ctx context.Context, term uint64) (*session, error) {
	s := &session{target: t, term: term, touched: map[db.Name]bool{}}
	s.Session = sqltarget.NewSession(s, sqltarget.MySQL, t.options)
	if err := s.open(ctx); err != nil {
		_ = s.Close()
		return nil, s.Wrap(err, "connect to "+t.config.Address(), db.Name{})
	}

	return s, nil
}

// session has two connections, since a schema change would commit the transaction.
type session struct {
	*sqltarget.Session
	target *target
	term   uint64
	server mysqlServer
	ddl    *ddlBuilder

	// rows has the transaction. schema has none: it changes tables, and reads those that the transaction hasn't
	// touched. A read in the transaction would keep a table from being altered.
	rows, schema *sql.Conn
	touched      map[db.Name]bool
	// refusal is the error of the last write, which ended at the table lastTouched.
	refusal     error
	lastTouched db.Name
}

// The sync finds most of these by type assertion.
var _ interface {
	db.Session
	db.ComputedLister
	db.Executor
	db.Locator
	db.Matcher
	db.Purger
	db.Rebuilder
	db.Recognizer
	db.RunFinder
	db.Trier
	mysqlschema.Target
	sqltarget.EnumWriter
} = (*session)(nil)

func (s *session) open(ctx context.Context) (err error) {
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

	s.ddl = &ddlBuilder{Syntax: s.Syntax, target: s.target, server: s.server, catalog: s.catalog(), shared: s.Session}

	const packetHeader = 64
	s.LimitStatements(s.server.maxPacket - packetHeader)
	settings := "SET autocommit = 0, completion_type = 0"
	if !s.server.isMariaDB { // beyond this limit, a list of long keys would read the whole table
		settings += ", range_optimizer_max_mem_size = 0"
	}

	if _, err := s.rows.ExecContext(ctx, settings); err != nil || s.term == 0 {
		return err
	}

	// The source forgets what the target has committed.
	if err := mysql.CheckDurability(ctx, s.schema); err != nil && !mysql.IsLost(err) && ctx.Err() == nil {
		return fault.Permanent(err, "")
	}

	return ctx.Err()
}

func (s *session) configure(ctx context.Context, conn *sql.Conn) error {
	if err := s.setMode(ctx, conn); err != nil {
		return err
	}

	// The source has checked its foreign keys, and the changes of a commit come in another order.
	if _, err := conn.ExecContext(ctx, "SET foreign_key_checks = 0, sql_safe_updates = 0, sql_quote_show_create = 1, sql_auto_is_null = 0"); err != nil || s.term == 0 {
		return err
	}

	return s.target.group.Join(ctx, conn, s.term)
}

func (s *session) setMode(ctx context.Context, conn *sql.Conn) error {
	if !s.target.isFromMySQL {
		return mysql.KeepWrittenValues(ctx, conn)
	}

	_, err := conn.ExecContext(ctx, "SET sql_mode = ?", mysql.SyncMode)
	return err
}

func (s *session) Close() error {
	for _, conn := range []*sql.Conn{s.rows, s.schema} {
		if conn != nil {
			_ = conn.Close() // it fails only if the connection is closed already
		}
	}

	return nil
}

func (s *session) Write(ctx context.Context, statements string) (matched int64, err error) {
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

// WriteInvalidEnums implements sqltarget.EnumWriter.
func (s *session) WriteInvalidEnums(ctx context.Context, statement string, columns []string) (matched int64, err error) {
	err = mysql.WriteInvalidEnums(ctx, s.rows, columns, func() (err error) {
		matched, err = s.Write(ctx, statement)
		return err
	})

	return matched, err
}

func (s *session) End(ctx context.Context, statement string) error {
	clear(s.touched)
	return s.Exec(ctx, statement)
}

func (s *session) Touch(table db.Name) { s.touched[table], s.lastTouched = true, table }

func (s *session) Query(ctx context.Context, table db.Name, query string) (*sql.Rows, error) {
	if s.touched[table] {
		return s.rows.QueryContext(ctx, query)
	}

	return s.schema.QueryContext(ctx, query)
}

func (s *session) CreateStateTable(ctx context.Context) error {
	_, err := s.schema.ExecContext(ctx, "CREATE TABLE IF NOT EXISTS "+db.StateTable+" (sync varbinary(40) NOT NULL, name varbinary(200) NOT NULL,"+
		" term bigint unsigned NOT NULL, value longtext NOT NULL, PRIMARY KEY (sync, name)) ENGINE = InnoDB CHARACTER SET utf8mb4")
	return err
}

// LockTerm takes a shared lock, so that the sessions of a term commit side by side, and a claim waits for them.
func (s *session) LockTerm(ctx context.Context) (term uint64, err error) {
	err = sqlrows.Query(ctx, s.rows, s.Store.SelectTerm()+" LOCK IN SHARE MODE").Each([]any{&term}, func() {})
	return term, err
}

// UpsertClause guards ON DUPLICATE KEY UPDATE, which updates any row that has an equal value in any unique
// index. If that row has another key, the statement divides by zero, and fails like a plain INSERT.
func (s *session) UpsertClause(p *sqltarget.Plan) string {
	stored := func(i int) string { return p.Table.Quoted + "." + p.To[i].Quoted }
	inserted := func(i int) string { return "VALUES(" + p.To[i].Quoted + ")" }

	var conditions, assignments []string
	for _, i := range p.From.Key {
		switch {
		case p.To[i].IsComputed: // it has no inserted value to compare
		case s.SharesCollation(p.From, i, p.To[i]): // the source is as lenient as the target
			conditions = append(conditions, stored(i)+" = "+inserted(i))
		default:
			conditions = append(conditions, s.Exactly(stored(i), p.To[i])+" = "+s.Exactly(inserted(i), p.To[i]))
		}
	}

	// The guard comes first, since later assignments see the new values. It prefers a type that IF leaves alone.
	guarded := p.Written[max(0, slices.IndexFunc(p.Written, func(i int) bool { return p.To[i].Type == message.TypeInt || p.To[i].Type == message.TypeText }))]
	value := inserted(guarded)
	switch p.To[guarded].Type {
	case message.TypeBits, message.TypeInt:
		value += " + 0"
	case message.TypeEnum: // only a plain assignment keeps its invalid value, so one follows
		value = "1"
	}

	assignments = append(assignments, fmt.Sprintf("%s = IF(1 / (%s), %s, NULL)", stored(guarded), strings.Join(append(conditions, "1"), " AND "), value))
	for _, i := range p.Written {
		if i != guarded || p.To[i].Type == message.TypeEnum {
			assignments = append(assignments, stored(i)+" = "+inserted(i))
		}
	}

	return " ON DUPLICATE KEY UPDATE " + strings.Join(assignments, ", ")
}

func (s *session) OrderOf(_ context.Context, _ *sqltarget.Table, to *sqltarget.Column, _ message.Type, _ []string) (func(string) string, error) {
	if to.Type == message.TypeText {
		return nil, errors.ErrUnsupported
	}

	return func(value string) string { return value }, nil
}

func (s *session) IsConflict(err error) bool {
	code := mysql.Code(err)
	return code == mysql.CodeDuplicate || code == codeDuplicateInName || code == sqltarget.CodeDivisionByZero
}

func (s *session) Classify(err error) error { return classifyMySQL(err) }

func classifyMySQL(err error) error {
	const changeColumn = "change the target's column, or leave it out of the sync"
	switch code := mysql.Code(err); code {
	case 0:
		if mysql.IsLost(err) {
			return fault.Connection(err)
		}

		return err
	case 1040, 1053, 1203, 1226, 1290, 1317, 1792, 1836, 1927, 3169: // too many connections, shutdown, read-only, killed
		return fault.Connection(err)
	case codeLoginDenied, codeDatabaseDenied:
		return fault.Permanent(err, "check the user, its rights and the password in the URL")
	case codeNoSuchDatabase:
		return fault.Permanent(err, "create the database, or correct the URL")
	case mysql.CodeTableDenied, codeColumnDenied:
		return fault.Permanent(err, "grant "+strings.Join(neededRights(), ", ")+" on the database")
	case 1095: // the session isn't ours
		return fault.Permanent(err, "end that session, or use the same user as the earlier run")
	case mysql.CodeDuplicate, codeDuplicateInName, sqltarget.CodeDivisionByZero:
		return fault.Permanent(err, "the target takes two rows of the source for equal: drop its unique index, or give the column a binary collation")
	case 1364:
		return fault.Permanent(err, "give the target's column a default, or allow NULL")
	case 1292, 1300, 1366, 1411, 1526, 1918, 3819, 3854, 3988: // wrong text or value, no partition, CHECK
		return fault.Permanent(fmt.Errorf("%w: %w", db.ErrValue, err), changeColumn)
	case 1267, 1553, 1665, 1709, 1832, 1833, 3750, 3780: // collations, foreign keys in the way, settings of the server
		return fault.Permanent(err, "")
	}

	switch mysql.State(err)[:2] {
	case "01", "22", "23": // warnings of the strict mode, data, constraints
		return fault.Permanent(fmt.Errorf("%w: %w", db.ErrValue, err), changeColumn)
	case "08":
		return fault.Connection(err)
	case "0A", "21", "28", "3D", "42", "44", "45":
		return fault.Permanent(err, "")
	}

	return &fault.Error{Class: fault.ClassRetryable, Err: err}
}
