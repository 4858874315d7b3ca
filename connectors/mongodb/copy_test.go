//go:build servers

package mongodb_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// origin is the collection of an input whose user has the least rights. Its route writes to MongoDB.
type origin struct {
	t    *testing.T
	coll *mongo.Collection
	url  string
}

func newOrigin(t *testing.T, o ...options.Lister[options.CreateCollectionOptions]) *origin {
	t.Helper()
	server := harness.SecuredMongo(t)
	db := server.NewDatabase(t)
	must(t, db.CreateCollection(t.Context(), "c", o...))
	return &origin{t: t, coll: db.Collection("c"), url: server.InputURL(t, db, "c")}
}

func (o *origin) source(keys string) connectors.Source {
	o.t.Helper()
	input := fmt.Sprintf("mongodb: {url: %q, database: %s, collection: c, %s}", o.url, o.coll.Database().Name(), keys)
	source, err := builtin.Registry().Source(decode(o.t, input, `mongodb: {url: "mongodb://h", database: d}`), connectors.Env{})
	must(o.t, err)
	o.t.Cleanup(func() { _ = source.Close() })
	return source
}

func (o *origin) do(_ any, err error) {
	o.t.Helper()
	must(o.t, err)
}

// readBatches reads at least n messages.
func readBatches(t *testing.T, reader connectors.Reader, n int) *message.Batch {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()

	all := message.NewBatch()
	for all.Len() < n {
		batch, err := reader.Read(ctx)
		must(t, err)
		all.AppendAll(batch)
		batch.Release()
	}

	return all
}

func rawDocuments(t *testing.T, coll *mongo.Collection) (docs []bson.Raw) {
	t.Helper()
	cursor, err := coll.Find(t.Context(), bson.D{}, options.Find().SetSort(bson.M{"_id": 1}))
	must(t, err)
	must(t, cursor.All(t.Context(), &docs))
	return docs
}

func decimal(text string) bson.Decimal128 {
	d, _ := bson.ParseDecimal128(text)
	return d
}

func document(pairs ...any) (doc bson.D) {
	for pair := range slices.Chunk(pairs, 2) {
		doc = append(doc, bson.E{Key: pair[0].(string), Value: pair[1]})
	}

	return doc
}

// oddIDs has ids of all types, and neighbours that are easy to confuse.
var oddIDs = []any{
	bson.MinKey{}, nil, math.NaN(), math.Inf(-1), decimal("-1E+500"), decimal("-1E+400"), int64(math.MinInt64), decimal("-0.1000000000000000000002"),
	decimal("-0.1000000000000000000001"), int32(0), decimal("1E-500"), decimal("0.1"), 0.1, decimal("0.10000000000000001"), int64(5), 6.0,
	int64(1 << 53), decimal("9007199254740992.5"), int64(1<<53 + 1), decimal("9223372036854775800"), int64(math.MaxInt64), float64(1 << 63), math.Inf(1),
	"", "$a", "B", "a", "a\x00", "c", "é", "z", bson.D{}, document("a", 1), document("a", 1, "b", 1), document("a", "B"), document("a", "a", "b", 1),
	document("a", "a\x00b"), document("b", bson.A{1}), document("b", bson.A{1, 2}), document("a", []byte{1}), document("a", bson.Regex{Pattern: "x"}),
	[]byte{9}, bson.Binary{Subtype: 0x80, Data: []byte{1}}, []byte{1, 1}, bson.ObjectID{1}, false, true, bson.DateTime(-1), bson.DateTime(math.MaxInt64),
	bson.Timestamp{T: 1, I: 1}, bson.JavaScript("aa"), bson.JavaScript("b"), bson.MaxKey{},
}

var oddFields = document(
	"z", int64(5), "y", 5.0, "x", int32(5), "zero", math.Copysign(0, -1), "nan", math.Float64frombits(0xfff8000000000123), "decimal", decimal("1.10"),
	"early", bson.DateTime(math.MinInt64), "old binary", bson.Binary{Subtype: 2, Data: []byte{1}}, "regex", bson.Regex{Pattern: "a/", Options: "im"},
	"symbol", bson.Symbol("s"), "undefined", bson.Undefined{}, "not UTF-8", "\xff", "a.b", 1, "", 1,
	"own date", document("$date", "2026-01-02T03:04:05Z"), "own id", document("$oid", "none"), "list", bson.A{int64(1), document("$numberLong", "1")},
)

