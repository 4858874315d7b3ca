package mysqlsource

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
)

// wholeColumns is the Rule of an index that its Columns describe.
const wholeColumns = "columns"

// describeIndexes leaves out those on expressions and vectors, which only FinishingSteps creates.
func (s *server) describeIndexes(table *capture.Table) (indexes []db.Index) {
	isMissing := func(part dial.KeyPart) bool {
		return part.Column < 0 || !s.hasColumn(table.Name, table.Columns[part.Column].Name)
	}
	for _, index := range table.Indexes {
		if index.Name != table.KeyIndex && index.Type != "VECTOR" && !slices.ContainsFunc(index.Parts, isMissing) {
			indexes = append(indexes, describeIndex(table, index))
		}
	}

	return indexes
}

// warnOfIndexes names those that describeIndexes has left out of a copy, since no target learns of them.
func (s *snapshot) warnOfIndexes(table *capture.Table, described []db.Index) {
	if s.server.isFull { // sync finish creates them, or lists them
		return
	}

	for _, index := range table.Indexes {
		if s.needsView && index.Name != table.KeyIndex && !slices.ContainsFunc(described, func(kept db.Index) bool { return kept.Name == index.Name }) {
			s.log.Warn("an index is left out", "table", table.String(), "index", index.Name, "reason", "it is on an expression, a vector or an excluded column")
		}
	}
}

func describeIndex(table *capture.Table, index dial.Index) db.Index {
	described := db.Index{Name: index.Name, IsUnique: index.IsUnique, Rule: wholeColumns}
	isSpecial := index.Type == "FULLTEXT" || index.Type == "SPATIAL"
	isPortable := !isSpecial
	var parts []string
	for _, part := range index.Parts {
		column := &table.Columns[part.Column]
		text := dial.QuoteName(column.Name)
		if part.Prefix > 0 && !isSpecial {
			text, isPortable = fmt.Sprintf("%s(%d)", text, part.Prefix), false
		}

		if part.IsDescending {
			text += " DESC"
		}

		// MariaDB keeps long values unique by their hashes. They may not fit into an index elsewhere.
		isPortable = isPortable && capture.BlobBytes[dial.BaseType(column.ColumnType)] == 0
		parts, described.Columns = append(parts, text), append(described.Columns, column.Name)
	}

	if described.Native = "(" + strings.Join(parts, ", ") + ")"; isSpecial {
		described.Native = index.Type + " " + described.Native
	}

	if !isPortable {
		described.Columns, described.Rule = nil, described.Native
	}

	return described
}

// spellIndexes gives the indexes the order and the options of the table's Definition, so that no finish builds them again.
func spellIndexes(table *db.Table) {
	items := binlog.ParseDefinition(table.Definition, "").Items
	find := func(index db.Index) int {
		return slices.IndexFunc(items, func(item binlog.Item) bool { return item.Kind == binlog.ItemIndex && item.Name == index.Name })
	}

	slices.SortStableFunc(table.Indexes, func(a, b db.Index) int { return find(a) - find(b) })
	for i, index := range table.Indexes {
		if at := find(index); at >= 0 { // otherwise it was dropped a moment ago
			_, spelled, _ := strings.Cut(items[at].Text, dial.QuoteName(index.Name)+" ")
			if kind, parts, _ := strings.Cut(index.Native, "("); strings.HasPrefix(spelled, "("+strings.ReplaceAll(parts, ", `", ",`")) && utf8.ValidString(spelled) {
				table.Indexes[i].Native = kind + spelled
			}
		}
	}
}

// inheritIndexes returns the indexes of the previous version that no statement has dropped, with the new names of their
// columns. One that has lost a column is another index.
func (a *alteration) inheritIndexes(changes *db.Difference) (kept []db.Index) {
	var quoted []string
	for i, origin := range changes.Origins {
		if origin >= 0 {
			quoted = append(quoted, dial.QuoteName(changes.Before.Columns[origin].Name), dial.QuoteName(changes.After.Columns[i].Name))
		}
	}

	renamer := strings.NewReplacer(quoted...)
	for _, index := range changes.Before.Indexes {
		has := func(column int) bool {
			return strings.Contains(index.Native, dial.QuoteName(changes.Before.Columns[column].Name))
		}
		if a.hasDropped(index) || slices.ContainsFunc(changes.Dropped, has) {
			continue
		}

		index.Native, index.Rule, index.Columns = renamer.Replace(index.Native), renamer.Replace(index.Rule), slices.Clone(index.Columns)
		for i, name := range index.Columns {
			if origin := changes.Before.Find(name); origin >= 0 && !slices.Contains(changes.Dropped, origin) {
				index.Columns[i] = changes.After.Columns[slices.Index(changes.Origins, origin)].Name
			}
		}

		kept = append(kept, index)
	}

	return kept
}

func (a *alteration) hasDropped(index db.Index) bool {
	return slices.Contains(a.DroppedIndexes, strings.ToLower(index.Name))
}
