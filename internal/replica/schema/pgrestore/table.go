package pgrestore

import (
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/replica/schema/pgdump"
	"github.com/mqbridge/mqb/internal/replica/schema/pgschema"
)

// tableOf returns the table that the sync can't write without an entry, or nil. It needs all partitions, and the key.
func (d dump) tableOf(entry *pgdump.Entry) *object {
	if o := d.objects[entry]; entry.Type == "TABLE" || entry.Type == "TABLE ATTACH" || isKey(o) || isPartOfKey(o) {
		return topOf(o)
	}

	return nil
}

// isPartOfKey reports whether an index of a partition belongs to the key of its parent.
func isPartOfKey(o *object) bool {
	return o.Is("inherited") && slices.ContainsFunc(ofKind(o.Needs, o.Kind), func(whole *object) bool { return isKey(whole) || isPartOfKey(whole) })
}

// tableSQL creates, completes or replaces a table with its partitions and its key.
func (p *plan) tableSQL(table *object, entries []*pgdump.Entry) []string {
	var define, addKeys []string
	for _, entry := range entries {
		if p.dump.objects[entry].Parent == nil {
			define = append(define, p.entrySQL(entry)...)
		} else {
			addKeys = append(addKeys, p.entrySQL(entry)...)
		}
	}

	old := p.present(table)
	switch {
	case old == nil || !isSynced(table):
		return slices.Concat(define, addKeys)
	case !p.stale[old]:
		return slices.Concat(p.dropKeysSQL(old), define, addKeys)
	}

	setAside, moved, drop := p.setAsideSQL(old)
	return slices.Concat(setAside, define, []string{p.moveRowsSQL(table, moved)}, drop, addKeys, []string{"ANALYZE " + table.Identity})
}

// withPartitions returns a table after all of its partitions.
func (p *plan) withPartitions(table *object) []*object {
	return postorder([]*object{table}, func(o *object) []*object { return filter(ofKind(p.dependents[o], pgschema.KindTable), isPartition) })
}

func (p *plan) dropKeysSQL(old *object) (statements []string) {
	for _, table := range p.withPartitions(old) {
		for _, key := range table.Members {
			if !p.stale[key] || !isKey(key) || p.reused[key] != nil || key.Is("inherited") {
				continue
			}

			if statements = append(statements, dropRetiredSQL(key)...); has(key, "replica identity") {
				statements = append(statements, "ALTER TABLE ONLY "+table.Identity+" REPLICA IDENTITY DEFAULT")
			}
		}
	}

	return statements
}

// setAsideSQL moves a table and its partitions into other schemas, which frees the names of their constraints too.
func (p *plan) setAsideSQL(old *object) (setAside []string, moved string, drop []string) {
	spares := map[string]string{}
	for _, table := range p.withPartitions(old) {
		if spares[table.Schema] == "" {
			spares[table.Schema] = db.OwnPrefix + "replaced_" + strconv.Itoa(len(spares))
			setAside, drop = append(setAside, "CREATE SCHEMA "+spares[table.Schema]), append(drop, "DROP SCHEMA "+spares[table.Schema])
		}

		setAside = append(setAside, "ALTER TABLE "+table.Identity+" SET SCHEMA "+spares[table.Schema])
	}

	moved = postgres.Quote(spares[old.Schema], old.Name)
	return setAside, moved, append([]string{"DROP TABLE " + moved}, drop...)
}

// moveRowsSQL passes a value as text if its type is another, since there is no cast between two enums.
func (p *plan) moveRowsSQL(table *object, from string) string {
	var names, values []string
	for _, column := range filter(table.Members, hasValues) {
		old, value := p.present(column), postgres.Quote(column.Name)
		if old.Properties["type"] != column.Properties["type"] || slices.ContainsFunc(old.Needs, func(o *object) bool { return p.stale[o] && shapesValues(o) }) {
			value += "::text::" + column.Properties["type"]
		}

		names, values = append(names, column.Name), append(values, value)
	}

	return "INSERT INTO " + table.Identity + " (" + postgres.QuoteList(names) + ") SELECT " + strings.Join(values, ", ") + " FROM " + from
}
