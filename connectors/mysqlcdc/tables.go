package mysqlcdc

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"

	"github.com/mqbridge/mqb/connectors"
	dial "github.com/mqbridge/mqb/internal/dial/mysql"
	"github.com/mqbridge/mqb/internal/dial/sqlrows"
	"github.com/mqbridge/mqb/internal/jsontext"
)

// table describes the rows of a table at one point of the binary log.
type table struct {
	schema, name []byte
	encoder      *dial.RowEncoder
	key          []int // columns of the primary key
}

// describeTable returns the table of the next rows. Its columns are part of the binary log if
// binlog_row_metadata is FULL. Otherwise they are those that the table has now.
func (r *reader) describeTable(ctx context.Context, sent *replication.TableMapEvent) (*table, error) {
	if known := r.described[sent.TableID]; known != nil {
		return known, nil
	}

	t := &table{schema: slices.Clone(sent.Schema), name: slices.Clone(sent.Table)}
	operation := fmt.Sprintf("read the columns of %s.%s", t.schema, t.name)
	columns, err := r.columnsOf(sent), error(nil)
	for _, i := range sent.PrimaryKey {
		t.key = append(t.key, int(i))
	}

	if len(sent.ColumnName) == 0 {
		if columns, t.key, err = r.presentColumns(ctx, sent); err != nil {
			return nil, r.wrapError(operation, err)
		}
	}

	slices.Sort(t.key)
	if t.encoder, err = dial.NewRowEncoder(columns); err != nil {
		return nil, connectors.Permanent(r.describe(operation, err), "")
	}

	r.described[sent.TableID] = t
	return t, nil
}

// columnsOf returns the columns as the binary log describes them.
func (r *reader) columnsOf(sent *replication.TableMapEvent) []dial.Column {
	names, unsigned := sent.ColumnNameString(), sent.UnsignedMap()
	collations, labelCollations := sent.CollationMap(), sent.EnumSetCollationMap()
	enums, sets := sent.EnumStrValueMap(), sent.SetStrValueMap()
	columns := make([]dial.Column, sent.ColumnCount)
	for i := range columns {
		column := &columns[i]
		column.Type, column.IsUnsigned = sent.ColumnType[i], unsigned[i]
		if i < len(names) {
			column.Name = names[i]
		}

		switch {
		case sent.IsEnumColumn(i):
			column.Type, column.Labels, column.Charset = gomysql.MYSQL_TYPE_ENUM, enums[i], r.charsets[labelCollations[i]]
		case sent.IsSetColumn(i):
			column.Type, column.Labels, column.Charset = gomysql.MYSQL_TYPE_SET, sets[i], r.charsets[labelCollations[i]]
		case column.Type == gomysql.MYSQL_TYPE_TIME2:
			column.Length = int(sent.ColumnMeta[i])
		case column.Type == gomysql.MYSQL_TYPE_GEOMETRY, column.Type == gomysql.MYSQL_TYPE_VECTOR:
			column.Charset = "binary"
		case sent.IsCharacterColumn(i):
			column.Charset = r.charsets[collations[i]]
			if column.Type == gomysql.MYSQL_TYPE_STRING {
				// The two highest bits of the length are in the upper byte, inverted.
				meta := int(sent.ColumnMeta[i])
				column.Length = meta&0xFF | (meta>>8&0x30^0x30)<<4
			}
		}
	}

	return columns
}

// presentColumns takes names, labels and character sets from the table as it is now.
func (r *reader) presentColumns(ctx context.Context, sent *replication.TableMapEvent) (columns []dial.Column, key []int, err error) {
	present, err := r.describeColumns(ctx, string(sent.Schema), string(sent.Table))
	if err != nil {
		return nil, nil, err
	}

	columns = r.columnsOf(sent)
	matches := len(present) == len(columns)
	for i := 0; matches && i < len(columns); i++ {
		column := &columns[i]
		matches = present[i].Type == plainType(column.Type)
		column.Name, column.IsUnsigned, column.Labels, column.Charset = present[i].Name, present[i].IsUnsigned, present[i].Labels, present[i].Charset
		if present[i].isKey {
			key = append(key, i)
		}
	}

	if !matches {
		return nil, nil, connectors.Permanent(
			r.describe("read the binary log", fmt.Errorf("%s.%s was altered since, and the log has no names of columns", sent.Schema, sent.Table)),
			"SET GLOBAL binlog_row_metadata = 'FULL', then run mqbctl checkpoint reset "+r.spec.Name+"; the output lacks the changes in between")
	}

	return columns, key, nil
}

// plainType returns the present form of types that the binary log has in several versions.
func plainType(binlogType byte) byte {
	switch binlogType {
	case gomysql.MYSQL_TYPE_TIMESTAMP:
		return gomysql.MYSQL_TYPE_TIMESTAMP2
	case gomysql.MYSQL_TYPE_DATETIME:
		return gomysql.MYSQL_TYPE_DATETIME2
	case gomysql.MYSQL_TYPE_TIME:
		return gomysql.MYSQL_TYPE_TIME2
	case gomysql.MYSQL_TYPE_NEWDATE:
		return gomysql.MYSQL_TYPE_DATE
	case gomysql.MYSQL_TYPE_VAR_STRING:
		return gomysql.MYSQL_TYPE_VARCHAR
	}

	return binlogType
}

