package postgrescdc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	dial "github.com/mqbridge/mqb/internal/dial/postgres"
	"github.com/mqbridge/mqb/internal/lists"
	"github.com/mqbridge/mqb/message"
)

// sees reports whether a transaction had been committed when a view began. The snapshot is that
// of pg_current_snapshot. The log has only the lower 32 bits of the transaction id.
func sees(view *changes.View, transaction uint32) bool {
	parts := strings.SplitN(view.Snapshot, ":", 3)
	oldest, _ := strconv.ParseInt(parts[0], 10, 64)
	next, _ := strconv.ParseInt(parts[1], 10, 64)
	number := next + int64(int32(transaction-uint32(next)))
	return number < oldest || number < next && !slices.Contains(strings.Split(parts[2], ","), strconv.FormatInt(number, 10))
}

// copiedTable is a table of the publication.
type copiedTable struct {
	name          string // quoted, with its schema
	schema, table string
	columns       []string
	key           []string // in the order of its index
	hasNumericKey bool     // a single integer
	filter        string   // of the publication
	partitioned   bool
}

// copiedTables lists the tables of the publication in a stable order.
func (s *source) copiedTables(ctx context.Context, conn *pgx.Conn) ([]copiedTable, error) {
	rows, err := conn.Query(ctx, `SELECT format('%I.%I', t.schemaname, t.tablename), t.schemaname::text, t.tablename::text, coalesce(to_jsonb(t)->>'rowfilter', 'true'), c.relkind = 'p',
		EXISTS (SELECT FROM pg_index i JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[0]
			WHERE i.indrelid = c.oid AND i.indisprimary AND i.indnkeyatts = 1 AND a.atttypid IN ('int2'::regtype, 'int4'::regtype, 'int8'::regtype)),
		ARRAY(SELECT a.attname::text FROM pg_attribute a WHERE a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped AND a.attgenerated = ''
			AND coalesce(to_jsonb(t)->'attnames' ? a.attname::text, true) ORDER BY a.attnum),
		ARRAY(SELECT a.attname::text FROM pg_index i CROSS JOIN unnest(i.indkey::int2[]) WITH ORDINALITY k(attnum, n) JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = k.attnum
			WHERE i.indrelid = c.oid AND k.n <= i.indnkeyatts AND CASE c.relreplident WHEN 'i' THEN i.indisreplident ELSE i.indisprimary END ORDER BY k.n)
		FROM pg_publication_tables t JOIN pg_class c ON c.oid = format('%I.%I', t.schemaname, t.tablename)::regclass WHERE t.pubname = $1`, s.config.Publication)
	if err != nil {
		return nil, s.wrapError("list the tables", err)
	}

	tables, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (t copiedTable, err error) {
		return t, row.Scan(&t.name, &t.schema, &t.table, &t.filter, &t.partitioned, &t.hasNumericKey, &t.columns, &t.key)
	})
	if err != nil {
		return nil, s.wrapError("list the tables", err)
	}

	for _, table := range tables {
		if len(table.key) == 0 {
			return nil, connectors.Permanent(s.describe("copy the tables", fmt.Errorf("%s has no primary key, so the copy could not resume", table.name)), "add one, or set consume: capture_new")
		}
	}

	slices.SortFunc(tables, func(a, b copiedTable) int { return strings.Compare(a.name, b.name) })
	return tables, nil
}

// pageRows is how many rows one query returns. A limit makes the server use the index of the
// key instead of sorting the table.
const pageRows = 50_000

// pageQuery reads the rows after a key, or the first ones.
func (t *copiedTable) pageQuery(after changes.RowKey) (sql string, args [][]byte) {
	from := t.name
	if !t.partitioned {
		from = "ONLY " + from
	}

	where := "(" + t.filter + ")"
	if after != nil {
		places := make([]string, len(t.key))
		for i, column := range t.key {
			places[i] = "$" + strconv.Itoa(i+1)
			args = append(args, []byte(after[column]))
		}

		where += " AND (" + quoteNames(t.key) + ") > (" + strings.Join(places, ", ") + ")"
	}

	return fmt.Sprintf("SELECT %s FROM %s WHERE %s ORDER BY %s LIMIT %d", quoteNames(t.columns), from, where, quoteNames(t.key), pageRows), args
}

