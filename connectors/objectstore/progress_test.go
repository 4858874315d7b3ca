//go:build servers

package objectstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"sort"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// fakeStore has more objects than a server could take in a test, and any modification times. Each
// object has its key as its only record.
type fakeStore struct {
	objectStore // an input needs no other method

	objects []blob.Object // sorted
	// count and generate replace objects.
	count    int
	generate func(i int) blob.Object

	now         int64
	lists, gets int
	onList      func()
}

func newFakeRig(t *testing.T, store *fakeStore, keys string, lines ...string) *inputRig {
	r := newInputRig(t, "object_store: {url: 's3://b', format: raw, "+cmp.Or(keys, "polling_interval_ms: 1")+"}", lines...)
	r.source.(*source).store.Open = func(context.Context) (objectStore, error) { return store, nil }
	return r
}

func (s *fakeStore) put(key string, modified int64) {
	i, _ := slices.BinarySearchFunc(s.objects, key, func(o blob.Object, key string) int { return cmp.Compare(o.Key, key) })
	s.objects = slices.Insert(s.objects, i, blob.Object{Key: key, ETag: "e", Size: int64(len(key) + 1), Modified: modified})
}

func (s *fakeStore) listPage(_ context.Context, _, token string, limit int32) (blob.Page, error) {
	if s.lists++; s.onList != nil {
		s.onList()
	}

	count, at := s.count, s.generate
	if at == nil {
		count, at = len(s.objects), func(i int) blob.Object { return s.objects[i] }
	}

	listed := blob.Page{Now: time.Unix(s.now, 0)}
	for i := sort.Search(count, func(i int) bool { return at(i).Key > token }); i < count; i++ {
		if len(listed.Objects) == int(limit) {
			listed.Next = at(i - 1).Key
			break
		}

		listed.Objects = append(listed.Objects, at(i))
	}

	return listed, nil
}

func (s *fakeStore) download(_ context.Context, o blob.Object, span blob.Range) (io.ReadCloser, error) {
	s.gets++
	return io.NopCloser(strings.NewReader((o.Key + "\n")[span.Offset:])), nil
}

func (*fakeStore) Close() error { return nil }

