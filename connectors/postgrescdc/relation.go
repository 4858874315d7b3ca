package postgrescdc

import (
	"bytes"
	"context"
	"reflect"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/postgres/capture"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// relation is a table with the columns of its changes or of its copied rows. Both use it, so they
// encode and describe a row in the same way.
type relation struct {
	oid           uint32
	schema, table []byte
	columns       []relationColumn
	isFull        bool // the replica identity is the whole row

	// describe sets the other fields.
	catalog     *catalogTable
	description *message.Table
	encoder     *dial.RowEncoder
	key         []int  // columns of the message key, in the order of the table
	keyNames    []byte // of those columns

	// These are for checkSent. leaf is the partition that the server has described with the table.
	leaf      *capture.SentTable
	enums     []sentEnum
	isChecked bool

	isOldRowChecked bool // see checkOldRows

	quotedName string // with the schema, if changes are compared with copied rows
}

type relationColumn struct {
	dial.ColumnType
	baseType   uint32
	isIdentity bool // the server has marked it as a part of a key
}

// newRelation returns the table that the server has sent before its changes.
func (r *reader) newRelation(sent *capture.SentTable) *relation {
	relation := &relation{oid: sent.RelationID, schema: []byte(sent.Namespace), table: []byte(sent.RelationName), isFull: sent.ReplicaIdentity == 'f'}
	for _, column := range sent.Columns {
		baseType, isDomain := r.domains[column.DataType]
		if !isDomain {
			baseType = column.DataType
		}

		relation.columns = append(relation.columns, relationColumn{
			ColumnType: dial.ColumnType{Name: column.Name, OID: column.DataType, Modifier: column.TypeModifier},
			baseType:   baseType, isIdentity: column.Flags&1 != 0 && !relation.isFull,
		})
	}

	return relation
}

// addDomain remembers the base type of a domain, which the server names. It sends an empty
// namespace for pg_catalog.
func (r *reader) addDomain(sent *capture.SentType) {
	if base, ok := pgtype.NewMap().TypeForName(sent.Name); ok && sent.Namespace == "" {
		r.domains[sent.DataType] = base.OID
	}
}

// findRelation returns the described table of a change.
func (r *reader) findRelation(ctx context.Context, oid uint32) (*relation, error) {
	relation := r.relations[oid]
	if relation.description != nil {
		return relation, nil
	}

	err := r.catalog.use(ctx, func(conn *pgx.Conn) error {
		catalog, err := lookUpTable(ctx, conn, oid)
		if err == nil && r.next.backfill != nil {
			err = conn.QueryRow(ctx, "SELECT format('%I.%I', $1::text, $2::text)", string(relation.schema), string(relation.table)).Scan(&relation.quotedName)
		}

		if err != nil {
			return err
		}

		if int32(r.transaction.number-catalog.KeyWriter) <= 0 {
			catalog.KeyWriter = 0 // a key that is younger than the change says nothing about it
		}

		return r.describeRelation(ctx, conn, relation, catalog)
	})
	return relation, r.wrapError("describe table "+string(relation.table), err)
}

// describeRelation looks up the types of a relation's columns.
func (r *reader) describeRelation(ctx context.Context, conn *pgx.Conn, relation *relation, catalog *catalogTable) error {
	types := lists.Map(relation.columns, func(column relationColumn) dial.ColumnType { return column.ColumnType })
	columns, err := dial.DescribeColumns(ctx, conn, types)
	if err != nil {
		return err
	}

	for i, column := range relation.columns {
		if columns[i].Native != "" || column.baseType == column.OID {
			continue
		}

		// The domain was dropped after the change.
		base, err := dial.DescribeColumns(ctx, conn, []dial.ColumnType{{Name: column.Name, OID: column.baseType, Modifier: -1}})
		if err != nil {
			return err
		}

		columns[i] = base[0]
	}

	relation.describe(columns, catalog, r.spec.MayKeepLineBreaks())

	// The server sends a table again after each VACUUM. Outputs plan once for each description.
	if known := r.descriptions[relation.oid]; known != nil && isSameTable(known, relation.description) {
		relation.description = known
	}

	r.descriptions[relation.oid] = relation.description
	return nil
}

func isSameTable(a, b *message.Table) bool {
	return a.Schema == b.Schema && a.Name == b.Name && a.FullBefore == b.FullBefore && a.IsPartition == b.IsPartition &&
		a.HasImmediateKey == b.HasImmediateKey && slices.Equal(a.Key, b.Key) && reflect.DeepEqual(a.Columns, b.Columns)
}

// describe completes the relation. The catalog may be newer than the changes, so it only adds what
// the server hasn't sent.
func (t *relation) describe(columns []message.Column, catalog *catalogTable, keepsLineBreaks bool) {
	t.catalog = catalog
	t.encoder = dial.NewRowEncoder(lists.Map(t.columns, func(column relationColumn) dial.Column {
		return dial.Column{Name: column.Name, Type: column.baseType}
	}), dial.RowFormat{Base64: true, KeepsLineBreaks: keepsLineBreaks})
	t.encoder.SetSpellings(columns)

	indexOrder := catalog.keyNames()
	isMarked := slices.ContainsFunc(t.columns, func(column relationColumn) bool { return column.isIdentity })
	for i, column := range t.columns {
		columns[i].Nullable = !column.isIdentity && !catalog.column(column.Name).NotNull
		if column.isIdentity || !isMarked && slices.Contains(indexOrder, column.Name) {
			t.key = append(t.key, i)
		}
	}

	t.keyNames = changes.NameKeyColumns(lists.Map(t.key, func(i int) string { return t.columns[i].Name }))
	t.description = &message.Table{
		System: message.SystemPostgres, Schema: string(t.schema), Name: string(t.table), Columns: columns,
		FullBefore: t.isFull && !catalog.HasKeyedPartition, IsPartition: catalog.IsPart, HasImmediateKey: t.isFull && catalog.KeyWriter != 0,
	}

	// A part of a key identifies no row. The rest is generated, or not in the publication.
	if len(t.key) < len(indexOrder) && slices.ContainsFunc(indexOrder, func(name string) bool { return t.description.Index(name) < 0 }) {
		return
	}

	t.description.Key = slices.SortedStableFunc(slices.Values(t.key), func(a, b int) int {
		return slices.Index(indexOrder, columns[a].Name) - slices.Index(indexOrder, columns[b].Name)
	})
}

// change describes a row. Its slices belong to rows.
func (t *relation) change(operation string, rows *changeRows) changes.Change {
	change := changes.Change{Operation: operation, Schema: t.schema, Table: t.table, Description: t.description, KeyColumns: t.keyNames}
	if operation == "truncate" {
		return change
	}

	row := rows.current()
	rows.jsonNulls = t.encoder.AppendJSONNulls(rows.jsonNulls[:0], row)
	change.JSONNulls = rows.jsonNulls
	if len(t.key) == 0 {
		return change
	}

	rows.key = t.appendKey(rows.key[:0], row)
	change.Key = rows.key
	if operation == "update" && len(rows.before) > 0 {
		rows.oldKey = t.appendKey(rows.oldKey[:0], rows.before)
		change.OldKey = rows.oldKey
	}

	return change
}

// addNotes says which columns the last message lacks, and which ones it has changed.
func (t *relation) addNotes(batch *message.Batch, rows *changeRows) {
	rows.unchanged = rows.unchanged[:0]
	for i, after := range rows.after {
		switch {
		case db.IsUnchanged(after):
			batch.NoteUnchanged(i)
			rows.unchanged = jsontext.AppendString(append(rows.unchanged, ','), []byte(t.description.Columns[i].Name))
		case len(rows.before) == 0 || db.IsUnchanged(rows.before[i]):
		case bytes.Equal(after, rows.before[i]) && (after == nil) == (rows.before[i] == nil):
		case t.description.FullBefore || slices.Contains(t.key, i): // otherwise its null means "not logged"
			rows.old = t.encoder.AppendValue(rows.old[:0], i, rows.before[i])
			batch.NoteBefore(i, rows.old)
		}
	}

	// Notes don't pass a broker, but metadata does.
	if len(rows.unchanged) > 0 {
		rows.unchanged[0] = '['
		rows.unchanged = append(rows.unchanged, ']')
		batch.AddMeta("postgres.unchanged", rows.unchanged)
	}
}

// appendPayload appends the new row, or the old one of a delete. The field of a value that the
// server didn't send is left out.
func (t *relation) appendPayload(dst []byte, rows *changeRows) []byte {
	start := len(dst)
	for i, column := range rows.current() {
		if !db.IsUnchanged(column) {
			dst = t.encoder.AppendField(dst, i, column)
		}
	}

	return jsontext.CloseObject(dst, start)
}

// appendKey appends the values of the key as a JSON array.
func (t *relation) appendKey(dst []byte, row db.Row) []byte {
	separator := byte('[')
	for _, i := range t.key {
		value := row[i]
		if db.IsUnchanged(value) {
			value = nil
		}

		dst = t.encoder.AppendValue(append(dst, separator), i, value)
		separator = ','
	}

	return append(dst, ']')
}
