//go:build servers

package status

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
)

// fileHistory plays one history of a drop folder and of logs, which two nodes share.
type fileHistory struct {
	*world
	random     *rand.Rand
	mount, out string
	lines      int
	rotations  int
	steps      []string

	pods       *folder // more quiet logs than stay awake
	podsOut    string
	podsShared bool        // otherwise each node reads them
	lastLines  map[int]int // the pod of each line that was written right before its file left
	// Only a node that is up can keep a file, so these two are some seconds apart. TestLinesThatALogSkipsInSilence pins the loss.
	endedAt, lostNodeAt time.Time
}

// Hazard: a partition sleeps or retires at the moment at which its file changes, its name returns or its
// owner is lost. Each line must arrive once. Only the last lines of a deleted log on shared storage may be a gap instead,
// as TestLastLinesOnSharedStorageArriveOrAreAGap pins.
// MQB_FILE_SEEDS sets the number of histories.
func TestFilesArriveOnceWhileTheySleepAndRetire(t *testing.T) {
	t.Parallel()
	seeds, err := strconv.Atoi(cmp.Or(os.Getenv("MQB_FILE_SEEDS"), "10"))
	if err != nil {
		t.Fatal(err)
	}

	for seed := range seeds {
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			inWorld(t, 0, func(w *world) {
				h := &fileHistory{world: w, random: rand.New(rand.NewPCG(uint64(seed), 1)), mount: filepath.Join(w.t.TempDir(), "mount"), out: w.t.TempDir()}
				h.pods, h.podsOut, h.podsShared = &folder{world: w, dir: w.t.TempDir()}, w.t.TempDir(), seed%2 == 0
				h.play(seed%3 == 0) // pods make a history twenty times as slow
			})
		})
	}
}

func (h *fileHistory) play(hasPods bool) {
	h.makeFolders()
	h.start("a", "b")
	for name, keys := range map[string]string{"drop": ", delete: true", "logs": ""} {
		h.applyRoute(name, fmt.Sprintf(`shared_storage: true, input: {file: {path: "%s/%s/*.log", format: raw%s}},
			output: {file: {path: "%s/%[2]s", format: raw, name_by: source_position}}`, h.mount, name, keys, h.out))
	}

	steps := []func() string{h.deliver, h.deliver, h.deliver, h.appendToLog, h.appendToLog, h.rotate, h.unmount, h.killNode, h.cutOffNode}
	if hasPods {
		h.startPods()
		steps = append(steps, h.endPods, h.endPods)
	}

	for range 30 {
		h.steps = append(h.steps, time.Since(h.began).String()+" "+steps[h.random.IntN(len(steps))]())
		h.pass(h.pause())
	}

	h.pass(3 * time.Minute) // a gap is tried again after a minute
	h.judge()
	h.judgePods()
}

func (h *fileHistory) startPods() {
	count := awake + 40
	if h.podsShared {
		count += awake
	}

	h.pods.addLines(0, count)
	h.lastLines, h.lostNodeAt = map[int]int{}, time.Now()
	h.applyRoute("pods", fmt.Sprintf(`shared_storage: %v, input: {file: {path: "%s/*.txt", format: raw}},
		output: {file: {path: "%s", format: raw, name_by: source_position}}`, h.podsShared, h.pods.dir, h.podsOut))
}

// endPods gives some logs a last line, and at once deletes, replaces or moves them.
func (h *fileHistory) endPods() string {
	h.pass(time.Until(h.lostNodeAt.Add(30 * time.Second)))

	var ended []string
	for _, pod := range h.random.Perm(awake + 40)[:8] {
		if _, err := os.Stat(h.pods.path(pod)); err != nil || slices.Contains(slices.Collect(maps.Values(h.lastLines)), pod) {
			continue
		}

		first, how := h.pods.written+1, h.choose("delete", "replace", "move")
		h.pods.addLines(pod, pod+1)
		if how == "move" {
			h.must(os.Rename(h.pods.path(pod), filepath.Join(h.t.TempDir(), "old")))
		} else {
			h.must(os.Remove(h.pods.path(pod)))
		}

		if how == "replace" {
			h.pods.addLines(pod, pod+1)
		}

		h.lastLines[first], h.lastLines[h.pods.written] = pod, pod
		ended = append(ended, fmt.Sprint(how, " pod ", pod, " after ", first))
	}

	h.endedAt = time.Now()
	return strings.Join(ended, ", ")
}

// loseNode waits until the nodes have had the time to wake the pods that have ended. Call its result when the node is back.
func (h *fileHistory) loseNode() func() {
	h.pass(time.Until(h.endedAt.Add(15 * time.Second)))
	return func() { h.lostNodeAt = time.Now() }
}

