package source

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// pageRows is how many rows one query returns. An open query of SQLite blocks writers, and
// one of MySQL can only be ended by reading the rest.
const pageRows = 1024

// sqlTable is a cursorTable of MySQL, MariaDB or SQLite.
type sqlTable struct {
	cfg     *config.Endpoint
	dialect dialect.Dialect
	db      *sql.DB
	name    dialect.TableName
	from    string
	keys    keyRange

	// The describe method of the dialect sets these.
	sqlRows
	place         []sqlPlaceColumn // the cursor column, then a key that tells rows with equal values apart
	extras        []string         // expressions that a query selects after those of the place
	isInteger     bool             // the cursor column
	isNullable    bool             // the cursor column
	mayBeEqual    bool             // see hasEqualRows
	hiddenColumns []string         // warnings

	signature []string // of the table's columns, see signatureOf

	ctx       context.Context // of interrupt
	cancel    context.CancelFunc
	conn      *sql.Conn // of the query
	statement *sql.Stmt
	rows      *sql.Rows
	values    []any // the columns, the place and the extras
	targets   []any // point to values
}

// sqlPlaceColumn is a column by which the rows are sorted.
type sqlPlaceColumn struct {
	operand  string // for ORDER BY and conditions
	selected string // gives the value for a place
	// isBinary and isOrdinal say what the bytes of selected are, if they aren't the value's text.
	isBinary, isOrdinal bool
	// marksNumbers means that the column can hold both the text "5" and the number 5.
	marksNumbers bool
	// bind returns SQL, and perhaps its argument, for a text of a place. It compares with operand as the
	// row's own value does. NULL gives "".
	bind func(text string) (sql string, args []any, err error)
}

func openSQLTable(ctx context.Context, cfg *config.Endpoint, spec *route.Spec, connect func() (*sql.DB, error)) (cursorTable, error) {
	db, err := connect()
	if err != nil {
		return nil, err
	}

	t := &sqlTable{cfg: cfg, dialect: cfg.Dialect(), db: db, name: cfg.TableName()}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.from = cfg.QuotedTable()
	if cfg.SelectQuery != "" {
		t.from = cfg.Subquery()
	}

	if t.dialect == dialect.SQLite {
		err = t.describeSQLite(ctx, keepsSQLiteTimes(cfg, spec))
		t.marksStrayBytes = spec.HasOnlyTypedOutputs()
	} else {
		err = t.describeMySQL(ctx)
	}

	if err != nil {
		t.close()
		return nil, err
	}

	t.values, t.targets = sqlrows.ScanTargets(len(t.table.Columns) + len(t.place) + len(t.extras))
	return t, nil
}

func (t *sqlTable) column(name string) string { return "t." + t.dialect.QuoteNames(name) }

// placeNames returns the cursor column and the columns of the key, unless the former is the key.
func (t *sqlTable) placeNames(key []string) []string {
	if len(key) == 1 && strings.EqualFold(key[0], t.cfg.CursorColumn) {
		return []string{t.cfg.CursorColumn}
	}

	return append([]string{t.cfg.CursorColumn}, key...)
}

// describeResult returns the types of the table's columns, and those of some named ones, which may be hidden.
// It also checks the query and the names.
func (t *sqlTable) describeResult(ctx context.Context, names []string) (columns, named []*sql.ColumnType, err error) {
	defer t.endQuery()
	if err := t.startQuery(ctx, "SELECT t.*, "+strings.Join(lists.Map(names, t.column), ", ")+" FROM "+t.from+" t LIMIT 0", nil); err != nil {
		return nil, nil, err
	}

	types, err := t.rows.ColumnTypes()
	if err != nil {
		return nil, nil, err
	}

	columns, named = types[:len(types)-len(names)], types[len(types)-len(names):]
	t.signature = lists.Map(columns, signatureOf)
	return columns, named, nil
}

// signatureOf changes if a column is altered so that its values have another meaning.
func signatureOf(column *sql.ColumnType) string {
	return column.Name() + " " + column.DatabaseTypeName()
}

