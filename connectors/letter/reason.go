package letter

import (
	"regexp"
	"strings"
)

// EarlierRefusal begins the reason of a letter whose record was refused by a run that ended before it
// could write the letter.
const EarlierRefusal = "refused in an earlier run; the first error was: "

// reasonParts finds the names and codes in an error (first group), and its values and positions.
var reasonParts = regexp.MustCompile(`(?s)` +
	`(\b(?i:column|field|property|constraint|relation|table|type|topic|for key) (?:"[^"]*"|'[^']*'|[\pL_][\pL\pN_.]*)|(?:SQLSTATE|Error|Code:|HTTP|status) \d\w*(?: \(\w{5}\))?)` +
	`|=\(.*\)|row contains \(.*\)` + // PostgreSQL quotes nothing in these
	`|"(?:[^"\\]|\\.)*"|\B'(?:[^'\\]|\\.)*'` +
	`|\b[[:xdigit:]]{8}(?:-?[[:xdigit:]]{4})*\b|-?\b\d(?:[\w.:+-]*\w)?`)

// maxReasonBytes is how much of a reason decides about its group.
const maxReasonBytes = 1000

// Pattern returns a reason without its values and positions, so that it is the same for letters
// with the same cause. Names of columns and codes of errors stay.
func Pattern(reason string) string {
	reason = strings.TrimPrefix(reason, EarlierRefusal)

	var pattern strings.Builder
	end := 0
	for _, match := range reasonParts.FindAllStringSubmatchIndex(reason, -1) {
		if isName := match[2] >= 0; isName {
			continue
		}

		pattern.WriteString(reason[end:match[0]])
		if before, _, isList := strings.Cut(reason[match[0]:match[1]], "("); isList && !strings.ContainsAny(before, `"'`) {
			pattern.WriteString(before + "(…)")
		} else {
			pattern.WriteString("…")
		}

		end = match[1]
	}

	pattern.WriteString(reason[end:])
	return strings.ToValidUTF8(pattern.String()[:min(pattern.Len(), maxReasonBytes)], "")
}