func (h *fileHistory) judgePods() {
	parts, err := filepath.Glob(filepath.Join(h.podsOut, "part-*"))
	h.must(err)

	got := map[int]int{}
	for _, part := range parts {
		for _, line := range h.readNumbers(part) {
			got[line]++
		}
	}

	want, gaps := 2, []api.Lease{}
	if h.podsShared {
		want, gaps = 1, slices.DeleteFunc(h.gaps("a"), func(row api.Lease) bool { return row.Route != "pods" })
	}

	for line := 1; line <= h.pods.written; line++ {
		pod, isLast := h.lastLines[line]
		isGap := isLast && slices.ContainsFunc(gaps, func(row api.Lease) bool { return h.pods.numberOf(row) == pod })
		if got[line] != want && (got[line] > 0 || !isGap) {
			h.t.Fatalf("line %d of the pods arrived %d times, want %d\n%s", line, got[line], want, strings.Join(h.steps, "\n"))
		}
	}
}

// pause is often too short for the nodes to notice a step, and sometimes long enough for a file to retire.
func (h *fileHistory) pause() time.Duration {
	return time.Duration(h.random.Int64N(int64([]time.Duration{time.Millisecond, 2 * time.Second, 12 * time.Second}[h.random.IntN(3)])))
}

func (h *fileHistory) makeFolders() {
	h.must(os.MkdirAll(filepath.Join(h.mount, "drop"), 0o700))
	h.must(os.MkdirAll(filepath.Join(h.mount, "logs"), 0o700))
}

func (h *fileHistory) writeLines(path string) {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	h.must(err)
	for range 1 + h.random.IntN(3) {
		h.lines++
		_, err = fmt.Fprintln(file, h.lines)
		h.must(err)
	}

	h.must(file.Close())
	h.must(os.Chtimes(path, time.Time{}, time.Now())) // the disk doesn't know the simulated clock
}

func (h *fileHistory) choose(names ...string) string { return names[h.random.IntN(len(names))] }

func (h *fileHistory) deliver() string {
	path := filepath.Join(h.mount, "drop", h.choose("stock", "prices", "orders")+".log")
	if _, err := os.Stat(path); err == nil {
		return "nothing"
	}

	h.writeLines(path + ".new")
	h.must(os.Rename(path+".new", path))
	return fmt.Sprint("deliver ", filepath.Base(path), " up to ", h.lines)
}

func (h *fileHistory) appendToLog() string {
	name := h.choose("app", "web") + ".log"
	h.writeLines(filepath.Join(h.mount, "logs", name))
	return fmt.Sprint("append to ", name, " up to ", h.lines)
}

func (h *fileHistory) rotate() string {
	h.rotations++
	log := filepath.Join(h.mount, "logs", h.choose("app", "web"))
	if os.Rename(log+".log", fmt.Sprintf("%s.2027-01-%02d.log", log, h.rotations)) != nil {
		return "nothing"
	}

	h.writeLines(log + ".log")
	return fmt.Sprint("rotate ", filepath.Base(log), " and append up to ", h.lines)
}

func (h *fileHistory) unmount() string {
	h.must(os.Rename(h.mount, h.mount+".away"))
	h.makeFolders()
	h.pass(h.pause())
	h.must(os.RemoveAll(h.mount))
	h.must(os.Rename(h.mount+".away", h.mount))
	return "empty mount"
}

func (h *fileHistory) killNode() string {
	defer h.loseNode()()
	name := h.choose("a", "b")
	h.kill(name)
	h.pass(h.pause())
	h.start(name)
	return "kill " + name
}

func (h *fileHistory) cutOffNode() string {
	if h.podsShared { // another node may take over the listing
		defer h.loseNode()()
	}

	name := h.choose("a", "b")
	link := h.nodes[name].link
	link.SetAvailable(false)
	step := h.deliver()
	h.pass(h.pause())
	link.SetAvailable(true)
	return "cut off " + name + " and " + step
}

func (h *fileHistory) judge() {
	parts, err := filepath.Glob(filepath.Join(h.out, "*", "part-*"))
	h.must(err)

	var got, want []int
	for _, part := range parts {
		got = append(got, h.readNumbers(part)...)
	}

	for line := range h.lines {
		want = append(want, line+1)
	}

	left, err := os.ReadDir(filepath.Join(h.mount, "drop"))
	h.must(err)
	rows := h.leases("a")
	isHealthy := !slices.ContainsFunc(rows, func(row api.Lease) bool {
		return row.Broken && (row.Route != "pods" || !h.podsShared) || row.Route == "drop" && row.Owner != ""
	})
	if slices.Sort(got); !slices.Equal(got, want) || len(left) > 0 || !isHealthy {
		h.t.Errorf("got %v of %d lines, and %v is left\n%s\n%+v", got, h.lines, left, strings.Join(h.steps, "\n"), rows)
	}
}

func (h *fileHistory) readNumbers(path string) (numbers []int) {
	content, err := os.ReadFile(path)
	h.must(err)
	for text := range strings.FieldsSeq(string(content)) {
		number, err := strconv.Atoi(text)
		h.must(err)
		numbers = append(numbers, number)
	}

	return numbers
}
