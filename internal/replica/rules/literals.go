package rules

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/mqbridge/mqb/message"
)

const quoted = `"[^"]*"|'[^']*'`

var (
	// comparison matches a name with the first literal that it is compared with. It also matches texts, to skip them.
	comparison = regexp.MustCompile(quoted + `|([\pL\w.]+)\s*(?:[=!<>]=|[<>]|\s(?:not\s+)?in\s*\[)\s*(true\b|false\b|\d|` + quoted + `)`)
	timeWithT  = regexp.MustCompile(`^.\d{4}-\d\d-\d\dT`)
)

// checkLiterals refuses comparisons that are right in SQL, but not in an expression: vip != true holds for all numbers.
func (b *Binding) checkLiterals(rule *Rule) {
	for _, match := range comparison.FindAllStringSubmatch(rule.Action, -1) {
		for _, i := range rule.findColumns(match[1], b.table) {
			column := &b.table.Columns[i]
			fix := fixLiteral(column.Type, match[2])
			b.Problems.Add(fix != "", fmt.Sprintf("%s compares %s with a value that doesn't fit its type %s", rule, columnName(b.table, i), column.Native), fix)
		}
	}
}

// fixLiteral returns "" if a column can be compared with a literal.
func fixLiteral(kind message.Type, literal string) string {
	isBool, isText := literal == "true" || literal == "false", strings.ContainsAny(literal, `"'`)
	switch {
	case kind == message.TypeBool && !isBool:
		return "-- Write true or false, without quotes."
	case kind != message.TypeBool && kind != message.TypeJSON && isBool:
		return "-- Write the value that the column stores, such as 1 or 0."
	case kind == message.TypeInt && isText:
		return "-- Write the number without quotes."
	case (kind == message.TypeTimestamp || kind == message.TypeInstant) && timeWithT.MatchString(literal):
		return `-- Times are compared as texts. Write them as "2026-01-31 12:00:00".`
	}

	return ""
}
