package pgrestore

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/replica/schema/pgschema"
)

// canAlter reports whether alterSQL removes a difference.
func (p *plan) canAlter(d pgschema.Difference) bool {
	switch {
	case isKind(d.Source, "function", "procedure") && d.Property == "definition":
		wanted, _, _ := strings.Cut(d.Wanted, "\n LANGUAGE ")
		return strings.HasPrefix(d.Found, wanted+"\n LANGUAGE ")
	case d.Property == "not null" && d.Source.Parent != nil && isPartition(d.Source.Parent):
		return p.notNullName(d.Source) == "" || p.Source.Version >= 18 // it would get the name of its parent's
	case d.Source.Kind == pgschema.KindType && d.Property == "not null":
		return !p.isNested(d.Target)
	}

	return p.alterSQL(d.Source, d.Property) != nil
}

// noStatement is for a property that another step takes care of.
var noStatement = []string{}

// alterSQL gives an object of the target a property of the source. It returns nil if no statement can.
func (p *plan) alterSQL(wanted *object, property string) []string {
	value := wanted.Properties[property]
	switch {
	case property == "comment":
		return []string{"COMMENT ON " + sqlName(wanted) + " IS " + postgres.QuoteText(value)}
	case property == "owner" && has(wanted, "column"), property == "unpopulated" && value == "":
		return noStatement
	case property == "owner":
		return []string{"ALTER " + sqlName(wanted) + " OWNER TO " + value}
	case isKind(wanted, "function", "procedure") && property == "definition":
		return []string{value}
	case wanted.Kind == pgschema.KindTable:
		return p.alterTable(wanted, property, value)
	case wanted.Kind == pgschema.KindColumn && wanted.Parent.Kind == pgschema.KindTable:
		return p.alterColumn(wanted, property, value)
	case isType(wanted, "d") && property == "not null":
		return []string{"ALTER DOMAIN " + wanted.Identity + choose(value, " SET NOT NULL", " DROP NOT NULL")}
	case isType(wanted, "d") && property == "default":
		return []string{"ALTER DOMAIN " + wanted.Identity + choose(value, " SET DEFAULT "+value, " DROP DEFAULT")}
	}

	return nil
}

func choose(value, ifSet, otherwise string) string {
	if value != "" {
		return ifSet
	}

	return otherwise
}

var (
	optionValue = regexp.MustCompile(`=[^,]*`)
	withClause  = regexp.MustCompile(`\nWITH \((.*)\)$`)
)

func (p *plan) alterTable(table *object, property, value string) []string {
	alter := "ALTER TABLE ONLY " + table.Identity
	switch property {
	case "replica identity":
		return []string{alter + " REPLICA IDENTITY " + cmp.Or(value, "DEFAULT")}
	case rowSecurity:
		return []string{alter + choose(value, " ENABLE", " DISABLE") + " ROW LEVEL SECURITY"}
	case forcedSecurity: // a final step sets it
		return []string{alter + " NO" + forceClause}
	case "options":
		if entry := p.dump.definitions[table]; entry != nil {
			if match := withClause.FindStringSubmatch(entry.Statements[0]); match != nil {
				value = match[1] // the inventory has lost their order
			}
		}

		return p.setOptions(alter, table, value)
	}

	return nil
}

func (p *plan) setOptions(alter string, wanted *object, options string) (statements []string) {
	if present := p.present(wanted); present != nil && has(present, "options") {
		statements = append(statements, alter+" RESET ("+optionValue.ReplaceAllString(present.Properties["options"], "")+")")
	}

	if options != "" {
		statements = append(statements, alter+" SET ("+options+")")
	}

	return statements
}

func (p *plan) alterColumn(column *object, property, value string) []string {
	alter := alterColumnSQL(column)
	switch {
	case property == "default" && value == "", property == "not null name": // see dropSteps and nameNotNull
		return noStatement
	case property == "default":
		return []string{alter + " SET DEFAULT " + value}
	case property == "not null" && inheritsNotNull(column):
		return noStatement
	case property == "not null" && p.notNullName(column) != "":
		return []string{"ALTER TABLE " + column.Parent.Identity + " ADD CONSTRAINT " + postgres.Quote(p.notNullName(column)) + " NOT NULL " + postgres.Quote(column.Name)}
	case property == "not null":
		return []string{strings.Replace(alter, " ONLY", "", 1) + choose(value, " SET", " DROP") + " NOT NULL"}
	case property == "statistics":
		return []string{alter + " SET STATISTICS " + cmp.Or(value, "-1")}
	case property == "compression":
		return []string{alter + " SET COMPRESSION " + cmp.Or(value, "DEFAULT")}
	case property == "storage" && value != "":
		return []string{alter + " SET STORAGE " + value}
	case property == "options":
		return p.setOptions(alter, column, value)
	}

	return nil
}

// complete returns the statements for an object that stays, and for its members without an entry of their own.
func (p *plan) complete(wanted *object) []string {
	var statements []string
	if !p.hasChildren(p.present(wanted)) {
		statements = p.nameNotNull(wanted)
	}

	for _, property := range p.altered[wanted] {
		statements = append(statements, p.alterSQL(wanted, property)...)
	}

	members := slices.Concat(ofKind(wanted.Members, pgschema.KindColumn), ofKind(wanted.Members, pgschema.KindConstraint, pgschema.KindDomainConstraint))
	for _, member := range members {
		switch {
		case p.dump.definitions[member] != nil:
		case !p.missing[member]:
			statements = append(statements, p.complete(member)...)
		case isInline(member) && (!member.Is("inherited") || member.Is("local")):
			statements = append(statements, p.addMember(member)...)
		}
	}

	return statements
}

// addMember adds a check or a generated column.
func (p *plan) addMember(member *object) []string {
	statements := []string{pgschema.CreateSQL(member)}
	if member.Kind == pgschema.KindColumn {
		statements[0] = "ALTER TABLE " + member.Parent.Identity + " ADD COLUMN " + postgres.Quote(member.Name) + " " + pgschema.TypeSQL(member) +
			" GENERATED ALWAYS AS (" + member.Properties["expression"] + ") " + member.Properties["generated"]
	}

	for _, property := range slices.Sorted(maps.Keys(member.Properties)) {
		statements = append(statements, p.alterSQL(member, property)...)
	}

	return statements
}
