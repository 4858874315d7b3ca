package sqlx

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/dial/mysql"
	"github.com/mqbridge/mqb/internal/dial/sqlrows"
	"github.com/mqbridge/mqb/internal/jsontext"
	"github.com/mqbridge/mqb/internal/wait"
)

const (
	// pageRows is how many rows one query returns. An open query of SQLite blocks writers, and
	// one of MySQL can only be ended by reading the rest.
	pageRows = 1024
	// writerPoll exceeds the time for which MySQL caches its list of transactions.
	writerPoll = 120 * time.Millisecond
)

// sqlTable is a cursorTable of MySQL, MariaDB or SQLite.
type sqlTable struct {
	cfg     *Config
	dialect dialect
	db      *sql.DB
	from    string
	key     []string // columns that tell rows with equal values apart
	columns []sqlColumn
	names   []string // of columns

	ctx       context.Context // of interrupt
	cancel    context.CancelFunc
	rows      *sql.Rows
	values    []any
	targets   []any // point to values
	isInteger bool  // the cursor column
}

type sqlColumn struct {
	name     string // as JSON, with a comma before and a colon after it
	isBinary bool
	isNumber bool // though it may come as text
	isDate   bool
}

func openSQLTable(ctx context.Context, cfg *Config, server interface{ Pool() (*sql.DB, error) }) (cursorTable, error) {
	db, err := server.Pool()
	if err != nil {
		return nil, err
	}

	t := &sqlTable{cfg: cfg, dialect: cfg.dialect(), db: db}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.from = t.dialect.quoteTable(cfg.table)
	if err := t.describe(ctx); err != nil {
		t.close()
		return nil, err
	}

	return t, nil
}

func (t *sqlTable) quote(name string) string { return t.dialect.quoteNames(name) }

// describe finds the primary key and the types of the columns.
func (t *sqlTable) describe(ctx context.Context) error {
	keyQuery, args := `SELECT name FROM pragma_table_info(?) WHERE pk > 0 ORDER BY pk`, []any{t.cfg.table.table}
	if t.dialect == dialectMySQL {
		keyQuery = `SELECT column_name FROM information_schema.key_column_usage WHERE constraint_name = 'PRIMARY' AND table_name = ? AND table_schema = coalesce(nullif(?, ''), database()) ORDER BY ordinal_position`
		args = append(args, t.cfg.table.schema)
	}

	var keyColumn string
	if err := sqlrows.Query(ctx, t.db, keyQuery, args...).Each([]any{&keyColumn}, func() { t.key = append(t.key, keyColumn) }); err != nil {
		return err
	}

	switch {
	case t.cfg.SelectQuery != "":
		t.from, t.key = "("+strings.TrimRight(t.cfg.SelectQuery, "; \n")+")", nil
	case len(t.key) == 1 && strings.EqualFold(t.key[0], t.cfg.CursorColumn):
		t.key = nil
	case len(t.key) == 0 && t.dialect == dialectSQLite:
		t.key = []string{"rowid"}
	}

	rows, err := t.db.QueryContext(ctx, "SELECT t.*, t."+t.quote(t.cfg.CursorColumn)+" FROM "+t.from+" t LIMIT 0")
	if err != nil {
		if strings.Contains(err.Error(), "no such table") {
			return errNoTable
		}

		return err
	}
	defer rows.Close()

	types, err := rows.ColumnTypes()
	if err != nil {
		return err
	}

	for _, column := range types {
		name := strings.ToUpper(column.DatabaseTypeName())
		t.names = append(t.names, column.Name())
		t.columns = append(t.columns, sqlColumn{
			name:     string(jsontext.AppendString([]byte{','}, []byte(column.Name()))) + ":",
			isBinary: t.dialect == dialectSQLite || strings.Contains(name, "BLOB") || strings.Contains(name, "BINARY") || name == "BIT" || name == "GEOMETRY",
			isNumber: strings.Contains(name, "INT") || name == "YEAR" || name == "FLOAT" || name == "DOUBLE",
			isDate:   name == "DATE",
		})
	}

	cursor := types[len(types)-1]
	t.isInteger = strings.Contains(strings.ToUpper(cursor.DatabaseTypeName()), "INT")
	t.columns, t.names = t.columns[:len(types)-1], t.names[:len(types)-1]
	t.values, t.targets = scanTargets(len(t.columns) + 1 + len(t.key))
	return rows.Err()
}

func (t *sqlTable) identity() string { return "" }

// binaryMark begins the text of a binary value in a place. Its bytes follow in hex.
const binaryMark = "mqb:0x"

