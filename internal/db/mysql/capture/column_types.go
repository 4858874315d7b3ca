package capture

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/message"
)

// ColumnTypes has the known types of a table at a place in the log, by the lower-case names of the columns. It is immutable.
type ColumnTypes map[string]binlog.ColumnType

// Types returns the present types of the table.
func (t *Table) Types() ColumnTypes {
	types := make(ColumnTypes, len(t.Columns))
	for _, column := range t.Columns {
		types[strings.ToLower(column.Name)] = binlog.ColumnType{Native: column.ColumnType, Charset: column.CharsetName, IsNotNull: !column.IsNullable}
	}

	return types
}

// After returns the types after a statement. conversion says why that may have changed stored values, or is "".
func (t ColumnTypes) After(statement *binlog.Alteration, session binlog.Session) (next ColumnTypes, conversion string) {
	next = t.afterNames(statement)
	modified := statement.Modified
	for _, name := range slices.Sorted(maps.Keys(next)) {
		if typ := next[name]; statement.ModifiesAll && typ.Charset != "" {
			typ.Charset = statement.Charset
			modified = append(slices.Clip(modified), binlog.ModifiedColumn{Name: name, Type: typ})
		}
	}

	for _, column := range modified {
		was, isKnown := next[strings.ToLower(column.Name)]
		is := column.Type
		is.Charset = cmp.Or(is.Charset, was.Charset)
		if next[strings.ToLower(column.Name)] = is; column.IsGenerated {
			conversion = "column " + column.Name + " got a definition that computes values"
		} else if isKnown {
			conversion = cmp.Or(conversion, findConversion(describeType(column.Name, was), describeType(column.Name, is), session.IsStrict))
		}
	}

	return next, conversion
}

// ConversionTo says why later types may have changed stored values, or returns "".
func (t ColumnTypes) ConversionTo(later ColumnTypes) (conversion string) {
	for _, name := range slices.Sorted(maps.Keys(t)) {
		if is, exists := later[name]; exists {
			conversion = cmp.Or(conversion, findConversion(describeType(name, t[name]), describeType(name, is), true))
		}
	}

	return conversion
}

// afterNames follows the columns that come, go or are renamed. One statement may swap names.
func (t ColumnTypes) afterNames(statement *binlog.Alteration) ColumnTypes {
	next := ColumnTypes{}
	for name, typ := range t {
		if at := slices.IndexFunc(statement.Renamed, func(rename binlog.Rename) bool { return strings.EqualFold(rename.From, name) }); at >= 0 {
			next[strings.ToLower(statement.Renamed[at].To)] = typ
		} else if !slices.ContainsFunc(statement.Dropped, func(dropped string) bool { return strings.EqualFold(dropped, name) }) {
			next[name] = typ
		}
	}

	for _, added := range statement.Added {
		name := strings.ToLower(added.Name)
		next[name] = cmp.Or(next[name], added.Type) // the statement may have IF NOT EXISTS
	}

	return next
}

func describeType(name string, typ binlog.ColumnType) *db.Column {
	column := &db.Column{Column: dial.DescribeColumn(name, MaskEmoji(typ.Native)), Details: "CHARACTER SET " + typ.Charset}
	column.Nullable = !typ.IsNotNull
	return column
}

// findConversion is findLoss for a reader that doesn't care how a value is spelled. In strict mode, ALTER TABLE fails if
// a value doesn't fit. It still rounds and pads.
func findConversion(was, is *db.Column, isStrict bool) string {
	if loss := FindLoss(was, is); loss == "" || !isStrict {
		return loss
	}

	if was.Native == is.Native || keepsValues(&was.Column, &is.Column) || keepsFittingValues(&was.Column, &is.Column) {
		return ""
	}

	return fmt.Sprintf("column %s was changed from %s to %s", is.Name, was.Native, is.Native)
}

func keepsFittingValues(was, is *message.Column) bool {
	from, to := dial.BaseType(was.Native), dial.BaseType(is.Native)
	isFrom := func(types ...message.Type) bool { return slices.Contains(types, was.Type) }
	switch is.Type {
	case message.TypeInt, message.TypeDecimal:
		return isFrom(message.TypeInt, message.TypeDecimal) && is.Scale >= was.Scale && (to != "year" || from == to)
	case message.TypeFloat:
		return to == "double" && !strings.Contains(is.Native, "(") && (from == to || isFrom(message.TypeInt) && was.Size <= 32)
	case message.TypeTimestamp:
		return isFrom(message.TypeDate)
	case message.TypeEnum: // the server finds a label in any letter case
		return isFrom(message.TypeEnum) && !slices.ContainsFunc(was.Labels, func(old string) bool {
			return !slices.Contains(is.Labels, old) && slices.ContainsFunc(is.Labels, func(label string) bool { return strings.EqualFold(label, old) })
		})
	case message.TypeText: // CHAR drops spaces, and JSON gets some
		return to != "set" && !isFrom(message.TypeBytes, message.TypeBits, message.TypeFloat, message.TypeInstant, message.TypeJSON) &&
			(!is.Padded || was.Padded || !isFrom(message.TypeText))
	case message.TypeJSON:
		return isFrom(message.TypeText)
	case message.TypeBytes:
		return isFrom(message.TypeBytes) && !is.Padded
	}

	return is.Type == message.TypeBits && isFrom(message.TypeBits)
}
