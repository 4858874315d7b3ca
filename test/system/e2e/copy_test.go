//go:build servers

package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// runCopy runs mqbctl copy with its state in dir.
func runCopy(t *testing.T, dir string, args ...string) string {
	t.Helper()
	args = append([]string{"copy", "--data-dir", filepath.Join(dir, "state")}, args...)
	out, err := fleet.Run(t.Context(), filepath.Join(fleettest.Build(t, ""), "mqbctl"), args...)
	if err != nil {
		var exit *fleet.ExitError
		if errors.As(err, &exit) {
			t.Fatalf("%v: %s", args, exit.Stderr)
		}

		t.Fatal(err)
	}

	return string(out)
}

// A drain ends when each partition reaches the end that it had at the start, not when nothing
// arrives for a moment. A limit and a resume copy exactly the expected records.
func TestCopyThroughKafkaIntoPostgresDrainsAllOfIt(t *testing.T) {
	t.Parallel()
	const rows = 20_000
	dir := t.TempDir()
	kafka, pg := harness.Kafka(t), harness.Postgres(t)
	topic := kafka.Topic(t, 4)
	db := pg.NewDatabase(t)
	harness.PostgresExec(t, db, `CREATE TABLE orders (id bigint, name text)`)
	var text strings.Builder
	text.WriteString("id,name\n")
	for i := range rows {
		fmt.Fprintf(&text, "%d,x%d\n", i, i)
	}

	in, uri := fleettest.Write(t, dir, "in.csv", text.String()), fmt.Sprintf("kafka://%s/%s", kafka.Addr, topic)

	runCopy(t, dir, in, uri)
	out := filepath.Join(dir, "out-${partition}.jsonl")
	written := func() (all []byte) {
		files, err := filepath.Glob(filepath.Join(dir, "out-*.jsonl"))
		fleettest.Must(t, err)
		for _, f := range files {
			b, err := os.ReadFile(f)
			fleettest.Must(t, err)
			all = append(all, b...)
		}

		return all
	}
	for _, args := range [][]string{{"--limit", "1"}, {"--limit", "7777"}, {"--drain"}, {"--drain"}} {
		runCopy(t, dir, append([]string{uri, out, "--resume"}, args...)...)
		want := map[string]int{"1": 1, "7777": 7778}[args[len(args)-1]]
		if n := bytes.Count(written(), []byte("\n")); want > 0 && n != want {
			t.Fatalf("%v: %d lines", args, n)
		}
	}

	var ids []int64
	for line := range bytes.Lines(written()) {
		ids = append(ids, gjson.GetBytes(line, "id").Int())
	}

	slices.Sort(ids)
	if len(ids) != rows || ids[0] != 0 || ids[rows-1] != rows-1 || len(slices.Compact(ids)) != rows {
		t.Errorf("%d lines", len(ids))
	}

	runCopy(t, dir, uri, db+"?table=orders&columns=auto", "--drain")
	if n := harness.PostgresValue[int](t, db, `SELECT count(DISTINCT id) FROM orders WHERE name = 'x' || id`); n != rows {
		t.Errorf("%d rows", n)
	}

	if n := harness.PostgresValue[int](t, db, `SELECT count(*) FROM orders`); n != rows {
		t.Errorf("%d rows", n)
	}
}

// Once, each copy left rows in the user's database forever.
func TestFinishedCopiesDoNotFillTheDatabaseWithPositions(t *testing.T) {
	t.Parallel()
	dir, db := t.TempDir(), harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, db, `CREATE TABLE orders (id bigint, note text)`)
	first, second := fleettest.CSV(t, dir, "first.csv", 1, 10), fleettest.CSV(t, dir, "second.csv", 1, 10)
	to := db + "?table=orders&columns=auto"
	count := func(table string, want int) {
		t.Helper()
		if n := harness.PostgresValue[int](t, db, `SELECT count(*) FROM `+table); n != want {
			t.Errorf("%d rows in %s, want %d", n, table, want)
		}
	}

	runCopy(t, dir, first, to, "--no-resume")
	count("orders", 10)
	count("mqb_checkpoints", 0)

	// A finished copy can be continued.
	runCopy(t, dir, first, to)
	count("mqb_checkpoints", 1)
	fleettest.Must(t, appendTo(first, "11,a\n12,b\n"))
	runCopy(t, dir, first, to, "--resume")
	count("orders", 22)
	count("mqb_checkpoints", 1)

	// A week later the next copy removes what it left, here and there.
	marks, err := filepath.Glob(filepath.Join(dir, "state", "copies", "*", "finished"))
	if err != nil || len(marks) != 1 {
		t.Fatalf("finished copies: %v %v", marks, err)
	}

	old := time.Now().Add(-8 * 24 * time.Hour)
	fleettest.Must(t, os.Chtimes(marks[0], old, old))
	runCopy(t, dir, second, to, "--no-resume")
	count("orders", 32)
	count("mqb_checkpoints", 0)
	if _, err := os.Stat(marks[0]); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the state of an old copy is still there: %v", err)
	}
}

func appendTo(path, text string) error {
	f, err := os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		return err
	}

	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}
