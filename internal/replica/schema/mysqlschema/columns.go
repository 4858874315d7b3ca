package mysqlschema

import (
	"regexp"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

func (t *tablePlan) compareColumns() {
	for _, extra := range t.extras(binlog.ItemColumn) {
		drop := "DROP COLUMN " + mysql.QuoteName(extra.Name)
		if !t.isLeftOut(extra.Name) && t.differs("column "+extra.Name, "", extra.Text, t.byHand(drop).when(!t.IsFull || !slices.Contains(t.Kept, extra.Name))) {
			t.clauses = append(t.clauses, drop)
		} else {
			t.foreign = append(t.foreign, extra.Name)
		}
	}

	isMoved := t.compareOrder()
	place := " FIRST"
	for _, column := range t.wanted.items(binlog.ItemColumn) {
		switch existing := t.existing.Find(binlog.ItemColumn, column.Name); {
		case existing != nil && !t.isLeftOut(column.Name):
			t.compareColumn(column, *existing, place, isMoved)
			fallthrough
		case existing != nil && !isMoved:
			place = " AFTER " + mysql.QuoteName(column.Name)
		case !t.isLeftOut(column.Name): // the sync adds it when it catches up
			t.differs("column "+column.Name, column.Text, "", t.checkUses(column))
		}
	}

	for _, name := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(t.wanted.unsure, t.existing.unsure)))) {
		if !t.isLeftOut(name) {
			t.report(db.Mismatch{Object: "column " + name + " of " + t.name.String(), What: notCompared},
				leftToUser("-- Its labels or its default have a ?, which is also how the server shows emoji. Define it in the target by hand."))
		}
	}
}

// compareOrder reports whether the columns have to move.
func (t *tablePlan) compareOrder() bool {
	shared := func(of, other *table) string {
		columns := slices.DeleteFunc(of.items(binlog.ItemColumn), func(column binlog.Item) bool {
			return other.Find(binlog.ItemColumn, column.Name) == nil || t.isLeftOut(column.Name)
		})
		return strings.Join(lists.Map(columns, func(column binlog.Item) string { return column.Name }), ", ")
	}

	wanted, existing := shared(t.wanted, t.existing), shared(t.existing, t.wanted)
	return !strings.EqualFold(wanted, existing) &&
		t.differs("the order of the columns", wanted, existing, leftToUser("-- Move them with ALTER TABLE … MODIFY COLUMN … AFTER.").when(!t.IsFull))
}

func (t *tablePlan) compareColumn(column, existing binlog.Item, place string, isMoved bool) {
	at := t.from.Find(column.Name)
	hasMaskedLabels := at >= 0 && strings.Contains(t.from.Columns[at].Native, "?")
	if slices.Contains(t.existing.unsure, existing.Name) || hasMaskedLabels && slices.Contains(t.wanted.unsure, column.Name) {
		return
	}

	column.Text = t.translate(column.Text, "")
	text, isPlanned := t.wanted.inheritCollation(column), false
	isLike := columnEssence(column.Text) == columnEssence(existing.Text)

	if !isLike || t.wanted.collations[column.Name] != t.existing.collations[existing.Name] {
		// The user may have chosen another collation. An enum with a ? is a text in the target, and may have other values.
		isOptional := isLike || hasMaskedLabels
		isPlanned = t.differs("column "+column.Name, t.wanted.spellCollation(column), t.existing.spellCollation(existing),
			t.checkUses(column), t.byHand("MODIFY COLUMN "+t.wanted.spellCollation(column)).when(isOptional && !t.IsFull))
		if isPlanned {
			t.modified = append(t.modified, column.Name)
		} else {
			text, column = t.existing.spellCollation(existing), existing
		}
	}

	switch {
	case isPlanned && column.IsGenerated && isVirtual(column) != isVirtual(existing):
		t.replaced = append(t.replaced, column.Name)
		t.clauses = append(t.clauses, "DROP COLUMN "+mysql.QuoteName(column.Name), "ADD COLUMN "+text+place)
	case isMoved:
		t.clauses = append(t.clauses, "MODIFY COLUMN "+text+place)
	case isPlanned:
		t.clauses = append(t.clauses, "MODIFY COLUMN "+text)
	case column.Text != existing.Text:
		t.cosmetics = append(t.cosmetics, "MODIFY COLUMN "+text)
	}
}

// addsColumn matches a clause that adds a column. An index on an expression has a hidden one.
var addsColumn = regexp.MustCompile(`^ADD (COLUMN |(UNIQUE )?KEY .*[(,]\()`)

// postponeDefaults moves defaults such as (uuid()) to the last statement. MySQL refuses them in one that adds any column.
func (t *tablePlan) postponeDefaults() {
	if t.target.isMariaDB || !slices.ContainsFunc(t.clauses, addsColumn.MatchString) {
		return
	}

	for i, clause := range t.clauses {
		words := binlog.SplitWords(clause, "")
		if at := indexOf(words, "DEFAULT"); words[0].Is("MODIFY") && wordAt(words, at+1).Is("(") {
			start, end := words[at].Start, words[findClosing(words, at+1)].End
			t.clauses[i], t.later = clause[:start]+clause[end:], append(t.later, clause)
		}
	}
}

func isVirtual(column binlog.Item) bool {
	return indexOf(binlog.SplitWords(column.Text, ""), "VIRTUAL") >= 0
}

// cutCollation splits the text of a column around the character set and the collation that may follow its type.
func cutCollation(text string) (before, collation, after string) {
	words := binlog.SplitWords(text, "")
	last := 1
	if wordAt(words, 2).Is("(") {
		last = indexOf(words, ")")
	}

	start := wordAt(words, last).End
	if wordAt(words, last+1).Is("CHARACTER") {
		last += 3
	}

	if wordAt(words, last+1).Is("COLLATE") {
		last += 2
	}

	end := max(start, wordAt(words, last).End)
	return text[:start], text[start:end], text[end:]
}

// columnEssence leaves out the collation, which the server shows or not, depending on how the column was created.
func columnEssence(text string) string {
	before, _, after := cutCollation(text)
	return essence(binlog.SplitWords(before+after, ""))
}

// inheritCollation returns the text of a column for a table with the same default. MySQL shows an inherited collation,
// and would take it for one that was chosen.
func (t *table) inheritCollation(column binlog.Item) string {
	if before, collation, after := cutCollation(column.Text); collation == " COLLATE "+t.Collation {
		return before + after
	}

	return column.Text
}

// spellCollation returns the text of a column for a table with any default.
func (t *table) spellCollation(column binlog.Item) string {
	before, _, after := cutCollation(column.Text)
	if collation := t.collations[column.Name]; collation != "" {
		return before + " COLLATE " + collation + after
	}

	return column.Text
}
