package encode

import (
	"fmt"
	"slices"
	"sync"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/db/postgres/pgbinary"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
)

// Target is a table whose columns get the fields of messages with the same name
// (columns: auto). It is safe for concurrent use.
//
// Rows are written with COPY. With a key, COPY writes to a temporary table of the session,
// and an INSERT … ON CONFLICT in the same round trip copies them to the target. Each COMMIT
// empties the temporary table. In benchmarks this cost the server less than arrays as
// parameters (unnest) or statements with many rows. If a key may be repeated, the temporary
// table numbers its rows, since their order on disk can differ from the order of insertion.
type Target struct {
	StageName    string // of the temporary table; it changes with the shape of the table
	Table        *tableinfo.Table
	Columns      []tableinfo.Column // columns for fields, and the extra column
	index        map[string]int
	names        *changes.ColumnNames
	fieldTargets []fieldTarget    // of columns
	Key          []int            // in columns
	NamedKey     []int            // the same, in the order of the configuration
	extra        int              // in columns; -1 without
	Deleted      int              // the deleted_column in columns; -1 without
	Version      int              // in columns; -1 without
	strict       bool             // refuse records with a field that has no column
	orderColumn  string           // column that numbers the rows; its name is not in columns
	Codecs       []pgbinary.Codec // of columns; nil if a type has no binary codec
	// defaults are the columns that a row may omit, see RowKind.
	defaults []int
	// identities are the columns that are GENERATED ALWAYS AS IDENTITY.
	identities []int
	// hasOtherKey means that a table of MySQL has a unique index besides the key. It doesn't count those
	// with an auto-increment column, which collide only if a row sets one of the counters.
	hasOtherKey bool
	counters    []int

	mu         sync.Mutex
	statements Cache[copyStatementKey, *CopyStatement]
}

// RowKind says how a row is written. Bit n is set if the row omits column defaults[n]. The
// column then gets its default, or keeps its value in an upsert. TextRow means COPY's text
// format. Consecutive rows of one kind share a COPY.
type RowKind = tx.Kind

const (
	maxDefaults         = 63
	TextRow     RowKind = 1 << maxDefaults
)

// NewTarget matches the configuration with a table.
func NewTarget(t *tableinfo.Table, cfg *config.Endpoint) (*Target, error) {
	x := &Target{Table: t, extra: -1, Deleted: -1, Version: -1, strict: cfg.OnMismatch == "fail", orderColumn: "mqb_order", index: map[string]int{}}
	for _, k := range append(slices.Clone(cfg.Key), cfg.ExtraColumn, cfg.DeletedColumn, cfg.Version) {
		if k != "" && !t.HasColumn(k) {
			return nil, fmt.Errorf("table %s has no writable column %q", t.Name, k)
		}
	}

	for i, column := range t.Columns {
		x.Columns = append(x.Columns, column)
		x.fieldTargets = append(x.fieldTargets, fieldTarget{column: i, quoted: `"` + column.Name + `"`})
		switch column.Name {
		case cfg.ExtraColumn:
			x.extra = i
			if !column.Type.TakesObject() {
				return nil, fmt.Errorf("column %q of table %s cannot be the extra_column: its type is not json, jsonb or text", column.Name, t.Name)
			}
		case cfg.DeletedColumn:
			x.Deleted = i
			if !column.Type.Is(message.TypeBool) && !column.Type.Is(message.TypeInt) {
				return nil, fmt.Errorf("column %q of table %s cannot be the deleted_column: its type is not boolean or an integer", column.Name, t.Name)
			}
		default:
			x.index[column.Name] = i // a field named like one of those has no column
		}

		if column.IsIdentity {
			x.identities = append(x.identities, i)
		}

		if slices.Contains(cfg.Key, column.Name) {
			x.Key = append(x.Key, i)
		} else if !column.NoDefault {
			x.defaults = append(x.defaults, i)
		}
	}

	if err := x.useVersion(cfg.Version); err != nil {
		return nil, err
	}

	x.StageName = fmt.Sprintf("mqb_stage_%x", uint64(t.Shape.Digest)) // #nosec G115 -- a name
	x.NamedKey = lists.Map(cfg.Key, func(name string) int { return x.index[name] })
	for t.HasColumn(x.orderColumn) {
		x.orderColumn += "_"
	}

	switch {
	case len(x.Columns) == 0:
		return nil, fmt.Errorf("table %s has no writable column", t.Name)
	case len(x.defaults) > maxDefaults:
		return nil, fmt.Errorf("table %s has %d columns with a default, but at most %d are supported", t.Name, len(x.defaults), maxDefaults)
	}

	types := lists.Map(x.Columns, func(column tableinfo.Column) tableinfo.ColumnType { return column.Type })
	x.Codecs = codecsOf(types)
	x.names = changes.NewColumnNames(x.allNames())
	return x, nil
}

