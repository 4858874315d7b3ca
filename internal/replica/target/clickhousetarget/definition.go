package clickhousetarget

import (
	"cmp"
	"strings"

	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/text/sqllex"
)

// redefine returns the table's definition after its name, with some columns replaced and with a key. It keeps
// what a user has added, such as an index.
func (t *table) redefine(replaced map[string]clickhouse.Column, key string, keepsDefaults bool) string {
	_, rest := sqllex.ClickHouse.Cut(t.definition, "(")

	var items []string
	for rest != "" && rest[0] != ')' {
		var item string
		item, rest = sqllex.ClickHouse.Cut(strings.TrimPrefix(rest[1:], " "), ",", ")")
		for _, old := range t.columns {
			wanted, isReplaced := replaced[old.Name]
			attributes, isOld := strings.CutPrefix(item, clickhouse.QuoteName(old.Name)+" "+old.Type)
			if !isReplaced || !isOld {
				continue
			}

			if expression, _ := sqllex.ClickHouse.Cut(attributes, " COMMENT ", " CODEC(", " TTL "); keepsDefaults {
				wanted.Type += expression
			}

			if wanted.Comment == "" && old.Comment != contentComments[describeColumn(old).Type] {
				wanted.Comment = old.Comment
			}

			_, storage := sqllex.ClickHouse.Cut(attributes, " CODEC(", " TTL ")
			item = defineColumn(wanted) + storage
			break
		}

		items = append(items, item)
	}

	before, rest := sqllex.ClickHouse.Cut(strings.TrimPrefix(rest, ")"), " PRIMARY KEY ", " ORDER BY ")
	order, after := sqllex.ClickHouse.Cut(rest, " SAMPLE BY ", " TTL ", " SETTINGS ", " COMMENT ")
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
