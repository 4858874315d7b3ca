package pgrestore

import (
	"cmp"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/replica/schema/pgschema"
)

type object = pgschema.Object

func has(o *object, property string) bool { return o.Properties[property] != "" }

func isKind(o *object, kinds ...string) bool { return o != nil && slices.Contains(kinds, o.Kind) }

func isPartition(o *object) bool { return has(o, "partition bound") }

// isSynced reports whether an object is a table that the sync creates and fills.
func isSynced(o *object) bool {
	return isKind(o, pgschema.KindTable) && !isPartition(o) && !has(o, "unlogged")
}

func isContent(o *object) bool          { return o.Kind == pgschema.KindRows }
func isExtensionContent(o *object) bool { return isContent(o) && o.Is("extension") }

// hasValues reports whether an object is a column of a table that isn't generated.
func hasValues(o *object) bool {
	return o.Kind == pgschema.KindColumn && o.Parent.Kind == pgschema.KindTable && !has(o, "generated")
}

// isConstraint takes letters of pg_constraint.contype.
func isConstraint(o *object, types string) bool {
	return isKind(o, pgschema.KindConstraint, pgschema.KindDomainConstraint) && strings.Contains(types, o.Facts["type"])
}

// isType takes letters of pg_type.typtype.
func isType(o *object, types string) bool {
	return isKind(o, pgschema.KindType) && strings.Contains(types, o.Facts["type"])
}

func hasIndex(o *object) bool { return o.Kind == pgschema.KindIndex || isConstraint(o, "pux") }

// isKey reports whether the sync may need an index to find rows.
func isKey(o *object) bool {
	return isConstraint(o, "p") || o.Parent != nil && has(o, "replica identity")
}

// isPartitionedIdentity reports whether a sequence goes only with its table. After a restore, deeper partitions
// don't know of it, and make DROP IDENTITY fail.
func isPartitionedIdentity(o *object) bool {
	return o.Is("identity") && pgschema.OwnerColumn(o) != nil && has(pgschema.OwnerColumn(o).Parent, "partition key")
}

// shapesValues reports whether an object can't be dropped without the columns that use it.
func shapesValues(o *object) bool { return isKind(o, pgschema.KindType, "collation") }

// isInline reports whether pg_dump may create an object in the statement of its parent.
func isInline(o *object) bool { return o.Kind == pgschema.KindColumn || isConstraint(o, "c") }

// holderOf returns the relation of a column, and otherwise the object itself.
func holderOf(o *object) *object {
	if o.Kind == pgschema.KindColumn {
		return o.Parent
	}

	return o
}

// topOf returns the parent of a member, or the root of a partition and its members.
func topOf(o *object) *object { return cmp.Or(o.Parent, o).Root() }

func filter[T any](items []T, keep func(T) bool) (kept []T) {
	for _, item := range items {
		if keep(item) {
			kept = append(kept, item)
		}
	}

	return kept
}

func ofKind(objects []*object, kinds ...string) []*object {
	return filter(objects, func(o *object) bool { return isKind(o, kinds...) })
}

// postorder returns some nodes and all that they lead to, each after those that it leads to. It ignores cycles.
func postorder[T comparable](nodes []T, next func(T) []T) (order []T) {
	seen := map[T]bool{}
	var visit func([]T)
	visit = func(nodes []T) {
		for _, node := range nodes {
			if !seen[node] {
				seen[node] = true
				visit(next(node))
				order = append(order, node)
			}
		}
	}

	visit(nodes)
	return order
}

// keywords has the kinds whose name in SQL is another.
var keywords = map[string]string{"statistics object": "STATISTICS", "foreign-data wrapper": "FOREIGN DATA WRAPPER"}

// sqlName names an object after ALTER, DROP or COMMENT ON.
func sqlName(o *object) string {
	if o.Kind == pgschema.KindDomainConstraint {
		return "CONSTRAINT " + postgres.Quote(o.Name) + " ON DOMAIN " + o.Parent.Identity
	}

	return cmp.Or(keywords[o.Kind], strings.ToUpper(o.Kind)) + " " + o.Identity
}

// alterColumnSQL begins a statement that doesn't reach the children of the table.
func alterColumnSQL(column *object) string {
	return "ALTER TABLE ONLY " + column.Parent.Identity + " ALTER COLUMN " + postgres.Quote(column.Name)
}
