//go:build servers

package mongodb_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// runAdmin runs a command in the database admin.
func runAdmin(t *testing.T, db *mongo.Database, command bson.D) {
	t.Helper()
	if err := db.Client().Database("admin").RunCommand(t.Context(), command).Err(); err != nil {
		t.Fatal(err)
	}
}

// Hazard: the route would continue without the lost changes.
func TestAnOplogThatNoLongerHasThePositionIsAGap(t *testing.T) {
	t.Parallel()
	// The oplog has 1 MiB. The server keeps what the last checkpoint lacks, so make one each second.
	server := harness.StartMongo(t, "--oplogSize", "1", "--syncdelay", "1")
	db := server.NewDatabase(t)
	coll := db.Collection("c")
	insert(t, coll, 0, 1)
	source := newSource(t, server.URL(""), db, "")
	reader := openReader(t, source, message.Position{})
	readAll(t, reader, 1)
	insert(t, coll, 1, 1)
	_, end := readAll(t, reader, 1)
	if err := reader.Close(); err != nil {
		t.Fatal(err)
	}

	oplogTime := func(order int) bson.Timestamp {
		t.Helper()
		var entry struct{ TS bson.Timestamp }
		newest := options.FindOne().SetSort(bson.D{{Key: "$natural", Value: order}})
		if err := db.Client().Database("local").Collection("oplog.rs").FindOne(t.Context(), bson.D{}, newest).Decode(&entry); err != nil {
			t.Fatal(err)
		}

		return entry.TS
	}
	last := oplogTime(-1)
	big := strings.Repeat("x", 1<<20)
	harness.Eventually(t, 3*time.Minute, func() error {
		if _, err := db.Collection("other").InsertOne(t.Context(), bson.D{{Key: "text", Value: big}}); err != nil {
			return err
		}

		if !oplogTime(1).After(last) {
			return errors.New("the oplog still has the position")
		}

		return nil
	})

	_, err := openReader(t, source, end).Read(t.Context())
	if !errors.Is(err, connectors.ErrGap) || !strings.Contains(err.Error(), "mqbctl checkpoint reset") {
		t.Errorf("%v", err)
	}
}

// The server dies while documents and their changes are read. Each must come once and in order.
func TestReadingContinuesAfterTheServerWasKilled(t *testing.T) {
	t.Parallel()
	const count = 60
	server := harness.StartMongo(t)
	db := server.NewDatabase(t)
	insert(t, db.Collection("c"), 0, count/2)
	source := newSource(t, server.URL("")+"&serverSelectionTimeoutMS=2000", db, "")
	smallBatches := func(c *connectors.Claim) { c.Spec.BatchSize = 7 }

	var got []string
	var end message.Position
	for round := range 3 {
		reader := openReader(t, source, end, smallBatches)
		var read []string
		read, end = readAll(t, reader, 10)
		got = append(got, read...)
		server.Process().Kill()

		// Batches that were fetched before are not lost: the next reader gets them.
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for {
			batch, err := reader.Read(ctx)
			if err == nil {
				batch.Release()
				continue
			}

			if class := connectors.Classify(err); class != connectors.ClassConnection {
				t.Errorf("without a server: class %s, %v", class, err)
			}

			break
		}

		if err := reader.Close(); err != nil {
			t.Fatal(err)
		}

		server.Restart(t)
		insert(t, db.Collection("c"), count/2+10*round, 10)
	}

	rest, _ := readAll(t, openReader(t, source, end, smallBatches), count-len(got))
	got = append(got, rest...)
	want := make([]string, count)
	for i := range want {
		want[i] = "insert " + string(documentPayload(i))
	}

	slices.Sort(want)
	slices.Sort(got) // the first pass is in the order of the ids, and may include later inserts
	if !slices.Equal(got, want) {
		t.Errorf("%d documents, want %d", len(got), count)
	}
}

