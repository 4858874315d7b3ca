package mysqlcdc

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	dial "github.com/mqbridge/mqb/internal/dial/mysql"
	"github.com/mqbridge/mqb/internal/dial/sqlrows"
	"github.com/mqbridge/mqb/internal/lists"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/message"
)

const (
	// pageRows is how many rows one query returns.
	pageRows = 10_000
	// tableLockTimeout bounds the wait for transactions that have changed the tables. Later ones
	// wait as well.
	tableLockTimeout = 5 * time.Second
)

// copiedTable is a table whose existing rows are read.
type copiedTable struct {
	schema, table string
	name          string // quoted, with its schema
	columns       []presentColumn
	key           []int // in columns
}

// copiedTables lists the tables in a stable order.
func (s *server) copiedTables(ctx context.Context) (tables []copiedTable, err error) {
	var t copiedTable
	rows := sqlrows.Query(ctx, s.db, "SELECT table_schema, table_name FROM information_schema.tables WHERE table_type = 'BASE TABLE'")
	err = rows.Each([]any{&t.schema, &t.table}, func() {
		if s.has([]byte(t.schema), []byte(t.table)) {
			t.name = quoteName(t.schema) + "." + quoteName(t.table)
			tables = append(tables, t)
		}
	})
	if err != nil {
		return nil, s.wrapError("list the tables", err)
	}

	for i := range tables {
		if err := s.describeCopied(ctx, &tables[i]); err != nil {
			return nil, err
		}
	}

	slices.SortFunc(tables, func(a, b copiedTable) int { return strings.Compare(a.name, b.name) })
	return tables, nil
}

func (s *server) describeCopied(ctx context.Context, t *copiedTable) (err error) {
	if t.columns, err = s.describeColumns(ctx, t.schema, t.table); err != nil {
		return err
	}

	refuse := func(why string) error {
		return connectors.Permanent(s.describe("copy the tables", errors.New(t.name+" "+why)), "change its primary key, or set consume: capture_new")
	}
	for i, column := range t.columns {
		if !column.isKey {
			continue
		}

		t.key = append(t.key, i)
		switch column.Type {
		case gomysql.MYSQL_TYPE_FLOAT, gomysql.MYSQL_TYPE_DOUBLE, gomysql.MYSQL_TYPE_BIT, gomysql.MYSQL_TYPE_ENUM, gomysql.MYSQL_TYPE_SET, gomysql.MYSQL_TYPE_GEOMETRY:
			return refuse("has the column " + column.Name + " in its primary key, whose type has no reliable order")
		}
	}

	if len(t.key) == 0 {
		return refuse("has no primary key, so the copy could not resume")
	}

	return nil
}

func quoteName(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }

func (t copiedTable) nameAndKey() changes.Table {
	return changes.Table{Name: t.name, Key: lists.Map(t.key, func(column int) string { return t.columns[column].Name })}
}

// keyNames returns the quoted columns of the key.
func (t *copiedTable) keyNames() string {
	return strings.Join(lists.Map(t.nameAndKey().Key, quoteName), ", ")
}

// pageQuery reads the rows after a key, or the first ones. The values have the form that they
// have in the binary log.
func (t *copiedTable) pageQuery(after changes.RowKey) string {
	selected := make([]string, len(t.columns))
	for i, column := range t.columns {
		name := quoteName(column.Name)
		switch column.Type {
		case gomysql.MYSQL_TYPE_BIT, gomysql.MYSQL_TYPE_YEAR:
			name += " + 0"
		case gomysql.MYSQL_TYPE_FLOAT:
			name += " + 0e0" // otherwise the server rounds it
		case gomysql.MYSQL_TYPE_DATE, gomysql.MYSQL_TYPE_DATETIME2, gomysql.MYSQL_TYPE_TIMESTAMP2, gomysql.MYSQL_TYPE_TIME2, gomysql.MYSQL_TYPE_JSON:
			name = "CAST(" + name + " AS CHAR)"
		}

		selected[i] = name
	}

	where := "TRUE"
	if after != nil {
		// The first condition lets the server use the index.
		where = quoteName(t.columns[t.key[0]].Name) + " >= " + t.literal(t.key[0], after) + " AND (" + t.keyNames() + ") > (" + t.literals(after) + ")"
	}

	return fmt.Sprintf("SELECT %s FROM %s WHERE %s ORDER BY %s LIMIT %d", strings.Join(selected, ", "), t.name, where, t.keyNames(), pageRows)
}

