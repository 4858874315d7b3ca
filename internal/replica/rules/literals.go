package rules

import (
	"fmt"
	"regexp"

	"github.com/mqbridge/mqb/message"
)

var timeWithT = regexp.MustCompile(`^\d{4}-\d\d-\d\dT`)

// checkLiterals refuses comparisons that are right in SQL, but not in an expression: vip != true holds for all numbers.
// The rule reads column i as field.
func (b *Binding) checkLiterals(rule *Rule, field string, i int) {
	column := &b.table.Columns[i]
	for _, literal := range rule.filter.ComparedWith(field) {
		if fix := fixLiteral(column.Type, literal); fix != "" {
			b.Problems.Add(true, fmt.Sprintf("%s compares %s with a value that doesn't fit its type %s", rule, columnName(b.table, i), column.Native), fix)
			return
		}
	}
}

// fixLiteral returns "" if a column can be compared with a literal.
func fixLiteral(kind message.Type, literal any) string {
	_, isBool := literal.(bool)
	text, isText := literal.(string)

	switch {
	case kind == message.TypeBool && !isBool:
		return "-- Write true or false, without quotes."
	case kind != message.TypeBool && kind != message.TypeJSON && isBool:
		return "-- Write the value that the column stores, such as 1 or 0."
	case kind == message.TypeInt && isText:
		return "-- Write the number without quotes."
	case (kind == message.TypeTimestamp || kind == message.TypeInstant) && timeWithT.MatchString(text):
		return `-- Times are compared as texts. Write them as "2026-01-31 12:00:00".`
	}

	return ""
}