// Hazard: an event has the changed fields and the whole document. Together they can be larger than
// any answer of the server, and the route would stop there forever.
func TestAChangeOfAHugeDocumentIsRead(t *testing.T) {
	t.Parallel()
	server := harness.Mongo(t)
	db := server.NewDatabase(t)
	coll := db.Collection("c")
	if _, err := coll.InsertOne(t.Context(), bson.D{{Key: "_id", Value: 1}}); err != nil {
		t.Fatal(err)
	}

	reader := openReader(t, newSource(t, server.URL(""), db, ""), message.Position{}, func(c *connectors.Claim) { c.Spec.MaxRecordBytes = 16 << 20 })
	readAll(t, reader, 1)
	text := strings.Repeat("x", 10<<20)
	if _, err := coll.UpdateByID(t.Context(), 1, bson.D{{Key: "$set", Value: bson.D{{Key: "text", Value: text}}}}); err != nil {
		t.Fatal(err)
	}

	got, _ := readAll(t, reader, 1)
	if want := fmt.Sprintf(`update {"_id":1,"text":%q}`, text); got[0] != want {
		t.Errorf("%.60s of %d bytes", got[0], len(got[0]))
	}
}

// The server forgets the state that the first pass reads. The pass continues with a newer one, and
// the changes complete it: applying all records reproduces the collection.
//
//tier:soak
func TestAFirstPassThatTakesTooLongContinuesWithANewerState(t *testing.T) {
	t.Parallel()
	const count = 3000
	server := harness.StartMongo(t, "--setParameter", "minSnapshotHistoryWindowInSeconds=0")
	db := server.NewDatabase(t)
	coll := db.Collection("c")
	docs := make([]any, count)
	for i := range docs {
		docs[i] = bson.D{{Key: "_id", Value: i}, {Key: "text", Value: filler}}
	}

	if _, err := coll.InsertMany(t.Context(), docs); err != nil {
		t.Fatal(err)
	}

	reader := openReader(t, newSource(t, server.URL(""), db, ""), message.Position{})
	copied := map[string]string{}
	changes := 0
	read := func(done func(end message.Position) bool) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for isDone := false; !isDone; {
			batch, err := reader.Read(ctx)
			if err != nil {
				t.Fatal(err)
			}

			for i := range batch.Len() {
				id, _ := batch.Meta(i, "mongodb.document_id")
				operation, _ := batch.Meta(i, "mongodb.operation")
				copied[string(id)] = string(batch.Payload(i))
				if string(operation) == "delete" {
					delete(copied, string(id))
				}
			}

			changes += batch.Len()
			isDone = done(batch.End)
			batch.Release()
		}
	}
	read(func(message.Position) bool { return true })

	// Change documents that were read, and others that were not.
	for i := 0; i < count; i += 10 {
		_, err := coll.UpdateByID(t.Context(), i, bson.D{{Key: "$set", Value: bson.D{{Key: "text", Value: "new"}}}})
		if err == nil {
			_, err = coll.DeleteOne(t.Context(), bson.D{{Key: "_id", Value: i + 1}})
		}

		if err != nil {
			t.Fatal(err)
		}
	}

	views := 0
	read(func(end message.Position) bool {
		var p struct {
			Scanning bool
			Views    []struct{ Until string }
		}
		if err := bson.Unmarshal(end.Token, &p); err != nil {
			t.Fatal(err)
		}

		views = max(views, len(p.Views))
		return !p.Scanning && len(copied) == count-count/10 && copied["0"] != "" && strings.Contains(copied["0"], "new")
	})
	if _, err := coll.InsertOne(t.Context(), bson.D{{Key: "_id", Value: "last"}}); err != nil {
		t.Fatal(err)
	}

	read(func(message.Position) bool { return copied["last"] != "" })
	if views < 2 {
		t.Error("the server kept the first state")
	}

	stored := find(t, coll, bson.D{})
	for _, doc := range stored {
		var id struct {
			ID any `bson:"_id"`
		}
		if err := bson.UnmarshalExtJSON([]byte(doc), false, &id); err != nil {
			t.Fatal(err)
		}

		if got := copied[fmt.Sprint(id.ID)]; got != doc {
			t.Fatalf("document %v is %.60s, want %.60s", id.ID, got, doc)
		}
	}

	if len(stored) != len(copied) {
		t.Errorf("%d documents, want %d", len(copied), len(stored))
	}
}