// startQuery prepares the query, since only then does MySQL send all digits of a float.
func (t *sqlTable) startQuery(ctx context.Context, query string, args []any) (err error) {
	t.endQuery()
	if t.conn, err = t.db.Conn(ctx); err != nil {
		return err
	}

	if t.statement, err = t.conn.PrepareContext(ctx, query); err == nil {
		t.rows, err = t.statement.QueryContext(ctx, args...)
	}

	if err != nil {
		t.endQuery()
	}

	return err
}

func (t *sqlTable) endQuery() {
	if t.rows != nil {
		_ = t.rows.Close()
	}

	if t.statement != nil {
		_ = t.statement.Close()
	}

	if t.conn != nil {
		_ = t.conn.Close()
	}

	t.rows, t.statement, t.conn = nil, nil, nil
}

func (t *sqlTable) identity() string { return "" }

func (t *sqlTable) rowsTable() *message.Table { return t.table }

func (t *sqlTable) warnings() []string { return t.hiddenColumns }

// Marks begin the texts of a place that aren't the value itself.
const (
	binaryMark  = "mqb:0x"   // the bytes follow in hex
	textMark    = "mqb:tx"   // the same for a text that a place can't hold, or that looks like something else
	ordinalMark = "mqb:#"    // the number of an enum or a set follows
	nullMark    = "mqb:null" // in a key of SQLite
)

// cutHex returns the bytes after a mark.
func cutHex(text, mark string) (value []byte, ok bool) {
	digits, ok := strings.CutPrefix(text, mark)
	if !ok {
		return nil, false
	}

	value, err := hex.AppendDecode([]byte{}, []byte(digits))
	return value, err == nil
}

// appendText appends the text of a selected value for a place.
func (c *sqlPlaceColumn) appendText(dst []byte, value any) []byte {
	start := len(dst)
	switch value := value.(type) {
	case nil:
		return append(dst, nullMark...)
	case int64:
		return strconv.AppendInt(dst, value, 10)
	case float32:
		return strconv.AppendFloat(dst, float64(value), 'g', -1, 32)
	case float64:
		return strconv.AppendFloat(dst, value, 'g', -1, 64)
	case string:
		dst = append(dst, value...)
	case []byte:
		if c.isBinary {
			return fmt.Appendf(append(dst, binaryMark...), "%X", value)
		}

		dst = append(dst, value...)
	}

	text := dst[start:]
	if c.isOrdinal {
		return slices.Insert(dst, start, []byte(ordinalMark)...)
	}

	if bytes.IndexByte(text, 0) >= 0 || !utf8.Valid(text) || bytes.HasPrefix(text, []byte("mqb:")) || c.marksNumbers && sqliteNumber(string(text)) != nil {
		return hex.AppendEncode(append(dst[:start:start], textMark...), text)
	}

	return dst
}

// sqlCondition collects the arguments of a condition, and the first error.
type sqlCondition struct {
	args []any
	err  error
}

// compare returns a condition that compares a column with a text of a place as ORDER BY does.
func (c *sqlCondition) compare(column *sqlPlaceColumn, operator, text string) string {
	value, args, err := column.bind(text)
	c.args, c.err = append(c.args, args...), errors.Join(c.err, err)
	switch {
	case value != "":
		return column.operand + " " + operator + " " + value
	case operator == ">": // NULL is the lowest value
		return column.operand + " IS NOT NULL"
	}

	return "1 = 1"
}

// afterRow returns a condition for the rows of the range after a place.
func (t *sqlTable) afterRow(after rowPlace, condition *sqlCondition) string {
	if after == nil {
		return t.place[0].operand + " IS NOT NULL" + t.inRange(condition)
	}

	if len(after) != len(t.place) {
		after = after[:1]
	}

	return afterCondition(len(after), func(i int, operator string) string { return condition.compare(&t.place[i], operator, after[i]) }) + t.inRange(condition)
}

