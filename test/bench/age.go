package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/harness"
)

// filesAtOnce is how many files arrive together in the drop folder.
const filesAtOnce = 1000

// changedFiles is how many finished files get another record.
const changedFiles = 5

// agedNode is a node on etcd that reads the files of a folder.
type agedNode struct {
	*watchedNode
	folder string
	job    string
	failed error // has the figures that exceed their limits
}

// measureAge measures what finished files cost, if they stay and if they are deleted.
func (w *work) measureAge(ctx context.Context) (failed error) {
	for _, job := range []struct {
		name, keys string
		files      int
		measure    func(*agedNode, context.Context, int) error
	}{{"age-idle", "", 5000, (*agedNode).measureIdle}, {"age-deleted", ", delete: true", 50_000, (*agedNode).measureDeleted}} {
		if ctx.Err() != nil || !isSelected(job.name) && !isSelected("age") {
			continue
		}

		files := cmp.Or(givenSizes[job.name], job.files)
		fmt.Printf("\n| %s, %d files | measured | limit |\n|---|---|---|\n", job.name, files)
		failed = errors.Join(failed, w.withAgedNode(ctx, job.name, job.keys, func(node *agedNode) error { return job.measure(node, ctx, files) }))
	}

	return failed
}

func (w *work) withAgedNode(ctx context.Context, job, keys string, run func(*agedNode) error) error {
	servers := &program{ctx: ctx}
	defer servers.runCleanups()

	dir, err := os.MkdirTemp(w.dir, "age-")
	if err != nil {
		return err
	}

	nodes := &fleet.Fleet{Bin: w.fenced, Dir: dir, TTL: 30 * time.Second, Coordinator: harness.Etcd(servers, 1).URL()}
	defer nodes.KillAll()

	node := &agedNode{watchedNode: &watchedNode{Fleet: nodes}, folder: filepath.Join(dir, "in"), job: job}
	if err := cmp.Or(os.Mkdir(node.folder, 0o700), node.start(ctx)); err != nil {
		return err
	}

	route := fmt.Sprintf("notes: {input: {file: {path: %q, format: raw%s}}, output: null}\n", filepath.Join(node.folder, "*.jsonl"), keys)
	if err := node.startRoutes(ctx, route, 0); err != nil {
		return err
	}

	err = node.withLog(run(node))
	return errors.Join(err, node.failed)
}

func (n *agedNode) start(ctx context.Context) error {
	if err := n.Start("n1"); err != nil {
		return err
	}

	n.pid = n.Pid("n1")
	return n.Active(ctx, 1)
}

func (n *agedNode) report(what string, value, limit float64) {
	fmt.Printf("| %s | %.1f | %.0f |\n", what, value, limit)
	if value >= limit {
		n.failed = errors.Join(n.failed, fmt.Errorf("%s: %s: %.1f, want less than %.0f", n.job, what, value, limit))
	}
}

// addNote appends a record to a file. A new file is complete when it appears.
func (n *agedNode) addNote(number int) error {
	path := filepath.Join(n.folder, fmt.Sprintf("note-%d.jsonl", number))
	if file, err := os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0); err == nil {
		return errors.Join(writeNote(file, number), file.Close())
	}

	return cmp.Or(os.WriteFile(path+".new", append(newNote(number), '\n'), 0o600), os.Rename(path+".new", path))
}

// awaitWritten waits until the process has written so many records, and returns how long that took.
func (n *agedNode) awaitWritten(ctx context.Context, records int, pause time.Duration) (time.Duration, error) {
	began := time.Now()
	for ; ; sleepContext(ctx, pause) {
		metrics, err := n.scrape(ctx)
		switch written := int(metrics.written); {
		case written == records:
			return time.Since(began), nil
		case written > records || time.Since(began) > 2*stallTimeout || ctx.Err() != nil: // a busy node may miss a scrape
			return 0, errors.Join(fmt.Errorf("%d records are written, want %d", written, records), err)
		}
	}
}

// measureRest reports what the node costs when it has nothing to do.
func (n *agedNode) measureRest(ctx context.Context, maxMiB float64) error {
	sleepContext(ctx, *settleTime)
	memory := &memoryWatch{pid: n.pid}
	stop := repeatEvery(100*time.Millisecond, memory.look)
	began, cpuBefore := time.Now(), processCPU(n.pid)
	sleepContext(ctx, 3*idleWindow)
	cpu := float64(processCPU(n.pid)-cpuBefore) / float64(time.Since(began))
	stop()

	metrics, err := n.scrape(ctx)
	n.report("RssAnon MiB", memory.peak(), maxMiB)
	n.report("goroutines", metrics.goroutines, 1500)
	n.report("% of a CPU", 100*cpu, 3)

	return err
}

