// Package binlog decodes the tables, rows and statements in the binary log of MySQL and MariaDB.
//
// go-mysql receives the events, but its decoders don't serve here. They shift character sets after
// a VECTOR, lose the types inside of JSON, and lack MariaDB's compressed columns.
package binlog

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"
)

// The types of MariaDB's compressed columns.
const (
	typeCompressedBlob    = 140
	typeCompressedVarchar = 141
)

// Column says how the values of a column are stored.
type Column struct {
	Name string
	// Type is one of MYSQL_TYPE_…. Unlike in the log, ENUM and SET have their own.
	Type byte
	// Length is the greatest number of bytes of a CHAR or VARCHAR, the bytes of the length of a BLOB, the
	// bytes of an ENUM or SET, the bits of a BIT, or the digits of a DECIMAL.
	Length int
	// Scale is the digits after the point of a DECIMAL or of seconds.
	Scale int

	IsUnsigned, IsNullable, IsCompressed bool
	// IsKey makes a Row keep what Row.SortValue needs.
	IsKey bool

	// Collation is the server's number for it, or 0 if the log doesn't say.
	Collation uint64
	// Charset is nil if the values aren't text.
	Charset *Charset
	// Labels are the values of an ENUM or SET.
	Labels []string
	// Alias is "uuid", "inet4" or "inet6" for these types of MariaDB, which the log shows as BINARY.
	Alias string

	hasOneZero bool // the server shows -0 as 0
}

// Table is a table as the log describes it. How much it says depends on binlog_row_metadata.
type Table struct {
	Columns []Column
	// Key has the columns of the primary key in its order, if HasNames is set.
	Key                []int
	HasNames, HasSigns bool
}

var errMalformed = errors.New("the event is malformed")

// ParseTable reads a table map. raw has the bytes of the event. The labels are still in their columns'
// character sets, which the caller finds by Collation.
func ParseTable(event *replication.TableMapEvent, raw []byte, isMariaDB bool) (Table, error) {
	const beforeNames = replication.EventHeaderSize + 6 + 2 // the table's id and flags
	in := input{rest: raw}
	in.take(beforeNames + len(event.Schema) + 2 + len(event.Table) + 2)
	types := in.take(in.packedLength())
	meta := input{rest: in.take(in.packedLength())}
	nullable := in.take((len(types) + 7) / 8)
	if in.failed {
		return Table{}, errMalformed
	}

	table := Table{Columns: make([]Column, len(types)), HasNames: len(event.ColumnName) == len(types), HasSigns: len(event.SignednessBitmap) > 0}
	for i := range table.Columns {
		column := &table.Columns[i]
		column.Type, column.IsNullable, column.hasOneZero = types[i], isSet(nullable, i), isMariaDB
		if err := column.readMeta(&meta); err != nil {
			return Table{}, fmt.Errorf("column %d: %w", i+1, err)
		}

		if table.HasNames {
			column.Name = string(event.ColumnName[i])
		}
	}

	for _, i := range event.PrimaryKey {
		if i >= uint64(len(types)) {
			return Table{}, errMalformed
		}

		table.Key = append(table.Key, int(i))
	}

	if meta.failed || len(meta.rest) > 0 || !table.readOptional(event, isMariaDB) {
		return Table{}, errMalformed
	}

	return table, nil
}