// placeText returns a column of a place as the database writes it. The driver would parse
// dates, and the result might not compare equal.
func (t *sqlTable) placeText(name string) string {
	column := "t." + t.quote(name)
	if t.dialect == dialectSQLite { // + removes the type of the column
		return fmt.Sprintf("iif(typeof(%s) = 'blob', '%s' || hex(%[1]s), +%[1]s)", column, binaryMark)
	}

	if i := slices.IndexFunc(t.names, func(other string) bool { return strings.EqualFold(other, name) }); i >= 0 && t.columns[i].isBinary {
		return fmt.Sprintf("concat('%s', hex(CAST(%s AS BINARY)))", binaryMark, column)
	}

	return "CAST(" + column + " AS CHAR)"
}

// afterRow returns a condition for the rows after a place, and its arguments.
func (t *sqlTable) afterRow(after rowPlace) (condition string, args []any) {
	column := "t." + t.quote(t.cfg.CursorColumn)
	if after == nil {
		return column + " IS NOT NULL", nil
	}

	first := t.argument(after[0])
	if len(t.key) == 0 || len(after) != 1+len(t.key) {
		return column + " > ?", []any{first}
	}

	names, places := make([]string, len(t.key)), make([]string, len(t.key))
	args = []any{first, first}
	for i, name := range t.key {
		names[i], places[i] = "t."+t.quote(name), "?"
		args = append(args, t.argument(after[i+1]))
	}

	return fmt.Sprintf("%s >= ? AND (%[1]s > ? OR (%s) > (%s))", column, strings.Join(names, ", "), strings.Join(places, ", ")), args
}

// argument returns the value of a placeText. In SQLite, columns without a type compare
// texts and numbers by their kind.
func (t *sqlTable) argument(text string) any {
	if digits, ok := strings.CutPrefix(text, binaryMark); ok {
		if value, err := hex.DecodeString(digits); err == nil {
			return value
		}
	}

	if number, err := strconv.ParseInt(text, 10, 64); err == nil && t.dialect == dialectSQLite && strconv.FormatInt(number, 10) == text {
		return number
	}

	return text
}

func (t *sqlTable) lastValue(ctx context.Context, after rowPlace) (value string, found bool, err error) {
	condition, args := t.afterRow(after)
	text := t.placeText(t.cfg.CursorColumn)
	err = t.db.QueryRowContext(ctx, "SELECT "+text+" FROM "+t.from+" t WHERE "+condition+" ORDER BY t."+t.quote(t.cfg.CursorColumn)+" DESC LIMIT 1", args...).Scan(&value)
	if errors.Is(err, sql.ErrNoRows) {
		return "", false, nil
	}

	return value, err == nil, err
}

// awaitWriters has nothing to do in SQLite, which has one writer at a time. MySQL shows its
// transactions, but not their tables.
func (t *sqlTable) awaitWriters(ctx context.Context) error {
	if t.dialect == dialectSQLite {
		return nil
	}

	// The server updates its list only after nobody has read it for 0.1 s, so other readers can keep
	// it stale. A list is new enough if it has a transaction that begins now. The connection is
	// discarded afterwards, so that its id names only this transaction.
	conn, err := t.db.Conn(ctx)
	if err != nil {
		return err
	}

	defer func() { _ = conn.Raw(func(any) error { return driver.ErrBadConn }) }()
	if _, err := conn.ExecContext(ctx, "START TRANSACTION WITH CONSISTENT SNAPSHOT"); err != nil {
		return err
	}

	var writers []string
	for try, isKnown := 0, false; !isKnown || len(writers) > 0; try++ {
		if !isKnown && try == staleTries {
			return errStaleWriters
		}

		// Longer and random pauses give the server time for an update.
		if err := wait.Sleep(ctx, writerPoll+time.Duration(min(try, staleTries))*rand.N(writerPoll)); err != nil { // #nosec G404 -- not a secret
			return err
		}

		present, isNew, err := listWriters(ctx, conn)
		if err != nil {
			return err
		}

		if isNew && !isKnown {
			writers, isKnown = slices.Clone(present), true
		}

		writers = slices.DeleteFunc(writers, func(writer string) bool { return !slices.Contains(present, writer) })
	}

	return nil
}

const staleTries = 30

var errStaleWriters = errors.New("the server doesn't update information_schema.innodb_trx (let other programs read it less often)")