func (t *copiedTable) literals(key changes.RowKey) string {
	literals := lists.Map(t.key, func(column int) string { return t.literal(column, key) })
	return strings.Join(literals, ", ")
}

// literal returns a value of a key, which is JSON, as an expression that compares like the column.
func (t *copiedTable) literal(i int, key changes.RowKey) string {
	column := &t.columns[i]
	value := key[column.Name]
	var text string
	if json.Unmarshal([]byte(value), &text) != nil {
		return value // a number
	}

	switch column.Type {
	case gomysql.MYSQL_TYPE_NEWDECIMAL:
		return text
	case gomysql.MYSQL_TYPE_DATE:
		return "CAST('" + text + "' AS DATE)"
	case gomysql.MYSQL_TYPE_DATETIME2, gomysql.MYSQL_TYPE_TIMESTAMP2:
		return "CAST('" + text + "' AS DATETIME(6))"
	case gomysql.MYSQL_TYPE_TIME2:
		return "CAST('" + text + "' AS TIME(6))"
	}

	if column.Charset == "binary" {
		data, _ := base64.StdEncoding.DecodeString(text)
		return fmt.Sprintf("x'%x'", data)
	}

	return fmt.Sprintf("CONVERT(CONVERT(x'%x' USING utf8mb4) USING %s) COLLATE %s", text, column.Charset, column.collation)
}

// copier reads the rows of the first copy, in one transaction.
type copier struct {
	life    wait.Lifetime // of its queries
	conn    *sql.Conn
	tables  []copiedTable // that were not finished when it began
	batches changes.Copy

	page    *sql.Rows // the latest one
	key     []byte    // scratch
	table   *table
	values  []any
	targets []any
}

// openCopier begins a transaction and adds its view to the position.
func (r *reader) openCopier(ctx context.Context) error {
	tables, err := r.copiedTables(ctx)
	if err != nil {
		return err
	}

	conn, err := r.db.Conn(ctx)
	if err != nil {
		return r.wrapError("connect", err)
	}

	r.copier = &copier{conn: conn, life: wait.LifetimeWithin(r.life)}
	seen := r.next.history
	if r.config.Consume == "snapshot" {
		err = beginSnapshot(ctx, conn)
	} else {
		seen, err = r.beginKnownSnapshot(ctx, conn, tables)
	}

	if err != nil {
		return r.wrapError("copy the tables", err)
	}

	if len(r.next.backfill.Views) == 0 {
		r.next.history = seen.clone() // the copied rows include all earlier changes
	}

	r.next.backfill = r.next.backfill.Resume(seen.String(), "")
	r.copier.tables = slices.DeleteFunc(tables, func(t copiedTable) bool { return t.name < r.next.backfill.Table })
	start := r.next.history.clone() // the reader adds to its own while batches are in flight
	r.copier.batches = changes.Copy{
		Pages: r.copier, PageRows: pageRows, Pool: r.pool, Adder: r.adder, WrapError: r.wrapError,
		State: r.next.backfill, Number: r.next.number,
		Tables: lists.Map(r.copier.tables, copiedTable.nameAndKey),
		At: func(state *changes.Backfill, number int64) message.Position {
			return r.encodePosition(position{history: start, number: number, backfill: state})
		},
	}

	return nil
}

