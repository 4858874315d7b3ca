package e2e

import (
	"bytes"
	"compress/gzip"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// crashRounds returns how often a run is killed at each step before one may finish. MQB_CRASH_ROUNDS raises it.
func crashRounds() int {
	rounds, _ := strconv.Atoi(os.Getenv("MQB_CRASH_ROUNDS"))
	return max(rounds, 5)
}

// minKills is how many kills a test needs. They come at the first pass, because slow commits are
// large: two runs with four of them may finish the input.
const minKills = 3

// runWithKills runs a route many times and kills it at step each time. The last run may finish. A
// random pass makes the kill come early or late. between is called after each kill. It returns the
// number of kills.
func runWithKills(t *testing.T, step string, run []string, between func(round int)) int {
	t.Helper()
	ctl := filepath.Join(fleettest.Build(t, fleettest.Hooks), "mqbctl")
	fires := 0
	for round := range crashRounds() {
		pass := 1 + rand.IntN(4)
		if round < minKills || step == "run.claimed" { // a run claims once
			pass = 1
		}

		env, fired := fleettest.Hooked(t, fmt.Sprintf("%s@%d=kill", step, pass))
		out, err := runWith(t.Context(), env, ctl, run...)
		if _, none := os.Stat(fired); none == nil {
			fires++
		} else if err != nil {
			t.Fatalf("round %d at %s: %v\n%s", round, step, err, out)
		} else {
			break // the input has ended
		}

		if between != nil {
			between(round)
		}
	}

	if fires < minKills {
		t.Errorf("the run was killed at %s %d times only", step, fires)
	}

	if _, err := fleet.Run(t.Context(), ctl, run...); err != nil {
		t.Fatal(err)
	}

	return fires
}

// slowRoute returns a route with crashRows rows that runs for about a second, so that it can be
// killed anywhere. It commits a position about every hundred rows.
func slowRoute(in, output string, keys ...string) string {
	return fmt.Sprintf(`routes:
  r:
    input:
      middlewares: [{limiter: {messages_per_second: 4000}}]
      file: {path: "%s", format: csv}
    output:
%s
    batch_size: 50
    checkpoint_interval: 10ms
    exit_on_empty: true
    %s`, in, output, strings.Join(keys, "\n    "))
}

const crashRows = 4000

// The run is killed between any two steps of an append, several times in a row. Still, every row is in
// the file once and in order, in every format.
//
//tier:soak jsonl.zst|normal.lz4
//tier:soak jsonl/run.claimed|commit.before-write
func TestKillBetweenAnyTwoStepsOfAnAppend(t *testing.T) {
	t.Parallel()
	formats := map[string]struct {
		keys     string
		readText func(t *testing.T, path string) []int
	}{
		"jsonl":      {"format: raw", func(t *testing.T, path string) []int { return jsonIDs(t, readFile(t, path)) }},
		"csv":        {"format: csv", csvIDs},
		"jsonl.gz":   {"format: raw, compression: gzip", func(t *testing.T, path string) []int { return jsonIDs(t, decompressFile(t, path)) }},
		"jsonl.zst":  {"format: raw, compression: zstd", func(t *testing.T, path string) []int { return jsonIDs(t, decompressFile(t, path)) }},
		"normal.lz4": {"format: normal, compression: lz4", func(t *testing.T, path string) []int { return jsonIDs(t, envelopePayloads(t, decompressFile(t, path))) }},
	}
	for ext, f := range formats {
		for _, step := range []string{"append.synced", "commit.before-write", "run.claimed", "after.position-committed"} {
			if ext != "jsonl" && step != "append.synced" {
				continue // the steps are the same, but a cut leaves something else
			}

			t.Run(ext+"/"+step, func(t *testing.T) {
				t.Parallel()
				dir := t.TempDir()
				out := filepath.Join(dir, "out."+ext)
				in := fleettest.CSV(t, dir, "in.csv", 0, crashRows)
				spec := fleettest.Write(t, dir, "spec.yaml", slowRoute(in, fmt.Sprintf("      file: {path: %q, %s}", out, f.keys)))
				kills := runWithKills(t, step, []string{"run", spec, "--data-dir", filepath.Join(dir, "state")}, nil)
				ids := f.readText(t, out)
				harness.ReportOutcome(t, "file ("+ext+")", fmt.Sprintf("process killed %d times at %s", kills, step), crashRows, len(ids), len(slices.Compact(slices.Sorted(slices.Values(ids)))))
				expectInOrder(t, ids)
			})
		}
	}
}

// The records that another program wrote before us stay in the file, whatever is cut off.
//
//tier:all
func TestAnAppendThatIsKilledKeepsWhatWasInTheFileBefore(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	const before = "{\"id\":\"before\"}\n"
	out := fleettest.Write(t, dir, "out.jsonl", before)
	in := fleettest.CSV(t, dir, "in.csv", 0, crashRows)
	spec := fleettest.Write(t, dir, "spec.yaml", slowRoute(in, fmt.Sprintf("      file: {path: %q, format: raw}", out)))
	runWithKills(t, "append.synced", []string{"run", spec, "--data-dir", filepath.Join(dir, "state")}, nil)
	text := readFile(t, out)
	if !bytes.HasPrefix(text, []byte(before)) {
		t.Fatalf("the file begins with %.40q", text)
	}

	expectInOrder(t, jsonIDs(t, text[len(before):]))
}

// expectInOrder fails unless ids are 0 to crashRows, each once.
func expectInOrder(t *testing.T, ids []int) {
	t.Helper()
	for i, id := range ids {
		if id != i {
			t.Fatalf("row %d is %d (of %d rows)", i, id, len(ids))
		}
	}

	if len(ids) != crashRows {
		t.Fatalf("%d rows, want %d", len(ids), crashRows)
	}
}

func jsonIDs(t *testing.T, text []byte) (ids []int) {
	t.Helper()
	for line := range bytes.Lines(text) {
		var row struct {
			ID string `json:"id"`
		}
		if err := json.Unmarshal(line, &row); err != nil || line[len(line)-1] != '\n' {
			t.Fatalf("line %d is %q: %v", len(ids)+1, line, err)
		}

		n, err := strconv.Atoi(row.ID)
		fleettest.Must(t, err)
		ids = append(ids, n)
	}

	return ids
}

// envelopePayloads returns the payloads of envelopes.
func envelopePayloads(t *testing.T, text []byte) (out []byte) {
	t.Helper()
	for line := range bytes.Lines(text) {
		var e struct{ Payload string }
		fleettest.Must(t, json.Unmarshal(line, &e))
		out = append(append(out, e.Payload...), '\n')
	}

	return out
}

func csvIDs(t *testing.T, path string) (ids []int) {
	t.Helper()
	rows, err := csv.NewReader(bytes.NewReader(readFile(t, path))).ReadAll()
	fleettest.Must(t, err)
	if len(rows) == 0 || !slices.Equal(rows[0], []string{"id", "note"}) {
		t.Fatalf("the header is %v", rows[0])
	}

	for _, row := range rows[1:] {
		n, err := strconv.Atoi(row[0])
		fleettest.Must(t, err)
		if want := fmt.Sprintf("row, %d", n); row[1] != want {
			t.Fatalf("row %d has the note %q", n, row[1])
		}

		ids = append(ids, n)
	}

	return ids
}

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	text, err := os.ReadFile(path)
	fleettest.Must(t, err)
	return text
}

// decompressFile reads a compressed file to its last byte.
func decompressFile(t *testing.T, path string) []byte {
	t.Helper()
	var r io.Reader = bytes.NewReader(readFile(t, path))
	var err error
	switch filepath.Ext(path) {
	case ".gz":
		r, err = gzip.NewReader(r)
	case ".zst":
		r, err = zstd.NewReader(r)
	case ".lz4":
		r = lz4.NewReader(r)
	}

	fleettest.Must(t, err)
	text, err := io.ReadAll(r)
	fleettest.Must(t, err)
	return text
}
