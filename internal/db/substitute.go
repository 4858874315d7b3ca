package db

import (
	"slices"

	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/message"
)

// AllowNullRemedy is for a NULL that the target's column refuses.
const AllowNullRemedy = "allow NULL in the target's column"

// MayBecomeNull reports whether a column can get NULL in the target for a value that isn't NULL in the source.
func (c Choices) MayBecomeNull(from *Table, column int) bool {
	return c.ZeroDates == ZeroDatesNull && hasDay(from.Columns[column].Type) && !slices.Contains(from.Key, column)
}

// MaySubstitute reports whether a column can get other values in the target than it has in the source.
func (c Choices) MaySubstitute(from *Table, column int) bool {
	isText := from.Columns[column].Type == message.TypeText || from.Columns[column].Type == message.TypeEnum || from.Columns[column].Type == message.TypeJSON
	return c.MayBecomeNull(from, column) || c.changesNUL() && isText && !slices.Contains(from.Key, column)
}

func (c Choices) changesNUL() bool { return c.NULChars == NULStrip || c.NULChars == NULReplace }

func hasDay(typ message.Type) bool {
	return typ == message.TypeDate || typ == message.TypeTimestamp || typ == message.TypeInstant
}

// Substitute applies the Choices to a result of Value. It changes only values that the target's column would refuse, so rows
// from before a choice stay right. It never changes a key, since two rows could become one.
func (c *Converter) Substitute(from *Table, column int, value colconv.Value, to *message.Column) (colconv.Value, error) {
	switch {
	case from.System != message.SystemMySQL || c.Target == message.SystemMySQL || c.Target == message.SystemSQLite:
	case hasDay(value.Type) && hasDay(to.Type) && value.IsZeroDate():
		return c.substituteDate(from, column, value, to)
	case c.Target == message.SystemPostgres && value.HasRefusedNUL(to):
		return c.substituteNUL(from, column, value, to)
	}

	return value, nil
}

func (c *Converter) substituteDate(from *Table, column int, value colconv.Value, to *message.Column) (colconv.Value, error) {
	var remedy string
	switch {
	case slices.Contains(from.Key, column):
		remedy = "a key can't be NULL, so " + fixSourceRemedy
	case c.Choices.ZeroDates != ZeroDatesNull:
		remedy = "store such dates as NULL with --zero-dates null; in a route, zero_dates: \"null\""
	case !to.Nullable:
		remedy = AllowNullRemedy
	default:
		c.report(from, column, "dates such as 0000-00-00 become NULL")
		return colconv.Value{From: value.From}, nil
	}

	return value, RefuseValue(from, column, "has the value "+string(value.Text)+", which is not a day of the calendar", remedy)
}

func (c *Converter) substituteNUL(from *Table, column int, value colconv.Value, to *message.Column) (colconv.Value, error) {
	const reason = "has the character NUL, which PostgreSQL can't store"
	switch {
	case slices.Contains(from.Key, column):
		return value, RefuseValue(from, column, reason, "changing a key could merge rows, so "+fixSourceRemedy)
	case !c.Choices.changesNUL():
		return value, RefuseValue(from, column, reason, "remove it with --nul-chars strip, or store U+FFFD with --nul-chars replace; in a route, the key is nul_chars")
	}

	with, change := "", "NUL characters are removed"
	if c.Choices.NULChars == NULReplace {
		with, change = "\uFFFD", "NUL characters become U+FFFD"
	}

	replaced, ok := c.ReplaceNUL(value, to, with)
	if !ok {
		return value, RefuseValue(from, column, reason, "without it, two members of a JSON object have one name, so "+fixSourceRemedy)
	}

	c.report(from, column, change)
	return replaced, nil
}

func (c *Converter) report(from *Table, column int, change string) {
	if c.onSubstitute != nil {
		c.onSubstitute(from.Name, from.Columns[column].Name, change)
	}
}