func quoteNames(names []string) string {
	return strings.Join(lists.Map(names, quoteName), ", ")
}

func quoteName(name string) string { return pgx.Identifier{name}.Sanitize() }

// copier reads the rows of the first copy, in one transaction.
type copier struct {
	conn    *pgx.Conn
	tables  []copiedTable   // that were not finished when it began
	life    context.Context // of its queries
	batches changes.Copy

	page     *pgconn.ResultReader // the latest one
	scratch  changeRows
	relation *relation
	key      []int // columns of copiedTable.key
}

// openCopier begins a transaction and adds its view to the position.
func (r *reader) openCopier(ctx context.Context) error {
	conn, err := r.dial.ConnectText(ctx)
	if err != nil {
		return r.wrapError("connect", err)
	}

	r.copier = &copier{conn: conn, life: r.life}
	if _, err := conn.Exec(ctx, "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY"); err != nil {
		return r.wrapError("copy the tables", err)
	}

	// The statement takes the snapshot first, and then looks where the log ends.
	var snapshot, until string
	if err := conn.QueryRow(ctx, `SELECT pg_current_snapshot()::text, CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_insert_lsn() END::text`).
		Scan(&snapshot, &until); err != nil {
		return r.wrapError("copy the tables", err)
	}

	r.next.backfill = r.next.backfill.Resume(snapshot, until)
	tables, err := r.copiedTables(ctx, conn)
	r.copier.tables = slices.DeleteFunc(tables, func(t copiedTable) bool { return t.name < r.next.backfill.Table })
	start := r.next.lsn
	r.copier.batches = changes.Copy{
		Pages: r.copier, PageRows: pageRows, Pool: r.pool, Adder: r.adder, WrapError: r.wrapError,
		State: r.next.backfill, Number: r.next.number,
		Tables: lists.Map(r.copier.tables, func(t copiedTable) changes.Table { return changes.Table{Name: t.name, Key: t.key} }),
		At: func(state *changes.Backfill, number int64) message.Position {
			return position{lsn: start, number: number, backfill: state}.encode()
		},
	}

	return err
}

func (r *reader) closeCopier() {
	if r.copier != nil {
		_ = r.copier.conn.PgConn().Conn().Close() // don't wait for the rest of the page
		_ = r.copier.conn.Close(context.Background())
		r.copier = nil
	}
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
	defer context.AfterFunc(ctx, func() { _ = c.conn.PgConn().Conn().Close() })()
	batch, err := c.batches.Read(ctx)
	r.next.backfill, r.next.number = c.batches.State, c.batches.Number
	if c.batches.State.Done {
		r.closeCopier()
	}

	return batch, err
}

func (c *copier) OpenPage(table int, after changes.RowKey) error {
	sql, args := c.tables[table].pageQuery(after)
	c.page = c.conn.PgConn().ExecParams(c.life, sql, args, nil, nil, nil)
	c.describeRows(&c.tables[table])
	return nil
}

func (c *copier) NextRow() (bool, error) { return c.page.NextRow(), nil }

func (c *copier) ClosePage() error {
	_, err := c.page.Close()
	return err
}

func (c *copier) AppendRow(dst []byte) []byte {
	return c.relation.encoder.AppendRow(dst, c.page.Values())
}

func (c *copier) AddKey(to *changes.RowPositions) {
	for _, i := range c.key {
		to.AddValue(c.page.Values()[i])
	}
}

func (c *copier) Change() changes.Change {
	rows := &c.scratch
	rows.after = rows.after[:0]
	for _, text := range c.page.Values() {
		rows.after = append(rows.after, value{kind: pglogrepl.TupleDataTypeText, text: text})
	}

	rows.key = c.relation.appendKey(rows.key[:0], rows.after)
	return changes.Change{Schema: c.relation.schema, Table: c.relation.table, Key: rows.key}
}