// Regression of other bridges: a reader that was frozen deletes documents that another one has now.
func TestALateAcknowledgementDeletesNothingOfAnotherReader(t *testing.T) {
	t.Parallel()
	const count = 50
	server := harness.Mongo(t)
	db := server.NewDatabase(t)
	coll := db.Collection("c")
	insert(t, coll, 0, count)
	open := func(epoch uint64) connectors.Reader {
		return openReader(t, newSource(t, server.URL(""), db, "consume: consumer"), message.Position{}, func(c *connectors.Claim) { c.Epoch = epoch })
	}
	frozen, successor := open(1), open(2)
	_, frozenEnd := readAll(t, frozen, count)

	// The claims of the frozen reader expire.
	past := bson.D{{Key: "$set", Value: bson.D{{Key: "locked_until", Value: time.Unix(0, 0)}}}}
	if _, err := coll.UpdateMany(t.Context(), bson.D{}, past); err != nil {
		t.Fatal(err)
	}

	again, end := readAll(t, successor, count)
	if err := frozen.Settle(t.Context(), frozenEnd); err != nil {
		t.Error(err)
	}

	if left := len(find(t, coll, bson.D{})); left != count || len(again) != count {
		t.Errorf("the late acknowledgement left %d documents of %d", left, count)
	}

	if err := successor.Settle(t.Context(), end); err != nil {
		t.Error(err)
	}

	if left := len(find(t, coll, bson.D{})); left != 0 {
		t.Errorf("%d documents are left", left)
	}
}

func TestDocumentsExpireAfterTTLSeconds(t *testing.T) {
	t.Parallel()
	server := harness.Mongo(t)
	db := server.NewDatabase(t)
	runAdmin(t, db, bson.D{{Key: "setParameter", Value: 1}, {Key: "ttlMonitorSleepSecs", Value: 1}})
	writer := openWriter(t, newSink(t, "mongodb://"+server.Addr, db, "ttl_seconds: 1"), newClaim(connectors.LegOut)).(connectors.PlainWriter)
	if err := writer.Write(t.Context(), batchOf(`{"a":1}`, `{"a":2}`), 0, 2); err != nil {
		t.Fatal(err)
	}

	harness.Eventually(t, time.Minute, func() error {
		if left := find(t, db.Collection("c"), bson.D{}); len(left) > 0 {
			return fmt.Errorf("%d documents are left", len(left))
		}

		return nil
	})
}

func TestIDFieldKeepsTypesThatJSONLacks(t *testing.T) {
	t.Parallel()
	writer, stored := openPlain(t, "format: raw, id_field: k")
	ids := []string{
		`{"$oid":"65a1b2c3d4e5f60718293a4b"}`, `{"$date":"2026-01-02T03:04:05.006Z"}`, `9007199254740993`, `{"$numberDecimal":"1.10"}`,
		`{"$binary":{"base64":"AAECAwQFBgcICQoLDA0ODw==","subType":"04"}}`, `1.5`, `true`,
	}
	batch := message.NewBatch()
	want := make([]string, len(ids))
	for i, id := range ids {
		batch.Append(fmt.Appendf(nil, `{"k":%s}`, id), int64(i), int64(i+1))
		want[i] = fmt.Sprintf(`{"_id":%s,"k":%[1]s}`, id)
	}

	for range 2 { // the second time, all of them exist
		if err := writer.Write(t.Context(), batch, 0, len(ids)); err != nil {
			t.Fatal(err)
		}
	}

	if got := stored(); !slices.Equal(got, want) {
		t.Errorf("%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestADrainWaitsForTheDocumentsOfAKilledReader(t *testing.T) {
	t.Parallel()
	server := harness.Mongo(t)
	db := server.NewDatabase(t)
	reader := openReader(t, newSource(t, server.URL(""), db, "consume: consumer"), message.Position{}, func(c *connectors.Claim) { c.Spec.ExitOnEmpty = true })
	if _, err := db.Collection("c").InsertOne(t.Context(), bson.M{"claimed_by": bson.NewObjectID(), "locked_until": time.Now().Add(3 * time.Second)}); err != nil {
		t.Fatal(err)
	}

	readAll(t, reader, 1)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := reader.Read(ctx); !errors.Is(err, connectors.ErrEndOfInput) {
		t.Error(err)
	}
}

func TestCheckFindsAServerWithoutChanges(t *testing.T) {
	t.Parallel()
	server := harness.StartStandaloneMongo(t)
	url, db := "mongodb://"+server.Addr, server.NewDatabase(t)
	for keys, want := range map[string]string{"": "not in a replica set", "consume: snapshot": "<nil>"} {
		if err := newSource(t, url, db, keys).Check(t.Context()); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v", keys, err)
		}
	}
}
