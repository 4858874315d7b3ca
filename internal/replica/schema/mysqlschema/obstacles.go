package mysqlschema

import (
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
)

// creatorRights has the kinds of objects that a plan creates, with the privileges for that.
var creatorRights = map[string][]string{
	kindView:      {"CREATE VIEW", "SHOW VIEW", "EXECUTE"},
	kindFunction:  {"CREATE ROUTINE", "ALTER ROUTINE"},
	kindProcedure: {"CREATE ROUTINE", "ALTER ROUTINE"},
	kindTrigger:   {"TRIGGER"},
	kindEvent:     {"EVENT"},
}

// findObstacles returns all that keeps the target from getting an object of the source.
func (p *planner) findObstacles(wanted *object) []obstacle {
	switch {
	case !p.IsFull:
		return []obstacle{leftToUser("")}
	case creatorRights[wanted.kind] == nil:
		return []obstacle{refusal("mqb doesn't copy "+wanted.String(), "-- Create it in the target by hand.")}
	}

	database := p.place(wanted.objectID).Schema
	obstacles := []obstacle{
		p.source.explainHidden(wanted),
		leftToUser("-- It doesn't work in the source either. Fix or drop it there.").when(wanted.isBroken),
		p.target.hidesText(wanted.kind, database),
		p.checkLogging(wanted),
		refusal("the target doesn't know the time zone "+wanted.zone, "-- Load its time zones with mysql_tzinfo_to_sql.").when(wanted.zone != "" && !p.target.zones[wanted.zone]),
	}
	for _, privilege := range creatorRights[wanted.kind] {
		obstacles = append(obstacles, p.needs(privilege, database))
	}

	if wanted.create == "" { // its definer is unknown, and hardly ever mqb's user
		obstacles = append(obstacles, p.target.lacksDefinerRight())
	} else if definer := wanted.definer(); definer != "" && definer != p.target.account {
		obstacles = append(obstacles, p.needsAccount(definer), p.target.lacksDefinerRight())
	}

	return append(obstacles, needsLeftOut.when(p.lacksParts(wanted)))
}

// needs returns an obstacle unless the target's user has a privilege on a database. One fix serves for all of them,
// since the user can pass on only rights that it has.
func (p *planner) needs(privilege, database string) obstacle {
	id := databaseID(database)
	has := p.target.may(privilege, id)
	if privilege == allPrivileges && !has { // MySQL spells out those on the server
		has = !slices.ContainsFunc(databasePrivileges, func(each string) bool { return !p.target.may(each, id) })
	}

	return p.target.lacksAll(id).when(!has)
}

var databasePrivileges = []string{
	"SELECT", "INSERT", "UPDATE", "DELETE", "EXECUTE", "TRIGGER", "EVENT", "CREATE", "DROP", "ALTER", "INDEX", "REFERENCES",
	"CREATE TEMPORARY TABLES", "LOCK TABLES", "CREATE VIEW", "SHOW VIEW", "CREATE ROUTINE", "ALTER ROUTINE",
}

// needsAccount returns an obstacle unless the target has an account, and its user may act for it.
func (p *planner) needsAccount(account string) obstacle {
	onServer, exists := p.target.grants[objectID{}][account]
	switch {
	case p.target.grants == nil, account == "`PUBLIC`":
		return obstacle{}
	case exists:
		return p.target.lacks("SYSTEM_USER", objectID{}).when(slices.Contains(onServer.rights, right{name: "SYSTEM_USER"}))
	case !strings.Contains(account, "`@`"):
		return refusal("the target lacks the role "+account, "CREATE ROLE "+account+";")
	}

	return refusal("the target lacks the account "+account+", whose password and roles mqb doesn't copy", "CREATE USER "+account+" ACCOUNT LOCK;")
}

// lacksDefinerRight returns an obstacle unless the user may create objects for other accounts.
func (s *side) lacksDefinerRight() obstacle {
	version, isSuper := s.settings["version"], s.may("SUPER", objectID{})
	switch {
	case s.isMariaDB:
		return s.lacks("SET USER", objectID{}).when(!isSuper || !strings.HasPrefix(version, "10."))
	case strings.HasPrefix(version, "8.0."), strings.HasPrefix(version, "8.1."):
		return s.lacks("SET_USER_ID", objectID{}).when(!isSuper)
	}

	return s.lacks("SET_ANY_DEFINER", objectID{})
}

// checkLogging returns an obstacle if the target distrusts a function or a trigger because it has a binary log.
func (p *planner) checkLogging(wanted *object) obstacle {
	const setting = "log_bin_trust_function_creators"
	if !p.target.isOn("log_bin") || p.target.isOn(setting) || wanted.kind != kindFunction && wanted.kind != kindTrigger {
		return obstacle{}
	}

	isHarmless := wanted.kind == kindTrigger || indexOf(binlog.SplitWords(wanted.create, wanted.mode), "DETERMINISTIC", "READS") >= 0 ||
		strings.Contains(wanted.create, "\n    NO SQL\n")
	return refusal("the target refuses functions and triggers, since "+setting+" is OFF", p.target.provider.SettingFix(setting, "ON")).
		when(!isHarmless || !p.target.may("SUPER", objectID{}))
}

// checkActiveObjects finds the triggers and events that would change the rows of the sync, and events that would never run.
func (p *planner) checkActiveObjects() {
	for _, existing := range p.target.listed {
		if existing.isActive && !existing.isLeftOut && (p.matched[existing] || existing.kind == kindTrigger && p.matched[p.target.tableOf(existing)]) {
			p.addProblem(db.Problem{
				What: existing.String() + " would run in the target during the sync; sync finish creates those of the source", Fix: dropStatement(existing.objectID) + ";",
			})
		}
	}

	const setting = "event_scheduler"
	if p.source.isOn(setting) && !p.target.isOn(setting) && slices.ContainsFunc(p.source.listed, func(o *object) bool { return o.kind == kindEvent && o.isActive }) {
		p.report(mismatchOf("the setting "+setting, "ON", p.target.settings[setting]), leftToUser(p.target.provider.SettingFix(setting, "ON")))
	}
}

func (s *side) tableOf(trigger *object) *object {
	return s.find(objectID{kindTable, db.Name{Schema: trigger.Schema, Table: trigger.table}})
}
