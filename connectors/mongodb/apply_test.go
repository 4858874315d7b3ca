//go:build servers

package mongodb_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// target is an output whose user has the least rights.
type target struct {
	t      *testing.T
	coll   *mongo.Collection
	sink   connectors.Sink
	writer connectors.Writer
}

func newTarget(t *testing.T, inTransactions bool, keys string) *target {
	t.Helper()
	server := harness.SecuredMongo(t)
	db := server.NewDatabase(t)
	actions := map[string][]string{"c": {"find", "insert", "update", "remove"}}
	if strings.Contains(keys, "key:") {
		actions["c"] = append(actions["c"], "listIndexes", "createIndex")
	}

	var url string
	if inTransactions {
		url = server.OutputURL(t, db, "c", actions["c"][4:]...)
	} else {
		url = strings.Replace(server.UserURL(t, db, actions), "replicaSet=rs0&", "", 1)
	}

	sink := newSink(t, url, db, keys)
	return &target{t: t, coll: db.Collection("c"), sink: sink, writer: openWriter(t, sink, newClaim(connectors.LegOut))}
}

// inBothModes runs a test with transactions and without.
func inBothModes(t *testing.T, test func(t *testing.T, inTransactions bool)) {
	t.Parallel()
	for name, inTransactions := range map[string]bool{"transactions": true, "plain": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, inTransactions)
		})
	}
}

// write drops bad records, and returns their errors.
func (o *target) write(batch *message.Batch) (refusals []string) {
	o.t.Helper()
	note := func(err error) []connectors.RowError {
		o.t.Helper()
		refused, ok := errors.AsType[*connectors.RowsError](err)
		if !ok {
			must(o.t, err)
			return nil
		}

		for _, row := range refused.Rows {
			refusals = append(refusals, row.Err.Error())
		}

		return refused.Rows
	}

	writer, ok := o.writer.(connectors.TxWriter)
	if !ok {
		note(o.writer.(connectors.PlainWriter).Write(o.t.Context(), batch, 0, batch.Len()))
		return refusals
	}

	txn := writer.Begin()
	defer txn.Discard()
	note(txn.Add(batch, 0, batch.Len()))
	key := newClaim(connectors.LegOut).Key
	record := storedRecord(o.t, o.sink, key)
	record.Version++
	for {
		rows := note(txn.Commit(o.t.Context(), connectors.Swap{Key: key, Expected: record.Version - 1, Record: record}))
		if rows == nil {
			return refusals
		}

		txn.Drop(rows[0].Index)
	}
}

func (o *target) mustWrite(batch *message.Batch) {
	o.t.Helper()
	if refusals := o.write(batch); refusals != nil {
		o.t.Fatalf("refused: %q", refusals)
	}
}

// expect compares the documents in any order, without some fields.
func (o *target) expect(want string, without ...string) {
	o.t.Helper()
	hidden := bson.M{}
	for _, field := range without {
		hidden[field] = 0
	}

	docs := find(o.t, o.coll, bson.D{}, options.Find().SetProjection(hidden))
	slices.Sort(docs)
	if got := strings.Join(docs, " "); got != want {
		o.t.Errorf("documents:\n%s\nwant\n%s", got, want)
	}
}

// ordersTable has the columns id, v and big.
func ordersTable(id string) *message.Table {
	return &message.Table{System: message.SystemPostgres, Name: "orders", Key: []int{0}, Columns: []message.Column{
		{Name: id, Type: message.TypeInt, Size: 32}, {Name: "v", Type: message.TypeText}, {Name: "big", Type: message.TypeText},
	}}
}

// changesOf makes rows of lines such as "update 2 b - 1": operation, id, v, big or "-" if it is unchanged,
// and the old id. Without a table, they look as if they came through a broker.
func changesOf(table *message.Table, lines ...string) *message.Batch {
	ops := map[string]message.Op{"insert": message.OpInsert, "update": message.OpUpdate, "delete": message.OpDelete, "truncate": message.OpTruncate}
	id := "id"
	if table != nil {
		id = table.Columns[0].Name
	}

	batch := message.NewBatch()
	for i, line := range lines {
		words := strings.Fields(line)
		payload, isPart := "{}", len(words) > 3 && words[3] == "-"
		switch {
		case len(words) == 2:
			payload = fmt.Sprintf(`{%q:%s,"v":null,"big":null}`, id, words[1])
		case isPart:
			payload = fmt.Sprintf(`{%q:%s,"v":%q}`, id, words[1], words[2])
		case len(words) > 3:
			payload = fmt.Sprintf(`{%q:%s,"v":%q,"big":%q}`, id, words[1], words[2], words[3])
		}

		batch.Append([]byte(payload), int64(i), int64(i+1))
		batch.AddText("postgres.lsn", "0/1")
		if words[0] != "read" {
			batch.AddText("postgres.operation", words[0])
		}

		if len(words) > 4 {
			batch.AddText("postgres.key", "["+words[1]+"]")
			batch.AddText("postgres.old_key", "["+words[4]+"]")
		}

		if table == nil {
			continue
		}

		batch.Describe(table, ops[words[0]])
		if isPart {
			batch.NoteUnchanged(2)
		}

		if len(words) > 4 {
			batch.NoteBefore(0, []byte(words[4]))
		}
	}

	return batch
}

