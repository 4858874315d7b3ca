//go:build servers

package objectstore

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/message"
)

// watchedStore notes the listings of a store.
type watchedStore struct {
	blob.Store
	mu       sync.Mutex
	prefixes []string
	names    int
	// isReversed makes it list out of order, as S3 Express may.
	isReversed bool
}

func (s *watchedStore) List(ctx context.Context, query blob.Query) (blob.Page, error) {
	page, err := s.Store.List(ctx, query)
	s.mu.Lock()
	defer s.mu.Unlock()

	s.prefixes, s.names = append(s.prefixes, query.Prefix), s.names+len(page.Objects)
	if s.isReversed {
		slices.Reverse(page.Objects)
	}

	return page, err
}

// lakeRig starts the partitions of one sink.
type lakeRig struct {
	*testPrefix
	sink    *sink
	watched *watchedStore
}

func newLakeRig(p *testPrefix, keys string) *lakeRig {
	spec, _, err := decodeTestRoute(fmt.Sprintf("{input: {file: {path: a.jsonl}}, output: {object_store: {url: %q, %s}}}", p.url, keys))
	check(p.t, err)
	made, err := Type().NewSink(spec.Output.Config, connectors.Site{Spec: spec})
	check(p.t, err)
	p.t.Cleanup(func() { _ = made.Close() })

	r := &lakeRig{testPrefix: p, sink: made.(*sink)}
	place, err := r.sink.bucket.Get(p.t.Context())
	check(p.t, err)
	r.watched = &watchedStore{Store: place.store}
	place.store = r.watched
	return r
}

func (r *lakeRig) open(series, source string, epoch uint64, at int64) connectors.PartMatcher {
	r.t.Helper()
	r.watched.prefixes, r.watched.names = nil, 0
	claim := connectors.Claim{Series: series, Partition: connectors.Partition{PartSource: source}, Epoch: epoch, Spec: r.sink.spec, Gate: func() error { return nil }}
	claim.Record.Position = numbered(at)
	prepared, err := r.sink.Prepare(r.t.Context(), claim.Partition)
	check(r.t, err)
	writer, err := prepared.Open(r.t.Context(), claim)
	check(r.t, err)
	r.t.Cleanup(func() { _ = writer.Close() })
	return writer.(connectors.PartMatcher)
}

func numbered(n int64) message.Position { return message.Position{Sort: message.SortKey(n)} }

// publish writes the part of one record. With a day, it is one that was promised then.
func (r *lakeRig) publish(writer connectors.PartWriter, n int64, day string) {
	r.t.Helper()
	batch := message.NewBatch()
	batch.Append([]byte(`{"f":"a"}`), n, n+1)
	check(r.t, writer.Stage(r.t.Context(), batch, 0, 1))

	if day != "" {
		day += fmt.Sprintf("/part-log-0000000000-%020d-%020[1]d.bin", n)
	}

	in, err := writer.Seal(r.t.Context(), numbered(n), numbered(n+1), day)
	check(r.t, err)
	check(r.t, writer.Publish(r.t.Context(), in))
}

func (r *lakeRig) expectEarlier(writer connectors.PartMatcher, want int) {
	r.t.Helper()
	if got := writer.Earlier(); len(got) != want {
		r.t.Errorf("the parts after the position are %v, want %d", got, want)
	}
}

func (r *lakeRig) countUnder(folder string) int {
	return len(r.list(blob.Query{Prefix: folder, Limit: blob.PageSize}).Objects)
}

func testCostOfAStart(t *testing.T, store testStore) {
	for _, keys := range []string{"format: raw", "format: raw, date_partition: false", "format: parquet"} {
		// Each part has an entry of its own, as if there were hundreds between them.
		costAt := func(age int64) (listings [2]int) {
			r := newLakeRig(store.newPrefix(t), keys)
			writer := r.open("s", "log", 1, 0)
			for n := range age {
				day := ""
				if keys == "format: raw" {
					day = fmt.Sprintf("2001/01/%02d", n+1)
				}

				r.publish(writer, n*1000, day)
			}

			end := (age-1)*1000 + 1
			for i, start := range []func(){func() { r.open("s", "log", 2, end) }, func() { r.open("s", "new", 1, 0) }} {
				start()
				listings[i] = len(r.watched.prefixes)
				readsParts := slices.ContainsFunc(r.watched.prefixes, func(prefix string) bool {
					return !strings.Contains(prefix, "/index/") && !strings.Contains(prefix, "/.spool-")
				})
				if r.isLocal && readsParts || r.watched.names > int(age)+3 {
					t.Errorf("%s: a start found %d names under %q", keys, r.watched.names, r.watched.prefixes)
				}
			}

			r.expectEarlier(r.open("s", "log", 3, end-1), 1)
			r.expectEarlier(r.open("s", "log", 4, 1), int(age)-1)
			r.expectEarlier(r.open("reset", "log", 1, 0), int(age))
			r.expectEarlier(r.open("reset", "log", 2, 1), int(age)-1)
			return listings
		}

		if young, old := costAt(2), costAt(20); young != old {
			t.Errorf("%s: starts take %v listings, but %v when it was young", keys, old, young)
		}
	}
}

func TestTheIndexOfABucket(t *testing.T) {
	t.Parallel()
	store := startS3Store(t)
	t.Run("parts and runs share an entry", func(t *testing.T) {
		r := newLakeRig(store.newPrefix(t), "format: raw, date_partition: false")
		for n := range int64(5) {
			r.publish(r.open("s", "log", uint64(n+1), n), n, "")
		}

		r.expectEarlier(r.open("s", "log", 6, 2), 3)
		if n := r.countUnder("_mqb-manifests/"); n != 2 {
			t.Errorf("%d objects, want the census and one entry", n)
		}
	})

	t.Run("the newest of many entries counts, in any order", func(t *testing.T) {
		r := newLakeRig(store.newPrefix(t), "format: raw")
		writer := r.open("s", "log", 1, 0)
		for n := range int64(40) {
			r.publish(writer, n*1000, "")
		}

		for _, r.watched.isReversed = range []bool{false, true} {
			r.expectEarlier(r.open("s", "log", 2, 39_000), 1)
		}
	})

	t.Run("the entries of another route hide nothing", func(t *testing.T) {
		r := newLakeRig(store.newPrefix(t), "format: raw")
		fast, slow := r.open("a", "log", 1, 0), r.open("b", "log", 1, 0)
		r.publish(fast, 9000, "")
		r.publish(slow, 1000, "")
		r.publish(slow, 2000, "")
		r.expectEarlier(r.open("a", "log", 2, 5000), 1)
	})

	t.Run("delete_receipts", func(t *testing.T) {
		r := newLakeRig(store.newPrefix(t), "format: parquet, delete_receipts: true")
		writer := r.open("s", "log", 1, 0)
		for n := range int64(5) {
			r.publish(writer, n, "")
		}

		if receipts, parts := r.countUnder("_mqb-manifests/part-"), len(r.objects()); receipts != 1 || parts != 5 {
			t.Errorf("%d receipts and %d parts", receipts, parts)
		}

		for _, keys := range []string{"format: raw", "format: parquet, name_by: write_time"} {
			_, _, err := decodeTestRoute("{input: {file: {path: a}}, output: {object_store: {url: 's3://b/p', delete_receipts: true, " + keys + "}}}")
			if !strings.Contains(fmt.Sprint(err), "has no effect") {
				t.Errorf("%s: %v", keys, err)
			}
		}
	})
}
