package pgrestore

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/replica/schema/pgschema"
)

func advice(text string) string { return "-- " + strings.Join(strings.Fields(text), " ") }

// warning is a problem that can wait until the handover.
func warning(o *object, what, fix string) db.Problems {
	return db.Problems{{What: string(o.Key()) + " " + what, Fix: fix, IsWarning: true}}
}

// findObstacles finds the objects of the source that the target can't get. The steps leave them as they are.
func (p *plan) findObstacles() {
	for _, o := range p.Source.Objects {
		problems := p.checkReserved(o)
		if problems == nil {
			problems = slices.Concat(p.checkRoles(o), p.checkOwner(o), p.checkPlace(o), p.checkKind(o))
		}

		p.obstruct(o, problems)
	}
}

// checkReserved only warns of what customers can't change in the source, and what no row needs.
func (p *plan) checkReserved(o *object) db.Problems {
	const accept = "If the application doesn't need it, end the move with --accept-differences."
	_, isAvailable := p.abilities.Extensions[o.Name]

	switch {
	case o.Is("provider") && !isKind(o, "extension", pgschema.KindTable):
		return warning(o, "belongs to "+o.Facts["provider"]+", so it is not moved", advice("Create your own in the target. "+accept))
	case o.Is("provider") && o.Kind == "extension" && p.present(o) == nil && !isAvailable && len(p.dependents[o]) == 0:
		return warning(o, "of "+o.Facts["provider"]+" is not available in the target's server", advice("Install its package there. "+accept))
	case o.Kind == kindDefaultRights && p.abilities.Roles[postgres.Quote(o.Facts["owner"])].IsSuper && !p.abilities.IsSuper:
		return warning(o, "are those of a superuser, so they are not moved", advice("They apply only to what that role creates later. "+accept))
	}

	return nil
}

func (p *plan) obstruct(o *object, problems db.Problems) {
	known := p.obstacles[o]
	problems = filter(problems, func(problem db.Problem) bool { return !slices.Contains(known, problem) })
	if len(problems) == 0 {
		return
	}

	p.obstacles[o] = slices.Concat(known, problems)
	var affected []*object
	if p.present(o) == nil {
		affected = slices.Concat(o.Members, p.dependents[o])
	}

	if isInline(o) {
		affected = append(affected, o.Parent)
	} else if isPartition(o) {
		affected = append(affected, o.Root())
	}

	for _, next := range affected {
		p.obstruct(next, problems)
	}
}

var quotedName = regexp.MustCompile(`(?:"[^"]*")+`)

// checkRoles needs all roles that an object names. The sync's role must be able to act as those that own or grant.
func (p *plan) checkRoles(o *object) (found db.Problems) {
	actors := []string{o.Properties["owner"]}
	if o.Kind == kindDefaultRights {
		actors[0] = quotedName.FindString(o.Identity)
	}

	for _, right := range rightsOf(o) {
		actors = append(actors, right.grantor)
	}

	for _, name := range quotedName.FindAllString(actors[0]+" "+o.Properties["rights"]+" "+o.Properties["roles"], -1) {
		role, exists := p.abilities.Roles[name]
		if !exists {
			found.Add(true, "the target lacks the role "+name, p.createRoleSQL(name))
		}

		if role.IsJoined || p.abilities.IsSuper || !slices.Contains(actors, name) {
			continue
		}

		fix := "GRANT " + name + " TO " + p.abilities.Role + ";"
		if name == databaseOwner {
			fix = p.ownDatabaseSQL()
		} else if role.IsSuper {
			fix = advice("That is a superuser. Give " + string(o.Key()) + " and its other objects another owner in the source, or use a superuser in the target's URL.")
		}

		found.Add(true, "the target's role "+p.abilities.Role+" may not create objects for "+name, fix)
	}

	return found
}

// databaseOwner owns the schema public since version 15.
const databaseOwner = `"pg_database_owner"`

// needsDatabase reports whether the sync's role could update an object of the target if it owned the database.
func (p *plan) needsDatabase(o *object) bool {
	return o.Properties["owner"] == databaseOwner && p.wanted(o) != nil && !p.abilities.Roles[p.wanted(o).Properties["owner"]].IsSuper
}

// ownDatabaseSQL prefers the owner that the source has, if the target needs that role anyway.
func (p *plan) ownDatabaseSQL() string {
	owner, alter := p.abilities.sourceOwner, "ALTER DATABASE "+p.abilities.Database+" OWNER TO "
	switch {
	case !p.origins[hashOf("role", owner)]:
		return alter + p.abilities.Role + ";"
	case !p.abilities.Roles[owner].IsJoined:
		return alter + owner + "; GRANT " + owner + " TO " + p.abilities.Role + ";"
	}

	return alter + owner + ";"
}

