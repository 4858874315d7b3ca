package mysqlschema

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/sqltext"
)

func (t *tablePlan) compareChecks() {
	for _, extra := range t.extras(binlog.ItemCheck) {
		t.dropConstraint("check", extra, t.mayDrop(extra) || t.existing.isEarly(extra))
	}

	for _, check := range t.wanted.items(binlog.ItemCheck) {
		existing := t.existing.Find(binlog.ItemCheck, check.Name)
		if isAlike(check.Text, textOf(existing)) || existing != nil && t.isMixed() || !t.differs("check "+check.Name, check.Text, textOf(existing), t.checkUses(check)) {
			continue
		}

		if t.clauses = append(t.clauses, "ADD "+check.Text); existing != nil {
			t.drops = append(t.drops, t.dropClause(*existing))
		}
	}

	// These are periods of MariaDB, or whatever later servers add.
	for _, extra := range t.extras(binlog.ItemOther) {
		t.differs(extra.Text, "", extra.Text, leftToUser("-- Drop it by hand."))
	}

	for _, other := range t.wanted.items(binlog.ItemOther) {
		if t.existing.Find(binlog.ItemOther, other.Name) == nil {
			t.differs(other.Text, other.Text, "", t.unsupported(other.Text))
		}
	}
}

func (t *tablePlan) dropConstraint(kind string, extra binlog.Item, isAllowed bool) {
	if t.differs(kind+" "+extra.Name, "", extra.Text, t.byHand(t.dropClause(extra)).when(!isAllowed)) {
		t.drops = append(t.drops, t.dropClause(extra))
	}
}

// withoutDefaultActions removes two spellings of what InnoDB does anyway. Servers turn one into the other.
var withoutDefaultActions = strings.NewReplacer(" ON DELETE RESTRICT", "", " ON UPDATE RESTRICT", "", " ON DELETE NO ACTION", "", " ON UPDATE NO ACTION", "")

// compareForeignKeys needs the plans for the columns of all tables.
func (t *tablePlan) compareForeignKeys() {
	for _, extra := range t.extras(binlog.ItemForeignKey) {
		t.dropConstraint("foreign key", extra, t.mayDrop(extra) || t.dropped[t.target.key(objectID{kindTable, db.Name(extra.Parent)})].IsGone)
	}

	for _, key := range t.wanted.items(binlog.ItemForeignKey) {
		parentID := objectID{kindTable, db.Name(key.Parent)}
		parent, existing := t.tables[t.source.key(parentID)], t.existing.Find(binlog.ItemForeignKey, key.Name)
		key.Parent = binlog.Name(t.place(parentID).Name)

		var isPlanned bool
		if wanted, has := t.foreignKeyText(&key), t.foreignKeyText(existing); withoutDefaultActions.Replace(wanted) != withoutDefaultActions.Replace(has) {
			isPlanned = t.differs("foreign key "+key.Name, wanted, has, t.checkUses(key),
				needsLeftOut.when(parent == nil || slices.ContainsFunc(key.ParentColumns, parent.isLeftOut)), t.needs("REFERENCES", key.Parent.Schema).when(t.IsFull))
		} else { // the server doesn't let one end change before the other
			isPlanned = t.IsFull && parent != nil && (overlap(key.Uses, t.modified) || overlap(key.ParentColumns, parent.modified))
		}

		if !isPlanned {
			continue
		}

		if t.later = append(t.later, "ADD "+t.foreignKeyText(&key)); existing != nil {
			t.drops = append(t.drops, t.dropClause(*existing))
		}
	}
}

func (t *tablePlan) foreignKeyText(key *binlog.Item) string {
	if key == nil {
		return ""
	}

	parent := t.target.key(objectID{kindTable, db.Name(key.Parent)})
	if parent.Schema == t.name.Schema {
		parent.Schema = ""
	}

	return fmt.Sprintf("CONSTRAINT %s FOREIGN KEY (%s) REFERENCES %s (%s)%s", mysql.QuoteName(key.Name), sqltext.MySQL.QuoteNames(key.Uses...),
		mysql.QuoteTable(parent.Schema, parent.Table), sqltext.MySQL.QuoteNames(key.ParentColumns...), key.Actions)
}
