//go:build servers

package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

const snapshotRows = 12_000

func TestTheRangesOfAPostgresSnapshotOutliveKillsAndEnd(t *testing.T) {
	t.Parallel()
	db := harness.Postgres(t).NewDatabase(t)
	url := harness.PostgresRole(t, db, harness.PostgresChangeReader)
	harness.PostgresExec(t, db, fmt.Sprintf(`CREATE TABLE orders (id uuid PRIMARY KEY, n int);
		INSERT INTO orders SELECT md5(n::text)::uuid, n FROM generate_series(1, %d) n; ANALYZE; CREATE PUBLICATION p FOR TABLE orders`, snapshotRows))

	checkSplitSnapshot(t, fmt.Sprintf("postgres_cdc: {url: %q, publication: p, consume: snapshot, partitions: 3}", url),
		strings.Replace(url, "postgres://", "postgres-cdc://", 1), "publication=p&")
}

//tier:soak
func TestTheRangesOfAMySQLSnapshotOutliveKillsAndEnd(t *testing.T) {
	t.Parallel()
	server := harness.MariaDB(t)
	db := server.NewDatabase(t)
	harness.MariaDBExec(t, server.Connect(t, db), fmt.Sprintf(`CREATE TABLE orders (id char(32) PRIMARY KEY, n int);
		INSERT INTO orders SELECT md5(seq), seq FROM seq_1_to_%d`, snapshotRows))

	url := server.UserURL(t, db, harness.MySQLChangeReader)
	_, address, _ := strings.Cut(url, "://")
	checkSplitSnapshot(t, fmt.Sprintf("mysql_cdc: {url: %q, consume: snapshot, partitions: 3}", url), "mysql-cdc://"+address, "")
}

// checkSplitSnapshot reads a snapshot into parts with mqbctl run, which is killed twice, and then with mqbctl copy.
func checkSplitSnapshot(t *testing.T, input, uri, keys string) {
	t.Helper()
	ctl, dir := filepath.Join(fleettest.Build(t, fleettest.Hooks), "mqbctl"), t.TempDir()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	spec := fleettest.Write(t, dir, "routes.yaml", fmt.Sprintf(`snapshot:
  input:
    %s
  output: {file: {path: %q, format: json, name_by: source_position}}
  required_delivery: exactly-once
  exit_on_empty: true
  shared_storage: true
  batch_size: 100
  roll: {records: 1000}
`, input, filepath.Join(dir, "parts")))
	run := []string{"run", spec, "--data-dir", filepath.Join(dir, "data")}
	for range 2 {
		env, fired := fleettest.Hooked(t, "part.published@3=kill")
		out, _ := runWith(ctx, env, ctl, run...)
		if _, err := os.Stat(fired); err != nil {
			t.Fatalf("the run was not killed:\n%s", out)
		}
	}

	if out, err := runWith(ctx, nil, ctl, run...); err != nil {
		t.Fatalf("run: %v\n%s", err, out)
	}

	expectDistinct(t, filepath.Join(dir, "parts", "part-*"), "payload.n", "message_id")

	separator := "?"
	if strings.Contains(uri, "?") {
		separator = "&"
	}

	copied := filepath.Join(dir, "copied")
	out, err := runWith(ctx, nil, ctl, "copy", uri+separator+keys+"consume=snapshot&partitions=3", "file://"+copied+"?format=json&name_by=source_position", "--drain")
	if err != nil {
		t.Fatalf("copy: %v\n%s", err, out)
	}

	expectDistinct(t, filepath.Join(copied, "part-*"), "payload.n", "message_id")
}

// expectDistinct expects a line for each row in the files, with its own value in each of the fields.
func expectDistinct(t *testing.T, pattern string, fields ...string) {
	t.Helper()
	files, err := filepath.Glob(pattern)
	fleettest.Must(t, err)

	var lines []string
	for _, file := range files {
		text, err := os.ReadFile(file)
		fleettest.Must(t, err)
		lines = slices.AppendSeq(lines, strings.Lines(string(text)))
	}

	for _, field := range fields {
		values := map[string]bool{}
		for _, line := range lines {
			values[gjson.Get(line, field).Raw] = true
		}

		if len(lines) != snapshotRows || len(values) != snapshotRows {
			t.Errorf("%s has %d lines with %d values of %s, want %d", pattern, len(lines), len(values), field, snapshotRows)
		}
	}
}
