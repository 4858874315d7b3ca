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

	"github.com/mqbridge/mqb/connectors"
)

// It changes the limit of the process, so it must not run in parallel.
func TestLogsBeyondTheLimitOfOpenFilesGetOneWarning(t *testing.T) {
	var limit syscall.Rlimit
	must(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: 200, Max: limit.Max}))
	defer func() { must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit)) }()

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