var markValues = [...][]byte{[]byte("false"), []byte("true"), []byte("0"), []byte("1")}

// MarkValue returns the value of the deleted_column, which is the same in JSON and in SQL.
func (x *Target) MarkValue(isDeleted bool) []byte {
	values := markValues[:2]
	if !x.Columns[x.Deleted].Type.Is(message.TypeBool) {
		values = markValues[2:]
	}

	if isDeleted {
		return values[1]
	}

	return values[0]
}

// NoteOtherKey notes a unique index of MySQL that is not the key, or has only the beginning of a column.
func (x *Target) NoteOtherKey(other tableinfo.UniqueKey) {
	if !other.Generated || slices.Contains(other.Columns, "") {
		x.hasOtherKey = true
		return
	}

	for c, column := range x.Columns {
		if !column.NoDefault && slices.Contains(other.Columns, column.Name) {
			x.counters = append(x.counters, c)
		}
	}
}

func (x *Target) allNames() []string {
	return lists.Map(x.Columns, func(column tableinfo.Column) string { return column.Name })
}

// findColumn returns the column for fields with a name, or -1.
func (x *Target) findColumn(field string) (c int, isExact bool) {
	if c, isExact = x.names.Find(field); c < 0 || c == x.extra || c == x.Deleted {
		return -1, false
	}

	return c, isExact
}

// InsertInto returns the start of an INSERT of these columns.
func (x *Target) InsertInto(columns []int, d dialect.Dialect) string {
	head := "INSERT INTO " + x.Table.Name
	if x.Version >= 0 && d == dialect.Postgres {
		head += " AS " + storedRow
	}

	head += " (" + d.QuoteNames(x.ColumnNames(columns)...) + ") "
	if len(x.identities) > 0 {
		head += "OVERRIDING SYSTEM VALUE "
	}

	return head
}

// fieldError adds the name of a field to an error.
func (x *Target) fieldError(column int, err error) error {
	return cause.InField(x.Columns[column].Name, fmt.Errorf("field %q %w", x.Columns[column].Name, err))
}

// ColumnNames returns the unquoted names of columns.
func (x *Target) ColumnNames(columns []int) []string {
	return lists.Map(columns, func(c int) string { return x.Columns[c].Name })
}

// ColumnsOf returns the columns of rows of a kind.
func (x *Target) ColumnsOf(kind RowKind) (columns []int) {
	for i := range x.Columns {
		if !x.omits(kind, i) {
			columns = append(columns, i)
		}
	}

	return columns
}

// omits reports whether rows of a kind leave a column out.
func (x *Target) omits(kind RowKind, column int) bool {
	n := slices.Index(x.defaults, column)
	return n >= 0 && kind&(1<<n) != 0
}

// OnConflict returns the end of an upsert that writes these columns.
func (x *Target) OnConflict(columns []int, d dialect.Dialect) string {
	update := slices.DeleteFunc(slices.Clone(columns), func(c int) bool { return slices.Contains(x.Key, c) || x.Columns[c].IsIdentity })
	if x.Version >= 0 {
		return x.onNewerVersion(x.ColumnNames(update), d)
	}

	return d.OnConflict(x.ColumnNames(x.Key), x.ColumnNames(update))
}