// MQB_OBJECTS sets the number of objects.
//
//tier:soak
func TestManyObjectsTakeBoundedMemory(t *testing.T) {
	most, err := strconv.Atoi(cmp.Or(os.Getenv("MQB_OBJECTS"), "10000"))
	check(t, err)

	for _, count := range []int{most / 10, most} {
		store := &fakeStore{count: count, now: 2_000_000_000, generate: func(i int) blob.Object {
			key := "events/year=2026/" + strings.Repeat("x", 400) + message.SortKey(int64(i))
			return blob.Object{Key: key, ETag: "e", Size: int64(len(key) + 1), Modified: 1_000_000_000 + int64(i*7919%count)}
		}}

		r := newFakeRig(t, store, "", "exit_on_empty: true")
		began, before, peak, largest := time.Now(), liveHeap(), int64(0), 0
		for i := range count {
			payloads, err := r.readBatch()
			if err != nil || payloads[0] != store.generate(i).Key {
				t.Fatalf("object %d: %q, %v", i, payloads, err)
			}

			if largest = max(largest, len(r.position.Token)); i%(count/10) == 0 {
				peak = max(peak, liveHeap()-before)
			}
		}

		r.expect("")
		t.Logf("%d objects: %s, %d listings, %d downloads, heap %d KiB, position %d bytes", count, time.Since(began), store.lists, store.gets, peak>>10, largest)
		if store.lists > 3*count/blob.PageSize+2 || store.gets != count || peak > 2<<20 || largest > 16<<10 {
			t.Error("want three listings of the prefix, one download for each object, 2 MiB of heap and positions of 16 KiB")
		}
	}
}

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// Parts arrive in bursts, also during a listing, and other objects arrive late or are deleted. Runs end
// anywhere, and go back to an earlier position.
// TestLateObjectsAreNeverSkippedSilently pins many late or deleted objects, TestInputOnAServer those that are replaced or
// deleted before their turn, and TestAWaitForYoungObjectsIsExplainedOnce the warning that is allowed.
func TestEachObjectIsReadOnce(t *testing.T) {
	t.Parallel()
	for seed := range uint64(2) {
		random := rand.New(rand.NewPCG(seed, 1))
		store, written, parts := &fakeStore{now: 10_000}, 0, make([]int, 5)
		addParts := func(n int) {
			for range n {
				source := random.IntN(len(parts))
				store.put(fmt.Sprintf("%d/part-%d-%020d-%020d.txt", store.now/300, source, parts[source], parts[source]), store.now)
				store.now += int64(random.IntN(8) / 7)
				parts[source]++
				written++
			}
		}

		isWriting := true
		store.onList = func() {
			if store.now++; isWriting {
				addParts(random.IntN(20))
			}
		}

		r := newFakeRig(t, store, "")
		var read []string
		var committed int
		var position message.Position
		for step := 0; isWriting || len(read) < written; step++ {
			isWriting = written < 5000
			payloads, err := r.readBatch()
			switch isEnd := errors.Is(err, connectors.ErrEndOfInput); {
			case err != nil && !isEnd, step > 50_000:
				t.Fatalf("seed %d: %d of %d objects: %v", seed, len(read), written, err)
			case isEnd && isWriting:
				addParts(random.IntN(1500))
				for range random.IntN(8) {
					store.put(fmt.Sprintf("%d/late-%d", random.IntN(40), written), 1+random.Int64N(store.now))
					written++
				}

				for range min(committed, 5) {
					gone := read[random.IntN(committed)]
					store.objects = slices.DeleteFunc(store.objects, func(o blob.Object) bool { return o.Key == gone })
				}
			}

			switch read = append(read, payloads...); random.IntN(150) {
			case 0:
				r.endRun()
				read, r.position = read[:committed], position
			case 1, 2, 3, 4, 5:
				committed, position = len(read), r.position
			}
		}

		r.expect("")
		next := make([]int, len(parts))
		for _, key := range read {
			var day, source, number int
			if n, _ := fmt.Sscanf(key, "%d/part-%d-%d-", &day, &source, &number); n == 3 {
				if number != next[source] {
					t.Fatalf("seed %d: %s came instead of part %d", seed, key, next[source])
				}

				next[source]++
			}
		}

		otherWarnings := strings.Count(r.log.String(), "\n") - strings.Count(r.log.String(), "stall=true")
		if distinct := len(slices.Compact(slices.Sorted(slices.Values(read)))); distinct != written || len(read) != written || otherWarnings > 0 {
			t.Errorf("seed %d: read %d objects, %d of %d\n%s", seed, len(read), distinct, written, &r.log)
		}
	}
}

func TestLateObjectsAreNeverSkippedSilently(t *testing.T) {
	t.Parallel()
	store := &fakeStore{now: 10_000}
	add := func(name string, n int, modified int64) (keys []string) {
		keys = strings.Fields(numberedLines(name+"%04d", 0, n))
		for _, key := range keys {
			store.put(key, modified)
		}

		return keys
	}

	r := newFakeRig(t, store, "")
	r.expect(strings.Join(add("m", 2000, 5000), " "))
	r.expect(strings.Join(add("few", 20, 4000), " "))
	r.expect(strings.Join(add("within-the-upload-time", 300, store.now-60), " "))

	late := add("flood", 300, 4000)
	r.expectError(connectors.ClassGap, "objects with a modification time before 1970-01-01T01:23:21Z have appeared")
	for i, o := range store.objects {
		if strings.HasPrefix(o.Key, "flood") {
			store.objects[i].Modified = store.now
		}
	}

	r.expect(strings.Join(late, " "))
	store.objects = store.objects[:1000]
	r.expect("")
	r.expectLog("many objects that were read have been deleted")
	r.expect(strings.Join(add("after", 3, 4000), " "))
}

// Hazard: a good record goes to the dlq, because it gets the number of one that the last run refused.
func TestRunsWithADLQShareNoNumbers(t *testing.T) {
	t.Parallel()
	spec, registry, err := decodeTestRoute("input: {object_store: {url: 's3://b'}}\noutput: {file: {path: out}, middlewares: [dlq: {endpoint: {file: {path: dead}}}]}")
	check(t, err)
	if legs := fmt.Sprint(route.Infer(spec, registry).Legs); !strings.Contains(legs, "it gets another number") {
		t.Errorf("explain says %s", legs)
	}

	store, numbers := new(fakeStore), map[int64]bool{}
	r := newFakeRig(t, store, "")
	r.spec = spec
	r.onBatch = func(batch *message.Batch) {
		number := batch.Msg(0).Ordinal
		if end, _ := batch.End.Number(); numbers[number] || end != number+1 {
			t.Errorf("%s has the used number %d, or its batch ends at %d", batch.Payload(0), number, end)
		}

		numbers[number] = true
	}

	store.put("m", 1)
	r.expect("m")
	committed := r.position
	store.put("z", 2)
	r.expect("z")

	r.endRun()
	r.position = committed
	store.put("a", 3)
	r.expect("a z")
}

