package create

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/encode"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/message"
)

// fitValue changes the type of a column if a value needs that. The value isn't null.
func (p *Plan) fitValue(c int, raw []byte, from *message.Column) error {
	column := &p.columns[c]
	if !isBoolean(column.Type.Column) && encode.FitsAsWritten(&column.Type, raw, from) {
		return nil
	}

	if p.settles(column, raw, from) {
		p.edit(c).change = settled
		return nil
	}

	if p.hasInferred(from) && !p.isOfKind(raw, from, column.Type.Column) {
		return p.makeText(c, raw, from)
	}

	refusal := p.checkFit(raw, from, column, column.Type.Column)
	if refusal == nil || p.Freedom == Fixed {
		return refusal
	}

	for _, wider := range p.widerTypes(column, raw, from) {
		// One stray fraction must not turn the ids of a table into decimals.
		isAllowed := !column.Type.Field.IsKey || column.Type.Is(wider.Type) || isDeclared(from) || p.hasInferred(from)
		if isAllowed && p.checkFit(raw, from, column, &wider) == nil {
			column = p.edit(c)
			column.Type.Column, column.change = &wider, max(column.change, widened)
			return nil
		}
	}

	if p.hasInferred(from) && !column.Type.IsText() {
		return p.makeText(c, raw, from)
	}

	return refusal
}

// mysqlLongBytes has the limits that package colconv leaves to the server.
var mysqlLongBytes = map[string]int{
	"tinytext": 1<<8 - 1, "text": 1<<16 - 1, "mediumtext": 1<<24 - 1, "tinyblob": 1<<8 - 1, "blob": 1<<16 - 1, "mediumblob": 1<<24 - 1,
}

// checkFit returns an error if a column with the type to would refuse or change a value.
func (p *Plan) checkFit(raw []byte, from *message.Column, column *plannedColumn, to *message.Column) error {
	if to.Type == message.TypeText && to.Size == 0 && len(raw) < 1<<8 {
		return nil
	}

	if isNumber(to.Type) && !isDeclared(from) && isCode(raw) {
		return fmt.Errorf("has the value %.60s, whose beginning %s would lose (make the column text, or cast the field in a step)", raw, to.Native)
	}

	if to.Type == message.TypeInt && !isBoolean(to) && isCell(from) && p.hasInferred(from) && p.typeOf(raw, from).Type != message.TypeInt {
		return fmt.Errorf("has the value %.60s, which %s would respell", raw, to.Native) // such as 5.0; see keepsSpelling
	}

	value, err := p.converter.Read(raw, from)
	if err == nil {
		value, err = p.converter.FitField(value, to, column.Type.Field)
	}

	if err == nil && len(value.Text) >= 1<<8 && p.Freedom != Fixed && p.converter.Target == message.SystemMySQL {
		if limit := mysqlLongBytes[to.Native]; limit > 0 && len(value.Text) > limit {
			return fmt.Errorf("is too long for %s (change the column's type)", to.Native)
		}
	}

	return err
}

// isCode reports whether a value is a string such as "007" or "+4930", which only looks like a number.
func isCode(raw []byte) bool {
	return len(raw) > len(`"0"`) && raw[0] == '"' && (raw[1] == '0' || raw[1] == '+') && raw[2]-'0' <= 9
}

func isNumber(typ message.Type) bool {
	return typ == message.TypeInt || typ == message.TypeDecimal || typ == message.TypeFloat
}

// widenable matches the types that have a wider one with the same values. A float would get more digits and
// a char more spaces, and a domain would lose its checks.
var widenable = regexp.MustCompile(`^((tiny|small|medium|big)?int|integer|numeric|decimal|character varying|varchar|varbinary|` +
	`(tiny|medium)?(text|blob)|time|timestamp|datetime|enum)(\(.*\))?( unsigned| with(out)? time zone)?$`)

const microDigits = 6

// widerTypes returns types that hold all values of a column, the narrowest first. The steps are large, since each may
// rewrite the table. SQLite has no sizes.
func (p *Plan) widerTypes(column *plannedColumn, raw []byte, from *message.Column) []message.Column {
	switch present := column.Type.Column; {
	case !widenable.MatchString(present.Native):
	case p.Config.Dialect() == dialect.Postgres:
		return widerInPostgres(present)
	case p.Config.Dialect() == dialect.MySQL:
		var types []message.Column
		for _, native := range p.widerInMySQL(column, raw, from) {
			types = append(types, mysql.DescribeColumn(column.Name, native))
		}

		return types
	}

	return nil
}

func widerInPostgres(present *message.Column) (types []message.Column) {
	switch present.Type {
	case message.TypeInt:
		types = []message.Column{{Type: message.TypeInt, Size: 64}, {Type: message.TypeDecimal}}
	case message.TypeDecimal, message.TypeText:
		types = []message.Column{{Type: present.Type}}
	case message.TypeTime, message.TypeTimestamp, message.TypeInstant:
		types = []message.Column{{Type: present.Type, Scale: microDigits}}
	}

	for i := range types {
		types[i].Native = postgres.TypeOf("", types[i])
	}

	return types
}

func (p *Plan) widerInMySQL(column *plannedColumn, raw []byte, from *message.Column) (types []string) {
	present := column.Type.Column
	base := mysql.BaseType(present.Native)

	switch present.Type {
	case message.TypeInt:
		if present.Unsigned {
			types = append(types, "bigint unsigned")
		}

		if present.Size < 64 {
			types = append(types, "bigint")
		}

		return append(types, p.widerDecimal(0, 0, raw, from)...)
	case message.TypeDecimal:
		return p.widerDecimal(present.Size-present.Scale, present.Scale, raw, from)
	case message.TypeTime, message.TypeTimestamp, message.TypeInstant:
		return []string{fmt.Sprintf("%s(%d)", base, microDigits)}
	case message.TypeEnum:
		// Only a source may add labels, and only at the end, where they change no number.
		if count := len(present.Labels); from != nil && len(from.Labels) > count && slices.Equal(from.Labels[:count], present.Labels) &&
			mysql.TypeOf(p.source.System, *from) == from.Native {
			return []string{from.Native}
		}

		return nil
	}

	for _, size := range []int{inferredKeyChars, maxKeyBytes / bytesPerChar} { // these still fit an index
		if present.Size > 0 && present.Size < size {
			types = append(types, fmt.Sprintf("%s(%d)", base, size))
		}
	}

	if !column.Type.Field.IsKey {
		types = append(types, mysql.TypeOf("", message.Column{Type: present.Type}))
	}

	return types
}

// widerDecimal returns the type of MySQL, if there is one, for a value and for so many digits before and after the point.
func (p *Plan) widerDecimal(whole, scale int, raw []byte, from *message.Column) []string {
	const bigintDigits = 20

	number, err := p.converter.Convert(raw, from, &message.Column{Type: message.TypeDecimal})
	if err != nil {
		return nil
	}

	before, after, _ := bytes.Cut(bytes.TrimPrefix(number.Text, []byte("-")), []byte("."))
	whole, scale = max(whole, len(before), bigintDigits), max(scale, len(after))
	if typ := mysql.TypeOf("", message.Column{Type: message.TypeDecimal, Size: whole + scale, Scale: scale}); mysql.BaseType(typ) == "decimal" {
		return []string{typ}
	}

	return nil
}
