package sqlx

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/cause"
	"github.com/mqbridge/mqb/internal/db/postgres/pgbinary"
	"github.com/mqbridge/mqb/internal/lists"
	"github.com/mqbridge/mqb/message"
)

// target is a table whose columns get the fields of messages with the same name
// (columns: auto). It is safe for concurrent use.
//
// Rows are written with COPY. With a key, COPY writes to a temporary table of the session,
// and an INSERT … ON CONFLICT in the same round trip copies them to the target. Each COMMIT
// empties the temporary table. In benchmarks this cost the server less than arrays as
// parameters (unnest) or statements with many rows. If a key may be repeated, the temporary
// table numbers its rows, since their order on disk can differ from the order of insertion.
type target struct {
	stageName    string // of the temporary table; it changes with the shape of the table
	table        *table
	columns      []tableColumn // columns for fields, and the extra column
	index        map[string]int
	names        *changes.ColumnNames
	fieldTargets []fieldTarget    // of columns
	key          []int            // in columns
	namedKey     []int            // the same, in the order of the configuration
	extra        int              // in columns; -1 without
	deleted      int              // the deleted_column in columns; -1 without
	strict       bool             // refuse records with a field that has no column
	orderColumn  string           // column that numbers the rows; its name is not in columns
	codecs       []pgbinary.Codec // of columns; nil if a type has no binary codec
	// defaults are the columns that a row may omit, see rowKind.
	defaults []int
	// identities are the columns that are GENERATED ALWAYS AS IDENTITY.
	identities []int
	// hasOtherKey means that a table of MySQL has a unique index besides the key. It doesn't count those
	// with an auto-increment column, which collide only if a row sets one of the counters.
	hasOtherKey bool
	counters    []int

	mu         sync.Mutex
	statements statementCache[copyStatementKey, *copyStatement]
}

// rowKind says how a row is written. Bit n is set if the row omits column defaults[n]. The
// column then gets its default, or keeps its value in an upsert. textRow means COPY's text
// format. Consecutive rows of one kind share a COPY.
type rowKind = tx.Kind

const (
	maxDefaults         = 63
	textRow     rowKind = 1 << maxDefaults
)

// stageTable is the temporary table for upserts.
func (x *target) stageTable() string { return "pg_temp." + dialectPostgres.quoteNames(x.stageName) }

// numberedTable is the temporary table for upserts whose keys may be repeated.
func (x *target) numberedTable() string {
	return "pg_temp." + dialectPostgres.quoteNames(x.stageName+"_numbered")
}

type copyStatementKey struct {
	kind     rowKind
	distinct bool
}

// copyStatement is the SQL for rows of one kind.
type copyStatement struct {
	copy  string // COPY … FROM STDIN
	after string // the upsert in the same round trip, or ""
	stage string // the temporary table, with an upsert
}

// newTarget matches the configuration with a table.
func newTarget(t *table, cfg *endpoint) (*target, error) {
	x := &target{table: t, extra: -1, deleted: -1, strict: cfg.OnMismatch == "fail", orderColumn: "mqb_order", index: map[string]int{}}
	for _, k := range append(slices.Clone(cfg.Key), cfg.ExtraColumn, cfg.DeletedColumn) {
		if k != "" && !t.hasColumn(k) {
			return nil, fmt.Errorf("table %s has no writable column %q", t.name, k)
		}
	}

	for i, column := range t.columns {
		x.columns = append(x.columns, column)
		x.fieldTargets = append(x.fieldTargets, fieldTarget{column: i, quoted: `"` + column.name + `"`})
		switch column.name {
		case cfg.ExtraColumn:
			x.extra = i
			if !column.typ.takesObject() {
				return nil, fmt.Errorf("column %q of table %s cannot be the extra_column: its type is not json, jsonb or text", column.name, t.name)
			}
		case cfg.DeletedColumn:
			x.deleted = i
			if !column.typ.is(message.TypeBool) && !column.typ.is(message.TypeInt) {
				return nil, fmt.Errorf("column %q of table %s cannot be the deleted_column: its type is not boolean or an integer", column.name, t.name)
			}
		default:
			x.index[column.name] = i // a field named like one of those has no column
		}

		if column.isIdentity {
			x.identities = append(x.identities, i)
		}

		if slices.Contains(cfg.Key, column.name) {
			x.key = append(x.key, i)
		} else if !column.noDefault {
			x.defaults = append(x.defaults, i)
		}
	}

	x.stageName = fmt.Sprintf("mqb_stage_%x", uint64(t.shape.digest)) // #nosec G115 -- a name
	x.namedKey = lists.Map(cfg.Key, func(name string) int { return x.index[name] })
	for t.hasColumn(x.orderColumn) {
		x.orderColumn += "_"
	}

	switch {
	case len(x.columns) == 0:
		return nil, fmt.Errorf("table %s has no writable column", t.name)
	case len(x.defaults) > maxDefaults:
		return nil, fmt.Errorf("table %s has %d columns with a default, but at most %d are supported", t.name, len(x.defaults), maxDefaults)
	}

	types := lists.Map(x.columns, func(column tableColumn) columnType { return column.typ })
	x.codecs = codecsOf(types)
	x.names = changes.NewColumnNames(x.allNames())
	return x, nil
}