func (p *plan) createRoleSQL(name string) string {
	const rest = "pg_dumpall --roles-only prints its other attributes and its members"
	if slices.Contains(p.abilities.logins, name) {
		return "CREATE ROLE " + name + " LOGIN; -- set its password; " + rest
	}

	return "CREATE ROLE " + name + "; -- " + rest
}

// checkOwner needs the right to create an object in its schema, for the sync's role and for the owner.
func (p *plan) checkOwner(o *object) (found db.Problems) {
	if place := schemaOf(o); has(o, "owner") && place != nil && p.present(place) != nil && !mayAlter(p.present(place)) {
		for _, role := range []string{p.abilities.Role, o.Properties["owner"]} {
			fix := "GRANT USAGE, CREATE ON SCHEMA " + place.Identity + " TO " + role + ";"
			switch {
			case role == p.abilities.Role:
			case grants(place, "CREATE", role):
				fix = "GRANT CREATE ON SCHEMA " + place.Identity + " TO " + role + ";"
			case grants(place, "CREATE", toPublic):
				fix = "GRANT CREATE ON SCHEMA " + place.Identity + " TO PUBLIC;"
			case p.needsDatabase(p.present(place)): // a grant would be a difference
				fix = p.ownDatabaseSQL()
			default:
				fix += " -- in the source too"
			}

			found.Add(!slices.Contains(p.abilities.Roles[role].Schemas, place.Name), "the target's role "+role+" may not own objects in "+string(place.Key()), fix)
		}
	}

	found.Add(isKind(o, pgschema.KindSchema, pgschema.KindTable, "extension", "publication") && !p.abilities.Creates,
		"the target's role "+p.abilities.Role+" may not create schemas", "GRANT CREATE ON DATABASE "+p.abilities.Database+" TO "+p.abilities.Role+";")
	return found
}

// schemaOf returns nil for a member, and for an object outside of schemas.
func schemaOf(o *object) *object { return cmp.Or(ofKind(o.Needs, pgschema.KindSchema)...) }

// checkPlace needs the tablespace and the name of an object, and the tables that it is made from.
func (p *plan) checkPlace(o *object) (found db.Problems) {
	if name := o.Properties["tablespace"]; name != "" {
		mayUse, exists := p.abilities.Tablespaces[name]
		name = postgres.Quote(name)
		found.Add(!exists, "the target lacks the tablespace "+name, advice("Run CREATE TABLESPACE "+name+" LOCATION '…' with an empty directory of its server."))
		found.Add(!mayUse && !p.abilities.IsSuper, "the target's role "+p.abilities.Role+" may not use the tablespace "+name, "GRANT CREATE ON TABLESPACE "+name+" TO "+p.abilities.Role+";")
	}

	found.Add(isPartition(o) && o.Kind != pgschema.KindTable, string(o.Key())+" is a partition, so moving the rows would write to its server", advice("Leave its parent out."))
	if present := p.present(o); isSynced(present) && !isSynced(o) {
		_, isOwned := p.Handover.Owned[present.FullName()]
		found.Add(!isOwned, string(o.Key())+" of the target is not the sync's, and has the name of a partition or an unlogged table", advice("Rename or drop it."))
	}

	for _, needed := range o.Needs {
		if p.wanted(needed) == nil && o.Kind != pgschema.KindSequence {
			found.Add(true, string(o.Key())+" needs "+string(needed.Key())+", which is left out", advice("Select both, or neither."))
		}

		isRowType := (hasValues(o) || o.Kind == pgschema.KindType) && needed.Is("relation") && needed != o.Parent && !has(o, "default")
		if isRowType && p.present(needed) == nil {
			found.Add(true, string(o.Key())+" has rows of "+string(needed.Key())+" as values, which the target lacks", advice("Create the tables before the sync, with pg_dump --schema-only."))
		}
	}

	return found
}

const (
	kindDefaultRights = "default privileges"
	kindChangedRights = "change of the rights on"
)

var superuserKinds = []string{
	"access method", "event trigger", "foreign-data wrapper", "language", "operator class", "operator family", "publication namespace", "server",
	"text search parser", "text search template", "transform", "user mapping", kindChangedRights,
}

func (p *plan) needsSuperuser(o *object) bool {
	if isKind(o, "function", "procedure") {
		_, rest, _ := strings.Cut(o.Properties["definition"], "\n LANGUAGE ")
		header, _, _ := strings.Cut(rest, "\nAS ")
		isTrusted, isKnown := p.abilities.Languages[strings.Trim(quotedName.FindString(header), `"`)]
		return isKnown && !isTrusted || strings.Contains(header, " LEAKPROOF")
	}

	isForeignCast := o.Kind == "cast" && (o.Properties["castmethod"] == "b" || len(ofKind(o.Needs, pgschema.KindType, pgschema.KindTable)) == 0)
	return isKind(o, superuserKinds...) || isType(o, "bp") || has(o, "puballtables") || isForeignCast
}

