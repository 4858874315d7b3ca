package pgschema

import (
	"strings"

	"github.com/mqbridge/mqb/internal/db/postgres"
)

// AlterSQL begins a statement about a relation, a column or a domain.
func AlterSQL(object *Object) string {
	switch {
	case isDomain(object):
		return "ALTER DOMAIN " + object.Identity
	case isColumn(object):
		return AlterSQL(object.Parent) + " ALTER COLUMN " + postgres.Quote(object.Name)
	}

	return "ALTER " + strings.ToUpper(object.Kind) + " " + object.Identity
}

// RenameSQL renames an index, a constraint, a sequence or a column.
func RenameSQL(object *Object, name string) string {
	switch object.Kind {
	case KindIndex, KindSequence:
		return AlterSQL(object) + " RENAME TO " + postgres.Quote(name)
	case KindColumn:
		return AlterSQL(object.Parent) + " RENAME COLUMN " + postgres.Quote(object.Name) + " TO " + postgres.Quote(name)
	}

	return AlterSQL(object.Parent) + " RENAME CONSTRAINT " + postgres.Quote(object.Name) + " TO " + postgres.Quote(name)
}

// PromoteSQL makes a key of a unique index.
func PromoteSQL(key, index *Object) string {
	kind, definition := " UNIQUE", key.Properties["definition"]
	if isPrimaryKey(key) {
		kind = " PRIMARY KEY"
	}

	timing := definition[strings.LastIndexByte(definition, ')')+1:]
	return AlterSQL(key.Parent) + " ADD CONSTRAINT " + postgres.Quote(key.Name) + kind + " USING INDEX " + postgres.Quote(index.Name) + timing
}

// ifPresent lets a statement succeed if its object is gone.
func ifPresent(statement string) string {
	return "DO " + postgres.QuoteText("BEGIN "+statement+"; EXCEPTION WHEN undefined_table OR undefined_object THEN NULL; END")
}

// CreateSQL creates an index or a constraint.
func CreateSQL(object *Object) string {
	name, definition := postgres.Quote(object.Name), object.Properties["definition"]
	switch {
	case object.Kind != KindIndex:
		return AlterSQL(object.Parent) + " ADD CONSTRAINT " + name + " " + definition
	case object.Properties["unique"] != "":
		return "CREATE UNIQUE INDEX " + name + " ON " + object.Parent.Identity + " " + definition
	}

	return "CREATE INDEX " + name + " ON " + object.Parent.Identity + " " + definition
}

// DropSQL drops an index or a constraint.
func DropSQL(object *Object) string {
	if object.Kind == KindIndex {
		return "DROP INDEX " + object.Identity
	}

	return AlterSQL(object.Parent) + " DROP CONSTRAINT " + postgres.Quote(object.Name)
}

// firingSQL gives a trigger or a rule the state that it has in the inventory.
func firingSQL(object *Object) string {
	return "ALTER TABLE ONLY " + object.Parent.Identity + " " + object.Properties["state"] + " " + strings.ToUpper(object.Kind) + " " + postgres.Quote(object.Name)
}

// TypeSQL is the type of a column, with its collation.
func TypeSQL(column *Object) string {
	if collation := column.Properties["collation"]; collation != "" {
		return column.Properties["type"] + " COLLATE " + collation
	}

	return column.Properties["type"]
}