var markValues = [...][]byte{[]byte("false"), []byte("true"), []byte("0"), []byte("1")}

// markValue returns the value of the deleted_column, which is the same in JSON and in SQL.
func (x *target) markValue(isDeleted bool) []byte {
	values := markValues[:2]
	if !x.columns[x.deleted].typ.is(message.TypeBool) {
		values = markValues[2:]
	}

	if isDeleted {
		return values[1]
	}

	return values[0]
}

// noteOtherKey notes a unique index of MySQL that is not the key, or has only the beginning of a column.
func (x *target) noteOtherKey(other uniqueKey) {
	if !other.generated || slices.Contains(other.columns, "") {
		x.hasOtherKey = true
		return
	}

	for c, column := range x.columns {
		if !column.noDefault && slices.Contains(other.columns, column.name) {
			x.counters = append(x.counters, c)
		}
	}
}

func (x *target) allNames() []string {
	return lists.Map(x.columns, func(column tableColumn) string { return column.name })
}

// findColumn returns the column for fields with a name, or -1.
func (x *target) findColumn(field string) (c int, isExact bool) {
	if c, isExact = x.names.Find(field); c < 0 || c == x.extra || c == x.deleted {
		return -1, false
	}

	return c, isExact
}

// insertInto returns the start of an INSERT of these columns.
func (x *target) insertInto(columns []int, d dialect) string {
	head := "INSERT INTO " + x.table.name + " (" + d.quoteNames(x.columnNames(columns)...) + ") "
	if len(x.identities) > 0 {
		head += "OVERRIDING SYSTEM VALUE "
	}

	return head
}

// fieldError adds the name of a field to an error.
func (x *target) fieldError(column int, err error) error {
	return cause.InField(x.columns[column].name, fmt.Errorf("field %q %w", x.columns[column].name, err))
}

func (x *target) columnNames(columns []int) []string {
	return lists.Map(columns, func(c int) string { return x.columns[c].name })
}

// columnsOf returns the columns of rows of a kind.
func (x *target) columnsOf(kind rowKind) (columns []int) {
	for i := range x.columns {
		if !x.omits(kind, i) {
			columns = append(columns, i)
		}
	}

	return columns
}

// omits reports whether rows of a kind leave a column out.
func (x *target) omits(kind rowKind, column int) bool {
	n := slices.Index(x.defaults, column)
	return n >= 0 && kind&(1<<n) != 0
}

// onConflict returns the end of an upsert that writes these columns.
func (x *target) onConflict(columns []int, d dialect) string {
	update := slices.DeleteFunc(slices.Clone(columns), func(c int) bool { return slices.Contains(x.key, c) || x.columns[c].isIdentity })
	return d.onConflict(x.columnNames(x.key), x.columnNames(update))
}

