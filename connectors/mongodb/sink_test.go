//go:build servers

package mongodb_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func newClaim(leg string) connectors.Claim {
	return connectors.Claim{
		Route: "orders", RouteUID: "uid", Series: "s", Leg: leg, Partition: connectors.Partition{ID: "p"}, Epoch: 1, Key: "c/uid/1/p/out",
		Spec: &route.Spec{Name: "orders"}, Gate: func() error { return nil }, Log: slog.New(slog.DiscardHandler),
	}
}

func openWriter(t *testing.T, sink connectors.Sink, claim connectors.Claim) connectors.Writer {
	t.Helper()
	prepared, err := sink.Prepare(t.Context(), claim.Partition)
	if err != nil {
		t.Fatal(err)
	}

	if tx, ok := sink.(connectors.TxSink); ok {
		store, err := tx.Store(t.Context())
		if err != nil {
			t.Fatal(err)
		}

		claimed, err := checkpoint.Claim(t.Context(), store, checkpoint.ClaimRequest{
			Key: claim.Key, ClusterUID: "c", RouteUID: "uid", Series: "s", Epoch: claim.Epoch, Run: "run", Session: prepared.Session(),
		})
		if err != nil {
			t.Fatal(err)
		}

		claim.Record = claimed.Record
	}

	writer, err := prepared.Open(t.Context(), claim)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = writer.Close() })
	return writer
}

// openPlain opens a writer of a single server, in a new database.
func openPlain(t *testing.T, keys string) (connectors.PlainWriter, func() []string) {
	t.Helper()
	server := harness.Mongo(t)
	db := server.NewDatabase(t)
	writer := openWriter(t, newSink(t, "mongodb://"+server.Addr, db, keys), newClaim(connectors.LegOut))
	return writer.(connectors.PlainWriter), func() []string { return find(t, db.Collection("c"), bson.D{}) }
}

func batchOf(payloads ...string) *message.Batch {
	batch := message.NewBatch()
	for i, payload := range payloads {
		batch.Append([]byte(payload), int64(i), int64(i+1))
	}

	return batch
}

