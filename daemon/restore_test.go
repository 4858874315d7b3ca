//go:build servers

package daemon

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/lease"
)

// countRecords counts how often each line occurs in the parts below dir.
func countRecords(t *testing.T, dir string) map[string]int {
	t.Helper()
	parts, err := filepath.Glob(filepath.Join(dir, "part-*"))
	if err != nil {
		t.Fatal(err)
	}

	seen := map[string]int{}
	for _, p := range parts {
		text, err := os.ReadFile(p)
		if err != nil {
			t.Fatal(err)
		}

		name, _, _ := bytes.Cut([]byte(filepath.Base(p)), []byte("-0000000000-"))
		for lines := bufio.NewScanner(bytes.NewReader(text)); lines.Scan(); {
			seen[string(name)+lines.Text()]++
		}
	}

	return seen
}

// runAndRestore runs fileRoute, makes a backup early, runs through two more epochs, and kills
// the node. It then restores the backup and starts the new node. edit changes the route.
func runAndRestore(t *testing.T, dir string, edit func(text []byte) []byte) *process {
	t.Helper()
	routes := fileRoute(t, dir)
	text, err := os.ReadFile(routes)
	if err != nil {
		t.Fatal(err)
	}

	if err := os.WriteFile(routes, edit(text), 0o644); err != nil {
		t.Fatal(err)
	}

	args := []string{"--name", "n1", "--listen", "127.0.0.1:0", "--data-dir"}
	p := startNode(t, dir, nil, append(args, filepath.Join(dir, "before"), "--routes", routes)...)
	all := func(ctx context.Context) (api.Leases, error) { return p.Leases(ctx, "") }
	eventually(t, "running", all, allRunning)
	var backup bytes.Buffer
	if err := p.Backup(t.Context(), &backup); err != nil {
		t.Fatal(err)
	}

	file := filepath.Join(dir, "backup")
	if err := os.WriteFile(file, backup.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}

	for want := uint64(2); want <= 3; want++ {
		if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}

		p.wait()
		p = startNode(t, dir, nil, append(args, filepath.Join(dir, "before"))...)
		eventually(t, "running again", all, func(v api.Leases) bool {
			n := 0
			for _, l := range v.Leases {
				if l.Epoch >= want && l.Position != "" { // higher on a slow machine
					n++
				}
			}

			return n == 3
		})
	}

	awaitProgress(t, p) // the parts are now ahead of the backup
	_ = p.cmd.Process.Kill()
	p.wait()

	var out, errOut bytes.Buffer
	after := filepath.Join(dir, "after")
	if code := execute([]string{"restore", "--name", "n1", "--data-dir", after, file}, &out, &errOut); code != 0 {
		t.Fatalf("restore: code %d: %s", code, errOut.String())
	}

	if code := execute([]string{"restore", "--name", "n1", "--data-dir", after, file}, &out, &errOut); code != 5 {
		t.Errorf("restore over a member's state: code %d", code)
	}

	return startNode(t, dir, nil, append(args, after)...)
}

// awaitProgress waits until each partition has committed more records.
func awaitProgress(t *testing.T, p *process) api.Leases {
	t.Helper()
	all := func(ctx context.Context) (api.Leases, error) { return p.Leases(ctx, "") }
	before := eventually(t, "running", all, allRunning)

	return eventually(t, "further", all, func(v api.Leases) bool {
		return allRunning(v) && slices.EqualFunc(v.Leases, before.Leases, func(a, b api.Lease) bool { return a.Position != b.Position })
	})
}

// waitFinished lets the route read all records, and checks that the parts have each one once.
func waitFinished(t *testing.T, p *process, dir string) {
	t.Helper()
	releaseInput(t, p, dir)
	eventually(t, "at the end of the input", func(ctx context.Context) (api.Leases, error) { return p.Leases(ctx, "") }, func(v api.Leases) bool {
		n := 0
		for _, l := range v.Leases {
			if l.State == lease.StateDone && l.Position == "5000" {
				n++
			}
		}

		return n == 3
	})
	seen := countRecords(t, filepath.Join(dir, "out"))
	if len(seen) != 15000 {
		t.Errorf("%d different records of 15000", len(seen))
	}

	for line, n := range seen {
		if n != 1 {
			t.Fatalf("%s is there %d times", line, n)
		}
	}
}

// After a restore, the epoch counters are lower than the epochs in the checkpoint store.
// The store refuses the first runs, which raises the counters.
func TestACoordinatorRestoredFromAnOldBackupLosesNothingAndDoublesNothing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	p := runAndRestore(t, dir, func(text []byte) []byte {
		store := fmt.Appendf(nil, "    checkpoint_store: %q\n    roll:", "file://"+filepath.Join(dir, "positions"))
		return bytes.Replace(text, []byte("    roll:"), store, 1)
	})
	for _, l := range awaitProgress(t, p).Leases {
		if l.Epoch <= 3 {
			t.Errorf("%s continues with epoch %d, which was used before", l.Partition, l.Epoch)
		}
	}

	// The history shows the refused run.
	h, err := p.History(t.Context(), "csv", "f0.csv")
	if err != nil || len(h.Runs) < 3 || !strings.HasPrefix(h.Runs[1].End, "fence: the record holds epoch ") || h.Runs[2].End != lease.EndLost {
		t.Errorf("history %+v %v", h, err)
	}

	waitFinished(t, p, dir)
}

// If the backup contains the positions, they go back too. The existing parts then show that
// records were already written, so the route stops until an operator sets the position.
func TestPositionsThatWentBackBehindPartsStopUntilAPersonSetsThem(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	p := runAndRestore(t, dir, func(text []byte) []byte { return text })
	ask := func(ctx context.Context) (api.Leases, error) { return p.Leases(ctx, "") }
	v := eventually(t, "stopped", ask, func(v api.Leases) bool {
		n := 0
		for _, l := range v.Leases {
			if l.State == lease.StateQuarantined {
				n++
			}
		}

		return n == 3
	})
	advice := regexp.MustCompile("if the parts are right, run `mqbctl checkpoint set csv \\S+ (\\d+)`")
	for _, l := range v.Leases {
		m := advice.FindStringSubmatch(l.Reason)
		if m == nil {
			t.Fatalf("%s does not say where to continue: %s", l.Partition, l.Reason)
		}

		_, err := p.SetCheckpoint(t.Context(), "csv", api.SetRequest{Partition: l.Partition, Value: "1"})
		if e := api.AsError(err); e == nil || e.Code != api.CodeRefused {
			t.Errorf("%s set back into its parts: %v", l.Partition, err)
		}

		if _, err := p.SetCheckpoint(t.Context(), "csv", api.SetRequest{Partition: l.Partition, Value: m[1]}); err != nil {
			t.Fatal(err)
		}
	}

	waitFinished(t, p, dir)
}
