package host_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cluster/host"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file"
	"github.com/mqbridge/mqb/connectors/memory"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// patient returns a context that only a hanging test sees end.
func patient(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func start(t *testing.T, config host.Config) *host.Node {
	t.Helper()
	if config.Registry == nil {
		config.Registry = connectors.NewRegistry([]connectors.Type{file.Type(), memory.Type()}, nil)
	}

	if config.DataDir == "" {
		config.DataDir = t.TempDir()
	}

	config.Log = slog.New(slog.DiscardHandler)
	node, err := host.Start(patient(t), config)
	must(t, err)
	t.Cleanup(func() { _ = node.Close() })
	return node
}

// member returns the settings of a node of a cluster whose nodes share dir.
func member(t *testing.T, dir, name string, join ...string) host.Config {
	t.Helper()
	config := host.Config{Name: name, Listen: "127.0.0.1:0", Join: join, LeaseTTL: 20 * time.Second, Limits: &host.Limits{FileRoots: []string{dir}}}
	config.Labels = map[string]string{"name": name}
	config.Access.TokenFile = filepath.Join(dir, "token")
	must(t, os.WriteFile(config.Access.TokenFile, []byte(strings.Repeat("0123456789abcdef", 4)+"\n"), 0o600))
	return config
}

func apply(t *testing.T, node *host.Node, format string, args ...any) {
	t.Helper()
	results, err := node.Apply(patient(t), fmt.Appendf(nil, format, args...), catalog.ApplyOptions{Position: catalog.PositionKeep})
	must(t, err)
	for _, result := range results {
		must(t, result.Err)
	}
}

func write(t *testing.T, path, text string) {
	t.Helper()
	must(t, os.WriteFile(path, []byte(text), 0o600))
}

// countLines counts the lines of the files that match a pattern.
func countLines(t *testing.T, pattern string) (lines int) {
	t.Helper()
	paths, err := filepath.Glob(pattern)
	must(t, err)
	for _, path := range paths {
		text, err := os.ReadFile(path)
		must(t, err)
		lines += strings.Count(string(text), "\n")
	}

	return lines
}

const copyFiles = `
copy:
  exit_on_empty: true
  input: {file: {path: "%[1]s/in*.jsonl"}}
  output: {file: {path: "%[1]s/out-${partition}.txt"}}
`

func TestANodeThatIsAloneFinishesARouteAndResumes(t *testing.T) {
	t.Parallel()
	dir, state := t.TempDir(), t.TempDir()
	write(t, dir+"/in1.jsonl", "{\"n\":1}\n{\"n\":2}\n")
	for _, want := range []int{2, 3} {
		node := start(t, host.Config{DataDir: state})
		apply(t, node, copyFiles, dir)
		must(t, node.Wait(patient(t), "copy"))
		if got := countLines(t, dir+"/out-*"); got != want {
			t.Fatalf("%d records after Wait, want %d", got, want)
		}

		must(t, node.Stop(patient(t)))
		must(t, node.Stop(patient(t)))
		if err := node.Wait(patient(t), "copy"); !errors.Is(err, cluster.ErrStopped) {
			t.Errorf("Wait after Stop: %v", err)
		}

		write(t, dir+"/in2.jsonl", "{\"n\":3}\n")
	}
}

func TestWaitIgnoresTheResultsOfAnEarlierSpec(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	node := start(t, host.Config{})
	write(t, dir+"/in1.jsonl", "")
	for i := 1; i <= 5; i++ {
		write(t, dir+"/in1.jsonl", strings.Repeat("{}\n", i))
		apply(t, node, copyFiles+"  batch_size: %[2]d\n", dir, i)
		must(t, node.Wait(patient(t), "copy"))
		if got := countLines(t, dir+"/out-*"); got != i {
			t.Fatalf("%d records after Wait, want %d", got, i)
		}
	}
}

func TestWaitSaysWhyARouteDoesNotFinish(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	node := start(t, host.Config{})
	write(t, dir+"/in.jsonl", "{}\n")
	apply(t, node, `
empty:   {exit_on_empty: true, input: {file: {path: "%[1]s/none*"}}, output: {memory: a}}
blocked: {exit_on_empty: true, input: {file: {path: "%[1]s/in.jsonl"}}, output: {file: {path: "%[1]s/in.jsonl/out"}}, give_up_after: 1s}
off:     {enabled: false, input: {memory: b}, output: {memory: c}}
endless: {input: {memory: d}, output: {memory: e}}
`, dir)
	must(t, node.Wait(patient(t), "empty"))
	for name, says := range map[string]string{"blocked": "not a directory", "off": "enabled: false"} {
		if err := node.Wait(patient(t), name); !errors.As(err, new(*cluster.StoppedError)) || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v", name, err)
		}
	}

	if err := node.Wait(patient(t), "other"); !errors.Is(err, catalog.ErrNotFound) {
		t.Errorf("unknown route: %v", err)
	}

	short, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if err := node.Wait(short, "endless"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("endless route: %v", err)
	}
}

func TestWaitSeesThePartitionsOfOtherNodes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for i := range 4 {
		write(t, fmt.Sprintf("%s/in%d.jsonl", dir, i), strings.Repeat("{}\n", 1000))
	}

	one := start(t, member(t, dir, "one"))
	two := start(t, member(t, dir, "two", one.Address()))
	apply(t, two, `
copy:
  exit_on_empty: true
  shared_storage: true
  placement: {labels: {name: one}}
  input: {file: {path: "%[1]s/in*.jsonl"}}
  output: {file: {path: "%[1]s/out-parts", name_by: source_position}}
`, dir)
	must(t, two.Wait(patient(t), "copy"))
	if got := countLines(t, dir+"/out-parts/part*"); got != 4000 {
		t.Errorf("%d records after Wait", got)
	}

	must(t, two.Stop(patient(t)))
}

func TestErrorsNameFieldsInsteadOfFlags(t *testing.T) {
	t.Parallel()
	for says, config := range map[string]host.Config{
		"DataDir must not be empty": {},
		"need Listen":               {DataDir: t.TempDir(), Join: []string{"127.0.0.1:1"}},
		"LeaseTTL 1s":               {DataDir: t.TempDir(), LeaseTTL: time.Second},
	} {
		config.Registry = connectors.NewRegistry(nil, nil)
		if _, err := host.Start(patient(t), config); err == nil || !strings.Contains(err.Error(), says) || strings.Contains(err.Error(), "--") {
			t.Errorf("%v does not say %q", err, says)
		}
	}
}

// Hazard: the host name of a container changes, and Start waits for the old node forever.
func TestTheDirectoryOfAnotherNodeIsRefused(t *testing.T) {
	t.Parallel()
	state := t.TempDir()
	must(t, start(t, host.Config{DataDir: state, Name: "before"}).Stop(patient(t)))
	for _, config := range []host.Config{{}, member(t, t.TempDir(), "after")} {
		config.DataDir, config.Registry, config.Log = state, connectors.NewRegistry(nil, nil), slog.New(slog.DiscardHandler)
		if _, err := host.Start(patient(t), config); err == nil || !strings.Contains(err.Error(), "belongs to a cluster of the nodes before") {
			t.Errorf("got %v", err)
		}
	}
}