func beginSnapshot(ctx context.Context, conn *sql.Conn) error {
	if _, err := conn.ExecContext(ctx, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ"); err != nil {
		return err
	}

	_, err := conn.ExecContext(ctx, "START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY")
	return err
}

// beginKnownSnapshot begins a transaction, and returns the transactions that are visible to it. For a
// moment, it locks the tables against changes. Then no transaction that has changed them is about to
// commit.
func (r *reader) beginKnownSnapshot(ctx context.Context, conn *sql.Conn, tables []copiedTable) (seen history, err error) {
	locker, err := r.db.Conn(ctx)
	if err != nil {
		return seen, err
	}
	defer locker.Close()

	locks := lists.Map(tables, func(table copiedTable) string { return table.name + " READ" })
	if len(locks) > 0 {
		if _, err := locker.ExecContext(ctx, fmt.Sprintf("SET SESSION lock_wait_timeout = %d", tableLockTimeout/time.Second)); err != nil {
			return seen, err
		}

		if _, err := locker.ExecContext(ctx, "LOCK TABLES "+strings.Join(locks, ", ")); err != nil {
			if dial.Code(err) == dial.CodeLockTimeout {
				err = fmt.Errorf("a transaction that has changed them is open for more than %v: %w", tableLockTimeout, err)
			}

			return seen, err
		}

		defer func() {
			if _, unlockErr := locker.ExecContext(context.WithoutCancel(ctx), "UNLOCK TABLES"); unlockErr != nil {
				err = errors.Join(err, unlockErr)
			}
		}()
	}

	if err := beginSnapshot(ctx, conn); err != nil {
		return seen, err
	}

	return r.present(ctx)
}

func (r *reader) closeCopier() {
	if r.copier == nil {
		return
	}

	r.copier.life.End() // otherwise the driver reads the rest of the page
	if r.copier.page != nil {
		_ = r.copier.page.Close()
	}

	// The pool must not use the transaction again.
	_ = r.copier.conn.Raw(func(any) error { return driver.ErrBadConn })
	_ = r.copier.conn.Close()
	r.copier = nil
}

// copyRows returns the next rows, or nil after the last one.
func (r *reader) copyRows(ctx context.Context) (*message.Batch, error) {
	if r.copier == nil {
		if err := r.openCopier(ctx); err != nil {
			r.closeCopier()
			return nil, err
		}
	}

	c := r.copier
	defer func() {
		if ctx.Err() != nil {
			r.closeCopier() // the next call begins another one
		}
	}()
	defer context.AfterFunc(ctx, c.life.End)()
	batch, err := c.batches.Read(ctx)
	r.next.backfill, r.next.number = c.batches.State, c.batches.Number
	if c.batches.State.Done {
		r.closeCopier()
	}

	return batch, err
}

func (c *copier) OpenPage(table int, after changes.RowKey) (err error) {
	if err := c.describe(&c.tables[table]); err != nil {
		return err
	}

	c.page, err = c.conn.QueryContext(c.life, c.tables[table].pageQuery(after))
	return err
}

func (c *copier) NextRow() (bool, error) {
	if !c.page.Next() {
		return false, c.page.Err()
	}

	return true, c.page.Scan(c.targets...)
}

func (c *copier) ClosePage() error { return errors.Join(c.page.Err(), c.page.Close()) }

func (c *copier) AppendRow(dst []byte) []byte { return c.table.appendRow(dst, c.values, nil) }

func (c *copier) AddKey(to *changes.RowPositions) {
	for _, i := range c.table.key {
		c.key = c.table.encoder.AppendValue(c.key[:0], i, c.values[i])
		to.AddValue(c.key)
	}
}

func (c *copier) Change() changes.Change {
	c.key = c.table.appendKey(c.key[:0], c.values)
	return changes.Change{Schema: c.table.schema, Table: c.table.name, Key: c.key}
}

