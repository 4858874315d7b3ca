//go:build servers && soak

// Package exports lets earlier releases judge what mqb loads from files that aren't logs.
package exports

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/exports"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

const runsPerHistory = 6

var (
	releases = []string{"62022a7", "d8d6d1f"}
	partName = regexp.MustCompile(`^part-file-(.+)-[0-9a-f]{16}-`)
	gapLine  = regexp.MustCompile(`r local/(\S+) stopped: .*gap in the source.*`)
)

func TestMain(m *testing.M) { harness.Main(m) }

// Hazard: mqb takes a file for one that it knows, and skips rows that a release has loaded.
// MQB_EXPORT_HISTORIES sets how many histories run, and MQB_EXPORT_SEED the first of them.
func TestMqbLoadsWhatTheReleasesLoad(t *testing.T) {
	first, _ := strconv.Atoi(os.Getenv("MQB_EXPORT_SEED"))
	count, err := strconv.Atoi(os.Getenv("MQB_EXPORT_HISTORIES"))
	if err != nil {
		count = 20
	}

	current, programs := fleettest.Build(t, ""), map[string]string{}
	for _, release := range releases {
		programs[release] = harness.BuildRelease(t, release)
	}

	rows, skipped := map[string]int{}, map[exports.Rule]int{}
	for seed := first; seed < first+count; seed++ {
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			for _, r := range playHistory(t, seed, current, programs) {
				if rows[r.name] += r.rows; strings.HasPrefix(r.name, "mqb") {
					r.judge.CountSkipped(skipped)
				}
			}
		})
	}

	t.Logf("rows: %v; files whose first rows were skipped by a rule: %v", rows, skipped)
	for name, loaded := range rows {
		if loaded == 0 && count > 1 {
			t.Errorf("%s has loaded nothing", name)
		}
	}
}

// playHistory runs all readers on one folder after each group of steps, and returns them.
func playHistory(t *testing.T, seed int, current string, programs map[string]string) []*reader {
	h := &history{T: t}
	h.note("MQB_EXPORT_SEED=%d", seed)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(strings.Join(h.notes, "\n"))
		}
	})

	h.folder = exports.NewFolder(t, t.TempDir(), seed, exports.Options{WholeLines: true, Note: h.note})
	readers := []*reader{h.newReader("mqb")}
	for _, release := range releases {
		readers = append(readers, h.newReader(release), h.newReader("mqb after "+release))
	}

	random := rand.New(rand.NewPCG(uint64(seed), 3))
	upgradeAt := 1 + random.IntN(runsPerHistory-1)
	for run := range runsPerHistory {
		for range 1 + random.IntN(5) {
			h.folder.Step()
		}

		readers[0].run(current)
		for i, release := range releases {
			old, upgraded := readers[1+2*i], readers[2+2*i]
			old.judge.IsOldRelease, upgraded.judge.IsOldRelease = true, run < upgradeAt
			if run == upgradeAt {
				fleettest.Must(h, os.Remove(filepath.Join(upgraded.dir, "routes.yaml")))
				fleettest.Must(h, os.CopyFS(upgraded.dir, os.DirFS(old.dir)))
			}

			// Two runs of a release may differ, so they share one until the upgrade.
			if run < upgradeAt {
				old.run(programs[release], upgraded)
			} else {
				old.run(programs[release])
				upgraded.run(current)
			}
		}

		h.folder.Settle()
		for i := range releases {
			old, upgraded := readers[1+2*i], readers[2+2*i]
			readers[0].compareWith(old)
			upgraded.compareWith(old)
		}

		if t.Failed() {
			break
		}
	}

	return readers
}

type history struct {
	*testing.T
	folder *exports.Folder
	notes  []string
}

func (h *history) note(format string, args ...any) {
	h.notes = append(h.notes, fmt.Sprintf(format, args...))
}

// reader is a route with its own state and output.
type reader struct {
	history   *history
	name, dir string
	judge     *exports.Judge
	parts     map[string]bool // that the judge has got
	rows      int
}

func (h *history) newReader(name string) *reader {
	r := &reader{history: h, name: name, dir: h.TempDir(), judge: h.folder.NewJudge(), parts: map[string]bool{}}
	fleettest.Write(h, r.dir, "routes.yaml", fmt.Sprintf(`
routes:
  r:
    input:
      file: {path: %q, format: %s}
    output:
      file: {path: out, name_by: source_position, format: raw}
`, h.folder.Path, h.folder.Format))

	return r
}

// run runs the route to its end, and gives the new rows to its judge and to those of its twins.
func (r *reader) run(programs string, twins ...*reader) {
	h := r.history
	ctx, cancel := context.WithTimeout(h.Context(), 3*time.Minute)
	defer cancel()

	cmd := exec.CommandContext(ctx, filepath.Join(programs, "mqbctl"), "run", "routes.yaml", "--data-dir", "state")
	cmd.Dir = r.dir
	out, err := cmd.CombinedOutput()

	// A gap or a missing file ends a run with an error.
	if exit, ok := errors.AsType[*exec.ExitError](err); err != nil && (!ok || !exit.Exited() || strings.Contains(string(out), "panic")) {
		h.Fatalf("%s: %v: %s", r.name, err, out)
	}

	h.note("%s runs (an old release: %v): %s", r.name, r.judge.IsOldRelease, strings.ReplaceAll(strings.TrimSpace(string(out)), "\n", " | "))
	for _, judged := range append(twins, r) {
		judged.noteRun(r.dir, string(out))
	}
}

func (r *reader) noteRun(dir, out string) {
	h := r.history
	for _, gap := range gapLine.FindAllStringSubmatch(out, -1) {
		r.judge.Gap(gap[1], gap[0])
	}

	paths, err := filepath.Glob(filepath.Join(dir, "out", "part-*"))
	fleettest.Must(h, err)

	for _, path := range paths {
		if r.parts[filepath.Base(path)] {
			continue
		}

		text, err := os.ReadFile(path)
		fleettest.Must(h, err)

		r.parts[filepath.Base(path)] = true
		file := partName.FindStringSubmatch(filepath.Base(path))[1]
		for line := range strings.Lines(string(text)) {
			r.judge.Load(file, strings.TrimSuffix(line, "\n"))
			r.rows++
		}
	}
}

func (r *reader) compareWith(release *reader) {
	for _, problem := range append(r.judge.Missing(release.judge), r.judge.Doubled(release.judge)...) {
		r.history.Errorf("%s beside %s: %s", r.name, release.name, problem)
	}
}
