//go:build servers

package mongodb_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

func tableWithID(id message.Column) *message.Table {
	table := ordersTable(id.Name)
	table.Columns[0] = id
	return table
}

func uuidText(n int) string { return fmt.Sprintf(`"00000000-0000-4000-8000-%012d"`, n) }

func TestRowKeepsItsIDWhenValueTypesChange(t *testing.T) {
	t.Parallel()
	server := harness.SecuredMongo(t)
	db := server.NewDatabase(t)
	url := strings.Replace(server.OutputURL(t, db, "c"), "replicaSet=rs0&", "", 1)

	for name, test := range map[string]struct {
		column message.Column
		id     string // with a place for one digit
	}{
		"uuid":           {message.Column{Name: "id", Type: message.TypeUUID}, `"00000000-0000-4000-8000-00000000000%d"`},
		"column _id":     {message.Column{Name: "_id", Type: message.TypeUUID}, `"00000000-0000-4000-8000-00000000000%d"`},
		"bytes":          {message.Column{Name: "id", Type: message.TypeBytes, Spelling: message.SpellingHex}, `"ab0%d"`},
		"date":           {message.Column{Name: "id", Type: message.TypeDate}, `"2026-03-0%d"`},
		"instant":        {message.Column{Name: "id", Type: message.TypeInstant}, `"2026-03-01T10:00:0%dZ"`},
		"decimal text":   {message.Column{Name: "id", Type: message.TypeDecimal}, `"%d.10"`},
		"decimal number": {message.Column{Name: "id", Type: message.TypeDecimal}, `%d.10`},
		"whole decimal":  {message.Column{Name: "id", Type: message.TypeDecimal}, `%d`},
		"bigint":         {message.Column{Name: "id", Type: message.TypeInt, Size: 64}, `%d`},
	} {
		for before, after := range map[string]string{"json": "native", "native": "json"} {
			t.Run(name+" to "+after, func(t *testing.T) {
				open := func(valueTypes string) *target {
					keys := "format: raw, value_types: " + valueTypes
					if test.column.Name == "id" {
						keys += ", id_field: id"
					}

					return &target{t: t, coll: db.Collection("c"), writer: openWriter(t, newSink(t, url, db, keys), newClaim(connectors.LegOut))}
				}
				table, id := tableWithID(test.column), func(n int) string { return fmt.Sprintf(test.id, n) }
				_, err := db.Collection("c").DeleteMany(t.Context(), bson.D{})
				must(t, err)
				open(before).mustWrite(changesOf(table, "insert "+id(1)+" old x", "insert "+id(2)+" old x", "insert "+id(3)+" old x"))

				output := open(after)
				output.mustWrite(changesOf(table, "update "+id(1)+" a x", "delete "+id(2), "update "+id(4)+" b x "+id(3), "insert "+id(5)+" c x"))
				output.expect(`{"v":"a"} {"v":"b"} {"v":"c"}`, "_id", "id", "big")

				texts := find(t, output.coll, bson.D{{Key: "_id", Value: bson.M{"$type": "string"}}})
				if len(texts) != 0 && len(texts) != 3 {
					t.Errorf("only some ids are strings: %s", texts)
				}
			})
		}
	}
}

func TestCollectionWithBothSpellingsGetsNoFurtherDoubles(t *testing.T) {
	inBothModes(t, func(t *testing.T, inTransactions bool) {
		output, table := newTarget(t, inTransactions, "format: raw, id_field: id"), tableWithID(message.Column{Name: "id", Type: message.TypeUUID})
		output.mustWrite(changesOf(table, "insert "+uuidText(1)+" old x", "insert "+uuidText(2)+" old x"))
		output.mustWrite(changesOf(nil, "read "+uuidText(2)+" stale x", "read "+uuidText(3)+" old x"))

		var log strings.Builder
		claim := newClaim(connectors.LegOut)
		claim.Log = slog.New(slog.NewTextHandler(&log, nil))
		output.writer = openWriter(t, output.sink, claim)
		output.mustWrite(changesOf(table, "update "+uuidText(1)+" a x", "update "+uuidText(2)+" b x", "update "+uuidText(3)+" c x"))

		output.expect(`{"v":"a"} {"v":"b"} {"v":"c"} {"v":"stale"}`, "_id", "id", "big")
		if strings.Count(log.String(), "remove the second document") != 1 {
			t.Errorf("want one warning with the way to clean up: %s", &log)
		}
	})
}

func TestForeignDocumentDoesNotChangeTheSpellingOfIDs(t *testing.T) {
	t.Parallel()
	output := newTarget(t, false, "format: raw, id_field: id")
	output.mustWrite(changesOf(nil, `read "settings" a x`))
	output.mustWrite(changesOf(tableWithID(message.Column{Name: "id", Type: message.TypeUUID}), "insert "+uuidText(1)+" b x"))
	output.expect(`{"_id":"settings"} {"_id":{"$binary":{"base64":"AAAAAAAAQACAAAAAAAAAAQ==","subType":"04"}}}`, "id", "v", "big")
}

func TestKeyFindsDocumentsInEitherSpelling(t *testing.T) {
	inBothModes(t, func(t *testing.T, inTransactions bool) {
		table := tableWithID(message.Column{Name: "id", Type: message.TypeUUID})
		for _, firstTable := range []*message.Table{nil, table} { // without a table, the id is a string
			output := newTarget(t, inTransactions, "format: raw, key: id")
			output.mustWrite(changesOf(firstTable, "read "+uuidText(1)+" old x"))
			output.mustWrite(changesOf(nil, "read "+uuidText(2)+" old x", "read "+uuidText(3)+" old x"))

			output.writer = openWriter(t, output.sink, newClaim(connectors.LegOut))
			output.mustWrite(changesOf(table, "update "+uuidText(1)+" a x", "update "+uuidText(2)+" b x", "delete "+uuidText(3)))
			output.expect(`{"v":"a"} {"v":"b"}`, "_id", "id", "big")
		}
	})
}