// findValue returns the cursor column of the first row that the rest of a query selects.
func (t *sqlTable) findValue(ctx context.Context, rest string, condition sqlCondition) (text string, found bool, err error) {
	if condition.err != nil {
		return "", false, condition.err
	}

	defer t.endQuery()
	if err := t.startQuery(ctx, "SELECT "+t.place[0].selected+" FROM "+t.from+" t WHERE "+rest, condition.args); err != nil {
		return "", false, err
	}

	if !t.rows.Next() {
		return "", false, t.rows.Err()
	}

	var value any
	if err := t.rows.Scan(&value); err != nil {
		return "", false, err
	}

	return string(t.place[0].appendText(nil, value)), true, nil
}

func (t *sqlTable) lastValue(ctx context.Context, after rowPlace) (value string, found bool, err error) {
	var condition sqlCondition
	where := t.afterRow(after, &condition)
	return t.findValue(ctx, where+" ORDER BY "+t.place[0].operand+" DESC LIMIT 1", condition)
}

func (t *sqlTable) hasNullCursor(ctx context.Context) (found bool, err error) {
	if t.isNullable {
		_, found, err = t.findValue(ctx, t.column(t.cfg.CursorColumn)+" IS NULL LIMIT 1", sqlCondition{})
	}

	return found, err
}

func (t *sqlTable) hasEqualRows(ctx context.Context, place rowPlace) (found bool, err error) {
	if t.mayBeEqual {
		var condition sqlCondition
		where := condition.compare(&t.place[0], "=", place[0])
		_, found, err = t.findValue(ctx, where+" LIMIT 1 OFFSET 1", condition)
	}

	return found, err
}

func (t *sqlTable) query(ctx context.Context, after rowPlace, until string, limit int) error {
	var condition sqlCondition
	where := t.afterRow(after, &condition) + " AND " + condition.compare(&t.place[0], "<=", until)
	if condition.err != nil {
		return condition.err
	}

	selected := append(lists.Map(t.place, func(column sqlPlaceColumn) string { return column.selected }), t.extras...)
	order := lists.Map(t.place, func(column sqlPlaceColumn) string { return column.operand })
	query := fmt.Sprintf("SELECT t.*, %s FROM %s t WHERE %s ORDER BY %s LIMIT %d", strings.Join(selected, ", "), t.from, where, strings.Join(order, ", "), limit)
	defer context.AfterFunc(ctx, t.interrupt)() // it may wait for a connection
	if err := t.startQuery(t.ctx, query, condition.args); err != nil {
		return err
	}

	types, err := t.rows.ColumnTypes()
	if err == nil && !slices.Equal(lists.Map(types[:len(types)-len(selected)], signatureOf), t.signature) {
		t.endQuery()
		return errInputAltered
	}

	return err
}

func (t *sqlTable) next() (bool, error) {
	if !t.rows.Next() {
		defer t.endQuery()
		return false, t.rows.Err()
	}

	return true, t.rows.Scan(t.targets...)
}

func (t *sqlTable) interrupt() { t.cancel() }

func (t *sqlTable) pause() (ended bool) {
	t.endQuery()
	return true
}

func (t *sqlTable) appendRow(dst []byte) ([]byte, error) { return t.appendValues(dst, t.values) }

func (t *sqlTable) describeRow(batch *message.Batch) {
	if batch.Len() == 1 {
		batch.DescribeAll(t.table)
	}

	batch.Describe(t.rowTable(), message.OpRead)
}

func (t *sqlTable) appendPlace(dst []byte) (place []byte, number int64, isNumber bool) {
	start := len(dst)
	for i := range t.place {
		dst = append(t.place[i].appendText(dst, t.values[len(t.table.Columns)+i]), 0)
	}

	number, isNumber = parseCursor(dst[start:start+slices.Index(dst[start:], 0)], t.isInteger)
	return dst, number, isNumber
}

func (t *sqlTable) hasIntegerCursor() bool { return t.isInteger }

func (t *sqlTable) close() {
	t.cancel()
	t.endQuery()
	_ = t.db.Close()
}