func TestAStoreWithoutOrderIsRefused(t *testing.T) {
	t.Parallel()
	store := &fakeStore{now: 10_000}
	for i := range 2 * maxRecent {
		store.put(message.SortKey(int64(i)), 1)
	}

	slices.Reverse(store.objects[10:20])
	newFakeRig(t, store, "").expectError(connectors.ClassPermanent, "doesn't list keys in order")
}

func TestAWaitForYoungObjectsIsExplainedOnce(t *testing.T) {
	t.Parallel()
	const objects = maxRecent + 1
	store := &fakeStore{now: 10_000}
	for i := range objects {
		store.put(message.SortKey(int64(i)), store.now)
	}

	store.onList = func() { store.now++ }
	r := newFakeRig(t, store, "")
	if got, err := r.readAll(); err != nil || len(got) != objects {
		t.Fatalf("read %d of %d objects: %v", len(got), objects, err)
	}

	if warnings := strings.Count(r.log.String(), "wait until they are 1m0s old"); warnings != 1 {
		t.Errorf("%d warnings:\n%s", warnings, &r.log)
	}
}

func TestAnIdlePartitionMakesOneRequestPerInterval(t *testing.T) {
	t.Parallel()
	store := &fakeStore{count: 5 * blob.PageSize, generate: func(i int) blob.Object { return blob.Object{Key: message.SortKey(int64(i))} }}
	r := newFakeRig(t, store, "polling_interval_ms: 20")

	began := time.Now()
	for range 4 {
		r.expect("")
	}

	if took := time.Since(began); store.lists != 1+4*5 || took < 3*5*20*time.Millisecond {
		t.Errorf("%d requests in %s", store.lists, took)
	}
}

func TestPartitionsShareTheObjects(t *testing.T) {
	t.Parallel()
	store := new(fakeStore)
	for i := range 100 {
		store.put(fmt.Sprintf("other-%d", i), 1)
		store.put(fmt.Sprintf("%d/part-orders-0000000003-%020d-%020d.r0123456789ab.txt", i, i, i), 1)
		store.put(fmt.Sprintf("%d/0194%04x-0000-7000-8000-000000000000.txt", i, i), 1)
	}

	var counts []string
	for partition := range 4 {
		r := newFakeRig(t, store, "partitions: 4")
		r.partition = partition
		keys, err := r.readAll()
		check(t, err)

		all := strings.Join(keys, " ")
		counts = append(counts, fmt.Sprint(strings.Count(all, "other"), strings.Count(all, "part-"), strings.Count(all, "-7000-")))
	}

	// Stored positions depend on the exact result.
	if got, want := strings.Join(counts, ", "), "27 0 0, 22 0 0, 18 100 100, 33 0 0"; got != want {
		t.Errorf("other objects, parts and objects named by time: %s, want %s", got, want)
	}
}

func FuzzPosition(f *testing.F) {
	p := progress{floor: 1, ceiling: 5}
	p.markRead(blob.Object{Key: "a", Modified: 3})
	p.markRead(blob.Object{Key: "b", Modified: 9})
	f.Add(p.toToken().toPosition(2).Token)
	f.Add([]byte(`{"key":"a","record":3,"old":"AA=="}`))

	f.Fuzz(func(t *testing.T, text []byte) {
		_, parsed, number, err := parsePosition(message.Position{Token: text, Sort: message.SortKey(2)})
		if err != nil {
			return
		}

		new(sketch).since(&parsed.old)
		_, again, _, err := parsePosition(parsed.toToken().toPosition(number))
		if err != nil || again.old != parsed.old || again.cursor != parsed.cursor || !slices.Equal(again.recent, parsed.recent) {
			t.Errorf("%s changes when it is stored again: %v", text, err)
		}
	})
}
