package postgres

import (
	"encoding/binary"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/mqbridge/mqb/internal/db/postgres/pgbinary"
)

// BinaryFormat is the format of all parameters that ColumnArrays makes.
var BinaryFormat = []int16{pgtype.BinaryFormatCode}

// ElementType is the type of the elements of an array.
type ElementType struct {
	Name string
	OID  uint32
}

var TextElements = ElementType{"text", pgtype.TextOID}

// ParsedTypes are those that are worth parsing here, by details.Cast. One process of the server applies all changes, and
// it is the slower side.
var ParsedTypes = map[string]uint32{
	"smallint": pgtype.Int2OID, "integer": pgtype.Int4OID, "bigint": pgtype.Int8OID, "real": pgtype.Float4OID, "double precision": pgtype.Float8OID,
	"timestamp with time zone": pgtype.TimestamptzOID, "timestamp without time zone": pgtype.TimestampOID, "date": pgtype.DateOID, "uuid": pgtype.UUIDOID,
}

// ColumnArrays are parameters, one for each column of some rows. Their binary form needs no quoting. Unlike a
// temporary table, they need no right and leave nothing to clean up.
type ColumnArrays struct {
	data   []byte
	starts []int
	types  []ElementType
	codec  pgbinary.Codec // of the last array
}

func (a *ColumnArrays) Reset() { a.data, a.starts, a.types = a.data[:0], a.starts[:0], a.types[:0] }

// Begin starts an array of text that gets so many elements.
func (a *ColumnArrays) Begin(elements int) { a.BeginOf(TextElements, elements) }

func (a *ColumnArrays) BeginOf(element ElementType, elements int) {
	a.starts, a.types, a.codec = append(a.starts, len(a.data)), append(a.types, element), pgbinary.For(element.OID)
	const dimensions, mayHaveNulls, firstIndex = 1, 1, 1
	for _, field := range [...]uint32{dimensions, mayHaveNulls, element.OID, uint32(elements), firstIndex} {
		a.data = binary.BigEndian.AppendUint32(a.data, field)
	}
}

// Add adds an element, or NULL for nil. It fails for a text that only the server can parse, unless the array is of text.
func (a *ColumnArrays) Add(text []byte) (ok bool) {
	if text == nil {
		a.data = append(a.data, 0xff, 0xff, 0xff, 0xff)
		return true
	}

	a.data, ok = a.codec.Append(a.data, text)
	return ok
}

// RemoveLast removes the last array.
func (a *ColumnArrays) RemoveLast() {
	last := len(a.starts) - 1
	a.data, a.starts, a.types = a.data[:a.starts[last]], a.starts[:last], a.types[:last]
}

func (a *ColumnArrays) Params() [][]byte {
	params, end := make([][]byte, len(a.starts)), len(a.data)
	for i := len(params) - 1; i >= 0; i-- {
		params[i], end = a.data[a.starts[i]:end], a.starts[i]
	}

	return params
}

// ValueName is the name of a column's value in the result of unnest.
func ValueName(column int) string { return "v" + strconv.Itoa(column) }

// Unnest turns the last arrays, which have some columns, into the rows of a table u.
func (a *ColumnArrays) Unnest(columns []int) string {
	// In a select list, the function returns its rows without storing them first.
	params, first := make([]string, len(columns)), len(a.starts)-len(columns)
	for n, column := range columns {
		params[n] = "unnest($" + strconv.Itoa(first+n+1) + "::" + a.types[first+n].Name + "[]) AS " + ValueName(column)
	}

	return "(SELECT " + strings.Join(params, ", ") + ") u"
}

// Len returns the number of arrays.
func (a *ColumnArrays) Len() int { return len(a.starts) }