func TestDocumentsAndChangesArriveByteForByte(t *testing.T) {
	inBothModes(t, func(t *testing.T, inTransactions bool) {
		in, out := newOrigin(t), newTarget(t, inTransactions, "format: raw")
		var docs []any
		for _, id := range oddIDs {
			docs = append(docs, append(document("_id", id), oddFields...))
		}

		in.do(in.coll.InsertMany(t.Context(), docs))
		reader := openReader(t, in.source(""), message.Position{})
		follow := func(n int) {
			t.Helper()
			out.mustWrite(readBatches(t, reader, n))
			got, want := rawDocuments(t, out.coll), rawDocuments(t, in.coll)
			if len(got) != len(want) {
				t.Fatalf("%d documents, want %d", len(got), len(want))
			}

			for i := range want {
				if !bytes.Equal(got[i], want[i]) {
					t.Fatalf("%s\nwant\n%s", got[i], want[i])
				}
			}
		}
		follow(len(docs))

		in.do(in.coll.UpdateMany(t.Context(), bson.D{}, bson.M{"$set": bson.M{"x": int64(5), "empty": bson.Timestamp{}}, "$unset": bson.M{"y": 1}}))
		in.do(in.coll.InsertOne(t.Context(), document("_id", 7, "$top", 1)))
		follow(len(docs) + 1)

		in.do(in.coll.DeleteMany(t.Context(), bson.M{"x": 5}))
		follow(len(docs))

		// A copy into an empty collection.
		in.do(in.coll.InsertOne(t.Context(), document("_id", 8)))
		in.do(in.coll.UpdateByID(t.Context(), 8, bson.M{"$set": bson.M{"empty": bson.Timestamp{}}}))
		must(t, out.coll.Drop(t.Context()))
		reader = openReader(t, in.source("consume: snapshot"), message.Position{})
		follow(2)
	})
}

func TestFieldsThatAMiddlewareLeavesKeepTheirType(t *testing.T) {
	t.Parallel()
	in, out := newOrigin(t), newTarget(t, false, "format: raw")
	in.do(in.coll.InsertOne(t.Context(), document("_id", 1, "kept", int64(1), "changed", int64(1))))
	batch := readBatches(t, openReader(t, in.source("consume: snapshot"), message.Position{}), 1)
	batch.SetPayload(0, []byte(`{"_id":1,"changed":2,"kept":1}`))
	out.mustWrite(batch)
	if got, want := rawDocuments(t, out.coll)[0].String(), `{"_id": {"$numberInt":"1"},"changed": {"$numberInt":"2"},"kept": {"$numberLong":"1"}}`; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func TestRowsAreStoredWithTheTypesOfTheirColumns(t *testing.T) {
	t.Parallel()
	table := &message.Table{System: message.SystemPostgres, Name: "t", Columns: []message.Column{
		{Name: "id", Type: message.TypeDecimal}, {Name: "at", Type: message.TypeInstant},
	}}
	batch := batchOf(`{"id":"1.0","at":"2026-01-02T03:04:05.006001Z","computed":"x"}`)
	batch.DescribeAll(table)
	for keys, want := range map[string]string{
		"on_inexact: fail":  "",
		"on_inexact: round": `{"_id":{"$numberDecimal":"1.0"},"at":{"$date":"2026-01-02T03:04:05.006Z"},"computed":"x"}`,
		"value_types: json": `{"_id":"1.0","at":"2026-01-02T03:04:05.006001Z","computed":"x"}`,
	} {
		out := newTarget(t, false, "format: raw, id_field: id, "+keys)
		refusals := out.write(batch)
		out.expect(want, "id")
		if want == "" && !strings.HasPrefix(strings.Join(refusals, ""), `field "at" has the value "2026-01-02T03:04:05.006001Z", but`) {
			t.Errorf("%q", refusals)
		}
	}
}

var caseless = &options.Collation{Locale: "en", Strength: 2}

func TestACopyResumesAfterEachID(t *testing.T) {
	t.Parallel()
	for name, o := range map[string]*options.CreateCollectionOptionsBuilder{
		"plain":     options.CreateCollection(),
		"collation": options.CreateCollection().SetCollation(caseless),
		"clustered": options.CreateCollection().SetClusteredIndex(document("key", bson.M{"_id": 1}, "unique", true)),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			in := newOrigin(t, o)
			var docs []any
			for i, id := range oddIDs {
				if name != "collation" || id != any("a\x00") { // it ignores NUL
					docs = append(docs, document("_id", id, "n", i))
				}
			}

			in.do(in.coll.InsertMany(t.Context(), docs))
			source := in.source("consume: snapshot")
			batch, err := openReader(t, source, message.Position{}).Read(t.Context())
			must(t, err)
			defer batch.Release()
			if batch.Len() != len(docs) || bytes.Count(batch.Arena, []byte("mqb")) != bytes.Count(batch.Arena, []byte("mqb.version")) {
				t.Fatalf("%d documents of %d: %s", batch.Len(), len(docs), batch.Arena)
			}

			var previous message.Position
			for i := range batch.Len() {
				at := batch.Positions.After(batch.Msg(i))
				if at.Compare(previous) <= 0 {
					t.Errorf("the position doesn't rise at %s", batch.Payload(i))
				}

				reader := openReader(t, source, at)
				rest, err := reader.Read(t.Context())
				must(t, err)
				if want := batch.Len() - i - 1; rest.Len() != want || want > 0 && !bytes.Equal(rest.Payload(0), batch.Payload(i+1)) {
					t.Errorf("%d documents after %s, want %d", rest.Len(), batch.Payload(i), want)
				}

				rest.Release()
				must(t, reader.Close())
				previous = at
			}
		})
	}
}