func TestChangesAreApplied(t *testing.T) {
	history := []string{
		"read 1 a A", "read 2 b B", "read 3 c C", "insert 4 d D", "update 1 a2 -", "delete 2", "update 5 c2 - 3",
		"delete 4", "insert 4 d2 D2", "insert 3 e E", "delete 9", "update 6 d3 D3 4",
	}
	const raw = `{"id":1,"v":"a2","big":"A"} {"id":3,"v":"e","big":"E"} {"id":5,"v":"c2","big":"C"} {"id":6,"v":"d3","big":"D3"}`
	inBothModes(t, func(t *testing.T, inTransactions bool) {
		for _, c := range []struct {
			keys    string
			table   *message.Table
			want    string
			without []string
		}{
			{"format: raw, key: id", ordersTable("id"), raw, []string{"_id"}},
			{"format: raw, id_field: id", ordersTable("id"), strings.ReplaceAll(raw, `"id"`, `"_id"`), []string{"id"}},
			{`format: raw, id_field: "o-${payload:id}"`, ordersTable("id"), raw, []string{"_id"}},
			{"format: raw", ordersTable("_id"), strings.ReplaceAll(raw, `"id"`, `"_id"`), nil},
			{"format: raw, key: id, operation: postgres.operation", nil, raw, []string{"_id"}},
			{"format: json, id_field: id", ordersTable("id"), strings.NewReplacer("{", `{"payload":{`, "}", "}}").Replace(raw), []string{"_id", "metadata", "created_at"}},
		} {
			t.Run(c.keys, func(t *testing.T) {
				out := newTarget(t, inTransactions, c.keys)
				out.mustWrite(changesOf(c.table, "read 1 stale S", "read 7 gone G"))
				out.mustWrite(changesOf(c.table, "delete 7"))
				out.mustWrite(changesOf(c.table, history...))
				out.expect(c.want, c.without...)
				if !inTransactions { // a crash repeats the last changes
					out.mustWrite(changesOf(c.table, history[4:]...))
					out.expect(c.want, c.without...)
				}

				out.mustWrite(changesOf(c.table, "insert 8 x X", "truncate"))
				out.expect("")
			})
		}
	})
}

func TestACopyReplacesOldDocumentsButOtherMessagesDoNot(t *testing.T) {
	inBothModes(t, func(t *testing.T, inTransactions bool) {
		out := newTarget(t, inTransactions, "format: raw, id_field: id")
		out.mustWrite(batchOf(`{"id":2,"old":true}`, `{"id":4,"old":true}`))
		out.mustWrite(changesOf(ordersTable("id"), "read 1 a A", "read 2 b B", "read 3 c C", "read 3 c2 C"))
		out.mustWrite(batchOf(`{"id":4,"again":true}`))
		out.expect(`{"_id":1,"v":"a"} {"_id":2,"v":"b"} {"_id":3,"v":"c2"} {"_id":4,"old":true}`, "id", "big")
	})
}

func TestWithoutAKeyEachChangeIsADocument(t *testing.T) {
	t.Parallel()
	out := newTarget(t, true, "format: raw")
	out.mustWrite(changesOf(ordersTable("id"), "insert 1 a A", "delete 1"))
	out.expect(`{"id":1,"v":"a"} {"id":1,"v":null}`, "_id", "big")
}

