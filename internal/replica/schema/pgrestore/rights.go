package pgrestore

import (
	"regexp"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/schema/pgschema"
)

// right is an item of the property "rights". grantee is quoted or PUBLIC, and grantor is empty for the owner.
type right struct{ privilege, grantee, option, grantor string }

var rightPattern = regexp.MustCompile(`([A-Z]+) TO (PUBLIC|OWNER|(?:"[^"]*")+)( WITH GRANT OPTION)?(?: GRANTED BY ((?:"[^"]*")+))?`)

const (
	toOwner  = "OWNER"
	toPublic = "PUBLIC"
)

func rightsOf(o *object) (rights []right) {
	for _, match := range rightPattern.FindAllStringSubmatch(o.Properties["rights"], -1) {
		rights = append(rights, right{match[1], match[2], match[3], match[4]})
	}

	return rights
}

func grants(o *object, privilege string, grantees ...string) bool {
	return slices.ContainsFunc(rightsOf(o), func(r right) bool { return r.privilege == privilege && slices.Contains(grantees, r.grantee) })
}

// limitsOwner reports whether the rights of a table would stop the sync, which has the owner's rights.
func limitsOwner(o *object) bool {
	return o.Kind == pgschema.KindTable && has(o, "rights") &&
		slices.ContainsFunc([]string{"INSERT", "UPDATE", "DELETE", "TRUNCATE", "TRIGGER"}, func(privilege string) bool { return !grants(o, privilege, toOwner) })
}

// grantName names an object after GRANT … ON.
func grantName(o *object) string {
	switch {
	case o.Is("relation"):
		return "TABLE " + o.Identity
	case o.Kind == "aggregate":
		return "FUNCTION " + o.Identity
	case o.Kind == "server":
		return "FOREIGN " + sqlName(o)
	}

	return sqlName(o)
}

// isUsersGrantee reports whether no object of the source has ever named a role, so that the user has given it its rights.
func (p *plan) isUsersGrantee(grantee string) bool {
	return grantee != toOwner && grantee != toPublic && grantee != p.abilities.Role && !p.origins[hashOf("role", grantee)]
}

// checkGrantees returns a problem if an object of the target has rights that the user has granted.
func (p *plan) checkGrantees(o *object) db.Problems {
	for _, r := range rightsOf(o) {
		if p.isUsersGrantee(r.grantee) {
			return warning(o, "has rights for "+r.grantee+" only in the target", advice("Revoke the rights of "+r.grantee+" on "+string(o.Key())+" until after the move, or grant them in the source too."))
		}
	}

	return nil
}

// isRevocable spares the owner, what the user has granted, and what lets the sync create tables.
func (p *plan) isRevocable(o *object, grantee string) bool {
	return grantee != toOwner && !p.isUsersGrantee(grantee) && (o.Kind != pgschema.KindSchema || grantee != p.abilities.Role)
}

// resetRights gives an object the rights of a new one, on which the entries of pg_dump build. borrowers lose theirs too.
func (p *plan) resetRights(wanted *object, borrowers []string) []string {
	grantees := append([]string{toPublic}, borrowers...)
	if present := p.present(wanted); present != nil {
		for _, o := range append([]*object{present}, present.Members...) {
			for _, r := range rightsOf(o) {
				if p.isRevocable(o, r.grantee) && !slices.Contains(grantees, r.grantee) {
					grantees = append(grantees, r.grantee)
				}
			}
		}
	}

	on := " ON " + grantName(wanted)
	statements := []string{"REVOKE ALL" + on + " FROM " + strings.Join(grantees, ", ") + " CASCADE", "GRANT ALL" + on + " TO " + wanted.Properties["owner"]}
	if isKind(wanted, "function", "procedure", "aggregate", "language", pgschema.KindType) {
		return append(statements, "GRANT ALL"+on+" TO PUBLIC")
	}

	// What the schema public has at first depends on the version.
	for _, r := range rightsOf(wanted) {
		if wanted.Kind == pgschema.KindSchema && wanted.Name == "public" && r.grantee == toPublic {
			statements = append(statements, "GRANT "+r.privilege+on+" TO PUBLIC")
		}
	}

	return statements
}

// changeRights returns statements for an administrator, who has no dump at hand.
func (p *plan) changeRights(wanted, present *object) []string {
	statements := p.resetRights(wanted, nil)
	if has(wanted, "rights") {
		statements = statements[:1]
	}

	for _, r := range rightsOf(wanted) {
		if r.grantee != toOwner {
			statements = append(statements, "GRANT "+r.privilege+" ON "+grantName(present)+" TO "+r.grantee+r.option)
		}
	}

	return statements
}

// dropDefaultRights takes an identity such as `for role "app" in schema "sales" on tables`.
func dropDefaultRights(o *object) []string {
	at := strings.LastIndex(o.Identity, " on ")
	alter, on, owner := "ALTER DEFAULT PRIVILEGES "+o.Identity[:at], o.Identity[at:], quotedName.FindString(o.Identity)
	grantees := append(quotedName.FindAllString(o.Properties["rights"], -1), owner, toPublic)
	statements := []string{alter + " REVOKE ALL" + on + " FROM " + strings.Join(grantees, ", ")}
	if schemaOf(o) != nil {
		return statements
	}

	if on == " on functions" || on == " on types" {
		owner += ", PUBLIC"
	}

	return append(statements, alter+" GRANT ALL"+on+" TO "+owner)
}

// lendSchemas returns the roles that get all rights on a schema until it gets its own. Unless a superuser asks, the
// server gives an object only to a role that could have created it.
func (p *plan) lendSchemas() map[*object][]string {
	borrowers := map[*object][]string{}
	for _, o := range p.Source.Objects {
		place, owner := schemaOf(o), o.Properties["owner"]
		if place == nil || owner == "" || owner == p.abilities.Role || !p.missing[o] && !slices.Contains(p.altered[o], "owner") {
			continue
		}

		present := p.present(place)
		isNeeded := owner != place.Properties["owner"] && (present == nil || mayAlter(present) && !grants(present, "CREATE", owner, toPublic))
		if isNeeded && !p.abilities.IsSuper && p.obstacles[place] == nil && !slices.Contains(borrowers[place], owner) {
			borrowers[place], p.regranted[place] = append(borrowers[place], owner), true
		}
	}

	return borrowers
}
