package mysqlpg

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/message"
)

// maxEntryBytes is a little less than PostgreSQL allows for an entry of a b-tree.
const maxEntryBytes = 2600

func isUnique(item binlog.Item) bool {
	return strings.HasPrefix(item.Text, "UNIQUE ") || strings.HasPrefix(item.Text, "PRIMARY ")
}

func hasPrefix(part binlog.IndexPart) bool { return part.Prefix > 0 }

// wantIndex prefers whole columns to prefixes, since PostgreSQL uses an index on left(a, 9) only for queries with that
// expression. A unique prefix refuses other rows than the whole column, so it gets both indexes.
func (t *table) wantIndex(item binlog.Item) {
	item.Name = cmp.Or(item.Name, "pkey")
	parts := binlog.ParseClauses(item.Text).Parts
	isUntranslated := func(part binlog.IndexPart) bool { return t.translate(part.Expression).kind == untranslated }
	if !isUnique(item) && !strings.HasPrefix(item.Text, "KEY ") || len(parts) == 0 || slices.ContainsFunc(parts, isUntranslated) {
		t.listUntranslated(t.object(kindIndex, item.Name), item.Text)
		return
	}

	isKey := isUnique(item) && slices.EqualFunc(parts, t.From.Key, func(part binlog.IndexPart, i int) bool { return part.Text == t.From.Columns[i].Name })
	whole := slices.Clone(parts)
	for i := range whole {
		whole[i].Prefix, whole[i].IsDescending = 0, whole[i].IsDescending && !isKey // a primary key has no direction
	}

	isCut, fits := slices.ContainsFunc(parts, hasPrefix), isKey || t.fitsIndex(parts)
	if !isCut || fits {
		t.wantBTree(item, item.Name, whole)
	}

	switch {
	case isCut && !fits:
		t.wantBTree(item, item.Name, parts)
	case isCut && isUnique(item):
		t.wantBTree(item, item.Name+"_prefix", parts)
	}
}

// fitsIndex reports whether the longest values of some columns fit into an entry.
func (t *table) fitsIndex(parts []binlog.IndexPart) bool {
	const fixedBytes = 40 // of any type without a length, or of a header
	total := 0
	for _, part := range parts {
		if part.Op != binlog.OpColumn {
			return false
		}

		total += fixedBytes
		if column := findColumn(t.From, part.Text); column.Type == message.TypeText || column.Type == message.TypeBytes {
			total += cmp.Or(column.Size*utf8.UTFMax, maxEntryBytes)
		}
	}

	return total <= maxEntryBytes
}

func (t *table) wantBTree(item binlog.Item, name string, parts []binlog.IndexPart) {
	unique := ""
	if isUnique(item) {
		unique = "UNIQUE "
	}

	index := feature{Kind: kindIndex, Name: t.Name.Table + "_" + name, Options: unique}
	var listed []string
	for _, part := range parts {
		sql, direction, flag := t.indexedValue(part), "", "0"
		if part.IsDescending {
			direction, flag = " DESC", "1"
		}

		listed, index.Expressions = append(listed, sql+direction), append(index.Expressions, sql)
		index.Options += flag
	}

	t.wanted = append(t.wanted, wantedFeature{feature: index, object: t.object(kindIndex, name), source: item.Text, create: func(name string) db.Step {
		step := db.Step{Statement: "CREATE " + unique + "INDEX " + postgres.Quote(name) + " ON " + t.quoted + " (" + strings.Join(listed, ", ") + ")"}
		if isUnique(item) || slices.ContainsFunc(parts, isComputed) {
			step.IsFinal, step.Undo = true, "DROP INDEX IF EXISTS "+t.qualify(name)
		}

		return step
	}})
}

func isComputed(part binlog.IndexPart) bool { return part.Op != binlog.OpColumn || hasPrefix(part) }

func (t *table) indexedValue(part binlog.IndexPart) string {
	switch value := t.translate(part.Expression); {
	case !isComputed(part):
		return value.sql
	case !hasPrefix(part):
		return "(" + value.sql + ")"
	case value.kind == textValue:
		return fmt.Sprintf("left(%s, %d)", value.sql, part.Prefix)
	default:
		return fmt.Sprintf("substr(%s, 1, %d)", value.sql, part.Prefix)
	}
}
