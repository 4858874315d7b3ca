package mysqlschema

import (
	"cmp"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
)

// tablePlan compares a synced table. It gets one ALTER TABLE for all but its constraints, so it is rebuilt at most once.
type tablePlan struct {
	*planner
	db.OwnedTable
	from             *db.Table
	name             db.Name
	wanted, existing *table
	// isAbsent means that the sync has yet to create the table.
	isAbsent bool

	// These are the parts of three statements. Constraints are dropped first, since their names are unique in a database.
	// Foreign keys are added last, since they need the indexes of other tables.
	drops, clauses, later []string
	partitioning          string
	// cosmetics change only how the server shows the table, which isn't worth a statement of its own.
	cosmetics []string

	// modified has the columns that get another definition, and replaced those that are dropped and added for that.
	modified, replaced []string
	// foreign has the columns that only the target has, and keeps.
	foreign []string
}

func (p *planner) compareTables() {
	var plans []*tablePlan
	for _, placed := range p.Tables {
		if t := p.newTablePlan(placed); t != nil {
			plans, p.tables[p.source.key(objectID{kindTable, placed.From.Name})] = append(plans, t), t
		}
	}

	p.findDroppedTables()
	for _, t := range plans {
		t.compareColumns()
		t.compareChecks()
		t.compareOptions()
		t.compareIndexes()
		t.postponeDefaults()
		t.copyCounter()
	}

	for _, t := range plans {
		t.compareForeignKeys()
	}

	plans = slices.DeleteFunc(plans, func(t *tablePlan) bool { return t.isAbsent })
	for _, t := range plans {
		p.addAlteration(t.name, t.drops, "")
	}

	p.compareExtraTables(plans)
	for _, t := range plans {
		p.addAlteration(t.name, t.clauses, t.partitioning)
	}

	for _, t := range plans {
		p.addAlteration(t.name, t.later, "")
	}
}

// newTablePlan returns nil if the table can't be compared.
func (p *planner) newTablePlan(placed db.Placement) *tablePlan {
	id := objectID{kindTable, p.qualify(placed.Name)}
	wanted, existing := p.source.find(objectID{kindTable, placed.From.Name}), p.target.find(id)
	p.matched[existing] = true

	t := &tablePlan{planner: p, OwnedTable: p.Owned[placed.Name], from: placed.From, name: id.Name, isAbsent: existing == nil}
	switch {
	case wanted == nil || wanted.definition == nil || existing != nil && existing.definition == nil:
		p.report(db.Mismatch{Object: id.String(), What: notCompared}, leftToUser("-- It was dropped or is a view, or a user may not read it."))
		return nil
	case t.isAbsent:
		p.report(db.Mismatch{Object: id.String(), What: db.Missing})
		t.wanted, t.existing, t.IsCreated = wanted.definition, &table{}, true
	default:
		t.wanted, t.existing = wanted.definition, existing.definition
	}

	return t
}

func (p *planner) alterTable(name db.Name, clauses []string, partitioning string) string {
	return "ALTER TABLE " + p.quote(name) + " " + strings.TrimSpace(strings.Join(clauses, ", ")+" "+partitioning)
}

func (p *planner) addAlteration(name db.Name, clauses []string, partitioning string) {
	if len(clauses) > 0 || partitioning != "" {
		p.addStep(p.alterTable(name, clauses, partitioning))
	}
}

// differs reports a difference in a part of the table, and whether the caller has to remove it.
func (t *tablePlan) differs(part, source, target string, obstacles ...obstacle) bool {
	if t.isAbsent && cmp.Or(obstacles...) == (obstacle{}) {
		return false
	}

	return t.report(mismatchOf(part+" of "+t.name.String(), source, target), obstacles...)
}

// byHand is the obstacle of a change that only the user may decide on.
func (t *tablePlan) byHand(clauses ...string) obstacle {
	return leftToUser(t.alterTable(t.name, clauses, "") + ";")
}

func (t *tablePlan) isLeftOut(column string) bool { return !t.HasColumn(t.from.Name, column) }

var needsLeftOut = leftToUser("-- It needs something that is left out of the sync, or that the target lacks.")

func (t *tablePlan) checkUses(item binlog.Item) obstacle {
	return needsLeftOut.when(slices.ContainsFunc(item.Uses, t.isLeftOut))
}

// extras returns the items of a kind that only the target has.
func (t *tablePlan) extras(kind binlog.ItemKind) []binlog.Item {
	return slices.DeleteFunc(t.existing.items(kind), func(item binlog.Item) bool { return t.wanted.Find(kind, item.Name) != nil })
}

// mayDrop reports whether an index or a constraint that only the target has must go. The user may have added any other.
func (t *tablePlan) mayDrop(item binlog.Item) bool {
	isOwn := item.Kind == binlog.ItemIndex && t.IsCreated && (item.Name == mysql.PrimaryKey || slices.Contains(t.ObsoleteIndexes, item.Name))
	return t.IsFull && (isOwn || overlap(item.Uses, t.Kept)) && !overlap(item.Uses, t.foreign)
}

// overlap reports whether two lists have a column in common.
func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(name string) bool {
		return slices.ContainsFunc(b, func(other string) bool { return strings.EqualFold(name, other) })
	})
}

func textOf(item *binlog.Item) string {
	if item == nil {
		return ""
	}

	return item.Text
}

// findDroppedTables tells the tables that the source has dropped from those that are left out or hidden now.
func (p *planner) findDroppedTables() {
	for name, owned := range p.Owned {
		if !owned.IsGone || p.databases[owned.From.Schema] == "" || !p.HasTable(owned.From) || !p.source.may("SELECT", databaseID(owned.From.Schema)) {
			continue
		}

		if found := p.source.find(objectID{kindTable, owned.From}); found == nil || found.kind != kindTable {
			p.dropped[p.target.key(objectID{kindTable, p.qualify(name)})] = owned
		}
	}
}

func (p *planner) compareExtraTables(plans []*tablePlan) {
	wantedChecks := map[string]bool{}
	for _, t := range plans {
		for _, check := range t.wanted.items(binlog.ItemCheck) {
			wantedChecks[check.Name] = !p.target.isMariaDB
		}
	}

	for _, extra := range p.target.listed {
		if extra.kind != kindTable || extra.isLeftOut || p.matched[extra] {
			continue
		}

		key, drop := p.target.key(extra.objectID), "DROP TABLE "+p.quote(extra.Name)
		if p.report(db.Mismatch{Object: extra.String(), What: db.Extra}, leftToUser(drop+";").when(!p.IsFull || !p.dropped[key].IsCreated)) {
			p.addStep(drop)
			delete(p.target.objects, key)
		} else if p.dropped[key].IsGone && extra.definition != nil {
			p.detach(extra, wantedChecks)
		}
	}
}

// detach drops those constraints of a dropped table that restrict the other tables, or whose names they need.
func (p *planner) detach(dropped *object, wantedChecks map[string]bool) {
	var clauses []string
	for _, item := range dropped.definition.Items {
		if item.Kind == binlog.ItemForeignKey || item.Kind == binlog.ItemCheck && wantedChecks[item.Name] {
			clauses = append(clauses, p.dropClause(item))
		}
	}

	p.addAlteration(dropped.Name, clauses, "")
}
