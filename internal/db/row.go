package db

import (
	"bytes"
	"fmt"

	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/message"
)

// Row has a value for each column of a Table, in the form that is cheapest for its system. nil is
// NULL. A value has the same bytes whether it was copied or came with a change. A Converter gives
// it a meaning.
type Row [][]byte

var unchanged [1]byte

// Unchanged returns the value of a column that an update left out, because it kept its value.
func Unchanged() []byte { return unchanged[:] }

// IsUnchanged reports whether a value is the result of Unchanged.
func IsUnchanged(value []byte) bool { return len(value) == 1 && &value[0] == &unchanged[0] }

// Converter carries the values of rows to the columns of another table, exactly or not at all. It is
// not safe for concurrent use. A result is valid until the next call.
type Converter struct {
	colconv.Converter
	Choices Choices

	onSubstitute func(table Name, column, change string)
	spelled      []byte
}

// NewConverter returns a converter for a target of a system.
func NewConverter(target message.System, settings colconv.Settings) *Converter {
	return &Converter{Converter: colconv.Converter{Settings: settings, Target: target}}
}

// NewConverter returns the converter of a sync's target.
func (o Options) NewConverter(target message.System) *Converter {
	c := NewConverter(target, o.Values)
	c.Choices, c.onSubstitute = o.Choices, o.OnSubstitute
	return c
}

// Value returns a value of a row in the type of its own column.
func (c *Converter) Value(from *Table, column int, value []byte) (colconv.Value, error) {
	described := &from.Columns[column].Column
	if value == nil {
		return c.Read(nil, described)
	}

	if from.Columns[column].Unit != "" {
		return colconv.Value{}, CheckUnit(from, column, "")
	}

	if from.Spell != nil {
		c.spelled = from.Spell(c.spelled[:0], column, value)
		value = c.spelled
	}

	if described.Type == message.TypeJSON && string(bytes.TrimSpace(value)) == "null" {
		return colconv.JSONNull(described), nil
	}

	read, err := c.Read(value, described)
	return read, WrapUnfit(from, column, err)
}

// ValueFor returns a value of a row in the type of a target's column.
func (c *Converter) ValueFor(from *Table, column int, value []byte, to *message.Column) (colconv.Value, error) {
	read, err := c.Value(from, column, value)
	if err != nil {
		return read, err
	}

	return c.FitValue(from, column, read, to)
}

// FitValue gives a result of Value the type of a target's column.
func (c *Converter) FitValue(from *Table, column int, value colconv.Value, to *message.Column) (colconv.Value, error) {
	if value.Type == message.TypeEnum && to.Type == message.TypeEnum && len(value.Text) == 0 && from.System == message.SystemMySQL && c.Target == from.System {
		return value, nil // each enum of MySQL holds this invalid value
	}

	value, err := c.Substitute(from, column, value, to)
	if err != nil {
		return colconv.Value{}, err
	}

	fitted, err := c.Fit(value, to)
	return fitted, WrapUnfit(from, column, err)
}

// CheckUnit returns an ErrValue unless a column has the Unit of the target's.
func CheckUnit(from *Table, column int, unit string) error {
	switch own := from.Columns[column].Unit; own {
	case unit:
		return nil
	case "":
		return WrapUnfit(from, column, fmt.Errorf("would get other values, since only the target has %s", unit))
	default:
		return WrapUnfit(from, column, fmt.Errorf("has %s, and needs the same type and setting in the target", own))
	}
}