func TestAKeyOfSeveralFieldsFindsExistingDocuments(t *testing.T) {
	inBothModes(t, func(t *testing.T, inTransactions bool) {
		out := newTarget(t, inTransactions, "format: raw, key: [id, v]")
		_, err := out.coll.InsertOne(t.Context(), bson.D{{Key: "_id", Value: "own"}, {Key: "id", Value: 1}, {Key: "v", Value: "a"}})
		must(t, err)

		refusals := out.write(batchOf(`{"id":1,"v":"a","big":"A"}`, `{"id":1}`, `{"id":[1],"v":"a"}`, `text`))
		out.mustWrite(changesOf(ordersTable("id"), "update 2 a - 1"))
		out.expect(`{"_id":"own","id":2,"v":"a","big":"A"}`)
		if len(refusals) != 3 || refusals[0] != "key: the payload has no field v" {
			t.Errorf("%q", refusals)
		}

		// A value is never a condition.
		out.mustWrite(batchOf(`{"id":2,"v":{"$regularExpression":{"pattern":".","options":""}}}`, `{"id":2,"v":{"$ne":"x"}}`))
		if docs := find(t, out.coll, bson.D{}); len(docs) != 3 {
			t.Errorf("%s", docs)
		}
	})
}

func TestDeletesCanBeMarkedOrIgnored(t *testing.T) {
	inBothModes(t, func(t *testing.T, inTransactions bool) {
		table := ordersTable("id")
		out := newTarget(t, inTransactions, "format: raw, key: id, on_delete: mark, deleted_column: gone")
		out.mustWrite(changesOf(table, "insert 1 a A", "truncate", "insert 2 b B", "insert 3 c C", "delete 2", "delete 3", "insert 3 d D", "delete 4"))
		out.expect(`{"id":1,"v":"a","gone":true} {"id":2,"v":"b","gone":true} {"id":3,"v":"d","gone":false}`, "_id", "big")

		out = newTarget(t, inTransactions, "format: raw, key: id, on_delete: ignore, on_truncate: ignore")
		out.mustWrite(changesOf(table, "insert 1 a A", "delete 1", "truncate", "insert 2 b B"))
		out.expect(`{"id":1} {"id":2}`, "_id", "v", "big")
	})
}

// With a deferred constraint, a row may take a key that another one gives up later.
func TestKeysThatShiftLoseNoDocument(t *testing.T) {
	inBothModes(t, func(t *testing.T, inTransactions bool) {
		for _, keys := range []string{"format: raw, key: id", "format: raw, id_field: id"} {
			table := ordersTable("id")
			table.FullBefore = true
			out := newTarget(t, inTransactions, keys)
			out.mustWrite(changesOf(table, "read 1 a A", "read 2 b B", "read 3 c C", "read 4 d D"))
			out.mustWrite(changesOf(table, "update 2 a - 1"))
			out.mustWrite(changesOf(table, "update 3 b - 2", "update 4 c - 3", "delete 4"))
			out.expect(`{"id":2,"v":"a","big":"A"} {"id":3,"v":"b","big":"B"} {"id":4,"v":"c","big":"C"}`, "_id")
		}
	})
}

func TestARefusedChangeLeavesTheOthersInOrder(t *testing.T) {
	inBothModes(t, func(t *testing.T, inTransactions bool) {
		out := newTarget(t, inTransactions, "format: raw, id_field: id")
		_, err := out.coll.Indexes().CreateOne(t.Context(), mongo.IndexModel{Keys: bson.M{"v": 1}, Options: options.Index().SetUnique(true)})
		must(t, err)

		refusals := out.write(changesOf(ordersTable("id"), "insert 1 a A", "insert 2 a B", "update 3 a - 1", "delete null", "insert 2 b B"))
		out.expect(`{"_id":2,"v":"b","big":"B"} {"_id":3,"v":"a","big":"A"}`, "id")
		if all := strings.Join(refusals, "\n"); len(refusals) != 2 || !strings.Contains(all, "duplicate key") || !strings.Contains(all, "the delete has no value") {
			t.Errorf("%q", refusals)
		}
	})
}

func TestAPartOfAMissingDocumentIsRefused(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{"format: raw, key: id": "only a part of the row", "format: text, id_field: id": "use format: raw"} {
		out := newTarget(t, true, keys)
		refusals := out.write(changesOf(ordersTable("id"), "update 1 a -", "update 3 a - 2"))
		out.expect("")
		if len(refusals) != 2 || !strings.Contains(refusals[0], want) || !strings.Contains(refusals[1], want) {
			t.Errorf("%s: %q", keys, refusals)
		}
	}
}

