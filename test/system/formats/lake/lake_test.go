//go:build servers

// Package lake runs mqbctl into folders of parts, and reads them with DuckDB and pyarrow.
package lake

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

type lake struct {
	*testing.T
	dir string
}

// newLake writes a route from in.jsonl into the directory out.
func newLake(t *testing.T, records, steps, output, routeKeys string) lake {
	l := lake{t, t.TempDir()}
	fleettest.Write(t, l.dir, "in.jsonl", records)
	l.setRoute(steps, output, routeKeys)
	return l
}

func (l lake) setRoute(steps, output, routeKeys string) {
	fleettest.Write(l, l.dir, "route.yaml", fmt.Sprintf(
		"{input: {file: {path: in.jsonl, format: raw}, steps: [%s]}, output: {file: {path: out, %s}}, %s}", steps, output, routeKeys))
}

func (l lake) run(hook string) (string, error) {
	cmd := exec.CommandContext(l.Context(), filepath.Join(fleettest.Build(l, fleettest.Hooks), "mqbctl"), "run", "route.yaml", "--data-dir", "state")
	cmd.Dir, cmd.Env = l.dir, append(os.Environ(), "MQB_HOOK="+hook)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (l lake) finish() {
	l.Helper()
	if out, err := l.run(""); err != nil {
		l.Fatalf("%v\n%s", err, out)
	}

	fleettest.NoSpools(l, filepath.Join(l.dir, "out"))
}

func (l lake) kill(points ...string) {
	l.Helper()
	for _, point := range points {
		if out, err := l.run(point + "=kill"); err == nil || !strings.Contains(err.Error(), "killed") {
			l.Fatalf("%s: %v\n%s", point, err, out)
		}
	}
}

func (l lake) expectPython(want string, args ...string) {
	l.Helper()
	cmd := exec.CommandContext(l.Context(), harness.FormatPeers(l), append([]string{"-c"}, args...)...)
	cmd.Dir = l.dir
	if out, err := cmd.CombinedOutput(); err != nil || strings.TrimSpace(string(out)) != want {
		l.Errorf("%s: %v\ngot  %swant %s", args[len(args)-1], err, out, want)
	}
}

func (l lake) expect(query, want string) {
	l.Helper()
	l.expectPython(want, "import duckdb, sys; duckdb.sql('SET enable_progress_bar = false'); print(*duckdb.sql(sys.argv[1]).fetchall()[0])", query)
}

const parquetParts = "read_parquet('out/**/*.parquet', union_by_name = true)"

func TestEachRecordIsInItsFolderOnceAfterKills(t *testing.T) {
	t.Parallel()
	var records strings.Builder
	for id := range 3000 {
		day := fmt.Sprintf("2026-12-%02d", 1+id/200+id/13%4)
		if id%100 == 99 {
			day = "soon"
		}

		fmt.Fprintf(&records, `{"id":%d,"seen":%q}`+"\n", id, day)
	}

	const random = `{transform: {expression: "{id: id, seen: seen == 'soon' ? seen : '2026-12-1' + string(rand(5))}"}}`
	for name, c := range map[string]struct{ steps, output, parts string }{
		"parquet":        {"", "format: parquet", parquetParts},
		"few open parts": {"", "format: parquet, max_open_parts: 2", parquetParts},
		"csv":            {"", "format: csv, compression: gzip", "'out/**/*.csv.gz'"},
		"random folders": {random, "format: raw", "read_ndjson('out/**/*.bin')"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLake(t, records.String(), c.steps, c.output+", folders: [day(seen)]", "on_error: drop, batch_size: 70, roll: {records: 200}")
			l.kill("part.set-grown", "part.intent-committed@2", "part.receipt-created@2", "part.set-grown@6", "part.published@2")
			l.finish()
			l.expect("SELECT count(*), count(DISTINCT id), count_if(seen::DATE = day) FROM "+c.parts, "2970 2970 2970")
		})
	}
}

func TestTheSchemaSurvivesAKill(t *testing.T) {
	t.Parallel()
	for _, point := range []string{"part.published", "part.intent-committed@2"} {
		l := newLake(t, `{"n":0.5,"rare":true}`+"\n"+`{"n":1}`+"\n"+`{"n":2,"new":"x"}`+"\n", "", "format: parquet, name_by: source_position", "roll: {records: 1}")
		l.kill(point)
		l.finish()
		l.expect("SELECT string_agg(name, ' ' ORDER BY file_name, name) FROM parquet_schema('out/*.parquet') WHERE type IS NOT NULL", "n rare n rare n new rare")
	}
}

func TestABadElementLeavesNoHalfOfItsRecord(t *testing.T) {
	t.Parallel()
	const records = `[{"id":1,"f":"a"}]` + "\n" + `[{"id":2,"f":"a"},{"id":3,"f":[]}]` + "\n"
	const output = "format: parquet, folders: [f]"
	l := newLake(t, records, "{split: {}}", output, "")
	if out, err := l.run(""); err == nil || !strings.Contains(out, "field f is an object or an array") {
		t.Fatalf("%v\n%s", err, out)
	}

	l.setRoute("{split: {}}", output, "on_error: drop")
	l.finish()
	l.expect("SELECT list(id ORDER BY id) FROM "+parquetParts, "[1, 2]")
}

func TestReadersGetTheValuesBackFromTheFolders(t *testing.T) {
	t.Parallel()
	var records strings.Builder
	for _, value := range []string{`"São Paulo"`, `"../up"`, `"a=b&c+d"`, `"100%41"`, `"NULL"`, `"*[x]?"`, `"Inc."`, `"a\nb"`, `"東京"`, "null"} {
		records.WriteString(`{"city":` + value + "}\n")
	}

	l := newLake(t, records.String(), "", "format: parquet, folders: [place=city]", "")
	l.finish()
	l.expect("SELECT count_if(city IS NOT DISTINCT FROM place) FROM "+parquetParts, "10")
	l.expectPython("10", "import pyarrow.dataset as d; print(sum(r['city'] == r['place'] for r in d.dataset('out', partitioning='hive').to_table().to_pylist()))")
}

// The link stands for a file system that ignores case, as on macOS.
func TestTwoNamesOfOneFolderLoseNoRecord(t *testing.T) {
	t.Parallel()
	l := newLake(t, `{"f":"de"}`+"\n"+`{"f":"DE"}`+"\n", "", "format: parquet, folders: [land=f]", "")
	folder := filepath.Join(l.dir, "out", "land=")
	if err := errors.Join(os.MkdirAll(folder+"de", 0o700), os.Symlink("land=de", folder+"DE")); err != nil && !errors.Is(err, os.ErrExist) {
		t.Fatal(err)
	}

	l.finish()
	l.expect("SELECT string_agg(f, ' ' ORDER BY f) FROM 'out/land=de/*.parquet'", "DE de")
}

func TestTheSchemaSurvivesASecondOutput(t *testing.T) {
	t.Parallel()
	const first, output = `{"n":0.5}` + "\n", "format: parquet, name_by: source_position"
	l := newLake(t, first, "", output, "")
	l.finish()

	fleettest.Write(t, l.dir, "in.jsonl", first+`{"n":1}`+"\n")
	fleettest.Write(t, l.dir, "route.yaml", "{input: {file: {path: in.jsonl, format: raw}}, output: {fanout: [{file: {path: new, "+output+"}}, {file: {path: out, "+output+"}}]}}")
	l.finish()
	l.expect("SELECT string_agg(type, ' ' ORDER BY file_name) FROM parquet_schema(['new/*.parquet', 'out/*.parquet'])", "INT64 DOUBLE DOUBLE")
}
