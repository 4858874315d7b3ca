package postgres

import (
	"encoding/binary"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"
)

// binaryFormat is the format of all parameters that textArrays makes.
var binaryFormat = []int16{pgtype.BinaryFormatCode}

// textArrays are parameters of the type text[], one for each column of some rows. Their binary form needs
// no quoting. Unlike a temporary table, they need no right and leave nothing to clean up.
type textArrays struct {
	data   []byte
	starts []int
}

func (a *textArrays) reset() { a.data, a.starts = a.data[:0], a.starts[:0] }

// begin starts an array that gets so many elements.
func (a *textArrays) begin(elements int) {
	a.starts = append(a.starts, len(a.data))
	const dimensions, mayHaveNulls, firstIndex = 1, 1, 1
	for _, field := range [...]uint32{dimensions, mayHaveNulls, pgtype.TextOID, uint32(elements), firstIndex} {
		a.data = binary.BigEndian.AppendUint32(a.data, field)
	}
}

// add adds an element, or NULL for nil.
func (a *textArrays) add(text []byte) {
	if text == nil {
		a.data = append(a.data, 0xff, 0xff, 0xff, 0xff)
		return
	}

	a.data = append(binary.BigEndian.AppendUint32(a.data, uint32(len(text))), text...)
}

func (a *textArrays) params() [][]byte {
	params, end := make([][]byte, len(a.starts)), len(a.data)
	for i := len(params) - 1; i >= 0; i-- {
		params[i], end = a.data[a.starts[i]:end], a.starts[i]
	}

	return params
}

// valueName is the name of a column's text in the result of unnest.
func valueName(column int) string { return "v" + strconv.Itoa(column) }

// unnest turns the arrays from parameter first on into the rows of a table u.
func unnest(first int, columns []int) string {
	// In a select list, the function returns its rows without storing them first.
	params := make([]string, len(columns))
	for n, column := range columns {
		params[n] = "unnest($" + strconv.Itoa(first+n) + "::text[]) AS " + valueName(column)
	}

	return "(SELECT " + strings.Join(params, ", ") + ") u"
}
