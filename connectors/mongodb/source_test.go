//go:build servers

package mongodb_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/sourcetest"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// newSource makes the source of the collection c, which it creates if it is missing.
func newSource(t *testing.T, url string, db *mongo.Database, keys string) connectors.Source {
	t.Helper()
	if names, _ := db.ListCollectionNames(t.Context(), bson.M{"name": "c"}); len(names) == 0 {
		if err := db.CreateCollection(t.Context(), "c"); err != nil {
			t.Fatal(err)
		}
	}

	spec := decode(t, fmt.Sprintf("mongodb: {url: %q, database: %s, collection: c, %s}", url, db.Name(), keys), `"null": {}`)
	sourcetest.Declare(t, builtin.Registry().DeclaredInput(spec))
	source, err := builtin.Registry().Source(spec, connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = source.Close() })
	return source
}

// filler makes few documents fill the memory of a reader.
var filler = strings.Repeat("x", 5000)

// insert adds documents whose ids are not in the order of any type.
func insert(t *testing.T, coll *mongo.Collection, from, n int) {
	t.Helper()
	docs := make([]any, n)
	for i := range docs {
		docs[i] = bson.D{{Key: "_id", Value: idOf(from + i)}, {Key: "text", Value: filler}}
	}

	if _, err := coll.InsertMany(t.Context(), docs); err != nil {
		t.Fatal(err)
	}
}

// idOf returns rising ids of several types.
func idOf(i int) any {
	switch {
	case i < 20:
		return int32(i - 5)
	case i < 40:
		return float64(i) + 0.5
	case i < 60:
		return int64(1)<<60 + int64(i)
	case i < 100:
		return fmt.Sprintf("k%04d", i)
	}

	id := bson.ObjectID{}
	copy(id[:], fmt.Sprintf("%012d", i))
	return id
}

func documentPayload(i int) []byte {
	id, _ := bson.MarshalExtJSON(bson.D{{Key: "_id", Value: idOf(i)}}, false, false)
	return fmt.Appendf(nil, `%s,"text":"%s"}`, id[:len(id)-1], filler)
}

//tier:soak large
func TestCollectionSource(t *testing.T) {
	t.Parallel()
	t.Run("small", func(t *testing.T) { testCollectionSource(t, 30) })
	t.Run("large", func(t *testing.T) { testCollectionSource(t, 120) })
}

func testCollectionSource(t *testing.T, records int) {
	server := harness.Mongo(t)
	for _, consume := range []string{"capture_all", "capture_new", "snapshot", "consumer"} {
		t.Run(consume, func(t *testing.T) {
			sourcetest.Run(t, sourcetest.Harness{
				Blocked: blocked,
				Records: records,
				New: func(t *testing.T) *sourcetest.Subject {
					db := server.NewDatabase(t)
					subject := &sourcetest.Subject{
						Spec: &route.Spec{Name: "sourcetest", Enabled: true, MaxRecordBytes: 10_000, OnError: route.OnErrorStop},
						Open: func(t *testing.T) connectors.Source {
							return newSource(t, server.URL(""), db, "consume: "+consume)
						},
						Payload: documentPayload,
						Append:  func(t *testing.T, from, n int) { insert(t, db.Collection("c"), from, n) },
						Resumes: consume != "consumer",
						Replace: func(t *testing.T) {
							if err := db.Collection("c").Drop(t.Context()); err != nil {
								t.Fatal(err)
							}

							insert(t, db.Collection("c"), 0, 50)
						},
					}
					switch consume {
					case "snapshot":
						insert(t, db.Collection("c"), 0, 120)
						subject.Preloaded, subject.Append, subject.Ends = 120, nil, true
					case "capture_new":
						subject.Open = func(t *testing.T) connectors.Source {
							return &eagerSource{Source: newSource(t, server.URL(""), db, "consume: capture_new")}
						}
					case "consumer":
						subject.Replace = nil
					}

					return subject
				},
			})
		})
	}
}

