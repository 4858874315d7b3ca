package mysqlschema

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/sqltext"
)

// compareObjects compares views, routines, triggers, events and all rights. The rights on an object follow it at once,
// since a view on it may need the rights of its definer.
func (p *planner) compareObjects() {
	for _, wanted := range p.source.listed {
		p.matched[p.target.find(p.place(wanted.objectID))] = true
	}

	for _, extra := range p.target.listed {
		if extra.kind != kindTable && extra.kind != kindDatabase && !extra.isLeftOut && !p.matched[extra] {
			p.compareExtra(extra)
		}
	}

	// A view may need rights in any database, and an event may run at once.
	order := map[string]int{kindDatabase: -1, kindEvent: 1}
	for _, wanted := range slices.SortedStableFunc(slices.Values(p.source.listed), func(a, b *object) int { return order[a.kind] - order[b.kind] }) {
		p.visit(wanted)
	}
}

func dropStatement(id objectID) string {
	return "DROP " + id.kind + " IF EXISTS " + mysql.QuoteTable(id.Schema, id.Table)
}

func (p *planner) compareExtra(extra *object) {
	isOnSyncedTable := false
	for from, to := range p.databases {
		if to == extra.Schema && p.source.hides(extra.kind, from) != (obstacle{}) {
			return
		}

		isOnSyncedTable = isOnSyncedTable || to == extra.Schema && p.tables[p.source.key(objectID{kindTable, db.Name{Schema: from, Table: extra.table}})] != nil
	}

	if extra.kind == kindTrigger && !isOnSyncedTable { // its table is listed
		return
	}

	p.report(db.Mismatch{Object: extra.String(), What: db.Extra}, leftToUser(dropStatement(extra.objectID)+";"))
}

// visit compares an object of the source once, and reports whether the target has it in the end.
func (p *planner) visit(wanted *object) bool {
	if arrives, ok := p.arrives[wanted.objectID]; ok {
		return arrives
	}

	p.arrives[wanted.objectID] = true // a name may only look like the name of a view, which makes a cycle
	existing := p.target.find(p.place(wanted.objectID))
	arrives := existing != nil
	switch {
	case wanted.isLeftOut:
	case wanted.kind == kindTable, wanted.kind == kindDatabase:
		arrives = true
		p.compareRights(wanted, true, false)
	default:
		isCreated := p.compareObject(wanted, existing)
		arrives = arrives || isCreated
		p.compareRights(wanted, arrives, isCreated && wanted.kind != kindView)
	}

	p.arrives[wanted.objectID] = arrives
	return arrives
}

// compareObject reports whether it has planned to create the object.
func (p *planner) compareObject(wanted, existing *object) bool {
	placed := *wanted
	placed.objectID, placed.create = p.place(wanted.objectID), p.translate(wanted.create, wanted.mode)
	table := db.Name{Schema: placed.Schema, Table: placed.table}

	mismatch := db.Mismatch{Object: placed.String(), What: db.Missing}
	switch {
	case existing == nil && !p.IsFull && p.target.hides(placed.kind, placed.Schema) != obstacle{}:
		return false
	case existing == nil:
	case existing.kind != wanted.kind:
		return p.report(mismatch, leftToUser("-- Drop or rename "+existing.String()+"."))
	case wanted.create == "" || existing.create == "":
		p.reportHidden(mismatch.Object, p.source.explainHidden(wanted), p.target.explainHidden(existing))
		return false
	case !p.isSame(&placed, existing):
		mismatch.What = db.Different
		mismatch.Source, mismatch.Target = differingLines(placed.create+placed.settings(), existing.create+existing.settings())
	case p.reordered[table] && cmp.Or(p.findObstacles(wanted)...) == obstacle{}:
		p.addCreation(&placed, true)
		return true
	default:
		return false
	}

	if !p.report(mismatch, p.findObstacles(wanted)...) {
		return false
	}

	p.reordered[table] = placed.kind == kindTrigger
	p.addCreation(&placed, existing != nil)
	return true
}

func (p *planner) isSame(placed, existing *object) bool {
	return placed.settings() == existing.settings() &&
		p.target.essenceIn(placed.Schema, placed.create, placed.mode) == p.target.essenceIn(existing.Schema, existing.create, existing.mode)
}

// settings returns a line for each fact about an object that its statement lacks.
func (o *object) settings() (lines string) {
	for i, setting := range [][2]string{
		{"sql_mode", o.mode}, {"character_set_client", o.charset}, {"collation_connection", o.collation},
		{"collation_database", o.defaultCollation}, {"time_zone", o.zone}, {"action_order", o.rank},
	} {
		if i == 0 || setting[1] != "" {
			lines += fmt.Sprintf("\n%s = '%s'", setting[0], modernName(setting[1]))
		}
	}

	return lines
}

// addCreation creates an object in a session like its author's session.
func (p *planner) addCreation(placed *object, exists bool) {
	quote := sqltext.MySQL.QuoteText
	settings := fmt.Sprintf("SET character_set_client = %s, collation_connection = %s, sql_mode = %s", quote(placed.charset), quote(placed.collation), quote(placed.mode))
	if placed.zone != "" {
		settings += ", time_zone = " + quote(placed.zone)
	}

	statements := []string{"USE " + mysql.QuoteName(placed.Schema), settings, placed.create}
	if exists {
		statements = slices.Insert(statements, 0, dropStatement(placed.objectID))
	}

	// Its variables get the collation that the database has at this moment.
	scripts := []string{strings.Join(statements, "; ")}
	if database := p.target.find(databaseID(placed.Schema)); database != nil && placed.defaultCollation != "" && placed.defaultCollation != database.defaultCollation {
		scripts = []string{alterDatabase(placed.Schema, "COLLATE "+placed.defaultCollation) + "; " + scripts[0], alterDatabase(placed.Schema, "COLLATE "+database.defaultCollation)}
	}

	steps := db.StepsOf(scripts...)
	if placed.kind == kindTrigger || placed.kind == kindEvent {
		steps[0].IsFinal, steps[len(steps)-1].IsFinal, steps[0].Undo = true, true, dropStatement(placed.objectID)
	}

	p.Steps = append(p.Steps, steps...)
}

// lacksParts reports whether the target won't have all that a view or a trigger uses. It plans those objects first.
func (p *planner) lacksParts(wanted *object) (lacks bool) {
	if wanted.kind != kindView && wanted.kind != kindTrigger {
		return false
	}

	words := binlog.SplitWords(wanted.create, wanted.mode)
	for _, used := range p.source.findUsed(wanted) {
		lacks = !p.visit(used) || lacks
		if t := p.tables[p.source.key(used.objectID)]; t != nil {
			for _, column := range t.from.Excluded {
				isNamed := slices.ContainsFunc(words, func(word binlog.Word) bool { return word.IsName() && strings.EqualFold(word.Text, column.Name) })
				lacks = lacks || isNamed && t.existing.Find(binlog.ItemColumn, column.Name) == nil
			}
		}
	}

	return lacks || p.lacksDatabase(words)
}

// lacksDatabase reports whether a statement uses a database outside of the sync that only the source has.
func (p *planner) lacksDatabase(words []binlog.Word) bool {
	for i, word := range words {
		if name := word.Text; wordAt(words, i+1).Is(".") && !wordAt(words, i-1).Is(".") && p.databases[name] == "" &&
			slices.Contains(p.source.allDatabases, name) && !slices.Contains(p.target.allDatabases, name) && isAtObject(words, i) {
			return true
		}
	}

	return false
}
