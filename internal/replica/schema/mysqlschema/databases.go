package mysqlschema

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
)

func (p *planner) compareDatabases() {
	for _, name := range slices.Sorted(maps.Keys(p.databases)) {
		placed := p.place(databaseID(name))
		for _, kind := range []string{kindTable, kindFunction, kindTrigger, kindEvent} {
			plural := strings.Replace(strings.ToLower(kind), "function", "routine", 1) + "s"
			p.reportHidden("the "+plural+" of "+placed.String(), p.source.hides(kind, name), p.target.hides(kind, placed.Schema))
		}

		p.reportHidden("the rights on "+placed.String(), p.source.hidesGrants(), p.target.hidesGrants())

		// If several databases become one, it gets the defaults of the first.
		if wanted, existing := p.source.find(databaseID(name)), p.target.find(placed); wanted != nil && existing != nil && !p.matched[existing] {
			p.matched[existing] = true
			p.compareDefaults(wanted, existing)
		}
	}
}

// warnOfHidden names what the target needs for objects that the source doesn't list yet, which saves a second check.
func (p *planner) warnOfHidden() {
	hides := func(database string) bool { return len(p.source.listHidden(database)) > 0 }
	if !p.IsFull || !slices.ContainsFunc(slices.Collect(maps.Keys(p.databases)), hides) {
		return
	}

	for _, found := range []obstacle{p.target.lacksDefinerRight(), p.checkLogging(&object{objectID: objectID{kind: kindTrigger}})} {
		if found != (obstacle{}) && !p.reported[db.Problem(found)] {
			p.addProblem(db.Problem{What: "if the source hides routines, triggers or events: " + found.What, Fix: found.Fix, IsWarning: true})
		}
	}
}

// reportHidden lists something as not compared, for each side that hides it.
func (p *planner) reportHidden(object string, obstacles ...obstacle) {
	for _, found := range obstacles {
		if found != (obstacle{}) {
			p.report(db.Mismatch{Object: object, What: notCompared}, found)
		}
	}
}

// purposes says why the sync asks for a privilege.
var purposes = map[string]string{
	"SELECT": "see all tables", "SHOW VIEW": "read views", "TRIGGER": "see triggers", "EVENT": "see events", "SHOW_ROUTINE": "read routines",
	"SET USER": "keep definers", "SET_USER_ID": "keep definers", "SET_ANY_DEFINER": "keep definers", "SYSTEM_USER": "keep definers such as root",
}

// lacks returns an obstacle unless the sync's user has a privilege on a database or the server.
func (s *side) lacks(privilege string, on objectID) obstacle {
	purpose, fix := purposes[privilege], fmt.Sprintf("GRANT %s ON %s TO %s;", privilege, quoteLevel(on), s.account)
	if on.Schema == "mysql" {
		purpose = "see the rights and routines of other accounts"
	} else if privilege == "SYSTEM_USER" && s.provider.IsManaged() {
		fix = "-- " + s.provider.Name + " gives it to no customer. In the source, give the objects and rights of such accounts to ordinary ones."
	} else if s.getsAll && on.kind == kindDatabase {
		return s.lacksAll(on).when(!s.may(privilege, on))
	}

	what := fmt.Sprintf("the user of the %s needs %s on %s to %s", s.role, privilege, quoteLevel(on), purpose)
	return obstacle{What: what, Fix: fix, IsInSource: s.role == "source"}.when(!s.may(privilege, on))
}

func (s *side) lacksAll(database objectID) obstacle {
	return refusal(fmt.Sprintf("the user of the %s needs all rights on %s to create its objects and pass on rights", s.role, quoteLevel(database)),
		fmt.Sprintf("GRANT ALL ON %s TO %s WITH GRANT OPTION;", quoteLevel(database), s.account))
}

// hides returns an obstacle if the server may silently leave out objects of a kind.
func (s *side) hides(kind, database string) obstacle {
	switch kind {
	case kindTable, kindView, kindSequence:
		return s.lacks("SELECT", databaseID(database))
	case kindTrigger, kindEvent:
		return s.lacks(kind, databaseID(database))
	}

	return s.hidesText(kind, database).when(!s.may("EXECUTE", databaseID(database)))
}

// hidesText returns an obstacle if the server may hide the definitions of a kind.
func (s *side) hidesText(kind, database string) obstacle {
	switch {
	case kind == kindView:
		return s.lacks("SHOW VIEW", databaseID(database))
	case slices.Contains([]string{kindTable, kindSequence, kindTrigger, kindEvent}, kind):
		return s.hides(kind, database)
	case s.isMariaDB:
		return s.lacks("SELECT", databaseID("mysql")).when(!s.may("SELECT", objectID{kindTable, db.Name{Schema: "mysql", Table: "proc"}}))
	}

	return s.lacks("SHOW_ROUTINE", objectID{}).when(!s.may("SELECT", objectID{}))
}

// explainHidden returns an obstacle if the server has listed an object without showing its definition.
func (s *side) explainHidden(o *object) obstacle {
	if o == nil || o.create != "" {
		return obstacle{}
	}

	return cmp.Or(s.hidesText(o.kind, o.Schema), refusal(fmt.Sprintf("the %s doesn't show %s", s.role, o), "-- Grant SELECT and SHOW VIEW on all that it uses, and try again."))
}

func (s *side) hidesGrants() obstacle {
	return cmp.Or(s.lacks("SELECT", databaseID("mysql")), leftToUser("-- The "+s.role+" refuses SHOW GRANTS. Compare them by hand.")).when(s.grants == nil)
}

// defaultsOf returns the options of a database.
func defaultsOf(database *object) (collation, comment, encryption string) {
	words := binlog.SplitWords(database.create, "")
	option := func(name string, distance int, otherwise string) string {
		if i := indexOf(words, name); i >= 0 && i+distance < len(words) {
			return database.create[words[i].Start:words[i+distance].End]
		}

		return otherwise
	}

	return "COLLATE " + modernName(database.defaultCollation), option("COMMENT", 1, "COMMENT ''"), option("ENCRYPTION", 2, "ENCRYPTION='N'")
}

func alterDatabase(name, option string) string {
	return "ALTER DATABASE " + mysql.QuoteName(name) + " " + option
}

func (p *planner) compareDefaults(wanted, existing *object) {
	compare := func(what, source, target string, isAllowed bool) bool {
		statement := alterDatabase(existing.Schema, source)
		isPlanned := source != target && p.report(mismatchOf("the "+what+" of "+existing.String(), source, target), leftToUser(statement+";").when(!isAllowed))
		if isPlanned {
			p.addStep(statement)
		}

		return isPlanned
	}

	collation, comment, encryption := defaultsOf(wanted)
	hasCollation, hasComment, hasEncryption := defaultsOf(existing)
	if compare("collation", collation, hasCollation, p.IsFull) {
		existing.defaultCollation = wanted.defaultCollation
	}

	compare("comment", comment, hasComment, p.IsFull)
	compare("encryption", encryption, hasEncryption, false)
}