func TestAFieldThatADocumentLostIsRemovedThroughABroker(t *testing.T) {
	t.Parallel()
	out := newTarget(t, true, "format: raw, operation: mongodb.operation")
	batch := message.NewBatch()
	for i, change := range [][2]string{{"insert", `{"_id":1,"a":1}`}, {"insert", `{"_id":2}`}, {"update", `{"_id":1,"b":1}`}, {"delete", `{"_id":2}`}} {
		batch.Append([]byte(change[1]), int64(i), int64(i+1))
		batch.AddText("mongodb.operation", change[0])
	}

	out.mustWrite(batch)
	out.expect(`{"_id":1,"b":1}`)
}

// A transform writes null or a default for a column that the update left out.
func TestAPlaceholderDoesNotEraseAnUnchangedValue(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{
		"format: raw, key: id":                    `{"id":2,"v":"c","big":"A"}`,
		"format: raw, key: id, value_types: json": `{"id":2,"v":"c","big":"A"}`,
		"format: json, id_field: id":              `{"payload":{"id":2,"v":"c","big":"A"}}`,
	} {
		batch := changesOf(ordersTable("id"), "insert 1 a A", "update 1 b -", "update 2 c - 1")
		batch.SetPayload(1, []byte(`{"id":1,"v":"b","big":null}`))
		batch.SetPayload(2, []byte(`{"id":2,"v":"c","big":"default"}`))

		out := newTarget(t, false, keys)
		out.mustWrite(batch)
		out.expect(want, "_id", "metadata", "created_at")
	}
}

func TestAMarkedDocumentIsNotMistakenForTheRowWithItsKey(t *testing.T) {
	inBothModes(t, func(t *testing.T, inTransactions bool) {
		const keys = "format: raw, key: id, on_delete: mark, deleted_column: gone, operation: postgres.operation"
		withOldValues := ordersTable("id")
		withOldValues.FullBefore = true
		for _, table := range []*message.Table{ordersTable("id"), withOldValues, nil} {
			out := newTarget(t, inTransactions, keys)
			out.mustWrite(changesOf(table, "read 1 a A", "read 2 b B", "delete 2", "update 2 a - 1", "update 3 a - 2"))
			out.expect(`{"id":3,"v":"a","big":"A","gone":false}`, "_id")
		}

		// The delete is that of the row which had the key first.
		out := newTarget(t, inTransactions, keys)
		out.mustWrite(changesOf(withOldValues, "read 1 a A", "read 2 b B", "update 2 a - 1", "delete 2"))
		out.expect(`{"id":2,"v":"a","big":"A","gone":false}`, "_id")
	})
}

func TestAKeyThatChangesToAnEqualValueKeepsItsDocument(t *testing.T) {
	inBothModes(t, func(t *testing.T, inTransactions bool) {
		table := ordersTable("id")
		table.Columns[0] = message.Column{Name: "id", Type: message.TypeDecimal}
		out := newTarget(t, inTransactions, "format: raw, id_field: id")
		out.mustWrite(changesOf(table, "insert 1.0 a A", "update 1.00 b - 1.0"))
		out.expect(`{"_id":{"$numberDecimal":"1.00"},"v":"b","big":"A"}`, "id")
	})
}

// The first attempt overwrites the second row's document, which only the writer still has.
func TestASwapKeepsUnchangedValuesIfItsWriteIsRetried(t *testing.T) {
	t.Parallel()
	server, table := harness.SecuredMongo(t), ordersTable("id")
	db, front := server.NewDatabase(t), harness.NewProxy(t, server.Addr)
	url := server.UserURL(t, db, map[string][]string{"c": {"find", "insert", "update", "remove"}})
	url = strings.NewReplacer("replicaSet=rs0&", "directConnection=true&", server.Addr, front.Addr).Replace(url)

	sink := newSink(t, url, db, "format: raw, id_field: id")
	out := &target{t: t, coll: db.Collection("c"), sink: sink, writer: openWriter(t, sink, newClaim(connectors.LegOut))}
	table.FullBefore = true
	out.mustWrite(changesOf(table, "read 1 a A", "read 2 b B"))

	deleting, release := front.Hold(func(chunk []byte) bool { return bytes.Contains(chunk, []byte("deletes")) })
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-deleting
		cancel()
	}()

	swap := changesOf(table, "update 2 a - 1", "update 1 b - 2")
	if err := out.writer.(connectors.PlainWriter).Write(ctx, swap, 0, 2); err == nil {
		t.Fatal("the first attempt has succeeded")
	}

	front.Sever()
	release()
	out.mustWrite(swap)
	out.expect(`{"id":1,"v":"b","big":"B"} {"id":2,"v":"a","big":"A"}`, "_id")
}
