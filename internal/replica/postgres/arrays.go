package postgres

import (
	"encoding/binary"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/mqbridge/mqb/internal/pgbinary"
)

// binaryFormat is the format of all parameters that columnArrays makes.
var binaryFormat = []int16{pgtype.BinaryFormatCode}

// elementType is the type of the elements of an array.
type elementType struct {
	name string
	oid  uint32
}

var textElements = elementType{"text", pgtype.TextOID}

// parsedTypes are those that are worth parsing here, by details.Cast. One process of the server applies all changes, and
// it is the slower side.
var parsedTypes = map[string]uint32{
	"smallint": pgtype.Int2OID, "integer": pgtype.Int4OID, "bigint": pgtype.Int8OID, "real": pgtype.Float4OID, "double precision": pgtype.Float8OID,
	"timestamp with time zone": pgtype.TimestamptzOID, "timestamp without time zone": pgtype.TimestampOID, "date": pgtype.DateOID, "uuid": pgtype.UUIDOID,
}

// columnArrays are parameters, one for each column of some rows. Their binary form needs no quoting. Unlike a
// temporary table, they need no right and leave nothing to clean up.
type columnArrays struct {
	data   []byte
	starts []int
	types  []elementType
	codec  pgbinary.Codec // of the last array
}

func (a *columnArrays) reset() { a.data, a.starts, a.types = a.data[:0], a.starts[:0], a.types[:0] }

// begin starts an array of text that gets so many elements.
func (a *columnArrays) begin(elements int) { a.beginOf(textElements, elements) }

func (a *columnArrays) beginOf(element elementType, elements int) {
	a.starts, a.types, a.codec = append(a.starts, len(a.data)), append(a.types, element), pgbinary.For(element.oid)
	const dimensions, mayHaveNulls, firstIndex = 1, 1, 1
	for _, field := range [...]uint32{dimensions, mayHaveNulls, element.oid, uint32(elements), firstIndex} {
		a.data = binary.BigEndian.AppendUint32(a.data, field)
	}
}

// add adds an element, or NULL for nil. It fails for a text that only the server can parse, unless the array is of text.
func (a *columnArrays) add(text []byte) (ok bool) {
	if text == nil {
		a.data = append(a.data, 0xff, 0xff, 0xff, 0xff)
		return true
	}

	a.data, ok = a.codec.Append(a.data, text)
	return ok
}

// removeLast removes the last array.
func (a *columnArrays) removeLast() {
	last := len(a.starts) - 1
	a.data, a.starts, a.types = a.data[:a.starts[last]], a.starts[:last], a.types[:last]
}

func (a *columnArrays) params() [][]byte {
	params, end := make([][]byte, len(a.starts)), len(a.data)
	for i := len(params) - 1; i >= 0; i-- {
		params[i], end = a.data[a.starts[i]:end], a.starts[i]
	}

	return params
}

// valueName is the name of a column's value in the result of unnest.
func valueName(column int) string { return "v" + strconv.Itoa(column) }

// unnest turns the last arrays, which have some columns, into the rows of a table u.
func (a *columnArrays) unnest(columns []int) string {
	// In a select list, the function returns its rows without storing them first.
	params, first := make([]string, len(columns)), len(a.starts)-len(columns)
	for n, column := range columns {
		params[n] = "unnest($" + strconv.Itoa(first+n+1) + "::" + a.types[first+n].name + "[]) AS " + valueName(column)
	}

	return "(SELECT " + strings.Join(params, ", ") + ") u"
}