// binlogTypes are the types of the binary log by their names in SQL.
var binlogTypes = map[string]byte{
	"tinyint": gomysql.MYSQL_TYPE_TINY, "smallint": gomysql.MYSQL_TYPE_SHORT, "mediumint": gomysql.MYSQL_TYPE_INT24,
	"int": gomysql.MYSQL_TYPE_LONG, "bigint": gomysql.MYSQL_TYPE_LONGLONG, "decimal": gomysql.MYSQL_TYPE_NEWDECIMAL,
	"float": gomysql.MYSQL_TYPE_FLOAT, "double": gomysql.MYSQL_TYPE_DOUBLE, "bit": gomysql.MYSQL_TYPE_BIT,
	"timestamp": gomysql.MYSQL_TYPE_TIMESTAMP2, "datetime": gomysql.MYSQL_TYPE_DATETIME2, "time": gomysql.MYSQL_TYPE_TIME2,
	"date": gomysql.MYSQL_TYPE_DATE, "year": gomysql.MYSQL_TYPE_YEAR, "enum": gomysql.MYSQL_TYPE_ENUM, "set": gomysql.MYSQL_TYPE_SET,
	"varchar": gomysql.MYSQL_TYPE_VARCHAR, "varbinary": gomysql.MYSQL_TYPE_VARCHAR, "char": gomysql.MYSQL_TYPE_STRING, "binary": gomysql.MYSQL_TYPE_STRING,
	"uuid": gomysql.MYSQL_TYPE_STRING, "inet4": gomysql.MYSQL_TYPE_STRING, "inet6": gomysql.MYSQL_TYPE_STRING,
	"tinyblob": gomysql.MYSQL_TYPE_BLOB, "blob": gomysql.MYSQL_TYPE_BLOB, "mediumblob": gomysql.MYSQL_TYPE_BLOB, "longblob": gomysql.MYSQL_TYPE_BLOB,
	"tinytext": gomysql.MYSQL_TYPE_BLOB, "text": gomysql.MYSQL_TYPE_BLOB, "mediumtext": gomysql.MYSQL_TYPE_BLOB, "longtext": gomysql.MYSQL_TYPE_BLOB,
	"json": gomysql.MYSQL_TYPE_JSON, "vector": gomysql.MYSQL_TYPE_VECTOR,
}

// presentColumn is a column as the table has it now.
type presentColumn struct {
	dial.Column
	collation string
	isKey     bool
}

// describeColumns returns no columns if the table doesn't exist.
func (s *server) describeColumns(ctx context.Context, schema, table string) (columns []presentColumn, err error) {
	var scanned presentColumn
	var dataType, fullType string
	rows := sqlrows.Query(ctx, s.db, `SELECT column_name, data_type, column_type, coalesce(character_set_name, ''), coalesce(collation_name, ''), column_key = 'PRI'
		FROM information_schema.columns WHERE table_schema = ? AND table_name = ? ORDER BY ordinal_position`, schema, table)
	err = rows.Each([]any{&scanned.Name, &dataType, &fullType, &scanned.Charset, &scanned.collation, &scanned.isKey}, func() {
		column := scanned
		var known bool
		if column.Type, known = binlogTypes[dataType]; !known {
			column.Type = gomysql.MYSQL_TYPE_GEOMETRY
		}

		column.IsUnsigned = strings.Contains(fullType, "unsigned")
		switch column.Type {
		case gomysql.MYSQL_TYPE_ENUM, gomysql.MYSQL_TYPE_SET:
			column.Labels, column.Charset = parseLabels(fullType), ""
		case gomysql.MYSQL_TYPE_VARCHAR, gomysql.MYSQL_TYPE_STRING, gomysql.MYSQL_TYPE_BLOB, gomysql.MYSQL_TYPE_GEOMETRY, gomysql.MYSQL_TYPE_VECTOR:
			column.Charset = cmp.Or(column.Charset, "binary")
		}

		columns = append(columns, column)
	})

	return columns, s.wrapError("find table "+schema+"."+table, err)
}

// parseLabels reads enum('a','it”s').
func parseLabels(fullType string) (labels []string) {
	_, list, _ := strings.Cut(fullType, "('")
	list = strings.TrimSuffix(list, "')")
	for label := range strings.SplitSeq(list, "','") {
		labels = append(labels, strings.ReplaceAll(label, "''", "'"))
	}

	return labels
}

// readCharsets returns the character sets by the numbers of their collations.
func (s *server) readCharsets(ctx context.Context) (charsets map[uint64]string, err error) {
	// MariaDB has collations that belong to several character sets.
	for _, view := range []string{"collation_character_set_applicability", "collations"} {
		if charsets, err = s.readCollations(ctx, view); err == nil {
			return charsets, nil
		}
	}

	return nil, s.wrapError("read the character sets", err)
}

func (s *server) readCollations(ctx context.Context, view string) (map[uint64]string, error) {
	var id uint64
	var name string
	charsets := map[uint64]string{}
	rows := sqlrows.Query(ctx, s.db, "SELECT id, character_set_name FROM information_schema."+view+" WHERE id IS NOT NULL AND character_set_name IS NOT NULL")
	return charsets, rows.Each([]any{&id, &name}, func() { charsets[id] = name })
}

// appendRow appends a row as a JSON object, without the columns that the log left out.
func (t *table) appendRow(dst []byte, row []any, skipped []int) []byte {
	start := len(dst)
	for i, value := range row {
		if value != nil || !slices.Contains(skipped, i) {
			dst = t.encoder.AppendField(dst, i, value)
		}
	}

	return jsontext.CloseObject(dst, start)
}

// appendKey appends the values of the key as a JSON array.
func (t *table) appendKey(dst []byte, row []any) []byte {
	separator := byte('[')
	for _, i := range t.key {
		dst = t.encoder.AppendValue(append(dst, separator), i, row[i])
		separator = ','
	}

	return append(dst, ']')
}
