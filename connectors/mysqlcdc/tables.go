package mysqlcdc

import (
	"context"
	"fmt"
	"slices"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// table makes messages of the rows of one version of a table.
type table struct {
	schema, name []byte
	columns      []binlog.Column // hidden ones come last, and have no prefix
	prefixes     [][]byte        // `,"name":`
	key          []int           // in the order of the columns, as in the metadata
	keyColumns   []byte
	// description is for whole rows, and withoutBefore for changes of which a session logged only the old key.
	description, withoutBefore *message.Table
	// lackedBefore means that there has been such a change.
	lackedBefore bool
}

// newTable returns a table whose first columns have the given SQL types. The others are hidden.
func newTable(name binlog.Name, columns []binlog.Column, sqlTypes []string, key []int) *table {
	t := &table{schema: []byte(name.Schema), name: []byte(name.Table), columns: columns, key: slices.Sorted(slices.Values(key))}
	t.keyColumns = changes.NameKeyColumns(lists.Map(t.key, func(i int) string { return columns[i].Name }))

	described := make([]message.Column, len(sqlTypes))
	for i, sqlType := range sqlTypes {
		columns[i].IsKey = slices.Contains(key, i)
		t.prefixes = append(t.prefixes, append(jsontext.AppendString([]byte{','}, []byte(columns[i].Name)), ':'))
		described[i] = capture.Describe(&columns[i], sqlType)
	}

	describe := func(fullBefore bool) *message.Table {
		return &message.Table{System: message.SystemMySQL, Schema: name.Schema, Name: name.Table, Columns: described, Key: key, FullBefore: fullBefore}
	}
	t.description, t.withoutBefore = describe(true), describe(false)
	return t
}

func tableOfPresent(t *capture.Table) *table {
	return newTable(t.Name, capture.Stored(t.Columns), lists.Map(t.Columns, func(c capture.Column) string { return c.ColumnType }), t.KeyColumns())
}

// maxMapped bounds the table maps that a reader remembers.
const maxMapped = 4096

// tableOf returns the table of the next rows.
func (r *reader) tableOf(ctx context.Context, mapped *capture.TableMap) (_ *table, err error) {
	if r.mapped[mapped] == nil {
		if r.mapped[mapped], err = r.describeLogged(ctx, mapped); err != nil {
			return nil, r.WrapError("read the columns of "+mapped.Name.String(), err)
		}

		r.noteLoggedTypes(mapped.Folded, r.mapped[mapped])
	}

	return r.mapped[mapped], nil
}

// presentTable returns a table as it is now, or was after the last statement in the log that altered one.
func (r *reader) presentTable(ctx context.Context, name binlog.Name) (*capture.Table, error) {
	if known := r.catalog[name]; known != nil {
		return known, nil
	}

	present, err := r.conn.ReadTable(ctx, name)
	if err == nil {
		r.catalog[name] = present
	}

	return present, err
}

// describeLogged completes what the log says about a table. The log never has all of a column's type, so
// that comes from the present table, unless the column was altered since.
func (r *reader) describeLogged(ctx context.Context, mapped *capture.TableMap) (*table, error) {
	logged, err := r.conn.ParseMap(ctx, mapped)
	if err != nil {
		return nil, err
	}

	name := mapped.Name
	if !logged.HasNames {
		delete(r.catalog, name) // names must be right even if the ALTER TABLE wasn't logged
	}

	present, err := r.presentTable(ctx, name)
	if err != nil {
		return nil, err
	}

	if !logged.HasNames && !complete(&logged, present) {
		return nil, connectors.Permanent(
			r.Describe("read the binary log", fmt.Errorf("%s was altered or dropped since, or the user may not read all of it, and the log has no names of columns", name)),
			r.conn.Provider.SettingHint("binlog_row_metadata", "'FULL'")+". Then, "+r.GapHint)
	}

	var sqlTypes []string
	for i := range logged.Columns {
		column := &logged.Columns[i]
		if !logged.HasNames {
			if column.Labels, _, err = r.conn.ReadLabels(ctx, name, column); err != nil {
				return nil, err
			}
		}

		at := present.Find(column.Name)
		switch {
		case r.conn.IsHidden(logged.Columns[i:], present):
		case at >= 0 && column.Type != column.PlainType() && present.Columns[at].Scale > 0:
			return nil, connectors.Permanent(
				r.Describe("read the binary log", fmt.Errorf("column %s of %s has the format of MariaDB 5.3, whose size the log doesn't say", column.Name, name)),
				"run ALTER TABLE "+capture.QuoteTable(name)+" FORCE. Then, "+r.GapHint)
		case at >= 0 && column.IsLike(&present.Columns[at].Column):
			column.Alias, sqlTypes = present.Columns[at].Alias, append(sqlTypes, present.Columns[at].ColumnType)
		default:
			sqlTypes = append(sqlTypes, column.SQLType())
		}
	}

	return newTable(name, logged.Columns, sqlTypes, logged.Key), nil
}

// complete fills in what a log without names lacks. It returns false if the columns differ.
func complete(logged *binlog.Table, t *capture.Table) bool {
	if extra := len(logged.Columns) - len(t.Columns); extra != 0 && extra != t.Hashes {
		return false
	}

	for i := range logged.Columns {
		column := &logged.Columns[i]
		present := binlog.Column{Name: capture.HashPrefix, Type: gomysql.MYSQL_TYPE_LONGLONG}
		if i < len(t.Columns) {
			present = t.Columns[i].Column
		}

		if present.Type != column.PlainType() {
			return false
		}

		column.Name, column.Labels = present.Name, present.Labels
		if !logged.HasSigns {
			column.IsUnsigned = present.IsUnsigned
		}

		if column.Collation == 0 {
			column.Charset = present.Charset
		}
	}

	logged.Key = t.KeyColumns()
	return true
}

// appendRow appends a row as a JSON object, without the columns that the log left out.
func (t *table) appendRow(dst []byte, row *binlog.Row) []byte {
	start := len(dst)
	for i, prefix := range t.prefixes {
		if value := row.Value(i); len(value) > 0 {
			dst = append(append(dst, prefix...), value...)
		}
	}

	return jsontext.CloseObject(dst, start)
}

// isWhole reports whether the log has all columns of a row.
func (t *table) isWhole(row *binlog.Row) bool {
	for i := range t.prefixes {
		if len(row.Value(i)) == 0 {
			return false
		}
	}

	return true
}

// appendKey appends the values of the key as a JSON array, or nothing if the row lacks one.
func (t *table) appendKey(dst []byte, row *binlog.Row) []byte {
	start := len(dst)
	for _, i := range t.key {
		if len(row.Value(i)) == 0 {
			return dst[:start]
		}

		dst = append(append(dst, ','), row.Value(i)...)
	}

	if len(dst) == start {
		return dst
	}

	dst[start] = '['
	return append(dst, ']')
}

// describeRow sets what a change says about its row. It reuses the change's memory.
func (t *table) describeRow(change *changes.Change, row *binlog.Row) {
	*change = changes.Change{
		Schema: t.schema, Table: t.name, Description: t.description, KeyColumns: t.keyColumns,
		Key: change.Key[:0], OldKey: change.OldKey[:0], JSONNulls: change.JSONNulls[:0],
	}
	if row == nil {
		return
	}

	change.Key = t.appendKey(change.Key, row)
	for i := range t.prefixes {
		if t.columns[i].Type == gomysql.MYSQL_TYPE_JSON && row.IsJSONNull(i) {
			change.JSONNulls = append(change.JSONNulls, i)
		}
	}
}