// listWriters returns the transactions of MySQL that may write. hasOwn means that the list also has
// the one of this connection.
func listWriters(ctx context.Context, conn *sql.Conn) (writers []string, hasOwn bool, err error) {
	var id string
	var isOwn bool
	rows := sqlrows.Query(ctx, conn, `SELECT trx_id, trx_mysql_thread_id = connection_id() FROM information_schema.innodb_trx WHERE NOT trx_autocommit_non_locking
		AND (trx_mysql_thread_id = connection_id() OR NOT trx_is_read_only AND (trx_rows_modified > 0 OR trx_query NOT LIKE 'SELECT trx_id,%'))`)
	err = rows.Each([]any{&id, &isOwn}, func() {
		if isOwn {
			hasOwn = true
		} else {
			writers = append(writers, id)
		}
	})
	if mysql.Code(err) == codeNoProcessPrivilege {
		err = connectors.Permanent(fmt.Errorf("see which transactions are writing: %w", err), "GRANT PROCESS ON *.* to the user")
	}

	return writers, hasOwn, err
}

const codeNoProcessPrivilege = 1227

func (t *sqlTable) query(_ context.Context, after rowPlace, until string, limit int) (err error) {
	condition, args := t.afterRow(after)
	column := "t." + t.quote(t.cfg.CursorColumn)
	order, texts := column, t.placeText(t.cfg.CursorColumn)
	for _, name := range t.key {
		order += ", t." + t.quote(name)
		texts += ", " + t.placeText(name)
	}

	t.rows, err = t.db.QueryContext(t.ctx, fmt.Sprintf("SELECT t.*, %s FROM %s t WHERE %s AND %s <= ? ORDER BY %s LIMIT %d", texts, t.from, condition, column, order, limit), append(args, t.argument(until))...)
	if err != nil {
		return err
	}

	names, err := t.rows.Columns()
	if err == nil && !slices.Equal(names[:len(names)-1-len(t.key)], t.names) {
		err = errors.Join(errors.New("the table was altered (the next run reads its new columns)"), t.rows.Close())
	}

	return err
}

func (t *sqlTable) next() (bool, error) {
	if !t.rows.Next() {
		return false, errors.Join(t.rows.Err(), t.rows.Close())
	}

	return true, t.rows.Scan(t.targets...)
}

func (t *sqlTable) interrupt() { t.cancel() }

func (t *sqlTable) pause() (ended bool) {
	_ = t.rows.Close()
	return true
}

func (t *sqlTable) appendRow(dst []byte) []byte {
	start := len(dst)
	for i := range t.columns {
		dst = append(dst, t.columns[i].name...)
		dst = t.appendValue(dst, t.values[i], &t.columns[i])
	}

	dst[start] = '{'
	return append(dst, '}')
}

func (t *sqlTable) appendValue(dst []byte, value any, column *sqlColumn) []byte {
	switch value := value.(type) {
	case nil:
		return append(dst, "null"...)
	case int64:
		return strconv.AppendInt(dst, value, 10)
	case uint64:
		return strconv.AppendUint(dst, value, 10)
	case float32:
		return strconv.AppendFloat(dst, float64(value), 'g', -1, 32)
	case float64:
		if math.IsInf(value, 0) {
			return jsontext.AppendString(dst, strconv.AppendFloat(nil, value, 'g', -1, 64))
		}

		return strconv.AppendFloat(dst, value, 'g', -1, 64)
	case bool:
		return strconv.AppendBool(dst, value)
	case time.Time:
		layout := "2006-01-02 15:04:05.999999999"
		if column.isDate {
			layout = time.DateOnly
		} else if t.cfg.Timestamps == "rfc3339" {
			layout = time.RFC3339Nano
		}

		return jsontext.AppendString(dst, []byte(value.Format(layout)))
	case []byte:
		switch {
		case column.isBinary:
			return append(hex.AppendEncode(append(dst, '"'), value), '"')
		case column.isNumber:
			return append(dst, value...)
		}

		return jsontext.AppendString(dst, value)
	}

	return jsontext.AppendString(dst, fmt.Append(nil, value))
}

func (t *sqlTable) appendPlace(dst []byte) (place []byte, number int64, isNumber bool) {
	start := len(dst)
	for _, value := range t.values[len(t.columns):] {
		if text, ok := value.([]byte); ok {
			dst = append(append(dst, text...), 0)
		} else {
			dst = append(fmt.Append(dst, value), 0)
		}
	}

	number, isNumber = parseCursor(dst[start:start+slices.Index(dst[start:], 0)], t.isInteger)
	return dst, number, isNumber
}

func (t *sqlTable) hasIntegerCursor() bool { return t.isInteger }

func (t *sqlTable) close() {
	t.cancel()
	_ = t.db.Close()
}
