package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// dividedRoute is a route over a folder of files with ten records each. DIR in its text is their parent.
type dividedRoute struct {
	t   *testing.T
	dir string
}

func newDividedRoute(t *testing.T, files int) dividedRoute {
	t.Helper()
	r := dividedRoute{t, t.TempDir()}
	if err := os.Mkdir(filepath.Join(r.dir, "in"), 0o755); err != nil {
		t.Fatal(err)
	}

	for i := range files {
		if err := os.WriteFile(filepath.Join(r.dir, "in", fmt.Sprint(i, ".jsonl")), []byte(strings.Repeat("{}\n", 10)), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	return r
}

func (r dividedRoute) run(text string, args ...string) result {
	r.t.Helper()
	file := writeFile(r.t, "r.yaml", strings.ReplaceAll(text, "DIR", r.dir))
	return mqbctl(r.t, "", append([]string{"run", file, "--data-dir", filepath.Join(r.dir, "state")}, args...)...)
}

func (r dividedRoute) wantRead(records int, text string, args ...string) result {
	r.t.Helper()
	got := r.run(text, args...)
	if got.code != 0 || !strings.Contains("\n"+got.out+got.err, fmt.Sprintf("\n%d records, ", records)) {
		r.t.Fatalf("want %d records, got %+v", records, got)
	}

	return got
}

func (r dividedRoute) wantRefused(reason, text string) {
	r.t.Helper()
	for _, args := range [][]string{nil, {"--position", "keep"}} {
		got := r.run(text, args...)
		if got.code == 0 || !strings.Contains(got.err, reason) || !strings.Contains(got.err, "r.yaml --position earliest") || !strings.Contains(got.err, "twice") {
			r.t.Fatalf("%v: want a refusal with its cost, got %+v", args, got)
		}
	}
}

const (
	toNull       = "output: {\"null\": {}}\n"
	toSingleFile = "output: {file: {path: DIR/out.jsonl, format: raw}}\n"
	fromPattern  = "exit_on_empty: true\ninput: {file: {path: \"DIR/in/*.jsonl\", format: raw}}\n"
)

func fromBucket(keys string) string {
	return "input: {object_store: {url: \"file://DIR/in/\", format: raw, " + keys + "}}\n"
}

func TestABucketKeepsNoPositionInOtherPartitions(t *testing.T) {
	r := newDividedRoute(t, 4)
	r.wantRead(40, fromBucket("partitions: 1")+toNull)
	r.wantRefused("had 1 partition, and now has 3 partitions", fromBucket("partitions: 3")+toNull)
	r.wantRead(0, fromBucket("polling_interval_ms: 700")+toNull, "--position", "keep")
	r.wantRead(40, fromBucket("partitions: 3")+toNull, "--position", "earliest")
	r.wantRefused("had 3 partitions, and now has 2 partitions", fromBucket("partitions: 2")+toNull)
}

func TestFilesKeepNoPositionIfTheOutputDividesThemAnew(t *testing.T) {
	r := newDividedRoute(t, 2)
	r.wantRead(20, fromPattern+toSingleFile)
	r.wantRefused("had one partition for all files, and now has a partition for each file", fromPattern+toNull)

	r = newDividedRoute(t, 2)
	r.wantRead(20, fromPattern+toNull)
	r.wantRefused("had a partition for each file, and now has one partition for all files", fromPattern+toSingleFile)
}

func TestTheOnlyFileOfAPatternKeepsItsPositionWithAnyOutput(t *testing.T) {
	r := newDividedRoute(t, 1)
	r.wantRead(10, fromPattern+toSingleFile)
	r.wantRead(0, fromPattern+toNull, "--position", "keep")
}

func TestANewRouteWarnsThatItCannotSkipThePartsOfOtherPartitions(t *testing.T) {
	const toParts, warning = "existing_parts: skip\noutput: {file: {path: DIR/out, format: raw, name_by: source_position}}\n", "no record is skipped"
	r := newDividedRoute(t, 4)
	for _, c := range []struct {
		partitions, records int
		warns               bool
	}{{2, 40, false}, {2, 0, false}, {3, 40, true}} {
		if err := os.RemoveAll(filepath.Join(r.dir, "state")); err != nil {
			t.Fatal(err)
		}

		if got := r.wantRead(c.records, fromBucket(fmt.Sprint("partitions: ", c.partitions))+toParts); strings.Contains(got.err, warning) != c.warns {
			t.Errorf("%+v: %s", c, got.err)
		}
	}
}
