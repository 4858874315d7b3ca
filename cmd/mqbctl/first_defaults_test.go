package main

import (
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cluster/host"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/raft"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// firstReleaseRoute returns a route as ec8e20a stores it.
func firstReleaseRoute(spec string) []byte {
	return fmt.Appendf(nil, `{"uid":"u","series":"s","generation":1,"spec":%q}`, spec)
}

// firstReleaseState returns a --data-dir in which ec8e20a has stored the route r.
func firstReleaseState(t *testing.T, spec string) string {
	t.Helper()
	dir := t.TempDir()
	engine, err := raft.Open(raft.Options{Cluster: host.Local, Node: host.Local, DataDir: filepath.Join(dir, "raft"), Advertise: host.Local, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer engine.Close()

	(&node{c: engine}).putKey(t, lease.NewKeys(host.Local).Route("r"), firstReleaseRoute(spec))
	return dir
}

func runSpecIn(t *testing.T, dir, spec string) {
	t.Helper()
	if r := mqbctl(t, "", "run", writeFile(t, "r.yaml", spec), "--data-dir", dir, "--position", "keep"); r.code != 0 {
		t.Fatalf("%+v", r)
	}
}

func TestRunKeepsFirstDefaultsUntilTheKeyIsSet(t *testing.T) {
	rows := "id, v\n"
	in, out := writeFile(t, "in.csv", rows), filepath.Join(t.TempDir(), "out.jsonl")
	specWith := func(csv string) string {
		return fmt.Sprintf("input: {file: {path: %q, format: csv, csv: {%s}}}\noutput: {file: {path: %q, format: raw}}\n", in, csv, out)
	}

	dir := firstReleaseState(t, specWith(""))
	for i, csv := range []string{"", "", "skip_rows: 0", "trim_spaces: auto"} {
		rows += fmt.Sprintf("%d, x\n", i)
		if err := os.WriteFile(in, []byte(rows), 0o600); err != nil {
			t.Fatal(err)
		}

		runSpecIn(t, dir, specWith(csv))
	}

	got, err := os.ReadFile(out)
	if want := `{"id":"0"," v":" x"}{"id":"1"," v":" x"}{"id":"2"," v":" x"}{"id":"3","v":"x"}`; strings.ReplaceAll(string(got), "\n", "") != want {
		t.Errorf("got %s (%v), want %s", got, err, want)
	}
}

// runFirstRoute runs a route of ec8e20a that writes the records to an output, and drops bad ones.
func runFirstRoute(t *testing.T, output string, records ...string) {
	t.Helper()
	in := writeFile(t, "in.jsonl", strings.Join(records, "\n")+"\n")
	spec := fmt.Sprintf("input: {file: {path: %q, format: raw}}\noutput: {%s}\non_error: drop\n", in, output)
	runSpecIn(t, firstReleaseState(t, spec), spec)
}

func TestFirstDefaultsOfASQLiteOutput(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	harness.SQLiteExec(t, path, "CREATE TABLE t (day date, n integer)")
	runFirstRoute(t, fmt.Sprintf(`sqlx: {url: "sqlite://%s", table: t, columns: auto}`, path), `{"day":"03/04/2026"}`, `{"n":12345678901234567890}`)

	if got := harness.SQLiteValue[string](t, path, "SELECT group_concat(coalesce(day, n)) FROM t"); got != "03/04/2026" {
		t.Errorf("values %s", got)
	}
}

func TestFirstDefaultsNameObjectsByWriteTime(t *testing.T) {
	for keys, pattern := range map[string]string{"": "2*/*/*/[0-9]*", "name_by: auto": "2*/*/*/[0-9]*", "idempotency: true": "part-*", "name_by: source_position": "part-*"} {
		dir := t.TempDir()
		runFirstRoute(t, fmt.Sprintf(`object_store: {url: "file://%s", %s}`, dir, keys), "{}")

		if objects, err := fs.Glob(os.DirFS(dir), pattern); len(objects) != 1 {
			t.Errorf("with %q, %s matches %q (%v)", keys, pattern, objects, err)
		}
	}
}

func TestFirstDefaultsRefuseALoneRecordOn404(t *testing.T) {
	service := httptest.NewServer(http.NotFoundHandler())
	defer service.Close()

	dead := filepath.Join(t.TempDir(), "dead.jsonl")
	spec := fmt.Sprintf("input: {file: {path: %q, format: raw}}\noutput: {http: {url: %q}, middlewares: [dlq: {endpoint: {file: {path: %q}}}]}\ngive_up_after: 2s\n",
		writeFile(t, "in.jsonl", "{}\n"), service.URL, dead)
	runSpecIn(t, firstReleaseState(t, spec), spec)

	if letters, err := os.ReadFile(dead); strings.Count(string(letters), "\n") != 1 {
		t.Errorf("dead letters: %s, %v", letters, err)
	}
}

func TestDoctorListsFirstDefaults(t *testing.T) {
	const (
		in    = "input: {file: {path: /in}}\n"
		table = `sqlx: {url: "sqlite:///db", table: t, columns: auto, key: id`
	)

	for spec, want := range map[string]string{
		in + "output: {" + table + ", on_inexact: fail, on_delete: delete}}":                  "output.sqlx.on_truncate: ignore",
		in + `output: {object_store: {url: "s3://b/p", name_by: auto}}`:                       "output.object_store.name_by: write_time",
		in + `output: {clickhouse: {url: "http://127.0.0.1:1", table: t}}`:                    "output.clickhouse.on_inexact: the server's rounding; output.clickhouse.request_timeout_ms: no limit",
		in + `output: {grpc: {url: "http://127.0.0.1:1"}}`:                                    "output.grpc.request_timeout_ms: no limit",
		`input: {mysql_cdc: {url: "mysql://127.0.0.1:1/d"}}`:                                  "input.mysql_cdc.on_rewrite: warn",
		in + "output: {file: {path: /out}, middlewares: [dlq: {endpoint: {" + table + "}}}]}": "",
	} {
		n := newNode(t)
		n.putKey(t, n.keys.Route("r"), firstReleaseRoute(spec))
		for _, name := range []string{"r.yaml", "new.yaml"} {
			if r := n.runCtl(t, "", "apply", writeFile(t, name, spec+"\nbatch_size: 7\n")); r.code != 0 {
				t.Errorf("%s: %+v", spec, r)
			}
		}

		report := n.runCtl(t, "", "doctor").out
		_, listed, _ := strings.Cut(report, "defaults r: keeps defaults of release ec8e20a until you set their keys: ")
		if listed, _, _ = strings.Cut(listed, "\n"); listed != want || strings.Contains(report, "defaults new") {
			t.Errorf("want %q only for route r:\n%s", want, report)
		}
	}
}

func TestFirstDefaultsSurviveTheReadingOfSecrets(t *testing.T) {
	text := fmt.Sprintf("input: {static: x}\noutput: {http: {url: 'http://127.0.0.1:1', bearer_token: '${secret:file:%s}'}}", writeFile(t, "token", "abc"))
	spec, err := route.DecodeStored("r", text, builtin.Registry(), true)
	if err != nil || !spec.NeedsSecrets() {
		t.Fatalf("want a route with a secret: %v", err)
	}

	if spec, err = spec.WithSecrets(); err != nil || len(spec.KeptDefaults()) != 1 {
		t.Errorf("%+v, %v", spec, err)
	}
}
