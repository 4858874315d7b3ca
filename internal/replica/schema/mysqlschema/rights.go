package mysqlschema

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// quoteLevel returns what follows ON in a GRANT.
func quoteLevel(id objectID) string {
	switch id.kind {
	case "":
		return "*.*"
	case kindDatabase:
		return mysql.QuoteName(id.Schema) + ".*"
	case kindTable, kindView, kindSequence:
		return mysql.QuoteTable(id.Schema, id.Table)
	}

	return id.kind + " " + mysql.QuoteTable(id.Schema, id.Table)
}

func (r right) String() string {
	switch {
	case r.isRevoked:
		return "no " + r.name
	case r.column != "":
		return r.name + " (" + mysql.QuoteName(r.column) + ")"
	}

	return r.name
}

func joinRights(rights []right) string { return strings.Join(lists.Map(rights, right.String), ", ") }

// without returns the rights that another grant lacks.
func (g grant) without(other grant) grant {
	g.rights = slices.DeleteFunc(slices.Clone(g.rights), other.has)
	return g
}

func (g grant) statement() string {
	plain := g.without(grant{rights: []right{{name: grantOption}}})
	statement := fmt.Sprintf("GRANT %s ON %s TO %s", cmp.Or(joinRights(plain.rights), "USAGE"), quoteLevel(g.on), g.account)
	if len(plain.rights) < len(g.rights) {
		statement += " WITH " + grantOption
	}

	return statement
}

// isOwnAccount reports whether an account has its rights for the sake of the sync. A user that may write to the source is
// the user of an application too.
func (p *planner) isOwnAccount(account string, of objectID) bool {
	return account == p.target.account || account == p.source.account && !p.source.may("INSERT", of) && !p.source.may("UPDATE", of)
}

// compareRights compares those on an object of the source. isReset means that the steps so far take them all away.
func (p *planner) compareRights(wanted *object, arrives, isReset bool) {
	if p.source.grants == nil || p.target.grants == nil {
		return
	}

	placed := p.place(wanted.objectID)
	inSource, inTarget := p.source.grants[p.source.key(wanted.objectID)], p.target.grants[p.target.key(placed)]
	for _, account := range sortedKeys(inSource, inTarget) {
		if p.isOwnAccount(account, wanted.objectID) {
			continue
		}

		granted, existing := p.placeGrant(inSource[account], wanted), inTarget[account]
		describe := func(g grant, what string) db.Mismatch {
			return db.Mismatch{Object: fmt.Sprintf("the right %s of %s on %s", joinRights(g.rights), account, placed), What: what}
		}

		if extra := existing.without(inSource[account]); len(extra.rights) > 0 {
			p.report(describe(extra, db.Extra), leftToUser("-- Revoke it, unless you want it.").when(!isReset))
		}

		obstacles := append(p.checkGrant(granted, placed.Schema), needsLeftOut.when(!arrives))
		missing := granted.without(existing)
		if len(missing.rights) > 0 {
			p.report(describe(missing, db.Missing), obstacles...)
		}

		if (len(missing.rights) > 0 || isReset && len(granted.rights) > 0) && cmp.Or(obstacles...) == (obstacle{}) {
			p.addStep(granted.statement())
		}
	}
}

var escapeWildcards = strings.NewReplacer(`\`, `\\`, "_", `\_`, "%", `\%`)

// placeGrant returns a grant for the target. The server keeps the rights on dropped columns, but doesn't grant them.
func (p *planner) placeGrant(granted grant, on *object) grant {
	isEscaped := on.kind == kindDatabase && strings.Contains(granted.on.Schema, `\`)
	if granted.on = p.place(on.objectID); isEscaped && !p.target.isOn("partial_revokes") {
		granted.on.Schema = escapeWildcards.Replace(granted.on.Schema)
	}

	granted.rights = slices.DeleteFunc(slices.Clone(granted.rights), func(r right) bool {
		return r.column != "" && on.definition != nil && (on.definition.Find(binlog.ItemColumn, r.column) == nil || !p.HasColumn(on.Name, r.column))
	})
	return granted
}

func (p *planner) checkGrant(granted grant, database string) []obstacle {
	if slices.ContainsFunc(granted.rights, func(r right) bool { return r.isRevoked }) {
		return []obstacle{leftToUser("-- mqb copies neither rights on the server nor their exceptions. Grant and revoke them by hand.")}
	}

	obstacles := []obstacle{leftToUser(granted.statement() + ";").when(!p.IsFull), p.needsAccount(granted.account), p.needs(grantOption, database)}
	for _, each := range granted.rights {
		obstacles = append(obstacles, p.needs(each.name, database))
	}

	return obstacles
}

// compareDefiners finds definers whose objects work in the source only through their rights on the whole server.
func (p *planner) compareDefiners() {
	seen := map[string]bool{"": true}
	for _, wanted := range p.source.listed {
		definer := wanted.definer()
		if seen[definer] || wanted.isLeftOut || p.target.grants == nil {
			continue
		}

		seen[definer] = true
		database := databaseID(wanted.Schema)
		missing := grant{account: definer}
		for _, name := range []string{"SELECT", "INSERT", "UPDATE", "DELETE", "EXECUTE", "TRIGGER", "EVENT"} {
			has := func(s *side, on objectID) bool { return s.grants[s.key(on)][definer].has(right{name: name}) }
			if has(p.source, objectID{}) && !has(p.source, database) && !has(p.target, objectID{}) && !has(p.target, p.place(database)) {
				missing.rights = append(missing.rights, right{name: name})
			}
		}

		if len(missing.rights) > 0 {
			p.report(db.Mismatch{Object: fmt.Sprintf("the right %s of %s on the server", joinRights(missing.rights), definer), What: db.Missing},
				refusal(fmt.Sprintf("%s runs as %s, who has fewer rights in the target", wanted, definer), missing.statement()+";"))
		}
	}
}
