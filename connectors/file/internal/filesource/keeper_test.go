package filesource

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/resume"
)

// limitOpenFiles changes the limit of the process, so its test must not run in parallel.
func limitOpenFiles(t *testing.T) {
	var limit syscall.Rlimit
	must(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: 200, Max: limit.Max}))
	t.Cleanup(func() { must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit)) })
}

func TestLogsBeyondTheLimitOfOpenFilesGetOneWarning(t *testing.T) {
	limitOpenFiles(t)
	dir := t.TempDir()
	for i := range 300 {
		must(t, os.WriteFile(filepath.Join(dir, fmt.Sprintf("pod%dx.log", i)), []byte("line\n"), 0o644))
	}

	source := newSource(t, filepath.Join(dir, "*.log"))
	partitions, err := source.Partitions(t.Context())
	must(t, err)

	var logged bytes.Buffer
	for range 2 {
		source.Keep("route", func(yield func(connectors.Partition, string) bool) {
			for _, partition := range partitions {
				yield(partition, "")
			}
		}, slog.New(slog.NewTextHandler(&logged, nil)))
	}

	if text := logged.String(); strings.Count(text, "LimitNOFILE") != 1 || !strings.Contains(text, "logs=250 limit=200") {
		t.Errorf("logged: %s", text)
	}

	must(t, source.Check(t.Context())) // it opens each file
	if source.keeper.release(); keptCount.Load() != 0 {
		t.Errorf("%d files are still open", keptCount.Load())
	}
}

// keptLogs returns a node that has listed a number of logs with a line each, under a limit of 200 open files.
func keptLogs(t *testing.T, count int) *simulatedNode {
	limitOpenFiles(t)
	n := newSimulatedNode(t, 1, noWriters{})
	for i := range count {
		must(t, os.WriteFile(filepath.Join(n.dir, fmt.Sprintf("pod%dx.log", i)), []byte("first line\n"), 0o644))
	}

	n.mayFreeze = false
	n.follow(newSource(t, filepath.Join(n.dir, "*.log")))
	n.list()
	return n
}

// lastWords gives a log of keptLogs a second line, and deletes it.
func (n *simulatedNode) lastWords(number int) {
	path := filepath.Join(n.dir, fmt.Sprintf("pod%dx.log", number))
	must(n, os.WriteFile(path, []byte("first line\nlast line\n"), 0o644))
	must(n, os.Remove(path))
}

type noWriters struct{}

func (noWriters) act(int)                        {}
func (noWriters) noteClaim(*simulatedPartition)  {}
func (noWriters) noteGap(*simulatedPartition)    {}
func (noWriters) noteCommit(*simulatedPartition) {}

func isLog(fd int) bool {
	head := make([]byte, len("first line"))
	_, err := syscall.Pread(fd, head, 0)
	return err == nil && string(head) == "first line"
}

// wantOpen checks how many descriptors the process has of the files of keptLogs.
func (n *simulatedNode) wantOpen(want int) {
	n.Helper()
	got := 0
	for fd := range 200 {
		if info := new(syscall.Stat_t); syscall.Fstat(fd, info) == nil && info.Mode&syscall.S_IFMT == syscall.S_IFREG && isLog(fd) {
			got++
		}
	}

	if got != want {
		n.Fatalf("%d descriptors, want %d", got, want)
	}
}

func TestRunAndKeeperShareOneDescriptor(t *testing.T) {
	n := keptLogs(t, 20)
	for _, p := range n.partitions {
		n.step(p, true, false)
	}

	n.wantOpen(20)
	n.settle()
	n.killAll()
	n.wantOpen(20)

	for i := range 20 { // no listing has followed the end of the runs
		n.lastWords(i)
	}

	if n.settle(); n.committed != 40 {
		t.Errorf("%d of 40 lines have arrived", n.committed)
	}

	n.wantOpen(0)
}

func TestKeptLogsMakeRoomForOtherWork(t *testing.T) {
	n := keptLogs(t, 30)
	n.settle()
	n.killAll()
	n.lastWords(0)
	for fd := uintptr(0); fd < 160; {
		f, err := os.Open(os.DevNull)
		must(t, err)
		defer f.Close()
		fd = f.Fd()
	}

	n.step(n.partitions["pod1x.log"], true, false)
	if kept := keptCount.Load(); kept > 1 {
		t.Errorf("%d logs are kept before the next listing", kept)
	}

	var logged bytes.Buffer
	n.source.Keep(n.dir, func(yield func(connectors.Partition, string) bool) {
		for _, p := range n.partitions {
			yield(p.Partition, "")
		}
	}, slog.New(slog.NewTextHandler(&logged, nil)))
	if !strings.Contains(logged.String(), "cannot keep all logs open") {
		t.Errorf("logged: %s", &logged)
	}

	n.wantOpen(2) // the deleted log, and that of the run
	if n.settle(); n.committed != 31 {
		t.Errorf("%d of 31 lines have arrived", n.committed)
	}
}

// An operator fixes the bad record that a route has stopped at, in the middle of a batch. The editor replaces the file.
func TestAnEditOfAnUnfinishedFileIsAGapAndRepeatsNothing(t *testing.T) {
	const original = "first line\nsecond line\nthe last line of the file\n"
	for name, test := range map[string]struct {
		read        int
		replacement string
		isEdit      bool
	}{
		"an edit":                  {1, strings.Replace(original, "second", "fixed", 1), true},
		"an edit of the first":     {0, strings.Replace(original, "first", "the fixed", 1), true},
		"another file":             {1, "other line\n", false},
		"another before the first": {0, "other line\n", false},
	} {
		t.Run(name, func(t *testing.T) {
			n := keptLogs(t, 1)
			path, p := filepath.Join(n.dir, "pod0x.log"), n.shuffled()[0]
			must(t, os.WriteFile(path, []byte(original), 0o644))
			must(t, n.open(p))

			batch, err := p.reader.Read(t.Context())
			if must(t, err); test.read > 0 {
				p.pending, p.end = make([]string, test.read), batch.PositionAfter(test.read-1)
				n.commit(p)
			}

			batch.Release()
			n.killAll()
			n.awaitTick()
			must(t, os.WriteFile(path+".new", []byte(test.replacement), 0o644))
			must(t, os.Rename(path+".new", path))
			if n.settle(); (p.err != nil) != test.isEdit {
				t.Fatalf("%d lines have arrived, with the gap %v", n.committed, p.err)
			}

			want := 4        // of both files
			if test.isEdit { // as the gap advises
				p.record.RouteUID = n.dir
				ctx := resume.WithRecords(t.Context(), map[string]checkpoint.Record{p.ID: p.record})
				position, err := n.source.Seek(ctx, p.Partition, fmt.Sprint(test.read))
				must(t, err)

				p.record, want = checkpoint.Record{Position: position}, 3
				n.isRewound = true
				n.settle()
			}

			if n.committed != want {
				t.Errorf("%d lines have arrived, want %d; gap: %v", n.committed, want, p.err)
			}
		})
	}
}
