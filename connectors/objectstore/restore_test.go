//go:build servers

package objectstore

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/message"
)

// restoreRig reads a backup in a folder. Each run has the same times.
type restoreRig struct {
	*inputRig
	dir   string
	inner *source
	times connectors.TimeRange
}

type timedSource struct {
	connectors.Source
	times *connectors.TimeRange
}

func (s timedSource) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	claim.Times = *s.times
	return s.Source.Open(ctx, claim)
}

func newRestoreRig(t *testing.T, lines ...string) *restoreRig {
	t.Parallel()
	r := &restoreRig{inputRig: &inputRig{t: t}, dir: t.TempDir()}
	spec, _, err := decodeTestRoute(fmt.Sprintf(
		"faithful_copy: true\nbatch_size: 2\ninput: {object_store: {url: 'file://%s/', polling_interval_ms: 1}}\noutput: {file: {path: /out}}\n%s", r.dir, strings.Join(lines, "\n")))
	check(t, err)

	r.inner = must(newSource(spec.Input.Config, connectors.Site{Spec: spec})).(*source)
	r.spec, r.source = spec, timedSource{r.inner, &r.times}
	t.Cleanup(func() {
		r.endRun()
		check(t, r.source.Close())
	})

	return r
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}

	return value
}

func partOf(log string, first, last int64) string {
	return fmt.Sprintf("part-%s-%s-%s.jsonl", log, message.SortKey(first), message.SortKey(last))
}

// write creates an object. Each record has a time in seconds, which is its payload too.
func (r *restoreRig) write(name string, seconds ...int) {
	var text string
	for _, n := range seconds {
		text += fmt.Sprintf(`{"message_id":"1","payload":"%d","metadata":{"mqb.src.faithful":"1","mqb.src.copy.timestamp":"%d000"}}`+"\n", n, n)
	}

	name = filepath.Join(r.dir, name)
	check(r.t, os.MkdirAll(filepath.Dir(name), 0o700))
	check(r.t, os.WriteFile(name, []byte(text), 0o600))
}

func TestRestoreReadsEachLogInOrderAcrossRuns(t *testing.T) {
	r := newRestoreRig(t)
	r.write("2026/01/02/"+partOf("a-0", 0, 2), 1, 2, 3) // the clock of this node was ahead
	r.write("2026/01/01/" + partOf("a-0", 3, 9))        // a revoked promise
	r.write("2026/01/01/"+partOf("a-0", 3, 5), 4, 5, 6)
	r.write("2026/01/02/"+partOf("a-0", 6, 10), 7)
	r.write("2026/01/01/"+partOf("a-1", 0, 0), 100)
	r.onBatch = func(b *message.Batch) {
		if b.MetaLen(0) != 1 {
			t.Errorf("a record has %d pairs of metadata", b.MetaLen(0))
		}
	}

	var all []string
	for len(all) < 7 {
		payloads, err := r.readBatch()
		check(t, err)
		all = append(all, payloads...)
		r.endRun()
	}

	if got := strings.Join(all, " "); got != "1 2 3 4 5 6 7" {
		t.Fatalf("read %s", got)
	}

	r.expect("")
	r.write(partOf("a-0", 11, 11), 8)
	r.expect("8")

	r.endRun()
	r.partition, r.position = 1, message.Position{}
	r.expect("100")
}

func TestRestoreStopsAtMissingAndForeignParts(t *testing.T) {
	r := newRestoreRig(t)
	r.write(partOf("a-0", 5, 9), 1)
	r.write(partOf("a-0", 20, 29), 2)
	r.expectError(connectors.ClassGap, "lacks the positions 10 to 19")

	r.write(partOf("a-0", 10, 19))
	r.expect("2")

	r.write(partOf("a-0", 25, 39), 3)
	r.expectError(connectors.ClassPermanent, "not from one backup")
}

func TestRestoreNoticesAPartThatIsDeletedAfterTheListing(t *testing.T) {
	r := newRestoreRig(t)
	for n := range int64(3) {
		r.write(partOf("a-0", n, n), int(n))
	}

	must(r.readBatch())
	check(t, os.Remove(filepath.Join(r.dir, partOf("a-0", 1, 1))))
	r.expectError(connectors.ClassGap, "lacks the positions 1 to 1")
}

func TestRestoreByTimeIsARangeOfTheLog(t *testing.T) {
	r := newRestoreRig(t, "exit_on_empty: true")
	r.write(partOf("a-0", 0, 2), 1, 2, 3)
	r.write(partOf("a-0", 3, 7), 4, 10, 5, 20, 11)
	r.write(partOf("a-0", 8, 9), 12, 30)
	r.times = connectors.TimeRange{Since: time.Unix(10, 0), Until: time.Unix(20, 0)}
	r.expect("10 5")

	r.endRun()
	r.expect("")

	r.endRun()
	r.times.Until = time.Unix(30, 0)
	r.expect("20 11 12")
	if len(r.inner.downloads) > 0 {
		t.Error("a reader at its end keeps its turn")
	}
}

func TestThePatternOfATopicHasAllItsVersions(t *testing.T) {
	selected := must(parseSelection("s3://b/shop/**/part-shop.orders{-0,~v}*?region=x"))
	for log, want := range map[string]bool{"shop.orders-0000000001": true, "shop.orders~v2-0000000001": true, "shop.orders2-0000000001": false} {
		if selected.matches("shop/2026/"+partOf(log, 0, 1)) != want {
			t.Errorf("%s is not matched as it should be", log)
		}
	}
}

func TestRestoreRefusesOtherLines(t *testing.T) {
	r := newRestoreRig(t)
	check(t, os.WriteFile(filepath.Join(r.dir, "old.jsonl"), []byte(`{"message_id":"1","payload":"without its key, but long enough"}`+"\n"), 0o600))
	r.expect("")
	if len(r.rejected) != 1 || !strings.Contains(r.rejected[0].Err.Error(), "read it without faithful_copy") {
		t.Errorf("rejected %v", r.rejected)
	}
}

func TestFollowingRestoreWaitsForUploadsNamedByTime(t *testing.T) {
	const name = "01900000-0000-7000-8000-000000000000.jsonl"
	r := newRestoreRig(t)
	r.write(name, 1)
	r.expect("")

	then := time.Now().Add(-time.Hour)
	check(t, os.Chtimes(filepath.Join(r.dir, name), then, then))
	r.expect("1")
}

func TestListingOfALargeBackup(t *testing.T) {
	const logs, each = 500, 200
	r := newRestoreRig(t)
	folder := r.inner.selection.folder
	store := &fakeStore{count: logs * each, generate: func(i int) blob.Object {
		return blob.Object{Key: folder + partOf(fmt.Sprintf("t-%010d", i/each), int64(i%each), int64(i%each)), Size: 100, Modified: 1}
	}}
	r.inner.store.Open = func(context.Context) (objectStore, error) { return store, nil }

	// A part that only the second pass finds may follow one that this pass has missed.
	store.count--
	store.onList = func() {
		if store.lists > logs*each/blob.PageSize {
			store.count = logs * each
		}
	}

	before := time.Now().Add(-time.Second)
	for range logs {
		listed := must(r.inner.listBackup(t.Context(), before))
		if last := listed.logs[fmt.Sprintf("t-%010d", logs-1)]; len(listed.logs) != logs || len(last) != each-1 || store.lists != 2*logs*each/blob.PageSize {
			t.Fatalf("%d logs, the last with %d parts, after %d requests", len(listed.logs), len(last), store.lists)
		}
	}
}
