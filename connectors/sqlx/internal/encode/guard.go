package encode

import (
	"encoding/binary"
	"slices"

	"github.com/mqbridge/mqb/internal/rows/deleteguard"
	"github.com/mqbridge/mqb/message"
)

// GuardTest is a deleteguard.Test on a column of the Target. Its values are cells of the Change.
type GuardTest struct {
	Column, Values     uint16
	HasNull, IsNegated bool
}

// GuardTests returns the tests that the old row must pass, and the first cell of their values.
func (c *Change) GuardTests() (tests []GuardTest, firstCell int) {
	tests, firstCell = make([]GuardTest, len(c.Guard)/binary.Size(GuardTest{})), len(c.Cells)
	_, _ = binary.Decode(c.Guard, binary.BigEndian, tests) // the sizes match

	for _, test := range tests {
		firstCell -= int(test.Values)
	}

	return tests, firstCell
}

// encodedGuard is the guard of the output for the rows of one source table.
type encodedGuard struct {
	tests, cells []byte
	isWhole      bool
}

// guard returns the guard for the present row.
func (e *objectEncoder) guard() *encodedGuard {
	guard := e.guards[e.row.Table]
	if guard == nil {
		guard = e.bindGuard(e.row.Table)
		e.guards.Put(e.row.Table, guard)
	}

	return guard
}

func (e *objectEncoder) bindGuard(source *message.Table) *encodedGuard {
	guard := &encodedGuard{}
	guard.isWhole = e.edits.BindGuard(func(test deleteguard.Test) bool {
		from := test.Source(source)
		c, isExact := e.target.findColumn(test.Field)
		if c < 0 || !test.Survives(from, e.target.Columns[c].Type.Column) || test.PassesNull() && e.mayReplaceNull(from, c, isExact) {
			return false
		}

		// No row has a value that the column can't hold.
		bound := GuardTest{Column: uint16(c), HasNull: test.HasNull, IsNegated: test.IsNegated}
		for _, value := range test.Values {
			if cells, err := e.appendCell(guard.cells, fieldValue{raw: []byte(value)}, c); err == nil {
				guard.cells = cells
				bound.Values++
			}
		}

		if bound.Values == 0 && !bound.HasNull {
			return false
		}

		guard.tests, _ = binary.Append(guard.tests, binary.BigEndian, bound) // it has a fixed size

		return true
	})

	return guard
}

// mayReplaceNull reports whether a column may have a value although its field is missing or null. That value is a
// default, or comes from a field with a similar name.
func (e *objectEncoder) mayReplaceNull(from *message.Column, c int, isExact bool) bool {
	hasDefault := slices.Contains(e.target.defaults, c)
	if from != nil {
		return hasDefault && from.Nullable && e.target.Columns[c].IsRequired
	}

	return hasDefault || !isExact || e.sources != nil && e.sources.similar[c] >= 0
}
