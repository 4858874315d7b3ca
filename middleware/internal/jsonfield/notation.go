package jsonfield

import "github.com/mqbridge/mqb/message"

// HasDecimalComma reports whether outputs read the texts of a record like 1.234,5. table may be nil.
func HasDecimalComma(table *message.Table) bool {
	return table != nil && table.Rest != nil && table.Rest.Notation != nil && table.Rest.Notation.DecimalComma
}