// describe prepares the encoding of a page. The server converts texts to UTF-8.
func (c *copier) describe(copied *copiedTable) (err error) {
	c.table = &table{schema: []byte(copied.schema), name: []byte(copied.table), key: copied.key}
	c.values, c.targets = make([]any, len(copied.columns)), make([]any, len(copied.columns))
	columns := make([]dial.Column, len(copied.columns))
	for i, column := range copied.columns {
		c.targets[i] = &c.values[i]
		columns[i] = column.Column
		if column.Charset != "binary" {
			columns[i].Charset = ""
		}
	}

	c.table.encoder, err = dial.NewRowEncoder(columns)
	return err
}

// skipCopied decides what the next transaction means for the rows that were copied.
func (r *reader) skipCopied() error {
	state := r.next.backfill
	if state == nil {
		return nil
	}

	if r.views == nil {
		for _, view := range state.Views {
			seen, err := parseHistory(view.Snapshot, r.isMariaDB)
			if err != nil {
				return err
			}

			r.views = append(r.views, seen)
		}
	}

	last := r.views[len(r.views)-1]
	if r.next.history.contains(last) {
		r.next.backfill = nil
		return nil
	}

	r.transaction.isPartlyCopied = last.has(r.transaction.gtid)
	return nil
}

// remaining returns what is new in a change, or "" if the copied rows have all of it.
func (r *reader) remaining(ctx context.Context, row, before []any) (operation string, err error) {
	operation = r.pending.operation
	if !r.transaction.isPartlyCopied {
		return operation, nil
	}

	hasNew, err := r.isSeen(ctx, row)
	hasOld := hasNew
	if err == nil && before != nil {
		hasOld, err = r.isSeen(ctx, before)
	}

	return changes.Remaining(operation, hasOld, hasNew), err
}

// isSeen reports whether the view that covers a row sees the current transaction.
func (r *reader) isSeen(ctx context.Context, row []any) (bool, error) {
	table := r.pending.table
	name := quoteName(string(table.schema)) + "." + quoteName(string(table.name))
	if r.copied == nil {
		var err error
		if r.copied, err = r.copiedTables(ctx); err != nil {
			return false, err
		}
	}

	i := slices.IndexFunc(r.copied, func(t copiedTable) bool { return t.name == name })
	if i < 0 || len(r.copied[i].key) != len(table.key) {
		return false, r.gap(fmt.Errorf("%s was altered or dropped while its first copy was interrupted: %w", name, connectors.ErrGap))
	}

	key := changes.RowKey{}
	for n, column := range table.key {
		key[r.copied[i].columns[r.copied[i].key[n]].Name] = string(table.encoder.AppendValue(nil, column, row[column]))
	}

	view, err := r.next.backfill.Covering(func(view *changes.View) (bool, error) { return r.isAfter(ctx, &r.copied[i], key, view) })
	if err != nil {
		return false, err
	}

	at := slices.IndexFunc(r.next.backfill.Views, func(v changes.View) bool { return v.Snapshot == view.Snapshot })
	return r.views[at].has(r.transaction.gtid), nil
}

// isAfter reports whether a row comes after the beginning of a view. Only the server knows the
// order of texts.
func (r *reader) isAfter(ctx context.Context, t *copiedTable, key changes.RowKey, view *changes.View) (isAfter bool, err error) {
	if t.name != view.Table {
		return t.name > view.Table, nil
	}

	if len(t.key) == 1 {
		name := t.columns[t.key[0]].Name
		number, err := strconv.ParseInt(key[name], 10, 64)
		start, err2 := strconv.ParseInt(view.Key[name], 10, 64)
		if err == nil && err2 == nil {
			return number > start, nil
		}
	}

	err = r.db.QueryRowContext(ctx, "SELECT ("+t.literals(key)+") > ("+t.literals(view.Key)+")").Scan(&isAfter)
	return isAfter, r.wrapError("compare a change with the copied rows", err)
}
