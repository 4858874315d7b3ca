//go:build servers

package e2e

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// Hazard: a file that serves as a queue behind http gives a record to two clients, or loses one
// that nobody has asked for, when the process dies.
func TestAQueueBehindHTTPGivesEachRecordToOneClient(t *testing.T) {
	t.Parallel()
	ctl := filepath.Join(fleettest.Build(t, ""), "mqbctl")
	address, dir := freeAddress(t), t.TempDir()
	file := fleettest.Write(t, dir, "broker.yaml", fmt.Sprintf(`routes:
  broker:
    input: {http: {url: %q}}
    output:
      switch:
        metadata_key: http_path
        cases:
          /push: {file: {path: queue.jsonl, format: raw}}
          /pull: {reader: {file: {path: queue.jsonl, format: raw, mode: consume, delete: true}}}
        default: {static: nothing here}
`, address))
	start := func() *harness.Process {
		run := harness.Start(t, harness.Spec{Path: ctl, Args: []string{"run", "--follow", "--data-dir", filepath.Join(dir, "data"), file}, Dir: dir})
		awaitAnswer(t, "http://"+address+"/other", "", `200 "nothing here"`)
		return run
	}
	run := start()
	if got := post("http://"+address+"/pull", ""); got != "202" {
		t.Errorf("an empty queue answers %s", got)
	}

	const records, kills, clients = 300, 3, 4
	for n := range records {
		if got := post("http://"+address+"/push", fmt.Sprintf(`{"id":"%d"}`, n)); got != "202" {
			t.Fatal(got)
		}
	}

	var mu sync.Mutex
	var pulled []string
	interrupted := 0
	// pull takes records until the queue is empty, the process dies or limit is reached.
	pull := func(limit int) {
		for range limit {
			response, err := http.Post("http://"+address+"/pull", "text/plain", nil)
			mu.Lock()
			if err != nil {
				interrupted++
				mu.Unlock()
				return
			}

			text, err := io.ReadAll(response.Body)
			_ = response.Body.Close()
			if err != nil || response.StatusCode != http.StatusOK {
				if response.StatusCode != http.StatusAccepted {
					interrupted++
				}

				mu.Unlock()
				return
			}

			pulled = append(pulled, string(text))
			mu.Unlock()
		}
	}
	for round := range kills + 1 {
		var pulling sync.WaitGroup
		for range clients {
			pulling.Go(func() { pull(records) })
		}

		if round < kills {
			harness.Eventually(t, 30*time.Second, func() error {
				mu.Lock()
				defer mu.Unlock()
				if want := (round + 1) * records / (kills + 2); len(pulled) < want {
					return fmt.Errorf("%d of %d records", len(pulled), want)
				}

				return nil
			})
			run.Kill()
		}

		pulling.Wait()
		if round < kills {
			run = start()
		}
	}

	slices.Sort(pulled)
	if twice := len(pulled) - len(slices.Compact(slices.Clone(pulled))); twice > 0 {
		t.Errorf("%d records were given to two clients", twice)
	}

	// A record that was on its way to a client when the process died is lost with the answer.
	// TestTheNextRunResumesAfterTheLastCommittedRecord pins which records the next run gives out.
	if lost := records - len(pulled); lost > interrupted {
		t.Errorf("%d records are lost, and %d clients were interrupted", lost, interrupted)
	}

	// What was pushed can be pulled at once.
	for n := range 20 {
		record := fmt.Sprintf(`{"id":"late %d"}`, n)
		if got := post("http://"+address+"/push", record); got != "202" {
			t.Fatal(got)
		}

		if got := post("http://"+address+"/pull", ""); got != "200 "+record {
			t.Fatalf("record %d: %s", n, got)
		}
	}

	t.Logf("%d of %d records, %d clients interrupted", len(pulled), records, interrupted)
}

// Hazard: a crash at the change from one input to the next skips the end of the first one, or reads
// it again (mq-bridge's sequence continued after a failed batch).
func TestKillInASequenceLosesAndDoublesNothing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	const rows = 1000
	endpoints := make([]string, 3)
	for i := range endpoints {
		var in strings.Builder
		for n := range rows {
			fmt.Fprintf(&in, "{\"id\":\"%d\"}\n", i*rows+n)
		}

		path := fleettest.Write(t, dir, fmt.Sprintf("in%d.jsonl", i), in.String())
		endpoints[i] = fmt.Sprintf("{file: {path: %q, format: raw}}", path)
	}

	for _, step := range []string{"after.position-committed", "append.synced"} {
		out := filepath.Join(dir, step+".jsonl")
		file := fleettest.Write(t, dir, step+".yaml", fmt.Sprintf(`routes:
  r:
    input:
      sequence: {endpoints: [%s]}
      middlewares: [{limiter: {messages_per_second: 4000}}]
    output: {file: {path: %q, format: raw}}
    batch_size: 50
    checkpoint_interval: 10ms
`, strings.Join(endpoints, ", "), out))
		runWithKills(t, step, []string{"run", "--data-dir", filepath.Join(dir, step), file}, nil)
		ids := jsonIDs(t, readFile(t, out))
		for i, id := range ids {
			if id != i {
				t.Fatalf("%s: record %d has id %d", step, i, id)
			}
		}

		if len(ids) != len(endpoints)*rows {
			t.Errorf("%s: %d records, want %d", step, len(ids), len(endpoints)*rows)
		}
	}
}
