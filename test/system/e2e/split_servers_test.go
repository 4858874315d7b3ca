//go:build servers

package e2e

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/test/checker"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

const (
	splitItems = 3000
	splitSteps = `{split: {field: boxes, flatten: true}}, {split: {field: items, flatten: true}}, {cast: {n: int}}`
	// splitBadItem is the second item of the third order, which begins with splitBadItem-1.
	splitBadItem = 22
)

// newSplitRig writes the orders. Each has ten items in boxes of 3, 0 and 7. badValue is the n of splitBadItem.
func newSplitRig(t *testing.T, badValue string) splitRig {
	r := splitRig{t, t.TempDir(), harness.Postgres(t).NewDatabase(t)}
	harness.PostgresExec(t, r.db, `CREATE TABLE items (ref int, id int, n int CONSTRAINT positive CHECK (n > 0))`)

	var orders strings.Builder
	for first := 1; first <= splitItems; first += 10 {
		var items []string
		for id := first; id < first+10; id++ {
			items = append(items, fmt.Sprintf(`{"id":"%d","n":1}`, id))
		}

		fmt.Fprintf(&orders, `{"ref":%d,"boxes":[{"items":[%s]},{"items":[]},{"items":[%s]}]}`+"\n", first, strings.Join(items[:3], ","), strings.Join(items[3:], ","))
	}

	item := fmt.Sprintf(`"id":"%d","n":`, splitBadItem)
	fleettest.Write(t, r.dir, "in.jsonl", strings.Replace(orders.String(), item+"1", item+badValue, 1))

	return r
}

var splitOutputs = map[string]string{
	"table": `sqlx: {url: "DATABASE", table: items, columns: auto}`,
	"parts": `file: {path: DIR/parts, format: raw, name_by: source_position}`,
	"file":  `file: {path: DIR/file/out.jsonl, format: raw}`,
}

func splitFanout(outputs ...string) string {
	return "fanout: [{" + strings.Join(lists.Map(outputs, func(name string) string { return splitOutputs[name] }), "}, {") + "}]"
}

// check expects the items 1 to n in an output, except for the missing ones.
func (r splitRig) check(output string, n int, missing ...int) {
	r.t.Helper()
	var ids []int
	if output == "table" {
		ids = harness.PostgresValue[[]int](r.t, r.db, "SELECT array_agg(id) FROM items")
	}

	files, _ := filepath.Glob(filepath.Join(r.dir, output, "[op]*"))
	for _, file := range files {
		ids = append(ids, jsonIDs(r.t, readFile(r.t, file))...)
	}

	if report, err := checker.IDs(append(ids, missing...), n); err != nil || !report.OK() {
		r.t.Errorf("%s: %s, %v", output, report, err)
	}
}

//tier:soak part.*|append.synced|Parquet_in_folders|fanout_with_a_dead_letter
func TestSplitWritesEachElementOnceThroughKills(t *testing.T) {
	t.Parallel()
	for step, output := range map[string]string{"tx.committed": "table", "part.intent-committed": "parts", "part.published": "parts", "append.synced": "file"} {
		t.Run(step, func(t *testing.T) {
			t.Parallel()
			r := newSplitRig(t, "1")
			runWithKills(t, step, r.command(r.route(splitSteps, splitOutputs[output])), nil)
			r.check(output, splitItems)
		})
	}

	t.Run("Parquet in folders", func(t *testing.T) {
		t.Parallel()
		r := newSplitRig(t, "1.5") // which its column refuses, in the middle of a record
		routes := r.route(strings.Replace(splitSteps, "{cast: {n: int}}", `{set: {half: {expression: "number(id) % 2"}}}`, 1),
			`file: {path: DIR/lake, format: parquet, name_by: source_position, folders: [half], schema: {ref: bigint, id: text, n: bigint, half: bigint}}`)
		runWithKills(t, "part.intent-committed", r.command(routes+"    on_error: drop\n"), nil)

		runShell(t, r.dir, `mqbctl copy 'lake/half=*/*.parquet' 'file/out-${partition}.jsonl'`)
		r.check("file", splitItems, splitBadItem)
	})

	t.Run("fanout with a dead letter", func(t *testing.T) {
		t.Parallel()
		r := newSplitRig(t, `"x"`)
		routes := r.route(splitSteps, splitFanout("table", "parts", "file")+", steps: [{dlq: {endpoint: {file: {path: DIR/letters.jsonl, format: raw}}}}]")
		runWithKills(t, "part.published", r.command(strings.Replace(routes, "exactly-once", "at-least-once", 1)), nil)
		for output := range splitOutputs {
			r.check(output, splitItems, splitBadItem)
		}

		if ids := slices.Compact(jsonIDs(t, readFile(t, filepath.Join(r.dir, "letters.jsonl")))); !slices.Equal(ids, []int{splitBadItem}) {
			t.Errorf("the dead letters are %v", ids)
		}
	})
}

// An appended file is missing here, because no other node can take it over.
//
//tier:soak
func TestSplitWritesEachElementOnceThroughAFreeze(t *testing.T) {
	t.Parallel()
	r, f := newSplitRig(t, "1"), fleettest.New(t, fleettest.Hooks)
	zombie, _ := freezeFirstOwner(t, f, r.route(splitSteps, splitFanout("table", "parts"))+"    shared_storage: true\n", "part.intent-committed@8")
	f.Thaw(zombie)
	fleettest.Must(t, f.Until(t.Context(), time.Minute, "r is done", func(l fleet.Leases) bool { return l.Count("done", "") == 1 }))
	fleettest.AwaitLog(t, f, zombie, " by=", time.Minute) // it has noticed that the partition is lost

	r.check("table", splitItems)
	r.check("parts", splitItems)
}

func TestABadElementStopsTheRouteBeforeItsWholeRecord(t *testing.T) {
	t.Parallel()
	for output, badValue := range map[string]string{"table": "0", "parts": `"x"`, "file": `"x"`} {
		r := newSplitRig(t, badValue)
		routes := r.route(splitSteps, splitOutputs[output])
		if out, err := r.run(routes); err == nil || !strings.Contains(out, ":3: ") {
			t.Fatalf("%s: %v: %s", output, err, out)
		}

		r.check(output, splitBadItem-2)
		if out, err := r.run(routes + "    on_error: drop\n"); !strings.Contains(out, "1 dropped") {
			t.Errorf("%s: %v: %s", output, err, out)
		}

		r.check(output, splitItems, splitBadItem)
	}
}

func TestAnInboxKnowsTheElementsOfARedeliveredMessage(t *testing.T) {
	t.Parallel()
	r := newSplitRig(t, "0")
	queue := fmt.Sprintf(`redis_streams: {url: %q, stream: split-%d`, harness.Redis(t).URL(), time.Now().UnixNano())
	fill := newSplitRig(t, "0")
	if out, err := fill.run(strings.Replace(fill.route("{drop: none}", queue+"}"), "exactly-once", "at-most-once", 1)); err != nil {
		t.Fatal(out)
	}

	routes := strings.Replace(r.route(`{id: "${payload:ref}"}, `+splitSteps, splitOutputs["table"]),
		"file: {path: "+r.dir+"/in.jsonl, format: raw}", queue+", read_from_start: true}", 1)
	runWithKills(t, "tx.committed", r.command(routes+"    on_error: drop\n"), nil)
	r.check("table", splitItems, splitBadItem)
}