// checkKind finds what an administrator has to do.
func (p *plan) checkKind(o *object) db.Problems {
	switch {
	case o.Kind == "extension":
		return p.checkExtension(o)
	case isContent(o), o.Kind == pgschema.KindSequence:
		return p.checkContent(o)
	case p.needsSuperuser(o) && !p.abilities.IsSuper:
		return warning(o, "needs a superuser in the target", advice("Let one create it as pg_dump --schema-only prints it, or give sync finish a superuser's URL."))
	case o.Identity == "large objects":
		return db.Problems{{
			What: "the source has large objects, which a sync doesn't copy", IsWarning: true,
			Fix: advice("When the writers have stopped, run: pg_dump --data-only --blobs --exclude-schema '*' SOURCE | psql TARGET"),
		}}
	case o.Identity == "database":
		return warning(o, "has another encoding or locale in the target", advice("Create the target's database like that of the source."))
	case o.Kind == pgschema.KindSetting:
		return warning(o, "of the database is not copied", advice("Set it in the target with ALTER DATABASE or ALTER ROLE."))
	case o.Kind == "subscription", o.Kind == "user mapping" && !has(o, "options"):
		return warning(o, "is not copied", advice("Create it in the target, with its password."))
	}

	return nil
}

func (p *plan) checkExtension(o *object) (found db.Problems) {
	if p.present(o) != nil {
		return nil
	}

	mayCreate, isAvailable := p.abilities.Extensions[o.Name]
	var fix strings.Builder
	for _, needed := range postorder([]*object{o}, func(o *object) []*object { return o.Needs }) {
		if p.present(needed) == nil && needed.Kind == pgschema.KindSchema {
			fix.WriteString("CREATE SCHEMA IF NOT EXISTS " + needed.Identity + " AUTHORIZATION " + p.abilities.Role + "; ")
		} else if p.present(needed) == nil {
			fix.WriteString("CREATE EXTENSION IF NOT EXISTS " + needed.Identity + " SCHEMA " + needed.Properties["schema"] + "; ")
		}
	}

	found.Add(!isAvailable, "the target's server lacks the "+string(o.Key()), advice("Install its package there. Unless it is a trusted one, also run: "+fix.String()))
	found.Add(isAvailable && !mayCreate, "the target lacks the "+string(o.Key())+", which its role may not create", fix.String()+"-- as an administrator")
	return found
}

func (p *plan) checkContent(o *object) db.Problems {
	switch present := p.present(o); {
	case !o.Is("readable") && p.awaitsOwner(o):
		return db.InSource(warning(o, "is hidden from the source's role", "GRANT "+cmp.Or(o.Parent, o).Properties["owner"]+" TO "+postgres.Quote(p.Source.Role)+";"))
	case !o.Is("readable"):
		return db.InSource(warning(o, "is hidden from the source's role", "GRANT SELECT ON "+o.Identity+" TO "+postgres.Quote(p.Source.Role)+"; -- in the source"))
	case o.Is("extension") && present != nil && !slices.Contains(p.abilities.Writable, present.OID):
		return warning(o, "may not be written by the target's role", "GRANT SELECT, INSERT, DELETE ON "+o.Identity+" TO "+p.abilities.Role+"; -- revoke it when the rows are there")
	}

	return nil
}

// awaitsOwner reports whether the source's role needs the rights of an object's owner anyway, to publish a table.
// A grant on the object itself would become a part of the schema.
func (p *plan) awaitsOwner(o *object) bool {
	owner := cmp.Or(o.Parent, o).Properties["owner"]
	return !p.abilities.Roles[owner].IsSuper && slices.ContainsFunc(p.Source.Objects, func(table *object) bool {
		return isSynced(table) && table.Properties["owner"] == owner && !mayAlter(table)
	})
}

// notOwned explains a difference in an object of the target that belongs to another role.
func (p *plan) notOwned(d pgschema.Difference) db.Problems {
	o := cmp.Or(d.Target.Parent, d.Target)
	fix := []string{"ALTER " + sqlName(o) + " OWNER TO " + p.abilities.Role}
	switch {
	case p.needsDatabase(o) && p.wanted(o).Properties["owner"] != databaseOwner:
		fix[0] = strings.TrimSuffix(p.ownDatabaseSQL(), ";")
	case d.Property == "rights" && d.Target == o:
		fix = p.changeRights(d.Source, d.Target)
	case d.Property == "owner" || d.Property == "comment":
		fix = p.alterSQL(d.Source, d.Property)
	}

	return warning(o, "differs in its "+cmp.Or(d.Property, "definition")+", and the target's role doesn't own it", strings.Join(fix, "; ")+"; -- as an administrator")
}