// eagerSource reads changes from the beginning, where a first run would only read new ones.
type eagerSource struct{ connectors.Source }

func (s *eagerSource) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	if claim.Record.Position.IsZero() {
		token, err := bson.Marshal(bson.D{{Key: "views", Value: bson.A{bson.D{{Key: "at", Value: bson.Timestamp{T: 1, I: 1}}}}}})
		if err != nil {
			return nil, err
		}

		claim.Record.Position = message.Position{Sort: message.SortKey(1), Token: token}
	}

	return s.Source.Open(ctx, claim)
}

// openReader opens a reader at a position.
func openReader(t *testing.T, source connectors.Source, at message.Position, change ...func(*connectors.Claim)) connectors.Reader {
	t.Helper()
	claim := newClaim(connectors.LegOut)
	claim.Spec = &route.Spec{Name: "orders", BatchSize: 100, MaxRecordBytes: 1 << 20}
	claim.Record = checkpoint.Record{Position: at}
	claim.Budget, claim.Log = message.NewBudget(message.DefaultBudget), slog.New(slog.DiscardHandler)
	for _, f := range change {
		f(&claim)
	}

	reader, err := source.Open(t.Context(), claim)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = reader.Close() })
	return reader
}

// readAll reads n messages, each as its operation and payload.
func readAll(t *testing.T, reader connectors.Reader, n int) (out []string, end message.Position) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for len(out) < n {
		batch, err := reader.Read(ctx)
		if err != nil {
			t.Fatalf("after %q: %v", out, err)
		}

		for i := range batch.Len() {
			operation, _ := batch.Meta(i, "mongodb.operation")
			out = append(out, string(operation)+" "+string(batch.Payload(i)))
		}

		end = batch.End
		batch.Release()
	}

	return out, end
}

func TestChangesFollowTheDocumentsWithoutGapOrRepeat(t *testing.T) {
	t.Parallel()
	server := harness.Mongo(t)
	db := server.NewDatabase(t)
	coll := db.Collection("c")
	do := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	byID := func(id int) bson.D { return bson.D{{Key: "_id", Value: id}} }
	set := bson.D{{Key: "$set", Value: bson.D{{Key: "v", Value: 2}}}}
	do(coll.InsertMany(t.Context(), []any{byID(1), byID(3), byID(5)}))

	source := newSource(t, server.URL(""), db, "")
	reader := openReader(t, source, message.Position{}, func(c *connectors.Claim) { c.Spec.BatchSize = 2 })
	got, middle := readAll(t, reader, 2)
	if err := reader.Close(); err != nil {
		t.Fatal(err)
	}

	// Between runs, change documents that were read and others that were not.
	do(coll.InsertOne(t.Context(), byID(2)))
	do(coll.InsertOne(t.Context(), byID(4)))
	do(coll.UpdateOne(t.Context(), byID(1), set))
	do(coll.UpdateOne(t.Context(), byID(5), set))

	reader = openReader(t, source, middle)
	rest, end := readAll(t, reader, 4)
	do(coll.DeleteOne(t.Context(), byID(3)))
	do(coll.ReplaceOne(t.Context(), byID(4), bson.D{{Key: "r", Value: true}}))
	changes, _ := readAll(t, reader, 2)
	got = slices.Concat(got, rest, changes)
	want := []string{
		`insert {"_id":1}`, `insert {"_id":3}`, `insert {"_id":4}`, `insert {"_id":5,"v":2}`,
		`insert {"_id":2}`, `update {"_id":1,"v":2}`, `delete {"_id":3}`, `replace {"_id":4,"r":true}`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}

	again, _ := readAll(t, openReader(t, source, end), 2)
	if !slices.Equal(again, changes) {
		t.Errorf("resumed: %q, want %q", again, changes)
	}
}

