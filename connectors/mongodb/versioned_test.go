//go:build servers

package mongodb_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

func TestTheDocumentWithTheHigherVersionStays(t *testing.T) {
	inBothModes(t, func(t *testing.T, inTransactions bool) {
		for _, key := range []string{"key: k", "id_field: k", `id_field: "x${payload:k}"`} {
			o := newTarget(t, inTransactions, "format: raw, version: n, "+key)
			o.mustWrite(batchOf(
				`{"k":1,"n":10,"v":"newest"}`, `{"k":1,"n":9}`,
				`{"k":2,"n":1,"gone":true}`, `{"k":2,"n":1.0,"v":"equal"}`,
				`{"k":3,"n":9007199254740993}`, `{"k":4,"n":{"$date":"2026-01-02T00:00:00Z"}}`, `{"k":5,"n":-2}`))
			o.mustWrite(batchOf(
				`{"k":1,"n":{"$numberDecimal":"9.5"}}`, `{"k":3,"n":9007199254740992}`,
				`{"k":4,"n":{"$date":"2026-01-02T00:30:00+01:00"}}`, `{"k":5,"n":-1,"v":"$n","$w":["$$ROOT"]}`))
			o.expect(`{"k":1,"n":10,"v":"newest"} {"k":2,"n":1.0,"v":"equal"} {"k":3,"n":9007199254740993} `+
				`{"k":4,"n":{"$date":"2026-01-02T00:00:00Z"}} {"k":5,"n":-1,"v":"$n","$w":["$$ROOT"]}`, "_id")
		}
	})
}

func expectRefusals(t *testing.T, got []string, want ...string) {
	t.Helper()
	if len(got) != len(want) {
		t.Fatalf("refused %q, want %q", got, want)
	}

	for i := range want {
		if !strings.Contains(got[i], want[i]) {
			t.Errorf("refused with %q, want %q", got[i], want[i])
		}
	}
}

func TestVersionsThatCannotBeComparedAreRefused(t *testing.T) {
	inBothModes(t, func(t *testing.T, inTransactions bool) {
		o := newTarget(t, inTransactions, "format: raw, key: _id, version: n")
		for id, version := range []any{nil, "9", bson.DateTime(0), bson.A{1}} {
			_, err := o.coll.InsertOne(t.Context(), bson.D{{Key: "_id", Value: id}, {Key: "n", Value: version}})
			must(t, err)
		}

		_, err := o.coll.InsertOne(t.Context(), bson.M{"_id": 4})
		must(t, err)

		refusals := o.write(batchOf(`{"_id":5}`, `{"_id":5,"n":null}`, `{"_id":5,"n":"10"}`, `{"_id":5,"n":{"$numberDouble":"NaN"}}`, `{"_id":5,"n":[1]}`,
			`{"_id":0,"n":-1}`, `{"_id":1,"n":10}`, `{"_id":2,"n":10}`, `{"_id":3,"n":10}`, `{"_id":4,"n":-1}`))
		expectRefusals(t, refusals, "missing or null", "missing or null", "is a text", "not a finite number", "not a finite number", "another type", "another type", "another type")
		o.expect(`{"_id":0,"n":-1} {"_id":1,"n":"9"} {"_id":2,"n":{"$date":"1970-01-01T00:00:00Z"}} {"_id":3,"n":[1]} {"_id":4,"n":-1}`)
	})
}

func TestAVersionTakesOnlyChangesWithWholeRows(t *testing.T) {
	inBothModes(t, func(t *testing.T, inTransactions bool) {
		table := ordersTable("id")
		table.Columns[1].Type = message.TypeDecimal
		changes := func() *message.Batch {
			return changesOf(table, "insert 1 1 a", "update 1 10 b", "update 1 9 c", "update 1 11 -", "update 2 12 d 1", "delete 1", "truncate")
		}

		o := newTarget(t, inTransactions, "format: raw, key: id, version: v")
		expectRefusals(t, o.write(changes()), "only whole rows", "only whole rows", "none to compare", "none to compare")
		o.expect(`{"id":1,"v":{"$numberDecimal":"10"},"big":"b"}`, "_id")

		o = newTarget(t, inTransactions, "format: raw, key: id, version: v, on_delete: ignore, on_truncate: ignore")
		expectRefusals(t, o.write(changes()), "only whole rows", "only whole rows")
	})
}

