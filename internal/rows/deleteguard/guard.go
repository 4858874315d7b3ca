package deleteguard

import (
	"encoding/json"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
)

// MaxValues is the longest list in a Test. Each value is a parameter of each delete.
const MaxValues = 1000

// Guard has tests that each row passes which a route has written. Leaving a test out is always right for
// these rows, but a delete may then hit the rows of others.
type Guard struct {
	Tests []Test
	// IsLoose means that a row may pass the tests and still not match the route's conditions.
	IsLoose bool
}

// Test says that a field has one of some values, or none of them.
type Test struct {
	Field string
	// Values are strings, integers and booleans, as JSON. HasNull adds null, and a missing field.
	Values             []string
	HasNull, IsNegated bool
}

// And returns the guard of rows that pass both.
func (g Guard) And(other Guard) Guard {
	return Guard{slices.Concat(g.Tests, other.Tests), g.IsLoose || other.IsLoose}
}

// Or returns a guard of rows that pass either. It can only join the values of one field.
func (g Guard) Or(other Guard) Guard {
	joined := Guard{IsLoose: g.IsLoose || other.IsLoose || len(g.Tests) > 1 || len(other.Tests) > 1}
	for _, test := range g.Tests {
		at := slices.IndexFunc(other.Tests, func(t Test) bool { return t.Field == test.Field && !t.IsNegated })
		if at < 0 || test.IsNegated || len(test.Values)+len(other.Tests[at].Values) > MaxValues {
			continue
		}

		test.Values, test.HasNull = slices.Concat(test.Values, other.Tests[at].Values), test.HasNull || other.Tests[at].HasNull
		joined.Tests = append(joined.Tests, test)
	}

	joined.IsLoose = joined.IsLoose || joined.Tests == nil

	return joined
}

// Excludes reports whether the guards want different values of one field, so that no row passes both.
func (g Guard) Excludes(other Guard) bool {
	return slices.ContainsFunc(g.Tests, func(a Test) bool {
		return slices.ContainsFunc(other.Tests, func(b Test) bool {
			return a.Field == b.Field && !a.IsNegated && !b.IsNegated && !(a.HasNull && b.HasNull) &&
				!slices.ContainsFunc(a.Values, func(value string) bool { return slices.Contains(b.Values, value) })
		})
	})
}

// Fields names the tested fields, without their values.
func (g Guard) Fields() string {
	names := lists.Map(g.Tests, func(t Test) string { return t.Field })
	slices.Sort(names)

	return strings.Join(slices.Compact(names), ", ")
}

// PassesNull reports whether a row without a value passes.
func (t Test) PassesNull() bool { return t.HasNull != t.IsNegated }

// Source returns the column of the field in an input's table, or nil if its type is unknown. table may be nil.
func (t Test) Source(table *message.Table) *message.Column {
	if table == nil {
		return nil
	}

	if at := table.Index(t.Field); at >= 0 && table.Columns[at].Type != message.TypeUnknown {
		return &table.Columns[at]
	}

	return nil
}

// Survives reports whether each value that passes the test still does when it is stored in a column. from may be nil.
// For example, the text "01" passes n == 1, but differs from 1 in a text column.
func (t Test) Survives(from, to *message.Column) bool {
	if to == nil || to.Type == message.TypeJSON || from != nil && (from.Type == message.TypeJSON || from.Spelling == message.SpellingCell) {
		return false
	}

	return !slices.ContainsFunc(t.Values, func(value string) bool {
		if t.IsNegated {
			return !keepsApart(value, from) || !keepsApart(value, to) && !(typeOf(value) == message.TypeBool && to.Type == message.TypeInt)
		}

		return !keepsEqual(value, from, to)
	})
}

// typeOf returns the type of one of Test.Values.
func typeOf(value string) message.Type {
	switch value[0] {
	case '"':
		return message.TypeText
	case 't', 'f':
		return message.TypeBool
	}

	return message.TypeInt
}

// keepsEqual reports whether all that a filter takes for the value becomes the same in the column.
func keepsEqual(value string, from, to *message.Column) bool {
	typ := typeOf(value)
	switch to.Type {
	case message.TypeInt, message.TypeBool:
		return typ != message.TypeText
	case message.TypeText, message.TypeDecimal:
		return typ == to.Type || typ == message.TypeInt && from != nil && from.Type == typ
	case message.TypeEnum, message.TypeUUID, message.TypeDate:
		return typ == message.TypeText
	}

	return false
}

// keepsApart reports whether a column has no other spelling of the value. column may be nil.
func keepsApart(value string, column *message.Column) bool {
	switch {
	case column == nil: // a column may make 1 of "1", and true of 1
		return typeOf(value) == message.TypeText
	case column.Padded:
		var text string
		return json.Unmarshal([]byte(value), &text) == nil && column.Type == message.TypeText && utf8.RuneCountInString(text) == column.Size
	}

	return column.Type == typeOf(value) || column.Type == message.TypeEnum && typeOf(value) == message.TypeText
}
