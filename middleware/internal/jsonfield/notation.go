package jsonfield

import (
	"bytes"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// HasDecimalComma reports whether outputs read the texts of a record like 1.234,5. table may be nil.
func HasDecimalComma(table *message.Table) bool {
	return table != nil && table.Rest != nil && table.Rest.Notation != nil && table.Rest.Notation.DecimalComma
}

// AppendCalculated appends a number in the result of an expression.
func AppendCalculated(dst, number []byte) []byte {
	return bytes.TrimSuffix(jsontext.AppendNumber(dst, number), []byte(".0"))
}