func TestADroppedCollectionIsAGap(t *testing.T) {
	t.Parallel()
	server := harness.Mongo(t)
	db := server.NewDatabase(t)
	insert(t, db.Collection("c"), 0, 1)
	reader := openReader(t, newSource(t, server.URL(""), db, ""), message.Position{})
	readAll(t, reader, 1)
	if err := db.Collection("c").Drop(t.Context()); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for {
		batch, err := reader.Read(ctx)
		if err == nil {
			batch.Release()
			continue
		}

		if !errors.Is(err, connectors.ErrGap) {
			t.Errorf("%v", err)
		}

		return
	}
}

// Readers that compete for the same documents get a few each, and the server does the work of all claims for them.
func TestReadersOnOneNodeClaimDifferentDocuments(t *testing.T) {
	t.Parallel()
	const readers, claimRows = 8, 500
	server := harness.Mongo(t)
	db := server.NewDatabase(t)
	if _, err := db.Collection("c").InsertMany(t.Context(), slices.Repeat([]bson.M{{"n": 1}}, readers*claimRows)); err != nil {
		t.Fatal(err)
	}

	shared, all := newSource(t, server.URL(""), db, "consume: delete"), []connectors.Reader{}
	for range readers {
		all = append(all, openReader(t, shared, message.Position{}, func(c *connectors.Claim) { c.Spec.BatchSize = claimRows }))
	}

	var reads sync.WaitGroup
	for _, reader := range all {
		reads.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()

			if batch, err := reader.Read(ctx); err != nil {
				t.Error(err)
			} else if batch.Len() != claimRows {
				t.Errorf("claimed %d documents, want %d", batch.Len(), claimRows)
			}
		})
	}

	reads.Wait()
}

// Regression of other bridges: readers that claimed at the same time got the same documents.
func TestReadersOfAQueueShareItsDocuments(t *testing.T) {
	t.Parallel()
	const count, readers = 1000, 3
	server := harness.Mongo(t)
	db := server.NewDatabase(t)
	writer := openWriter(t, newSink(t, "mongodb://"+server.Addr, db, "format: json"), newClaim(connectors.LegOut)).(connectors.PlainWriter)
	batch := message.NewBatch()
	for i := range count {
		batch.Append(fmt.Appendf(nil, `{"n":%d}`, i), int64(i), int64(i+1))
		batch.AddMeta("kind", []byte("job"))
	}

	if err := writer.Write(t.Context(), batch, 0, count); err != nil {
		t.Fatal(err)
	}

	got := make(chan string, 2*count)
	failed := make(chan error, readers)
	for i := range readers {
		reader := openReader(t, newSource(t, server.URL(""), db, "consume: delete"), message.Position{}, func(c *connectors.Claim) {
			c.Epoch, c.Spec.ExitOnEmpty = uint64(i+1), true
		})
		go func() {
			for {
				batch, err := reader.Read(t.Context())
				if errors.Is(err, connectors.ErrEndOfInput) {
					failed <- nil
					return
				}

				if err == nil {
					for i := range batch.Len() {
						kind, _ := batch.Meta(i, "kind")
						got <- string(kind) + string(batch.Payload(i))
					}

					err = reader.Settle(t.Context(), batch.End)
					batch.Release()
				}

				if err != nil {
					failed <- err
					return
				}
			}
		}()
	}

	for range readers {
		if err := <-failed; err != nil {
			t.Fatal(err)
		}
	}

	close(got)
	seen := map[string]int{}
	for payload := range got {
		seen[payload]++
	}

	if len(seen) != count || seen[`job{"n":7}`] != 1 {
		t.Errorf("%d documents of %d", len(seen), count)
	}

	for payload, n := range seen {
		if n != 1 {
			t.Errorf("%s came %d times", payload, n)
		}
	}

	if left := find(t, db.Collection("c"), bson.D{}); len(left) > 0 {
		t.Errorf("%d documents are left: %s", len(left), left[0])
	}
}