// copyStatement returns the SQL for rows of a kind. distinct means that keys may be repeated;
// the last row of a key is written.
func (x *target) copyStatement(kind rowKind, distinct bool) *copyStatement {
	x.mu.Lock()
	defer x.mu.Unlock()
	at := copyStatementKey{kind, distinct}
	f := x.statements[at]
	if f != nil {
		return f
	}

	f = &copyStatement{}
	x.statements.put(at, f)

	columns := x.columnsOf(kind)
	list := dialectPostgres.quoteNames(x.columnNames(columns)...)
	from := " (" + list + ") FROM STDIN" + formatClause(kind)
	if x.key == nil {
		f.copy = "COPY " + x.table.name + from
		return f
	}

	f.stage = x.stageTable()
	if distinct {
		f.stage = x.numberedTable()
	}

	key := dialectPostgres.quoteNames(x.columnNames(x.key)...)
	f.copy = "COPY " + f.stage + from
	var b strings.Builder
	b.WriteString("; " + x.insertInto(columns, dialectPostgres) + "SELECT ")
	if distinct {
		b.WriteString("DISTINCT ON (" + key + ") " + list + " FROM " + f.stage + " ORDER BY " + key + ", " + dialectPostgres.quoteNames(x.orderColumn) + " DESC")
	} else {
		// Partitions that write the same keys lock them in the same order, so that they can't
		// deadlock. Sorted keys also fill the index faster.
		b.WriteString(list + " FROM " + f.stage + " ORDER BY " + key)
	}

	b.WriteString(x.onConflict(columns, dialectPostgres))
	f.after = b.String()
	return f
}

// createStageSQL returns the statements that create the temporary tables. Their columns have the same types as the
// target, but no constraints, so that errors come from the target.
func (x *target) createStageSQL() []string {
	return []string{
		"CREATE TEMPORARY TABLE IF NOT EXISTS " + x.stageTable() + " ON COMMIT DELETE ROWS AS SELECT " + dialectPostgres.quoteNames(x.allNames()...) + " FROM " + x.table.name + " WITH NO DATA",
		"CREATE TEMPORARY TABLE IF NOT EXISTS " + x.numberedTable() + " (LIKE " + x.stageTable() + ", " + dialectPostgres.quoteNames(x.orderColumn) + " bigint GENERATED ALWAYS AS IDENTITY (CACHE 1000)) ON COMMIT DELETE ROWS",
	}
}

// maxStaged is how many rows a temporary table holds in a transaction before it is
// truncated. DELETE is cheaper for a few rows, but later statements of the transaction
// read the deleted rows again.
const maxStaged = 1024

// copyRows writes rows [i, j) of a transaction with one COPY for each run of equal kinds. It sends the
// statement in the argument first together with the first COPY.
func (w *writer) copyRows(ctx context.Context, x *target, txn *tx.Txn, i, j int, first string) error {
	for i < j {
		k := txn.SameKind(i, j)
		f := x.copyStatement(txn.Kind(i), w.singleRowTxns > 0)
		sql := f.copy + f.after
		switch {
		case w.stagedRows >= maxStaged:
			// Truncate before the savepoint, or a rollback would restore the rows.
			first = joinStatements("TRUNCATE "+x.stageTable()+", "+x.numberedTable(), first)
			w.stagedRows = 0
		case w.stagedRows > 0:
			sql = "DELETE FROM " + f.stage + "; " + sql
		}

		sql = joinStatements(first, sql)
		if f.after != "" {
			w.stagedRows += k - i
		}

		if _, err := w.pg.CopyFrom(ctx, copyReader(txn, i, k), sql); err != nil {
			return err
		}

		i, first = k, ""
	}

	return nil
}

// formatClause returns the format option of COPY for rows of a kind.
func formatClause(kind rowKind) string {
	if kind&textRow != 0 {
		return ""
	}

	return " (FORMAT binary)"
}

// copyReader reads rows [i, j) in the format of COPY. They must have the same kind.
func copyReader(txn *tx.Txn, i, j int) io.Reader {
	rows := bytes.NewReader(txn.Encoded(i, j))
	if txn.Kind(i)&textRow != 0 {
		return rows
	}

	return io.MultiReader(bytes.NewReader(binaryHeader), rows, bytes.NewReader(binaryTrailer))
}
