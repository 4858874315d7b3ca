//go:build servers

package rows_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
)

const (
	keyValues = 9 // few, so that rows often get the key of an earlier one
	tenants   = 3
)

// history is a table and its changes. PostgreSQL always has the table, since it computes the expected rows.
type history struct {
	*rand.Rand
	name   string
	source *system
	fields []field

	logsOldRows, hasTruncates bool
	statements                []string
	// documents are those of a MongoDB source, by their id.
	documents map[string]string
}

func newHistory(r *rand.Rand) *history {
	h := &history{Rand: r, name: newTableName(), source: postgresSystem, logsOldRows: r.IntN(5) < 2, hasTruncates: r.IntN(4) == 0}
	if h.oneIn(4) {
		h.source = pick(r, mysqlSystem, mongoSystem)
	}

	h.fields = []field{
		{name: "id", kind: pick(r, kindNumber, kindText), isKey: true},
		{name: "tenant", kind: kindNumber, isKey: h.source != mongoSystem && h.oneIn(4)},
		{name: "qty", kind: kindNumber, isNullable: true},
		{name: "name", kind: kindText, isNullable: h.oneIn(2)},
	}
	if h.oneIn(2) {
		h.fields = append(h.fields, field{name: "body", kind: kindText})
	}

	if h.oneIn(3) {
		h.fields = append(h.fields, field{name: "address", kind: kindJSON})
	}

	for i := range h.fields {
		h.fields[i].sql = h.fields[i].name
	}

	return h
}

func (h *history) oneIn(n int) bool { return h.IntN(n) == 0 }

func (h *history) hasLargeValues() bool {
	return slices.ContainsFunc(h.fields, func(f field) bool { return f.name == "body" })
}

// omitsValues reports whether updates leave out large values.
func (h *history) omitsValues() bool {
	return h.source == postgresSystem && !h.logsOldRows && h.hasLargeValues()
}

func judgeDatabase(t *testing.T) *sqlDatabase { return postgresSystem.connect(t).source.(*sqlDatabase) }

// create creates the table with its first rows.
func (h *history) create(t *testing.T) {
	for _, s := range slices.Compact([]*system{postgresSystem, h.source}) {
		definition, source := definitionOf(h.fields, s), s.connect(t).source
		definition.logsOldRows = h.logsOldRows
		source.create(t, h.name, definition)
		t.Cleanup(func() { source.drop(t, h.name) })
	}

	if h.hasLargeValues() {
		judgeDatabase(t).execute(t, "ALTER TABLE "+h.name+" ALTER body SET STORAGE EXTERNAL")
	}

	h.commit(t, repeat(keyValues, h.insert))
}

// advance commits some transactions.
func (h *history) advance(t *testing.T) {
	for n := range 8 {
		if h.hasTruncates && n == 3 {
			h.commit(t, append([]string{"TRUNCATE " + h.name}, repeat(keyValues/2, h.insert)...))
		}

		h.commit(t, repeat(1+h.IntN(6), h.change))
	}
}

func repeat(count int, draw func() string) (texts []string) {
	for range count {
		texts = append(texts, draw())
	}

	return texts
}

func (h *history) literal(f field) string {
	word := randomString(h.Rand, "ab", 1) + randomString(h.Rand, "klmnop", 4)
	switch {
	case f.isNullable && h.oneIn(5):
		return "NULL"
	case f.name == "id" && f.kind == kindText:
		id := h.IntN(keyValues)
		return fmt.Sprintf("'%c-key%d'", 'a'+id%2, id)
	case f.name == "tenant":
		return fmt.Sprint(h.IntN(tenants))
	case f.kind == kindNumber:
		return fmt.Sprint(h.IntN(keyValues))
	case f.kind == kindJSON:
		return fmt.Sprintf(pick(h.Rand, `'{"city": %q}'`, `'{"zip": %q}'`, `'{"city": %q, "zip": "z"}'`), word)
	case f.name == "body" && !h.oneIn(4):
		return fmt.Sprintf("repeat('%s', %d)", word, pick(h.Rand, 600, 600, 1800)) // below and above message.MaxBefore
	}

	return "'" + word + "'"
}

func (h *history) insert() string {
	return fmt.Sprintf("INSERT INTO %s VALUES (%s)", h.name, strings.Join(describeEach(h.fields, h.literal), ", "))
}

func (h *history) change() string {
	equals := func(f field) string { return f.name + " = " + h.literal(f) }
	switch h.IntN(8) {
	case 0, 1:
		return h.insert()
	case 2:
		return fmt.Sprintf("DELETE FROM %s WHERE %s", h.name, equals(h.fields[0]))
	case 3:
		return fmt.Sprintf("UPDATE %s SET qty = 8 - qty WHERE %s", h.name, equals(h.fields[1]))
	}

	sure := pick(h.Rand, h.fields...)
	changed := fieldsWhere(h.fields, func(f field) bool { return f == sure || h.oneIn(4) })

	return fmt.Sprintf("UPDATE %s SET %s WHERE %s", h.name, strings.Join(describeEach(changed, equals), ", "), equals(h.fields[0]))
}

func (h *history) commit(t *testing.T, statements []string) {
	h.statements = append(h.statements, strings.Join(statements, "; "))
	judgeDatabase(t).execute(t, statements...)

	switch source := h.source.connect(t).source; h.source {
	case mysqlSystem:
		source.(*sqlDatabase).execute(t, statements...)
	case mongoSystem:
		h.updateCollection(t, source.(*mongoDatabase))
	}
}

// updateCollection makes the collection equal to the table.
// It never drops the collection, as TestADroppedCollectionIsAGap does.
func (h *history) updateCollection(t *testing.T, source *mongoDatabase) {
	parse := func(text string) (document bson.D) {
		must(t, bson.UnmarshalExtJSON([]byte(text), false, &document))
		return document
	}

	collection, before := source.Collection(h.name), h.documents
	h.documents = map[string]string{}

	for _, result := range judgeDatabase(t).query(t, "SELECT jsonb_build_object('_id', id), to_jsonb(t) - 'id' FROM "+h.name+" t") {
		id, fields := result[0].String, result[1].String
		if h.documents[id] = fields; before[id] != fields {
			_, err := collection.UpdateOne(t.Context(), parse(id), bson.M{"$set": parse(fields)}, options.UpdateOne().SetUpsert(true))
			must(t, err)
		}

		delete(before, id)
	}

	for id := range before {
		_, err := collection.DeleteOne(t.Context(), parse(id))
		must(t, err)
	}
}

// input returns the input of a route, and the metadata with its operations.
func (h *history) input(t *testing.T, route string) (input settings, operation string) {
	source := h.source.connect(t).source
	if mongo, ok := source.(*mongoDatabase); ok {
		return settings{"mongodb": settings{"url": mongo.server.URL(""), "database": mongo.Name(), "collection": h.name}}, "mongodb.operation"
	}

	return source.input(t, route, &table{name: h.name}, true), strings.TrimSuffix(h.source.changeInput, "_cdc") + ".operation"
}