func TestChangesDuringAnInterruptedCopyFollowTheCollation(t *testing.T) {
	t.Parallel()
	in := newOrigin(t, options.CreateCollection().SetCollation(caseless))
	in.do(in.coll.InsertMany(t.Context(), []any{document("_id", "a"), document("_id", "B"), document("_id", "c"), document("_id", "D")}))
	source := in.source("")
	got, middle := readAll(t, openReader(t, source, message.Position{}, func(c *connectors.Claim) { c.Spec.BatchSize = 2 }), 2)

	in.do(in.coll.UpdateMany(t.Context(), bson.D{}, bson.M{"$set": bson.M{"v": 1}}))
	in.do(in.coll.Database().Collection("C").InsertOne(t.Context(), document("_id", "a", "of", "another collection")))
	reader := openReader(t, source, middle)
	rest, _ := readAll(t, reader, 2)
	in.do(in.coll.InsertOne(t.Context(), document("_id", "end")))
	for got = append(got, rest...); !strings.Contains(got[len(got)-1], "end"); got = append(got, rest...) {
		rest, _ = readAll(t, reader, 1)
	}

	want := []string{
		`insert {"_id":"a"}`, `insert {"_id":"B"}`, `insert {"_id":"c","v":1}`, `insert {"_id":"D","v":1}`,
		`update {"_id":"a","v":1}`, `update {"_id":"B","v":1}`, `insert {"_id":"end"}`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// Hazard: the second run doesn't find the document, and skips its delete, so the output keeps it.
func TestADocumentThatWasCopiedAfterTheStoredPositionIsDeleted(t *testing.T) {
	t.Parallel()
	in, out := newOrigin(t), newTarget(t, false, "format: raw")
	in.do(in.coll.InsertMany(t.Context(), []any{document("_id", 1), document("_id", 2), document("_id", 3), document("_id", 4)}))
	source := in.source("")
	batch, err := openReader(t, source, message.Position{}).Read(t.Context())
	must(t, err)
	defer batch.Release()
	out.mustWrite(batch)

	in.do(in.coll.DeleteMany(t.Context(), bson.M{"_id": bson.M{"$in": bson.A{2, 3}}}))
	in.do(in.coll.InsertOne(t.Context(), document("_id", 3, "again", true)))
	reader := openReader(t, source, batch.PositionAfter(0))
	out.mustWrite(readBatches(t, reader, 2))
	in.do(in.coll.InsertOne(t.Context(), document("_id", 5)))
	for len(find(t, out.coll, document("_id", 5))) == 0 {
		out.mustWrite(readBatches(t, reader, 1))
	}

	out.expect(`{"_id":1} {"_id":3,"again":true} {"_id":4} {"_id":5}`)
}

func TestOnlyEnvelopesOfOutputsAreUnwrapped(t *testing.T) {
	t.Parallel()
	now, uuid, order := time.Now(), bson.Binary{Subtype: bson.TypeBinaryUUID, Data: make([]byte, 16)}, document("n", 1)
	envelope := func(id, payload any, more ...any) bson.D {
		return append(document("_id", id, "payload", payload, "metadata", bson.M{"kind": "new"}), document(more...)...)
	}
	envelopes := []any{
		envelope(uuid, []byte(`{"n":1}`), "created_at", now),
		envelope("of a template", order, "record", uuid, "created_at", now),
		envelope(int64(1), `{"n":1}`, "locked_until", nil, "created_at", now, "seq", int64(1)), // of mq-bridge
	}
	documents := []any{
		envelope("no time", order),
		envelope("more fields", order, "created_at", now, "customer", 7),
		envelope(bson.NewObjectID(), order, "created_at", now),
		envelope(2, order, "created_at", now),
		document("_id", "typed metadata", "payload", order, "metadata", bson.M{"version": 2}, "created_at", now),
		document("_id", "other order", "created_at", now, "payload", order, "metadata", bson.M{}),
	}

	in := newOrigin(t)
	in.do(in.coll.InsertMany(t.Context(), slices.Concat(envelopes, documents)))
	count := func(keys string) (unwrapped int) {
		batch := readBatches(t, openReader(t, in.source(keys), message.Position{}), len(envelopes)+len(documents))
		for i := range batch.Len() {
			if kind, _ := batch.Meta(i, "kind"); string(kind) == "new" && string(batch.Payload(i)) == `{"n":1}` && batch.Row(i).Table == nil {
				unwrapped++
			} else if !bytes.Contains(batch.Payload(i), []byte(`"metadata"`)) || batch.Row(i).Table == nil {
				t.Errorf("%s: %s", keys, batch.Payload(i))
			}
		}

		return unwrapped
	}

	got := []int{count("consume: snapshot"), count("format: raw")}
	in.url = harness.SecuredMongo(t).UserURL(t, in.coll.Database(), map[string][]string{"c": {"find", "update", "remove"}})
	if got = append(got, count("consume: consumer")); !slices.Equal(got, []int{3, 1, 3}) {
		t.Errorf("unwrapped: %v", got)
	}
}

func TestAMisspeltCollectionIsAnError(t *testing.T) {
	t.Parallel()
	in := newOrigin(t)
	must(t, in.source("").Check(t.Context()))
	must(t, in.coll.Drop(t.Context()))
	for _, consume := range []string{"capture_all", "capture_new", "snapshot", "consumer"} {
		source := in.source("consume: " + consume)
		_, err := source.Open(t.Context(), newClaim(connectors.LegOut))
		for _, err := range []error{err, source.Check(t.Context())} {
			if !strings.Contains(fmt.Sprint(err), "has no collection c") {
				t.Errorf("%s: %v", consume, err)
			}
		}
	}
}

func TestARenamedOrReplacedCollectionIsAGap(t *testing.T) {
	t.Parallel()
	for _, names := range [][2]string{{"c", "other"}, {"other", "c"}} {
		in := newOrigin(t)
		db := in.coll.Database()
		in.do(in.coll.InsertOne(t.Context(), bson.D{}))
		in.do(db.Collection("other").InsertOne(t.Context(), bson.D{}))
		source := in.source("")
		identity, err := source.Identify(t.Context(), connectors.Partition{}, "")
		must(t, err)

		reader := openReader(t, source, message.Position{})
		readAll(t, reader, 1)
		runAdmin(t, db, document("renameCollection", db.Name()+"."+names[0], "to", db.Name()+"."+names[1], "dropTarget", true))
		_, whileReading := reader.Read(t.Context())
		_, afterRestart := source.Identify(t.Context(), connectors.Partition{}, identity)
		if !errors.Is(whileReading, connectors.ErrGap) || !errors.Is(afterRestart, connectors.ErrGap) {
			t.Errorf("%s: %v, then %v", names, whileReading, afterRestart)
		}
	}
}

func TestMaxRateHoldsTheCopyBack(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	o.do(o.coll.InsertMany(t.Context(), slices.Repeat([]bson.D{document("filler", strings.Repeat("x", 500))}, 100)))

	start := time.Now()
	readBatches(t, openReader(t, o.source("max_rate: 16KB"), message.Position{}), 100)
	if took := time.Since(start); took < 2*time.Second {
		t.Errorf("50 KB took only %v", took)
	}
}
