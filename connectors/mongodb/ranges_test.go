//go:build servers

package mongodb_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tidwall/gjson"
	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func TestPartitionsAreOnlyForSnapshots(t *testing.T) {
	t.Parallel()
	const endpoint = `{mongodb: {url: "mongodb://h", database: d, `
	for text, want := range map[string]string{
		"input: " + endpoint + "partitions: 2}}":                                         "changes are one ordered stream",
		"input: " + endpoint + "partitions: 2, consume: capture_new}}":                   "changes are one ordered stream",
		"input: " + endpoint + "partitions: 2, consume: consumer}}":                      "set partitions on the route",
		"input: " + endpoint + "partitions: 65, consume: snapshot}}":                     "64",
		"input: {static: x}\noutput: " + endpoint + "partitions: 2, consume: snapshot}}": "is a setting of inputs",
	} {
		if _, err := route.DecodeRoute("orders", text, builtin.Registry()); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}

// split returns a snapshot of the collection and its ranges.
func (o *origin) split(keys string) (connectors.Source, []connectors.Partition) {
	o.t.Helper()
	source := o.source("consume: snapshot, " + keys)
	partitions, err := source.(connectors.Splitter).Split(o.t.Context())
	must(o.t, err)

	return source, partitions
}

// insertNumbered adds a document for each id. The field n counts them.
func (o *origin) insertNumbered(ids []any) {
	o.t.Helper()
	var docs []any
	for n, id := range ids {
		docs = append(docs, document("_id", id, "n", n))
	}

	o.do(o.coll.InsertMany(o.t.Context(), docs))
}

// textIDs returns ids whose order depends on the collation.
func textIDs(count int) (ids []any) {
	for i := range count {
		ids = append(ids, fmt.Sprintf("%c%d", "aBcD"[i%4], i))
	}

	return ids
}

// readRange returns the field n of the documents of a range. Each batch is read by a new run.
func readRange(t *testing.T, source connectors.Source, partition connectors.Partition, batchSize int) (numbers []int64) {
	t.Helper()
	identity, err := source.Identify(t.Context(), partition, "")
	must(t, err)

	for at := (message.Position{}); ; {
		reader := openReader(t, source, at, func(c *connectors.Claim) {
			c.Partition, c.Record.Source, c.Spec.BatchSize = partition, identity, batchSize
		})
		batch, err := reader.Read(t.Context())
		if errors.Is(err, connectors.ErrEndOfInput) {
			return numbers
		}

		must(t, err)
		for i := range batch.Len() {
			numbers = append(numbers, gjson.GetBytes(batch.Payload(i), "n").Int())
		}

		at = batch.End
		batch.Release()
		must(t, reader.Close())
	}
}

// expectOnce checks that the ranges have so many documents, each once. It returns their sizes.
func expectOnce(t *testing.T, source connectors.Source, partitions []connectors.Partition, batchSize, want int) (sizes []int) {
	t.Helper()
	var all []int64
	for _, partition := range partitions {
		numbers := readRange(t, source, partition, batchSize)
		all, sizes = append(all, numbers...), append(sizes, len(numbers))
	}

	slices.Sort(all)
	if len(all) != want || len(slices.Compact(all)) != want {
		t.Errorf("the ranges have %v documents, want %d different ones", sizes, want)
	}

	return sizes
}

// inEachKind runs a test for each kind of collection that can be split.
func inEachKind(t *testing.T, test func(t *testing.T, in *origin)) {
	t.Parallel()
	byID := document("key", bson.M{"_id": 1}, "unique", true)
	for name, o := range map[string]*options.CreateCollectionOptionsBuilder{
		"plain":               options.CreateCollection(),
		"collation":           options.CreateCollection().SetCollation(caseless),
		"clustered":           options.CreateCollection().SetClusteredIndex(byID),
		"clustered collation": options.CreateCollection().SetClusteredIndex(byID).SetCollation(caseless),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, newOrigin(t, o))
		})
	}
}

func TestRangesHaveEachDocumentOnceWithAnyID(t *testing.T) {
	inEachKind(t, func(t *testing.T, in *origin) {
		ids := slices.DeleteFunc(slices.Clone(oddIDs), func(id any) bool { return id == any("a\x00") }) // a collation ignores NUL
		in.insertNumbered(ids)

		// With 64 ranges, each id is a boundary. With 3, runs resume inside of a range.
		for _, keys := range []string{"partitions: 64", "partitions: 3"} {
			source, partitions := in.split(keys)
			expectOnce(t, source, partitions, 1, len(ids))
		}
	})
}

