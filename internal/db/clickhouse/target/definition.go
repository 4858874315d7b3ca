package target

import (
	"cmp"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/internal/lists"
)

// cutOutside is strings.Cut at the first of some separators that is outside of quotes and brackets. after begins with it.
func cutOutside(text string, separators ...string) (before, after string) {
	var quote byte
	for i, depth := 0, 0; i < len(text); i++ {
		switch char := text[i]; {
		case quote != 0 && char == '\\':
			i++
		case quote != 0:
			if char == quote {
				quote = 0
			}
		case depth == 0 && slices.ContainsFunc(separators, func(separator string) bool { return strings.HasPrefix(text[i:], separator) }):
			return text[:i], text[i:]
		case char == '\'' || char == '`':
			quote = char
		case char == '(' || char == '[':
			depth++
		case char == ')' || char == ']':
			depth--
		}
	}

	return text, ""
}

// redefine returns the table's definition after its name, with some columns replaced and with a key. It keeps
// what a user has added, such as an index.
func (t *table) redefine(replaced map[string]clickhouse.Column, key string, keepsDefaults bool) string {
	_, rest := cutOutside(t.definition, "(")

	var items []string
	for rest != "" && rest[0] != ')' {
		var item string
		item, rest = cutOutside(strings.TrimPrefix(rest[1:], " "), ",", ")")
		for _, old := range t.columns {
			wanted, isReplaced := replaced[old.Name]
			attributes, isOld := strings.CutPrefix(item, clickhouse.QuoteName(old.Name)+" "+old.Type)
			if !isReplaced || !isOld {
				continue
			}

			if expression, _ := cutOutside(attributes, " COMMENT ", " CODEC(", " TTL "); keepsDefaults {
				wanted.Type += expression
			}

			if wanted.Comment == "" && old.Comment != contentComments[describeColumn(old).Type] {
				wanted.Comment = old.Comment
			}

			_, storage := cutOutside(attributes, " CODEC(", " TTL ")
			item = defineColumn(wanted) + storage
			break
		}

		items = append(items, item)
	}

	before, rest := cutOutside(strings.TrimPrefix(rest, ")"), " PRIMARY KEY ", " ORDER BY ")
	order, after := cutOutside(rest, " SAMPLE BY ", " TTL ", " SETTINGS ", " COMMENT ")
	if key != t.keyNames(nil) {
		order = " ORDER BY (" + key + ")"
	}

	return " (" + strings.Join(items, ", ") + ")" + before + order + after
}

// keyNames returns the quoted columns of the sorting key, after some were replaced.
func (t *table) keyNames(replaced map[string]clickhouse.Column) string {
	return strings.Join(lists.Map(t.key(), func(at int) string {
		return clickhouse.QuoteName(cmp.Or(replaced[t.columns[at].Name].Name, t.columns[at].Name))
	}), ", ")
}
