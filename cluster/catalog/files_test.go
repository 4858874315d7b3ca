package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/mqbridge/mqb/lease"
)

// fileNode is a node with --routes.
type fileNode struct {
	*Catalog
	state FileState
	// host is the value of all its variables.
	host string
}

func (f *fixture) newFileNode() *fileNode { return &fileNode{Catalog: f.Catalog} }

// load applies a file, and checks the outcomes of its routes.
func (n *fileNode) load(t *testing.T, text string, want ...Outcome) {
	t.Helper()
	results, state, err := n.ApplyOnce(t.Context(), []byte(text), ApplyOptions{LookupEnv: func(string) (string, bool) { return n.host, true }}, n.state)
	n.state = state
	wantOutcomes(t, results, err, want...)
}

func wantOutcomes(t *testing.T, results []Result, err error, want ...Outcome) {
	t.Helper()
	if err != nil || !slices.EqualFunc(results, want, func(res Result, outcome Outcome) bool { return res.Outcome == outcome }) {
		t.Fatalf("got %+v, %v; want %v", results, err, want)
	}
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// sized returns a file whose routes r0, r1… have these batch sizes.
func sized(sizes ...int) string {
	text := "routes:\n"
	for i, size := range sizes {
		text += fmt.Sprintf("  r%d: {batch_size: %d, input: {%s}, output: {%s}}\n", i, size, plainA, plainB)
	}

	return text
}

// wantSizes checks the routes of the cluster against those of sized. 0 is a missing route.
func (f *fixture) wantSizes(t *testing.T, sizes ...int) {
	t.Helper()
	for i, want := range sizes {
		got := 0
		if _, def, err := f.getDefinition(t.Context(), fmt.Sprint("r", i)); !errors.Is(err, ErrNotFound) {
			noError(t, err)
			got = def.Spec.BatchSize
		}

		if got != want {
			t.Fatalf("route r%d has the batch size %d, want %d", i, got, want)
		}
	}
}

func withPassword(password string) string {
	return routeSpec(plainA, plainB, "description: postgres://app:"+password+"@db/shop")
}

// Hazard: a new node revives a deleted route, or undoes an edit.
func TestFileLeavesAloneWhatWasChangedByHand(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	first := f.newFileNode()
	first.load(t, sized(1, 1, 1), Created, Created, Created)
	f.applyFile(t, sized(7), ApplyOptions{})
	noError(t, f.Delete(t.Context(), "r1"))

	f.newFileNode().load(t, sized(1, 1, 1), Skipped, Skipped, Unchanged)
	first.load(t, "# a comment\n"+sized(1, 1, 2), Skipped, Skipped, Changed)
	f.wantSizes(t, 7, 0, 2)

	first.load(t, sized(3, 3, 2), Changed, Created, Unchanged)
	f.wantSizes(t, 3, 3, 2)
}

func TestOutdatedFileIsSkippedAndRevertedFileIsApplied(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	quick, slow := f.newFileNode(), f.newFileNode()
	quick.load(t, sized(1), Created)
	slow.load(t, sized(1), Unchanged)
	quick.load(t, sized(2), Changed)

	slow.load(t, sized(1), Skipped) // it restarts during the rollout
	f.newFileNode().load(t, sized(1), Skipped)
	f.wantSizes(t, 2)

	quick.load(t, sized(1), Changed)
	slow.load(t, sized(2), Skipped) // it gets the file that was already taken back
	slow.load(t, sized(1), Unchanged)
	f.wantSizes(t, 1)

	noError(t, f.Delete(t.Context(), "r0"))
	slow.load(t, sized(2), Skipped)
	f.wantSizes(t, 0)
}

func TestFileChangesAPasswordOnceAndRevivesNothingWithIt(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.newFileNode().load(t, withPassword("first-secret"), Created)
	f.newFileNode().load(t, withPassword("second-secret"), Changed)
	f.newFileNode().load(t, withPassword("first-secret"), Skipped)
	if spec := f.readRoute(t, "r").Spec; !strings.Contains(spec, "second-secret") {
		t.Errorf("the old password is back: %s", spec)
	}

	noError(t, f.Delete(t.Context(), "r"))
	f.newFileNode().load(t, withPassword("third-secret"), Skipped)

	kvs, _, err := f.c.List(t.Context(), f.keys.Prefix())
	noError(t, err)
	for _, kv := range kvs {
		if strings.Contains(string(kv.Value), "-secret") {
			t.Errorf("%s keeps a password of a deleted route: %s", kv.Key, kv.Value)
		}
	}
}

// Hazard: a variable such as the name of the pod makes the file of each new node look new.
func TestVariablesOfANewNodeUndoNothing(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	on := func(host string) *fileNode { return &fileNode{Catalog: f.Catalog, host: host} }
	file := func(size int) string {
		return strings.Replace(sized(size), "batch_size", `description: "on ${HOST}", batch_size`, 1)
	}

	on("a").load(t, file(1), Created)
	on("b").load(t, file(1), Changed) // it may be a new password for all nodes
	on("a").load(t, file(1), Skipped)
	on("c").load(t, file(2), Changed)
	on("d").load(t, file(1), Skipped) // a new node with the old file
	f.wantSizes(t, 2)

	f.applyFile(t, sized(7), ApplyOptions{})
	on("e").load(t, file(2), Skipped)
	f.wantSizes(t, 7)

	noError(t, f.Delete(t.Context(), "r0"))
	on("f").load(t, file(2), Skipped)
	on("g").load(t, file(3), Created)
}

func TestFileTakesOverAgainAfterTheSameChangeByHand(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.newFileNode().load(t, withPassword("first-secret"), Created)
	f.applyFile(t, withPassword("second-secret"), ApplyOptions{})
	f.newFileNode().load(t, withPassword("unseen-old-secret"), Skipped)
	f.newFileNode().load(t, withPassword("second-secret"), Unchanged)
	f.newFileNode().load(t, withPassword("third-secret"), Changed)
}

func TestRefusedNewRouteStaysDeletedAfterSomebodyHasAppliedIt(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	refusing := fileNode{Catalog: f.intercepted(func(ops []lease.Op) error {
		if ops[0].Key == f.keys.Route("r0") {
			return errors.New("too large")
		}

		return nil
	})}
	refusing.load(t, sized(1), Refused)
	f.applyFile(t, sized(1), ApplyOptions{})
	refusing.load(t, sized(1), Unchanged)

	noError(t, f.Delete(t.Context(), "r0"))
	f.newFileNode().load(t, sized(1), Skipped)
}

func TestDriftFollowsChangesByHand(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	results, _, err := f.ApplyOnce(t.Context(), []byte(sized(1, 1, 1)), ApplyOptions{}, nil)
	noError(t, err)
	f.applyFile(t, sized(7), ApplyOptions{})
	noError(t, f.Delete(t.Context(), "r1"))

	drift, err := f.Drift(t.Context(), results)
	if want := []string{"route r0: " + reasonChanged, "route r1: " + reasonDeleted}; err != nil || !slices.Equal(drift, want) {
		t.Errorf("got %q, %v; want %q", drift, err, want)
	}
}

func TestRefusedFileIsRetriedUntilSomebodyDecides(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	node := f.newFileNode()
	node.load(t, routeSpec(plainA, plainB), Created)
	node.load(t, routeSpec(plainB, plainB), Refused)
	f.newFileNode().load(t, routeSpec(plainB, plainB), Refused)

	noError(t, f.Delete(t.Context(), "r"))
	node.load(t, routeSpec(plainB, plainB), Skipped)
}

// The routes of an upgraded cluster, and those of mqbctl apply, have no records of files.
func TestFirstFileAdoptsExistingRoutes(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	for _, text := range []string{sized(1, 1, 1), sized(1, 2, 1)} {
		_, err := f.Apply(t.Context(), []byte(text), ApplyOptions{})
		noError(t, err)
	}

	f.newFileNode().load(t, sized(1, 1, 3), Unchanged, Skipped, Changed)
	noError(t, f.Delete(t.Context(), "r0"))
	f.newFileNode().load(t, sized(1, 1, 3), Skipped, Skipped, Unchanged)
	f.wantSizes(t, 0, 2, 3)
}

// interceptor calls a function before each transaction, which fails with its error.
type interceptor struct {
	lease.Coordinator
	before func(ops []lease.Op) error
}

func (c interceptor) Txn(ctx context.Context, compares []lease.Compare, ops []lease.Op) (lease.Result, error) {
	if err := c.before(ops); err != nil {
		return lease.Result{}, err
	}

	return c.Coordinator.Txn(ctx, compares, ops)
}

func (f *fixture) intercepted(before func(ops []lease.Op) error) *Catalog {
	config := f.cfg
	config.Coordinator = interceptor{f.c, before}
	return New(config)
}

// Hazard: a node is slow between its decision and its write.
func TestSlowNodeDoesNotReviveARoute(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	overtake := sync.OnceFunc(func() {
		_, _, err := f.ApplyOnce(t.Context(), []byte(sized(1)), ApplyOptions{}, nil)
		if err := errors.Join(err, f.Delete(t.Context(), "r0")); err != nil {
			t.Error(err)
		}
	})
	slow := fileNode{Catalog: f.intercepted(func([]lease.Op) error { overtake(); return nil })}

	slow.load(t, sized(1), Skipped)
	f.wantSizes(t, 0)
}

func TestNextNodeCompletesAFileAfterACrashAtAnyWrite(t *testing.T) {
	t.Parallel()
	for writes := range int64(6) {
		f := newFixture(t)
		f.newFileNode().load(t, sized(1, 1), Created, Created)
		var mu sync.Mutex
		left := writes
		_, _, _ = f.intercepted(func([]lease.Op) error {
			mu.Lock()
			defer mu.Unlock()
			if left--; left < 0 {
				return lease.ErrUnavailable
			}

			return nil
		}).ApplyOnce(t.Context(), []byte(sized(2, 2, 2)), ApplyOptions{}, nil)

		var nodes sync.WaitGroup
		for range 3 {
			nodes.Go(func() { _, _, _ = f.ApplyOnce(t.Context(), []byte(sized(2, 2, 2)), ApplyOptions{}, nil) })
		}

		nodes.Wait()
		f.wantSizes(t, 2, 2, 2)
		if generation := f.readRoute(t, "r0").Generation; generation != 2 {
			t.Errorf("generation %d after a crash at write %d", generation, writes)
		}
	}
}

func TestRecordsOfFilesAreBounded(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	node := f.newFileNode()
	node.load(t, sized(1), Created)
	for size := range maxFileContents + 5 {
		node.load(t, sized(size+2), Changed)
	}

	for i := range maxGoneRecords + 150 {
		putKey(t, f.c, f.keys.FileRecord(fmt.Sprint("gone", i)), "{}")
	}

	node.load(t, routeSpec(plainA, plainB), Created)
	records, _, err := f.c.List(t.Context(), f.keys.FileRecords())
	noError(t, err)
	record, err := lease.Decode[lease.FileRecord](records[len(records)-1].Value) // of r0
	if err != nil || len(records) != maxGoneRecords+2 || len(record.Contents) != maxFileContents {
		t.Errorf("%d records, %d contents, %v", len(records), len(record.Contents), err)
	}
}
