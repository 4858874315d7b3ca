package rules

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/message"
)

// checkLiterals refuses comparisons that would select other rows than in SQL. An expression knows no column types, so
// a literal must have the form that appendField gives to the values. The rule reads column i as field.
func (b *Binding) checkLiterals(rule *Rule, field string, i int) {
	column := &b.table.Columns[i]
	for operator, literal := range rule.filter.Comparisons(field) {
		if fits, fix := checkLiteral(&column.Column, operator, literal); !fits {
			b.Problems.Add(true, fmt.Sprintf("%s compares %s in a way that doesn't fit its type %s", rule, columnName(b.table, i), column.Native), "-- "+fix)
			return
		}
	}
}

const fractionLayout = ".999999"

var (
	hexBytes = regexp.MustCompile(`^\\x([0-9a-f]{2})*$`)
	// unorderedTypes have no order in an expression, or another one than in SQL.
	unorderedTypes = []message.Type{message.TypeBool, message.TypeBits, message.TypeEnum, message.TypeUUID}
)

// checkLiteral reports whether "column operator literal" has its meaning in SQL. fix says what to write otherwise.
func checkLiteral(column *message.Column, operator string, literal any) (fits bool, fix string) {
	kind := column.Type
	if column.Spelling == message.SpellingNumber {
		kind = message.TypeInt
	}

	if strings.ContainsAny(operator, "<>") && slices.Contains(unorderedTypes, kind) {
		return false, "Use ==, != or in."
	}

	switch text, isText := literal.(string); kind {
	case message.TypeJSON, message.TypeUnknown:
		return true, ""
	case message.TypeBool:
		_, isBool := literal.(bool)
		return isBool, "Write true or false, without quotes."
	case message.TypeInt, message.TypeDecimal, message.TypeFloat:
		_, isNumber := literal.(json.Number)
		return isNumber || kind != message.TypeInt && slices.Contains([]string{"NaN", "Infinity", "-Infinity"}, text),
			"Write a number without quotes, such as 1 or 0."
	case message.TypeText, message.TypeBits:
		if column.Padded && strings.HasSuffix(text, " ") {
			return false, "Leave out the spaces at the end of the text."
		}

		return isText, "Write the value in quotes."
	case message.TypeEnum:
		return isText && (len(column.Labels) == 0 || slices.Contains(column.Labels, text)), "Write one of its labels, in quotes and in the same case."
	case message.TypeUUID:
		_, isUUID := colconv.ParseUUID([]byte(text))
		return isUUID && text == strings.ToLower(text), "Write the UUID in lower case, with its hyphens."
	case message.TypeBytes:
		return hexBytes.MatchString(text), `Write bytes as "\x01ff".`
	case message.TypeTime:
		return hasLayout(text, time.TimeOnly+fractionLayout), `Write a time as "09:00:00" or "09:00:00.5".`
	case message.TypeDate:
		return hasLayout(text, time.DateOnly) || isInfinite(text) || text == "0000-00-00", `Write a date as "2026-01-31".`
	case message.TypeTimestamp, message.TypeInstant:
		// A day sorts just before its midnight, which makes no difference to these two operators.
		isDay := hasLayout(text, time.DateOnly) && (operator == ">=" || operator == "<")
		return isDay || hasLayout(text, time.DateTime+fractionLayout) || isInfinite(text) || text == "0000-00-00 00:00:00",
			`Write a time as "2026-01-31 00:00:00" or "2026-01-31 12:00:00.5", in UTC if the type has a zone.`
	case message.TypeArray:
		return false, "Look for an element, as in 7 in " + column.Name + "."
	}

	return false, "To compare the text that the server prints, write string(" + column.Name + ")."
}

func hasLayout(text, layout string) bool {
	parsed, err := time.Parse(layout, text)
	return err == nil && parsed.Format(layout) == text
}

func isInfinite(text string) bool { return text == "infinity" || text == "-infinity" }