// describeRows prepares the encoding of a page.
func (c *copier) describeRows(table *copiedTable) {
	c.relation = &relation{schema: []byte(table.schema), table: []byte(table.table), names: table.columns}
	columns := make([]dial.Column, len(table.columns))
	for i, field := range c.page.FieldDescriptions() {
		columns[i] = dial.Column{Name: field.Name, Type: field.DataTypeOID}
		if slices.Contains(table.key, field.Name) {
			c.relation.key = append(c.relation.key, i)
		}
	}

	c.key = lists.Map(table.key, func(name string) int { return slices.Index(table.columns, name) })

	c.relation.encoder = dial.NewRowEncoder(columns, rowFormat)
}

// skipCopied decides what a transaction means for the rows that were copied.
func (r *reader) skipCopied(transactionNumber uint32) {
	state := r.next.backfill
	switch {
	case state == nil:
	case r.transaction.lsn >= parseLSN(state.Until):
		r.next.backfill = nil
	case sees(&state.Views[0], transactionNumber): // so do all later ones
		r.transaction.skip = math.MaxInt64
	case sees(&state.Views[len(state.Views)-1], transactionNumber):
		r.transaction.isPartlyCopied = true
	}

	r.transaction.number = transactionNumber
}

// wasCopied reports whether the copied row already has the change in scratch.
func (r *reader) wasCopied(ctx context.Context, relation *relation, operation *string) (bool, error) {
	rows := &r.scratch
	row := rows.after
	if len(row) == 0 {
		row = rows.before
	}

	hasNew, err := r.isSeen(ctx, relation, row)
	hasOld := hasNew
	if err == nil && *operation == "update" && len(rows.before) > 0 {
		hasOld, err = r.isSeen(ctx, relation, rows.before)
	}

	if err != nil {
		return false, err
	}

	remaining := changes.Remaining(*operation, hasOld, hasNew)
	switch {
	case remaining == *operation:
	case remaining == "delete":
		rows.after = rows.after[:0]
	case remaining == "insert":
		rows.before = rows.before[:0]
	}

	*operation = remaining
	return remaining == "", nil
}

// isSeen reports whether the view that covers a row sees the current transaction.
func (r *reader) isSeen(ctx context.Context, relation *relation, row []value) (bool, error) {
	key := changes.RowKey{}
	for _, i := range relation.key {
		key[relation.names[i]] = string(row[i].text)
	}

	table := pgx.Identifier{string(relation.schema), string(relation.table)}
	view, err := r.next.backfill.Covering(func(view *changes.View) (bool, error) { return r.isAfter(ctx, table, key, view) })
	return err == nil && sees(view, r.transaction.number), err
}

// isAfter reports whether a row comes after the beginning of a view. Only the server knows the
// order of all types.
func (r *reader) isAfter(ctx context.Context, table pgx.Identifier, key changes.RowKey, view *changes.View) (isAfter bool, err error) {
	if r.tables == nil {
		conn, err := r.dial.ConnectText(ctx)
		if err != nil {
			return false, r.wrapError("connect", err)
		}

		r.lookups = conn
		if r.tables, err = r.copiedTables(ctx, conn); err != nil {
			return false, err
		}
	}

	i := slices.IndexFunc(r.tables, func(t copiedTable) bool { return t.schema == table[0] && t.table == table[1] })
	if i < 0 {
		return false, r.wrapError("compare a change with the copied rows", errors.New("table "+table.Sanitize()+" is not in the publication any more"))
	}

	if name := r.tables[i].name; name != view.Table {
		return name > view.Table, nil
	}

	if columns := r.tables[i].key; len(columns) == 1 {
		number, err := strconv.ParseInt(key[columns[0]], 10, 64)
		start, err2 := strconv.ParseInt(view.Key[columns[0]], 10, 64)
		if err == nil && err2 == nil && r.tables[i].hasNumericKey {
			return number > start, nil
		}
	}

	row, _ := json.Marshal(key)
	start, _ := json.Marshal(view.Key)
	columns := lists.Map(r.tables[i].key, quoteName)

	err = r.lookups.QueryRow(ctx, fmt.Sprintf("SELECT (a.%s) > (b.%s) FROM json_populate_record(NULL::%s, $1) a, json_populate_record(NULL::%[3]s, $2) b",
		strings.Join(columns, ", a."), strings.Join(columns, ", b."), r.tables[i].name), string(row), string(start)).Scan(&isAfter)
	return isAfter, r.wrapError("compare a change with the copied rows", err)
}