// readMeta reads the sizes that belong to the column's type.
func (c *Column) readMeta(meta *input) error {
	switch c.Type {
	case gomysql.MYSQL_TYPE_TINY, gomysql.MYSQL_TYPE_SHORT, gomysql.MYSQL_TYPE_INT24, gomysql.MYSQL_TYPE_LONG, gomysql.MYSQL_TYPE_LONGLONG,
		gomysql.MYSQL_TYPE_YEAR, gomysql.MYSQL_TYPE_DATE, gomysql.MYSQL_TYPE_TIME, gomysql.MYSQL_TYPE_DATETIME, gomysql.MYSQL_TYPE_TIMESTAMP:
	case gomysql.MYSQL_TYPE_FLOAT, gomysql.MYSQL_TYPE_DOUBLE:
		meta.take(1)
	case gomysql.MYSQL_TYPE_NEWDECIMAL:
		c.Length, c.Scale = int(meta.little(1)), int(meta.little(1))
	case gomysql.MYSQL_TYPE_BIT:
		c.Length = int(meta.little(1) + 8*meta.little(1))
	case gomysql.MYSQL_TYPE_TIME2, gomysql.MYSQL_TYPE_DATETIME2, gomysql.MYSQL_TYPE_TIMESTAMP2:
		if c.Scale = int(meta.little(1)); c.Scale > maxSecondDigits {
			return errMalformed
		}
	case gomysql.MYSQL_TYPE_VARCHAR:
		c.Length = int(meta.little(2))
	case typeCompressedVarchar: // the length counts the byte that names the method
		c.Type, c.Length, c.IsCompressed = gomysql.MYSQL_TYPE_VARCHAR, int(meta.little(2))-1, true
	case gomysql.MYSQL_TYPE_BLOB, gomysql.MYSQL_TYPE_JSON, gomysql.MYSQL_TYPE_GEOMETRY, gomysql.MYSQL_TYPE_VECTOR:
		c.Length = int(meta.little(1))
	case typeCompressedBlob:
		c.Type, c.Length, c.IsCompressed = gomysql.MYSQL_TYPE_BLOB, int(meta.little(1)), true
	case gomysql.MYSQL_TYPE_STRING:
		// The first byte has the real type and, inverted, the two highest bits of the length.
		first := byte(meta.little(1))
		c.Type, c.Length = first|0x30, int(meta.little(1))|int(first&0x30^0x30)<<4
		if c.Type != gomysql.MYSQL_TYPE_STRING && !c.HasLabels() {
			return errMalformed
		}
	default:
		return fmt.Errorf("the type %d is not supported", c.Type)
	}

	return nil
}

// readOptional distributes the optional lists of a table map. Each one covers only the columns of some
// types. It returns false if a list is too short.
func (t *Table) readOptional(event *replication.TableMapEvent, isMariaDB bool) bool {
	var numbers, texts, lists int
	labels := map[byte][][][]byte{gomysql.MYSQL_TYPE_ENUM: event.EnumStrValue, gomysql.MYSQL_TYPE_SET: event.SetStrValue}
	for i := range t.Columns {
		column := &t.Columns[i]
		switch {
		case column.isNumber() && t.HasSigns:
			if numbers/8 >= len(event.SignednessBitmap) {
				return false
			}

			column.IsUnsigned = event.SignednessBitmap[numbers/8]&(0x80>>(numbers%8)) != 0 && column.Type != gomysql.MYSQL_TYPE_YEAR
			numbers++
		case column.IsString(), column.Type == gomysql.MYSQL_TYPE_VECTOR, column.Type == gomysql.MYSQL_TYPE_GEOMETRY && isMariaDB:
			column.Collation = collationAt(texts, event.DefaultCharset, event.ColumnCharset)
			texts++
		case column.HasLabels() && t.HasNames:
			if len(labels[column.Type]) == 0 {
				return false
			}

			for _, label := range labels[column.Type][0] {
				column.Labels = append(column.Labels, string(label))
			}

			labels[column.Type] = labels[column.Type][1:]
			column.Collation = collationAt(lists, event.EnumSetDefaultCharset, event.EnumSetColumnCharset)
			lists++
		}
	}

	return true
}

// collationAt returns a collation from one of two forms: the most common one followed by pairs of an
// index and an exception, or one for each column.
func collationAt(index int, common, each []uint64) uint64 {
	for i := 1; i+1 < len(common); i += 2 {
		if common[i] == uint64(index) {
			return common[i+1]
		}
	}

	switch {
	case len(common) > 0:
		return common[0]
	case index < len(each):
		return each[index]
	}

	return 0
}

// isNumber reports whether the log has a sign for the column.
func (c *Column) isNumber() bool {
	switch c.Type {
	case gomysql.MYSQL_TYPE_YEAR, gomysql.MYSQL_TYPE_FLOAT, gomysql.MYSQL_TYPE_DOUBLE, gomysql.MYSQL_TYPE_NEWDECIMAL:
		return true
	}

	return integerBytes[c.Type] > 0
}

// IsString reports whether the column has a type for text or bytes.
func (c *Column) IsString() bool {
	return c.Type == gomysql.MYSQL_TYPE_STRING || c.Type == gomysql.MYSQL_TYPE_VARCHAR || c.Type == gomysql.MYSQL_TYPE_BLOB
}

// HasLabels reports whether the column is an ENUM or a SET.
func (c *Column) HasLabels() bool {
	return c.Type == gomysql.MYSQL_TYPE_ENUM || c.Type == gomysql.MYSQL_TYPE_SET
}

// PlainType returns Type, or the present form of a type of times from before MySQL 5.6.
func (c *Column) PlainType() byte { return cmp.Or(newerTypes[c.Type], c.Type) }