func TestAVersionKeepsTheOrderThatASecondUniqueIndexNeeds(t *testing.T) {
	inBothModes(t, func(t *testing.T, inTransactions bool) {
		o := newTarget(t, inTransactions, "format: raw, key: _id, version: n")
		addUnique(t, o.coll)
		o.mustWrite(batchOf(`{"_id":2,"n":1,"taken":7}`))
		o.mustWrite(batchOf(`{"_id":2,"n":2,"taken":2}`, `{"_id":1,"n":1,"taken":7}`))
		expectRefusals(t, o.write(batchOf(`{"_id":1,"n":2,"taken":3}`, `{"_id":1,"n":3,"taken":2}`)), "duplicate key")
		o.expect(`{"n":2,"taken":2} {"n":2,"taken":3} {"taken":1}`, "_id")
	})
}

// Hazard: all partitions find a key missing, and insert it. The tests of the recipe for totals do this in transactions.
func TestPartitionsThatInsertTheSameKeysLeaveTheHighestVersions(t *testing.T) {
	t.Parallel()
	const partitions, keys = 6, 400
	server := harness.Mongo(t)
	db := server.NewDatabase(t)
	sink := newSink(t, "mongodb://"+server.Addr, db, "format: raw, key: [a, b], version: n")

	var writers sync.WaitGroup
	start := make(chan struct{})
	for partition := range partitions {
		batch, writer := message.NewBatch(), openWriter(t, sink, newClaim(connectors.LegOut)).(connectors.PlainWriter)
		for key := range int64(keys) {
			batch.Append(fmt.Appendf(nil, `{"a":%d,"b":{"c":"x"},"n":%d}`, key, (int(key)+partition)%partitions), key, key+1)
		}

		writers.Go(func() {
			<-start
			if err := writer.Write(t.Context(), batch, 0, keys); err != nil {
				t.Error(err)
			}
		})
	}

	close(start)
	writers.Wait()

	all, highest := find(t, db.Collection("c"), bson.D{}), find(t, db.Collection("c"), bson.D{{Key: "n", Value: partitions - 1}})
	if len(all) != keys || len(highest) != keys {
		t.Errorf("%d documents, of which %d have the highest version, want %d", len(all), len(highest), keys)
	}
}

func TestAVersionIsNeverRounded(t *testing.T) {
	t.Parallel()
	for keys, advice := range map[string]string{"": "unix_us", "on_inexact: round": "unix_us", "on_inexact: fail": "unix_us", "value_types: json": "set value_types: native"} {
		o := newTarget(t, false, "format: raw, key: id, version: at, "+keys)
		expectRefusals(t, o.write(rowWithMicroseconds("at")), advice)
	}

	table := ordersTable("id")
	table.Columns[1].Type = message.TypeDecimal
	o := newTarget(t, false, "format: raw, key: id, version: v, on_inexact: round")
	expectRefusals(t, o.write(changesOf(table, "insert 1 0."+strings.Repeat("9", 35)+" a")), "never rounded")

	o = newTarget(t, false, "format: raw, key: id, version: at")
	expectRefusals(t, o.write(batchOf(`{"id":1,"at":{"$date":"2026-04-03T10:05:00.123000Z"}}`, `{"id":2,"at":{"$date":"2026-04-03T10:05:00.123004Z"}}`)), "never rounded")
	o.expect(`{"id":1,"at":{"$date":"2026-04-03T10:05:00.123Z"}}`, "_id")
}
