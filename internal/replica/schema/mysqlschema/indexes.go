package mysqlschema

import (
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// keySettings make a server refuse to drop a primary key.
var keySettings = []string{"sql_require_primary_key", "sql_generate_invisible_primary_key", "innodb_force_primary_key"}

// compareIndexes is the last to add clauses that rebuild the table.
func (t *tablePlan) compareIndexes() {
	for _, extra := range t.extras(binlog.ItemIndex) {
		isRequired := extra.Name == mysql.PrimaryKey && slices.ContainsFunc(keySettings, t.target.isOn)
		isDropped := !isRequired && (t.mayDrop(extra) || t.isObsolete(extra) || t.IsCreated && t.hasSuccessor(extra))
		if t.differs(describeIndex(extra), "", extra.Text, t.byHand(t.dropClause(extra)).when(!isDropped)) {
			t.clauses = append(t.clauses, t.dropClause(extra))
		} else if overlap(extra.Uses, t.replaced) {
			t.clauses = append(t.clauses, t.replaceClauses(extra, &extra)...)
		}
	}

	// The server shows indexes in the order of their creation. inOrder also has those that are equal already.
	var needed, inOrder []string
	for _, index := range t.wanted.items(binlog.ItemIndex) {
		existing := t.existing.Find(binlog.ItemIndex, index.Name)
		clauses, isEqual := t.replaceClauses(index, existing), isAlike(index.Text, textOf(existing))
		switch {
		case isEqual && strings.HasPrefix(index.Text, "SPATIAL") && overlap(index.Uses, t.modified): // it must be gone before a column gets its SRID
			t.drops, clauses = append(t.drops, clauses[0]), clauses[1:]
			fallthrough
		case isEqual && overlap(index.Uses, t.replaced),
			!isEqual && t.differs(describeIndex(index), index.Text, textOf(existing), t.checkUses(index), t.byHand(clauses...).when(!t.mayReplace(index, existing))):
			needed, inOrder = append(needed, clauses...), append(inOrder, clauses...)
		case isEqual && index.Name != mysql.PrimaryKey:
			inOrder = append(inOrder, clauses...)
		}
	}

	if t.IsFull && len(t.clauses)+len(needed) > 0 {
		if t.clauses = append(t.clauses, t.cosmetics...); len(needed) > 0 || !slices.Equal(t.wanted.indexNames(), t.existing.indexNames()) {
			needed = inOrder
		}
	}

	t.clauses = append(t.clauses, needed...)
}

func (t *table) indexNames() []string {
	return lists.Map(t.items(binlog.ItemIndex), func(index binlog.Item) string { return index.Name })
}

func describeIndex(index binlog.Item) string {
	if index.Name == mysql.PrimaryKey {
		return "the primary key"
	}

	return "index " + index.Name
}

// mayReplace reports whether an index gets the definition of the source. A primary key that the user has chosen stays.
func (t *tablePlan) mayReplace(index binlog.Item, existing *binlog.Item) bool {
	if existing == nil {
		return index.Name != mysql.PrimaryKey || t.IsFull || t.IsCreated
	}

	isOwn := t.IsCreated && slices.Equal(slices.Sorted(slices.Values(index.Uses)), slices.Sorted(slices.Values(existing.Uses)))
	if index.Name == mysql.PrimaryKey {
		return isOwn || t.IsFull && !overlap(existing.Uses, t.foreign)
	}

	return !t.isMixed() || !slices.Equal(index.Uses, existing.Uses) || overlap(existing.Uses, t.replaced)
}

// isObsolete reports whether the sync has created an index that the source has dropped, and that no foreign key may need.
func (t *tablePlan) isObsolete(extra binlog.Item) bool {
	mayNeed := func(key binlog.Item) bool { return overlap(key.Uses, extra.Uses) }
	return slices.Contains(t.ObsoleteIndexes, extra.Name) && !slices.ContainsFunc(t.existing.items(binlog.ItemForeignKey), mayNeed)
}

// hasSuccessor reports whether the target gets an index of its own under another name. That happens if the source has
// renamed it, or if the sync has made a primary key of a unique index.
func (t *tablePlan) hasSuccessor(extra binlog.Item) bool {
	return slices.ContainsFunc(t.wanted.items(binlog.ItemIndex), func(index binlog.Item) bool {
		if extra.Name == mysql.PrimaryKey {
			return strings.HasPrefix(index.Text, "UNIQUE") && slices.Equal(index.Uses, extra.Uses)
		}

		renamed := strings.Replace(extra.Text, mysql.QuoteName(extra.Name), mysql.QuoteName(index.Name), 1)
		return isAlike(index.Text, renamed) && !isAlike(index.Text, textOf(t.existing.Find(binlog.ItemIndex, index.Name))) && t.checkUses(index) == obstacle{}
	})
}

func (p *planner) replaceClauses(wanted binlog.Item, existing *binlog.Item) []string {
	if existing == nil {
		return []string{"ADD " + wanted.Text}
	}

	return []string{p.dropClause(*existing), "ADD " + wanted.Text}
}

// dropClause drops an index or a constraint.
func (p *planner) dropClause(item binlog.Item) string { return dropClause(item, p.target.isMariaDB) }

func dropClause(item binlog.Item, isMariaDB bool) string {
	switch name := mysql.QuoteName(item.Name); {
	case item.Kind == binlog.ItemForeignKey:
		return "DROP FOREIGN KEY " + name
	case item.Kind == binlog.ItemCheck && isMariaDB:
		return "DROP CONSTRAINT " + name
	case item.Kind == binlog.ItemCheck:
		return "DROP CHECK " + name
	case item.Name == mysql.PrimaryKey:
		return "DROP PRIMARY KEY"
	default:
		return "DROP INDEX " + name
	}
}