var newerTypes = map[byte]byte{
	gomysql.MYSQL_TYPE_TIME: gomysql.MYSQL_TYPE_TIME2, gomysql.MYSQL_TYPE_DATETIME: gomysql.MYSQL_TYPE_DATETIME2,
	gomysql.MYSQL_TYPE_TIMESTAMP: gomysql.MYSQL_TYPE_TIMESTAMP2,
}

// IsLike reports whether two columns have the same type, as far as the log can tell.
func (c *Column) IsLike(other *Column) bool {
	hasLength := c.IsString() || c.Type == gomysql.MYSQL_TYPE_NEWDECIMAL || c.Type == gomysql.MYSQL_TYPE_BIT
	return c.PlainType() == other.PlainType() && c.IsUnsigned == other.IsUnsigned && c.Scale == other.Scale &&
		(!hasLength || c.Length == other.Length) && c.Charset == other.Charset && slices.Equal(c.Labels, other.Labels)
}

var typeNames = map[byte]string{
	gomysql.MYSQL_TYPE_TINY: "tinyint", gomysql.MYSQL_TYPE_SHORT: "smallint", gomysql.MYSQL_TYPE_INT24: "mediumint",
	gomysql.MYSQL_TYPE_LONG: "int", gomysql.MYSQL_TYPE_LONGLONG: "bigint", gomysql.MYSQL_TYPE_NEWDECIMAL: "decimal",
	gomysql.MYSQL_TYPE_FLOAT: "float", gomysql.MYSQL_TYPE_DOUBLE: "double", gomysql.MYSQL_TYPE_BIT: "bit",
	gomysql.MYSQL_TYPE_TIMESTAMP2: "timestamp", gomysql.MYSQL_TYPE_DATETIME2: "datetime", gomysql.MYSQL_TYPE_TIME2: "time",
	gomysql.MYSQL_TYPE_DATE: "date", gomysql.MYSQL_TYPE_YEAR: "year", gomysql.MYSQL_TYPE_ENUM: "enum", gomysql.MYSQL_TYPE_SET: "set",
	gomysql.MYSQL_TYPE_JSON: "json", gomysql.MYSQL_TYPE_GEOMETRY: "geometry", gomysql.MYSQL_TYPE_VECTOR: "vector",
}

// blobSizes begin the names of the types for long values, by the bytes of their length.
var blobSizes = map[int]string{1: "tiny", 2: "", 3: "medium", 4: "long"}

// TypeByName returns the type for a DATA_TYPE of information_schema, and the Length of a BLOB.
func TypeByName(name string) (binlogType byte, length int) {
	switch name {
	case "char", "binary", "uuid", "inet4", "inet6":
		return gomysql.MYSQL_TYPE_STRING, 0
	case "varchar", "varbinary":
		return gomysql.MYSQL_TYPE_VARCHAR, 0
	}

	for length, size := range blobSizes {
		if name == size+"text" || name == size+"blob" {
			return gomysql.MYSQL_TYPE_BLOB, length
		}
	}

	for binlogType, known := range typeNames {
		if name == known {
			return binlogType, 0
		}
	}

	return gomysql.MYSQL_TYPE_GEOMETRY, 0 // point, polygon and so on
}

var labelEscaper = strings.NewReplacer(`'`, `''`, `\`, `\\`)

// SQLType returns the type as COLUMN_TYPE of information_schema would, without what the log doesn't say,
// such as ZEROFILL.
func (c *Column) SQLType() string {
	name := typeNames[c.PlainType()]
	switch {
	case c.IsString():
		return c.stringType()
	case c.HasLabels():
		quoted := make([]string, len(c.Labels))
		for i, label := range c.Labels {
			quoted[i] = "'" + labelEscaper.Replace(label) + "'"
		}

		name += "(" + strings.Join(quoted, ",") + ")"
	case c.Type == gomysql.MYSQL_TYPE_NEWDECIMAL:
		name += fmt.Sprintf("(%d,%d)", c.Length, c.Scale)
	case c.Type == gomysql.MYSQL_TYPE_BIT:
		name += fmt.Sprintf("(%d)", c.Length)
	case c.Scale > 0:
		name += fmt.Sprintf("(%d)", c.Scale)
	}

	if c.IsUnsigned {
		name += " unsigned"
	}

	return name
}

func (c *Column) stringType() string {
	short, long, length := "binary", "blob", c.Length
	if c.Charset != nil {
		short, long, length = "char", "text", c.Length/c.Charset.maxBytes
	}

	switch c.Type {
	case gomysql.MYSQL_TYPE_BLOB:
		return blobSizes[c.Length] + long
	case gomysql.MYSQL_TYPE_VARCHAR:
		short = "var" + short
	}

	return fmt.Sprintf("%s(%d)", short, length)
}
