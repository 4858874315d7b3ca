//go:build servers

package release

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// The numbers of records, and so the message ids, must continue from one file of a name to the next.
func successorScenarios() []scenario {
	withInput := func(keys string) string {
		return strings.Replace(routeText("", sqliteOutput), "$DIR/in.jsonl", keys, 1)
	}
	return []scenario{
		{
			name: "drop-folder", route: withInput("$DIR/in.jsonl, move_to: $DIR/done, complete_files: true"), sqlBefore: sqliteOrders,
			stores: []string{`"base":\d+,"seal":"`},
			begin:  func(s *site) { s.interruptSecondFile(func() {}) },
		},
		{
			// Only the stored shape of its name keeps the rotated file from being read again.
			name: "rotated-log", route: withInput(`"$DIR/in*.jsonl"`), sqlBefore: sqliteOrders, stores: []string{`"shapes":\{`},
			begin: func(s *site) {
				s.interruptSecondFile(func() { must(s.t, os.Rename(s.path("in.jsonl"), s.path("in-2026-01-31.jsonl"))) })
			},
		},
	}
}

// interruptSecondFile divides the first records between two files of one name, and is killed in the second.
func (s *site) interruptSecondFile(between func()) {
	const inFirstFile = 10
	must(s.t, os.Remove(s.path("in.jsonl")))
	s.addInput(1, inFirstFile)
	s.runCommand(0, nil)

	between()
	s.addInput(inFirstFile+1, firstRecords)
	s.runCommand(-1, killAt("tx.committed"))
}

// idleFiles is more than a node keeps awake.
const idleFiles = 140

// The release leaves files that sleep, and one that has retired. All get another record, and that one is a new file.
func sleepScenarios() []scenario {
	route := strings.NewReplacer("$DIR/in.jsonl", `"$DIR/*.jsonl"`, "exit_on_empty: true", "").Replace(routeText("", sqliteOutput))
	return []scenario{{
		name: "files-asleep", route: route, sqlBefore: sqliteOrders, begin: beginSleep, resume: resumeSleep,
		stores: []string{`"asleep":\{"stamp":"[0-9a-f]+:`, `"names":1,"last":\[`},
	}}
}

// idleName has only letters, since a number could make it a rotated file.
func idleName(file int) string { return fmt.Sprintf("shop%c%c.jsonl", 'a'+file/26, 'a'+file%26) }

func idleLine(file, line int) string {
	return fmt.Sprintf(`{"id":%d,"note":"idle"}`+"\n", 1000*line+file)
}

func beginSleep(s *site) {
	t, f := s.t, s.newFleet()
	for file := range idleFiles {
		fleettest.Write(t, s.dir, idleName(file), idleLine(file, 1))
	}

	must(t, f.Start(nodeName))
	fleettest.Apply(t, f, s.expand(s.route))
	s.awaitOrders(firstRecords + idleFiles)
	must(t, os.Remove(s.path(idleName(0))))
	harness.Eventually(t, deadline, func() error {
		out, err := f.Ctl(t.Context(), "leases", "-o", "json")
		if !bytes.Contains(out, []byte(`"asleep"`)) || !bytes.Contains(out, []byte(`"retired"`)) {
			return fmt.Errorf("no file sleeps, or none has retired (%w)", err)
		}

		return nil
	})
	f.Kill(nodeName)

	fleettest.Write(t, s.dir, idleName(0), idleLine(0, 2))
	for file := 1; file < idleFiles; file++ {
		fleettest.Write(t, s.dir, idleName(file), idleLine(file, 1)+idleLine(file, 2))
	}
}

func resumeSleep(s *site, _ fixture) {
	f := s.newFleet()
	must(s.t, f.Start(nodeName))
	s.awaitOrders(allRecords + 2*idleFiles)
	must(s.t, f.Until(s.t.Context(), deadline, "all files are done", func(leases fleet.Leases) bool { return leases.Count("done", "") == idleFiles+1 }))
	f.StopAll()
}

// awaitOrders waits until out.db has at least this many rows.
func (s *site) awaitOrders(want int) {
	harness.Eventually(s.t, deadline, func() error {
		if got := harness.SQLiteValue[int](s.t, s.path("out.db"), "SELECT count(*) FROM orders"); got < want {
			return fmt.Errorf("the table has %d of %d rows", got, want)
		}

		return nil
	})
}

// The release leaves an index of its parts, and a copy of its state that lacks the last part. A start
// from that copy must find the part. A start from the later state must continue the index.
func indexScenarios() []scenario {
	stores := []string{aPosition}
	return []scenario{
		{name: "index-directory", route: routeText("", partsOutput("out")), stores: stores, begin: beginIndex, resume: resumeIndex},
		{
			name: "index-bucket", route: routeText("", `object_store: {url: "$S3", name_by: source_position, format: json}`),
			stores: stores, begin: beginIndex, resume: resumeIndex,
		},
	}
}

func beginIndex(s *site) {
	s.ctl(-1, killAt("part.position-committed@2"), ownRun("route")...)
	must(s.t, os.CopyFS(s.path("earlier"), os.DirFS(s.path("route"))))
	s.ctl(0, nil, ownRun("route")...)
}

func resumeIndex(s *site, results fixture) {
	if got := runProgram(s.t, s.dir, nil, "mqbctl", "run", "route.yaml", "--data-dir", "earlier"); got.code == 0 || !strings.Contains(got.stderr, "went back") {
		s.t.Fatalf("the earlier state was not refused: %+v", got)
	}

	s.ctl(0, nil, ownRun("route")...)
	index := readTree(s.t, s.dir).below("out/_mqb-manifests/index/")
	if bucket, ok := s.servers["S3"]; ok {
		index = fromJSON[fixture](s.t, bucket.dump(s.t)).below("orders/_mqb-manifests/index/")
	}

	if results["index"] = []byte(sortedLines(slices.Collect(maps.Keys(index)))); len(index) == 0 {
		s.t.Fatal("the parts have no index")
	}
}
