//go:build servers

package status

import (
	"cmp"
	"fmt"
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
}

// Hazard: a partition sleeps or retires at the moment at which its file changes, its name returns or its
// owner is lost. No line is ever destroyed here, so each must arrive once. MQB_FILE_SEEDS sets the number of histories.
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
				h.play()
			})
		})
	}
}

func (h *fileHistory) play() {
	h.makeFolders()
	h.start("a", "b")
	for name, keys := range map[string]string{"drop": ", delete: true", "logs": ""} {
		h.applyRoute(name, fmt.Sprintf(`shared_storage: true, input: {file: {path: "%s/%s/*.log", format: raw%s}},
			output: {file: {path: "%s/%[2]s", format: raw, name_by: source_position}}`, h.mount, name, keys, h.out))
	}

	steps := []func() string{h.deliver, h.deliver, h.deliver, h.appendToLog, h.appendToLog, h.rotate, h.unmount, h.killNode, h.cutOffNode}
	for range 30 {
		h.steps = append(h.steps, time.Since(h.began).String()+" "+steps[h.random.IntN(len(steps))]())
		h.pass(h.pause())
	}

	h.pass(3 * time.Minute) // a gap is tried again after a minute
	h.judge()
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
	name := h.choose("a", "b")
	h.kill(name)
	h.pass(h.pause())
	h.start(name)
	return "kill " + name
}

func (h *fileHistory) cutOffNode() string {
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
	isHealthy := !slices.ContainsFunc(rows, func(row api.Lease) bool { return row.Broken || row.Route == "drop" && row.Owner != "" })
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
