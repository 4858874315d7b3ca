package schema

import (
	"strings"

	"github.com/mqbridge/mqb/internal/db/postgres"
)

// alterSQL begins a statement about a table or a domain.
func alterSQL(object *Object) string {
	if object.Kind == KindType {
		return "ALTER DOMAIN " + object.Identity
	}

	return "ALTER TABLE " + object.Identity
}

// createSQL creates an index or a constraint.
func createSQL(object *Object) string {
	name, definition := postgres.Quote(object.Name), object.Properties["definition"]
	switch {
	case object.Kind != KindIndex:
		return alterSQL(object.Parent) + " ADD CONSTRAINT " + name + " " + definition
	case object.Properties["unique"] != "":
		return "CREATE UNIQUE INDEX " + name + " ON " + object.Parent.Identity + " " + definition
	}

	return "CREATE INDEX " + name + " ON " + object.Parent.Identity + " " + definition
}

// dropSQL drops an index or a constraint.
func dropSQL(object *Object) string {
	if object.Kind == KindIndex {
		return "DROP INDEX " + object.Identity
	}

	return alterSQL(object.Parent) + " DROP CONSTRAINT " + postgres.Quote(object.Name)
}

// firingSQL gives a trigger or a rule the state that it has in the inventory.
func firingSQL(object *Object) string {
	return "ALTER TABLE ONLY " + object.Parent.Identity + " " + object.Properties["state"] + " " + strings.ToUpper(object.Kind) + " " + postgres.Quote(object.Name)
}

// typeSQL is the type of a column, with its collation.
func typeSQL(column *Object) string {
	if collation := column.Properties["collation"]; collation != "" {
		return column.Properties["type"] + " COLLATE " + collation
	}

	return column.Properties["type"]
}
