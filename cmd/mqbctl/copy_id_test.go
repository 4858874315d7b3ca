package main

import (
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/host"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/datadir"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/raft"
)

// The ids are those that the programs of commits ec8e20a and a7d185f print.
func TestCopyIDsNeverChange(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ to, released, preview string }{
		{"out.jsonl", "copy-24860423447f", "copy-24860423447f"},
		{"postgres://app:secret@db:5432/shop?table=t&key=id", "copy-27d12d505756", "copy-27d12d505756"},
		{"postgres://app:changed@db:5432/shop?table=t&key=id", "copy-27d12d505756", "copy-27d12d505756"},
		{"sqlx:?url=postgres%3A%2F%2Fapp%3Asecret%40db%2Fshop&table=t", "copy-496cd63407d6", "copy-a2211b99fb43"},
		{"sqlx:?url=postgres://db/shop%3Fsslmode%3Ddisable&table=t", "copy-80a320091fd1", "copy-0afbd25194bb"},
		{"sqlx:?url=host=db password=secret&table=t", "copy-e18d10d30a53", "copy-e18d10d30a53"},
		{"postgres://app@corp:secret@db/shop?table=t", "copy-0f845dcc1325", "copy-cfb36224d79b"},
		{"postgres://app:12,ab@db/shop?table=t", "copy-fdbbb653b956", "copy-12b499b21b69"},
		{"postgres://db:5432/shop?table=t&application_name=a@b&pass%77ord=x", "copy-13b51eabf20c", "copy-13b51eabf20c"},
		{"kafka://a:9092,b:9092/orders", "copy-624b0278e8a5", "copy-624b0278e8a5"},
		{"out.jsonl|dlq?endpoint.file.path=file%3A%2F%2Fbad", "copy-65e43979cc68", "copy-3e9da54ffbf7"},
	} {
		released, preview := datadir.ReleasedRules.CopyID("/", "in.csv", c.to, ""), datadir.PreviewRules.CopyID("/", "in.csv", c.to, "")
		if released != c.released || preview != c.preview {
			t.Errorf("%s: got %s and %s, want %s and %s", c.to, released, preview, c.released, c.preview)
		}
	}
}

// Not parallel: it replaces the rules for the first copy.
func TestResumeFindsACopyThatAnEarlyBuildNamed(t *testing.T) {
	dir := t.TempDir()
	in := csvFile(t, dir, 10)
	to := "sqlx:?url=" + url.QueryEscape("sqlite://"+filepath.Join(dir, "shop.db?mode=rwc")) + "&table=t&columns=auto&auto_create_table=true"

	released := datadir.ReleasedRules
	datadir.ReleasedRules = datadir.PreviewRules
	_, r := copyFiles(t, dir, in, to, "--limit", "4", "--resume")
	datadir.ReleasedRules = released
	if r.code != 0 {
		t.Fatalf("%+v", r)
	}

	if r := mqbctl(t, "", "checkpoint", "show", in, to, "--data-dir", filepath.Join(dir, "state")); r.code != 0 {
		t.Errorf("%+v", r)
	}

	if s, r := copyFiles(t, dir, in, to, "--resume"); r.code != 0 || s.Records != 6 {
		t.Errorf("wrote %d records, want the other 6: %+v", s.Records, r)
	}
}

// storeNewerRoute makes the route of a copy one of a newer format.
func storeNewerRoute(t *testing.T, stateDir string) {
	t.Helper()
	engine, err := raft.Open(raft.Options{
		Cluster: host.Local, Node: host.Local, DataDir: filepath.Join(stateDir, "raft"), Advertise: host.Local, Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer engine.Close()

	key := lease.NewKeys(host.Local).Route(filepath.Base(stateDir))
	if _, err := engine.Txn(t.Context(), nil, []lease.Op{lease.Put(key, []byte(`{"format":9}`))}); err != nil {
		t.Fatal(err)
	}
}

func TestCopyOfANewerReleaseIsRefusedAndKept(t *testing.T) {
	t.Parallel()
	for what, makeNewer := range map[string]func(t *testing.T, stateDir string) string{
		"the state of this copy": func(t *testing.T, stateDir string) string {
			storeNewerRoute(t, stateDir)
			return stateDir
		},
		"the id of the copy": func(t *testing.T, stateDir string) string {
			renamed := filepath.Join(filepath.Dir(stateDir), "copy-v2-0123456789ab")
			if err := os.Rename(stateDir, renamed); err != nil {
				t.Fatal(err)
			}

			return renamed
		},
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			from, to := csvFile(t, dir, 10), filepath.Join(dir, "out.jsonl")
			if _, r := copyFiles(t, dir, from, to, "--limit", "4", "--resume"); r.code != 0 {
				t.Fatalf("%+v", r)
			}

			root := filepath.Join(dir, "state")
			_, stateDir := datadir.FindCopy(root, from, to, "")
			stateDir = makeNewer(t, stateDir)
			if err := datadir.StartExpiry(stateDir, true); err != nil {
				t.Fatal(err)
			}

			for _, flag := range []string{"--resume", "--no-resume", "--append"} {
				_, r := copyFiles(t, dir, from, to, flag)
				if r.code != 5 || !strings.Contains(r.err, what) || !strings.Contains(r.err, "has format version") {
					t.Errorf("%s: %+v", flag, r)
				}
			}

			datadir.ForgetOldCopies(t.Context(), root, time.Now().Add(2*datadir.KeepFinished))
			if !datadir.HasState(stateDir) || !datadir.IsFinished(stateDir) || strings.Count(string(wholeFile(t, to)), "\n") != 4 {
				t.Error("the state or the output was changed")
			}
		})
	}
}

func TestRunWarnsOfAMappingThatMayBeMeantAsAConstant(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	routes := writeFile(t, "r.yaml", fmt.Sprintf(`
input:
  file: {path: %s, format: csv}
  middlewares: [{transform: {mapping: {id: id, source: webshop, api_key: hunter2, a: $.optional, b: {path: optional}, shop: {default: web}}}}]
output: {file: {path: %s/out.jsonl, format: raw}}
`, csvFile(t, dir, 10), dir))

	r := mqbctl(t, "", "run", routes, "--data-dir", filepath.Join(dir, "state"))
	if r.code != 0 || !strings.Contains(r.err, "mapping.source is left out: the first record has no field webshop (for a constant, write {default: webshop}") {
		t.Errorf("%+v", r)
	}

	if strings.Count(r.err, "is left out") != 2 || strings.Contains(r.err, "hunter2") {
		t.Errorf("want one warning each for source and api_key, without the secret:\n%s", r.err)
	}
}