func TestFormatsOfDocuments(t *testing.T) {
	t.Parallel()
	batch := batchOf(`{"order_id":"A-1","total":20}`)
	batch.AddMeta("kind", []byte("new"))
	batch.AddMeta("mqb.src.topic", []byte("never passed on"))
	batch.Append([]byte("plain"), 1, 2)

	const rest = `,"metadata":{"kind":"new"},"created_at":{"$date":"…"}}`
	const plain = `{"_id":{"$binary":{"base64":"…","subType":"04"}},"payload":{"$binary":{"base64":"cGxhaW4=","subType":"00"}},"metadata":{},"created_at":{"$date":"…"}}`
	for keys, want := range map[string][]string{
		`format: normal`: {`{"_id":{"$binary":{"base64":"…","subType":"04"}},"payload":{"$binary":{"base64":"eyJvcmRlcl9pZCI6IkEtMSIsInRvdGFsIjoyMH0=","subType":"00"}}` + rest, plain},
		`format: json`:   {`{"_id":{"$binary":{"base64":"…","subType":"04"}},"payload":{"order_id":"A-1","total":20}` + rest, plain},
		`format: text`:   {`{"_id":{"$binary":{"base64":"…","subType":"04"}},"payload":"{\"order_id\":\"A-1\",\"total\":20}"` + rest, strings.Replace(plain, `{"$binary":{"base64":"cGxhaW4=","subType":"00"}}`, `"plain"`, 1)},
		`format: raw`:    {`{"_id":{"$binary":{"base64":"…","subType":"04"}},"order_id":"A-1","total":20}`, plain},
	} {
		writer, stored := openPlain(t, keys)
		if err := writer.Write(t.Context(), batch, 0, 2); err != nil {
			t.Fatal(err)
		}

		got := stored()
		for i := range got {
			got[i] = regexp.MustCompile(`"base64":"[^"]{22}=="|"\$date":"[^"]*"`).ReplaceAllStringFunc(got[i], func(s string) string {
				name, _, _ := strings.Cut(s, ":")
				return name + `:"…"`
			})
		}

		if !slices.Equal(got, want) {
			t.Errorf("%s:\n%s\nwant\n%s", keys, strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	}
}

func TestIDFieldKeepsTheTypeAndRefusesMessagesWithoutIt(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{
		`format: raw, id_field: k`:                 `{"_id":7,"k":7} {"_id":"a","k":"a","_x":1} {"_id":{"b":1},"k":{"b":1}}`,
		`format: raw, id_field: "n-${payload:k}"`:  `{"_id":"n-7","k":7} {"_id":"n-a","k":"a","_x":1} {"_id":"n-{\"b\":1}","k":{"b":1}} {"_id":"n-[1]","k":[1]}`,
		`format: raw, id_field: "${metadata:key}"`: ``,
	} {
		writer, stored := openPlain(t, keys)
		batch := batchOf(`{"k":7}`, `{"_id":5,"k":"a","_x":1}`, `{"k":{"b":1}}`, `{"other":1}`, `{"k":[1]}`, `text`, `[1]`)
		err := writer.Write(t.Context(), batch, 0, batch.Len())
		var refused *connectors.RowsError
		if !errors.As(err, &refused) || len(refused.Rows)+len(stored()) != batch.Len() || connectors.Classify(refused.Rows[0].Err) != connectors.ClassData {
			t.Errorf("%s: %v", keys, err)
		}

		if got := strings.Join(stored(), " "); got != want {
			t.Errorf("%s:\n%s\nwant\n%s", keys, got, want)
		}
	}
}

// Hazard: the driver reports a repeated key as an error of the transaction, which ends it.
func TestKeysThatExistDoNotEndATransaction(t *testing.T) {
	t.Parallel()
	server := harness.Mongo(t)
	db := server.NewDatabase(t)
	if _, err := db.Collection("c").InsertMany(t.Context(), bson.A{bson.D{{Key: "_id", Value: 1.0}}, bson.D{{Key: "_id", Value: "a"}}}); err != nil {
		t.Fatal(err)
	}

	claim := newClaim(connectors.LegOut)
	sink := newSink(t, server.URL(""), db, "format: raw, id_field: k")
	writer := openWriter(t, sink, claim).(connectors.TxWriter)
	txn := writer.Begin()
	batch := batchOf(`{"k":1}`, `{"k":"a"}`, `{"k":2}`, `{"k":2.0,"again":true}`, `{"k":"b"}`)
	if err := txn.Add(batch, 0, batch.Len()); err != nil {
		t.Fatal(err)
	}

	record := storedRecord(t, sink, claim.Key)
	record.Version++
	record.Position = message.Position{Sort: message.SortKey(5)}
	if err := txn.Commit(t.Context(), connectors.Swap{Key: claim.Key, Expected: record.Version - 1, Record: record}); err != nil {
		t.Fatal(err)
	}

	if got, want := strings.Join(find(t, db.Collection("c"), bson.D{}), " "), `{"_id":1.0} {"_id":"a"} {"_id":2,"k":2} {"_id":"b","k":"b"}`; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func storedRecord(t *testing.T, sink connectors.Sink, key string) checkpoint.Record {
	t.Helper()
	store, err := sink.(connectors.TxSink).Store(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	record, err := store.Load(t.Context(), key)
	if err != nil {
		t.Fatal(err)
	}

	return record
}

// Hazard: the run would end, and its successor would be blamed for a lost record.
func TestACommitWhoseReplyIsLostCounts(t *testing.T) {
	t.Parallel()
	server := harness.Mongo(t)
	db := server.NewDatabase(t)
	proxy := harness.NewProxy(t, server.Addr)
	claim := newClaim(connectors.LegOut)
	sink := newSink(t, server.URLAt(proxy.Addr, ""), db, "format: raw")
	writer := openWriter(t, sink, claim).(connectors.TxWriter)
	txn := writer.Begin()
	if err := txn.Add(batchOf(`{"a":1}`), 0, 1); err != nil {
		t.Fatal(err)
	}

	record := storedRecord(t, sink, claim.Key)
	record.Version++
	caught := proxy.LoseReply(func(chunk []byte) bool { return bytes.Contains(chunk, []byte("commitTransaction")) })
	if err := txn.Commit(t.Context(), connectors.Swap{Key: claim.Key, Expected: record.Version - 1, Record: record}); err != nil {
		t.Fatal(err)
	}

	select {
	case <-caught:
	default:
		t.Error("no commit was seen")
	}

	if n := len(find(t, db.Collection("c"), bson.D{})); n != 1 || storedRecord(t, sink, claim.Key).Version != record.Version {
		t.Errorf("%d documents", n)
	}
}

// Hazard: a record that was inserted before a crash is routed as a duplicate.
func TestOutcomeOfARecordThatIsReadAgain(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string][3]string{
		`format: json, id_field: k, report_outcome: true`: {"inserted inserted", "inserted inserted", "existed existed"},
		`format: raw, id_field: k, report_outcome: true`:  {"inserted inserted", "existed existed", "existed existed"},
		`format: raw, report_outcome: true`:               {"inserted inserted", "inserted inserted", "inserted inserted"},
	} {
		plain, _ := openPlain(t, keys)
		writer := plain.(connectors.ReplyWriter)
		write := func(batch *message.Batch) string {
			t.Helper()
			replies := message.NewBatch()
			if err := writer.WriteReply(t.Context(), batch, 0, 2, replies); err != nil {
				t.Fatal(err)
			}

			var out []string
			for i := range replies.Len() {
				outcome, _ := replies.Meta(i, "mongodb.outcome")
				out = append(out, string(outcome))
				if string(replies.Payload(i)) != string(batch.Payload(i)) || replies.Msg(i).Ordinal != batch.Msg(i).Ordinal {
					t.Errorf("%s: answer %d is %s", keys, i, replies.Payload(i))
				}
			}

			return strings.Join(out, " ")
		}

		batch := batchOf(`{"k":1}`, `{"k":2}`)
		other := message.NewBatch()
		other.Append([]byte(`{"k":2}`), 10, 11)
		other.Append([]byte(`{"k":1}`), 11, 12)
		if got := [3]string{write(batch), write(batch), write(other)}; got != want {
			t.Errorf("%s: %q, want %q", keys, got, want)
		}
	}
}

func TestFindAnswersWithADocument(t *testing.T) {
	t.Parallel()
	server := harness.Mongo(t)
	db := server.NewDatabase(t)
	if _, err := db.Collection("c").InsertMany(t.Context(), bson.A{
		bson.D{{Key: "_id", Value: 7}, {Key: "name", Value: "ann"}}, bson.D{{Key: "_id", Value: "7"}, {Key: "name", Value: "bob"}},
	}); err != nil {
		t.Fatal(err)
	}

	for _, keys := range []string{`find: '{"_id": "${payload:id}"}'`, `aggregate_query: '[{"$match": {"_id": {"$in": ["${payload:id}"]}}}]'`} {
		spec := decode(t, "static: x", fmt.Sprintf("request: {to: {mongodb: {url: %q, database: %s, collection: c, %s}}, forward_to: {}}", server.URL(""), db.Name(), keys))
		sink, err := builtin.Registry().RequestSink(*spec.Output.Config.(route.Requester).Request(), spec, connectors.Env{})
		if err != nil {
			t.Fatal(err)
		}

		t.Cleanup(func() { _ = sink.Close() })
		writer := openWriter(t, sink, newClaim("")).(connectors.ReplyWriter)
		replies := message.NewBatch()
		if err := writer.WriteReply(t.Context(), batchOf(`{"id":7}`, `{"id":"7"}`, `{"id":8}`, `{}`), 0, 4, replies); err != nil {
			t.Fatal(err)
		}

		if replies.Len() != 2 || string(replies.Payload(0)) != `{"_id":7,"name":"ann"}` || string(replies.Payload(1)) != `{"_id":"7","name":"bob"}` {
			t.Errorf("%s: %d answers: %s", keys, replies.Len(), replies.Arena)
		}
	}
}

func TestARunContinuesAfterARestartOfTheServer(t *testing.T) {
	t.Parallel()
	server := harness.StartMongo(t)
	db := server.NewDatabase(t)
	writer := openWriter(t, newSink(t, "mongodb://"+server.Addr+"/?heartbeatFrequencyMS=500&serverSelectionTimeoutMS=2000", db, "format: raw"), newClaim(connectors.LegOut)).(connectors.PlainWriter)
	batch := batchOf(`{"a":0}`, `{"a":1}`)
	if err := writer.Write(t.Context(), batch, 0, 1); err != nil {
		t.Fatal(err)
	}

	server.Process().Kill()
	if err := writer.Write(t.Context(), batch, 1, 2); connectors.Classify(err) != connectors.ClassConnection {
		t.Errorf("without a server: %v", err)
	}

	server.Restart(t)
	harness.Eventually(t, 20*time.Second, func() error { return writer.Write(t.Context(), batch, 0, 2) })
	if docs := find(t, db.Collection("c"), bson.D{}); len(docs) != 2 {
		t.Errorf("%s", docs)
	}
}

func TestTheServersRefusalSaysWhatToDo(t *testing.T) {
	t.Parallel()
	server := harness.StartStandaloneMongo(t, "--auth")
	for url, want := range map[string]string{
		"mongodb://mqb:hunter2@" + server.Addr: "check the user",
		"mongodb://" + server.Addr:             "give the user the role",
	} {
		spec := decode(t, "static: x", fmt.Sprintf("mongodb: {url: %q, database: d, ttl_seconds: 5}", url))
		sink, err := builtin.Registry().Sink(spec, spec.Outputs()[0], connectors.Env{})
		if err != nil {
			t.Fatal(err)
		}

		defer sink.Close()
		prepared, err := sink.Prepare(t.Context(), connectors.Partition{ID: "p"})
		if err == nil {
			_, err = prepared.Open(t.Context(), newClaim(connectors.LegOut))
		}

		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", url, err)
		}
	}
}

func TestTTLAndCappedCollections(t *testing.T) {
	t.Parallel()
	server := harness.Mongo(t)
	db := server.NewDatabase(t)
	for range 2 { // the second run finds them
		openWriter(t, newSink(t, server.URL(""), db, "ttl_seconds: 60"), newClaim(connectors.LegOut))
	}

	indexes, err := db.Collection("c").Indexes().ListSpecifications(t.Context())
	if err != nil || len(indexes) != 2 || *indexes[1].ExpireAfterSeconds != 60 {
		t.Errorf("%+v, %v", indexes, err)
	}

	other := newSink(t, server.URL(""), db, "ttl_seconds: 61")
	prepared, err := other.Prepare(t.Context(), connectors.Partition{})
	if err == nil {
		_, err = prepared.Open(context.Background(), newClaim(connectors.LegOut))
	}

	if err == nil || !strings.Contains(err.Error(), "set ttl_seconds as before") {
		t.Errorf("another ttl_seconds: %v", err)
	}

	capped := server.NewDatabase(t)
	openWriter(t, newSink(t, server.URL(""), capped, "capped_size_bytes: 4096"), newClaim(connectors.LegOut))
	if list, err := capped.ListCollectionSpecifications(t.Context(), bson.D{}); err != nil || len(list) != 1 || !strings.Contains(list[0].Options.String(), "4096") {
		t.Errorf("%+v, %v", list, err)
	}
}

//tier:soak
func TestADocumentHasTheTimeOfItsWrite(t *testing.T) {
	t.Parallel()
	writer, stored := openPlain(t, "format: json")
	batch, began := batchOf("{}"), time.Now().Truncate(time.Millisecond)
	batch.SetTime(1000)
	if err := writer.Write(t.Context(), batch, 0, 1); err != nil {
		t.Fatal(err)
	}

	var document struct {
		Created time.Time `bson:"created_at"`
	}
	if err := bson.UnmarshalExtJSON([]byte(stored()[0]), false, &document); err != nil || document.Created.Before(began) || document.Created.After(time.Now()) {
		t.Errorf("a write after %v has the time %v: %v", began, document.Created, err)
	}
}