func (n *agedNode) measureIdle(ctx context.Context, files int) error {
	if err := writeAtOnce(ctx, files, n.addNote); err != nil {
		return err
	}

	if _, err := n.awaitWritten(ctx, files, 2*time.Second); err != nil {
		return err
	}

	if err := n.measureRest(ctx, 130); err != nil {
		return err
	}

	// Each change follows a listing at once, which is the worst time.
	var longest time.Duration
	for i := range changedFiles {
		if err := n.addNote(i); err != nil {
			return err
		}

		took, err := n.awaitWritten(ctx, files+i+1, 100*time.Millisecond)
		if err != nil {
			return err
		}

		longest = max(longest, took)
	}

	n.report("seconds until a change is read, longest of five", longest.Seconds(), 6)
	return n.measureRestart(ctx, files)
}

// measureRestart reports how much a node reads when it starts beside a large file that is finished and still awake.
func (n *agedNode) measureRestart(ctx context.Context, files int) error {
	const lines, lineBytes = 1024, 256 << 10
	path, line := filepath.Join(n.folder, "large.jsonl"), strings.Repeat("1", lineBytes-1)+"\n"
	if err := cmp.Or(os.WriteFile(path+".new", bytes.Repeat([]byte(line), lines), 0o600), os.Rename(path+".new", path)); err != nil {
		return err
	}

	if _, err := n.awaitWritten(ctx, files+changedFiles+lines, 100*time.Millisecond); err != nil {
		return err
	}

	if err := n.restart(ctx, files); err != nil {
		return err
	}

	sleepContext(ctx, idleWindow)
	var read float64
	counters, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", n.pid))
	if err == nil {
		_, err = fmt.Sscanf(string(counters), "rchar: %f", &read)
	}

	n.report("MiB read after a restart, beside a finished file of 256 MiB", read/(1<<20), 64)
	return err
}

// restart stops the node, and starts it with one more file. It returns when that is loaded.
func (n *agedNode) restart(ctx context.Context, number int) error {
	n.Terminate("n1")
	<-n.Exited("n1")
	if err := cmp.Or(n.addNote(number), n.start(ctx)); err != nil {
		return err
	}

	_, err := n.awaitWritten(ctx, 1, 100*time.Millisecond)
	return err
}

func (n *agedNode) measureDeleted(ctx context.Context, files int) error {
	deleted := &deletedFiles{pid: n.pid, seenAt: map[string]time.Time{}}
	stop := repeatEvery(500*time.Millisecond, deleted.look)
	defer stop()

	for from := 0; from < files; from += filesAtOnce {
		count := min(filesAtOnce, files-from)
		if err := writeAtOnce(ctx, count, func(i int) error { return n.addNote(from + i) }); err != nil {
			return err
		}

		if _, err := n.awaitWritten(ctx, from+count, 2*time.Second); err != nil {
			return err
		}
	}

	if err := n.measureRest(ctx, 100); err != nil {
		return err
	}

	stop()
	deleted.mu.Lock()
	n.report("seconds that a deleted file stays open, longest", deleted.longest.Seconds(), 10)
	deleted.mu.Unlock()

	err := n.restart(ctx, files)
	n.report("CPU seconds from a restart until a new file is loaded", processCPU(n.pid).Seconds(), 5)

	return err
}

// deletedFiles finds out how long a process keeps deleted files open.
type deletedFiles struct {
	pid int

	mu      sync.Mutex
	seenAt  map[string]time.Time
	longest time.Duration
}

func (d *deletedFiles) look() {
	d.mu.Lock()
	defer d.mu.Unlock()

	open := map[string]time.Time{}
	descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", d.pid))
	for _, descriptor := range descriptors {
		if name, _ := os.Readlink(descriptor); strings.HasSuffix(name, " (deleted)") {
			open[name] = cmp.Or(d.seenAt[name], time.Now())
			d.longest = max(d.longest, time.Since(open[name]))
		}
	}

	d.seenAt = open
}