func TestRangesAreEvenAndReadOnlyTheirDocuments(t *testing.T) {
	inEachKind(t, func(t *testing.T, in *origin) {
		const count = 1000
		in.insertNumbered(textIDs(count))
		source, partitions := in.split("partitions: 4")

		db := in.coll.Database()
		must(t, db.RunCommand(t.Context(), document("profile", 2)).Err())
		if sizes := expectOnce(t, source, partitions, count, count); slices.Min(sizes) < count/10 {
			t.Errorf("uneven ranges: %v", sizes)
		}

		var examined int64
		for _, query := range find(t, db.Collection("system.profile"), document("ns", db.Name()+".c")) {
			examined += gjson.Get(query, "docsExamined").Int()
		}

		if examined < count || examined > count+count/10 {
			t.Errorf("the server examined %d documents for %d", examined, count)
		}

		source, partitions = in.split(`partitions: 4, receive_query: '{"n": {"$mod": [2, 0]}}'`)
		expectOnce(t, source, partitions, 100, count/2)
	})
}

func TestRangesHaveDocumentsThatTheSampleLacks(t *testing.T) {
	t.Parallel()
	for name, sampled := range map[string][]any{"empty": nil, "one": {"m"}, "long id": {strings.Repeat("m", 10_000)}} {
		in := newOrigin(t)
		for _, id := range sampled {
			in.do(in.coll.InsertOne(t.Context(), document("_id", id, "n", -1)))
		}

		source, partitions := in.split("partitions: 3")
		in.insertNumbered(oddIDs)
		expectOnce(t, source, partitions, 100, len(sampled)+len(oddIDs))
		if size := len(fmt.Sprint(partitions)); size > 1000 {
			t.Errorf("%s: the ranges have %d bytes", name, size)
		}
	}
}

func TestEachRangeHasItsOwnNames(t *testing.T) {
	t.Parallel()
	in := newOrigin(t)
	for keys, want := range map[string]string{"": "c c 0;", "partitions: 1": "c c 0;", "partitions: 2": "c-1-of-2 c 0;c-2-of-2 c 1;"} {
		partitions, err := in.source("consume: snapshot, " + keys).Partitions(t.Context())
		must(t, err)

		got := ""
		for _, partition := range partitions {
			got += fmt.Sprintf("%s %s %d;", partition.ID, partition.PartSource, partition.PartNumber)
		}

		if got != want {
			t.Errorf("%s: %s, want %s", keys, got, want)
		}
	}

	spec := decode(t, `mongodb: {url: "mongodb://h", database: d, collection: c, consume: snapshot, partitions: 2}`, `"null": {}`)
	if got := spec.InputCapabilities().Split; got != "2 ranges of d.c by _id" {
		t.Errorf("the ranges are stored as %q", got)
	}
}

func TestARangeRefusesWhatDoesNotBelongToIt(t *testing.T) {
	t.Parallel()
	in := newOrigin(t)
	in.insertNumbered(textIDs(10))
	source, partitions := in.split("partitions: 2")
	identity, err := source.Identify(t.Context(), partitions[0], "")
	must(t, err)

	if _, err := source.Identify(t.Context(), partitions[1], identity); !errors.Is(err, checkpoint.ErrForeign) {
		t.Errorf("position of another range: %v", err)
	}

	for keys, partition := range map[string]connectors.Partition{"": partitions[0], "partitions: 3": partitions[0], "partitions: 2": {ID: "c"}} {
		if _, err := in.source("consume: snapshot, "+keys).Identify(t.Context(), partition, ""); !strings.Contains(fmt.Sprint(err), "earlier version of the route") {
			t.Errorf("%s with %q: %v", partition.ID, keys, err)
		}
	}

	must(t, in.coll.Drop(t.Context()))
	must(t, in.coll.Database().CreateCollection(t.Context(), "c", options.CreateCollection().SetCollation(caseless)))
	if _, err := source.Identify(t.Context(), partitions[0], identity); !errors.Is(err, connectors.ErrGap) {
		t.Errorf("replaced collection: %v", err)
	}

	_, err = source.Identify(t.Context(), partitions[0], "")
	expectPermanent(t, err, "another collation")
}

func expectPermanent(t *testing.T, err error, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(err), want) || connectors.Classify(err) != connectors.ClassPermanent {
		t.Errorf("%v, want a permanent error with %q", err, want)
	}
}

func TestRangesNeedAnIndexThatTheServerUses(t *testing.T) {
	t.Parallel()
	for want, option := range map[string]bson.D{
		"a view has none":                   document("viewOn", "other"),
		"a time series collection has none": document("timeseries", bson.M{"timeField": "at"}),
	} {
		in := newOrigin(t)
		must(t, in.coll.Drop(t.Context()))
		must(t, in.coll.Database().RunCommand(t.Context(), append(document("create", "c"), option...)).Err())
		must(t, in.source("consume: snapshot").Check(t.Context()))

		source := in.source("consume: snapshot, partitions: 2")
		_, err := source.(connectors.Splitter).Split(t.Context())
		expectPermanent(t, err, want)
		_, err = source.Partitions(t.Context())
		expectPermanent(t, err, want)
	}

	old := newOrigin(t)
	old.url = "mongodb://" + startOldServer(t, 4, 9) + "/?directConnection=true"
	expectPermanent(t, old.source("consume: snapshot, partitions: 2").Check(t.Context()), "partitions needs MongoDB 5.0")
}
