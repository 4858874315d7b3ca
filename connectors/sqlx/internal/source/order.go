package source

import (
	"errors"
	"strings"

	"github.com/mqbridge/mqb/message"
)

var errInputAltered = errors.New("the table was altered (the next run reads its new columns)")

// placeCondition returns the condition for the rows on one side of a place with some columns. compare returns
// the condition for one column and its value in the place. It is called in the order of the text.
type placeCondition func(columns int, compare func(i int, operator string) string) string

// afterCondition is the placeCondition for the rows after a place.
//
// A row comparison, (a, b) > (1, 2), would be shorter. But MySQL compares its parts by other rules than it
// sorts them, and it can't name an operator or handle NULL.
func afterCondition(columns int, compare func(i int, operator string) string) string {
	var condition strings.Builder
	for i := range columns - 1 {
		condition.WriteString(compare(i, ">=") + " AND (" + compare(i, ">") + " OR ")
	}

	return condition.String() + compare(columns-1, ">") + strings.Repeat(")", columns-1)
}

// untilCondition is the placeCondition for the rows that afterCondition leaves out.
func untilCondition(columns int, compare func(i int, operator string) string) string {
	var condition strings.Builder
	for i := range columns - 1 {
		condition.WriteString(compare(i, "<=") + " AND (" + compare(i, "<") + " OR ")
	}

	return condition.String() + compare(columns-1, "<=") + strings.Repeat(")", columns-1)
}

// hasEqualSpellings reports whether values of a type may be equal though their texts differ.
func hasEqualSpellings(typ message.Type) bool {
	switch typ {
	case message.TypeInt, message.TypeBytes, message.TypeUUID, message.TypeDate, message.TypeTimestamp, message.TypeInstant:
		return false
	}

	return true
}

// keyIndexes returns the indexes of the columns of a key, or nil if the rows lack one of them.
func keyIndexes(table *message.Table, key []string) []int {
	var indexes []int
	for _, name := range key {
		i := table.Index(name)
		if i < 0 {
			return nil
		}

		indexes = append(indexes, i)
	}

	return indexes
}
