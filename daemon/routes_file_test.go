//go:build servers

package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/memory"
)

// mountRoutes replaces dir/routes.yaml like Kubernetes does: it swaps a symlink to a directory.
func mountRoutes(t *testing.T, dir, text string) (path string) {
	t.Helper()
	path = filepath.Join(dir, "routes.yaml")
	_ = os.Symlink("..data/routes.yaml", path) // only the first call creates it
	version, err := os.MkdirTemp(dir, "..version")
	if err = errors.Join(err, os.WriteFile(filepath.Join(version, "routes.yaml"), []byte(text), 0o600),
		os.Symlink(version, version+".link"), os.Rename(version+".link", filepath.Join(dir, "..data"))); err != nil {
		t.Fatal(err)
	}

	return path
}

func describedRoute(name, description string) string {
	return fmt.Sprintf("%s: {enabled: false, input: {static: x}, output: {null: {}}, description: %s}\n", name, description)
}

func TestRoutesFileFollowsSettledChangesAndRevertsAcrossRestarts(t *testing.T) {
	t.Parallel()
	coordinator := memory.New()
	t.Cleanup(func() { _ = coordinator.Close() })
	routes := catalog.New(catalog.Config{Coordinator: coordinator, Keys: lease.NewKeys("mqb"), Registry: builtin.Registry()})
	dir, dataDir := t.TempDir(), filepath.Join(t.TempDir(), "missing")
	var status api.RoutesFile
	report := func(s api.RoutesFile, _ []catalog.Result) { status = s }
	var file *routesFile
	startWith := func(text string) error {
		file = &routesFile{path: mountRoutes(t, dir, text), dataDir: dataDir, catalog: routes, log: slog.New(slog.DiscardHandler), report: report}
		return file.start(t.Context())
	}
	poll := func(texts ...string) {
		for _, text := range texts {
			mountRoutes(t, dir, text)
			file.poll(t.Context(), file.read())
		}
	}
	want := func(description string, generation uint64, problems int) {
		t.Helper()
		entry, err := routes.Get(t.Context(), "r")
		if err != nil || !strings.Contains(entry.Route.Spec, description) || entry.Route.Generation != generation || len(status.Errors) != problems {
			t.Fatalf("route %+v, %v, status %+v", entry.Route, err, status)
		}
	}

	first, half, second := describedRoute("r", "first"), describedRoute("r", "sec"), describedRoute("r", "second")
	if err := startWith(""); err == nil {
		t.Fatal("an empty file starts a cluster without routes")
	}

	poll(first, first, half, second, second, second)
	want("second", 2, 0)
	poll("r: {", "r: {")
	want("second", 2, 1)

	if err := startWith("r: {"); err != nil {
		t.Fatalf("a broken file stops a node of a cluster with routes: %v", err)
	}

	want("second", 2, 1)
	_ = startWith(first)
	want("first", 3, 0)
}

func TestNewNodeLeavesADeletedRouteDeletedAndNoticesItsFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	gone := describedRoute("gone", "first")
	args := []string{"--listen", "127.0.0.1:0", "--lease-ttl", "30s", "--routes", mountRoutes(t, dir, gone)}
	p := startNode(t, dir, nil, args...)
	p.waitForLine(t, "route applied")
	if err := errors.Join(p.Delete(t.Context(), "gone"), p.cmd.Process.Signal(syscall.SIGTERM)); err != nil {
		t.Fatal(err)
	}

	p.wait()
	if err := os.Remove(filepath.Join(dir, ".mqb", routesStateFile)); err != nil { // now it knows as little as a new node
		t.Fatal(err)
	}

	p = startNode(t, dir, nil, args...)
	p.waitForLine(t, "route gone: it was deleted")
	mountRoutes(t, dir, gone+describedRoute("added", "first"))
	p.waitForLine(t, "route applied")
	if v, err := p.Routes(t.Context()); err != nil || len(v.Routes) != 1 || v.Routes[0].Name != "added" {
		t.Fatalf("%+v, %v", v, err)
	}

	if v, err := p.Versions(t.Context(), "added"); err != nil || !strings.HasPrefix(v.Versions[0].By, "--routes of node ") {
		t.Errorf("%+v, %v", v, err)
	}

	// Doctor sees a change by hand without a change of the file.
	if err := p.Delete(t.Context(), "added"); err != nil {
		t.Fatal(err)
	}

	eventually(t, "doctor shows the deleted route", func(ctx context.Context) (api.Report, error) { return p.Doctor(ctx) }, func(report api.Report) bool {
		return strings.Contains(fmt.Sprint(report.Checks), "route added: it was deleted")
	})

	mountRoutes(t, dir, "added: {")
	p.waitForLine(t, "route not applied")
	eventually(t, "doctor shows the broken file", func(ctx context.Context) (api.Report, error) { return p.Doctor(ctx) }, func(report api.Report) bool {
		return slices.ContainsFunc(report.Checks, func(c api.Check) bool { return c.Check == "routes-file" && c.Verdict == api.VerdictFail })
	})
}

func TestRoutesFileFollowsItsScripts(t *testing.T) {
	t.Parallel()
	coordinator, dir := memory.New(), t.TempDir()
	t.Cleanup(func() { _ = coordinator.Close() })
	file := &routesFile{
		path:    mountRoutes(t, dir, "r: {enabled: false, input: {static: x, steps: [{script: {file: x.star}}]}}"),
		catalog: catalog.New(catalog.Config{Coordinator: coordinator, Keys: lease.NewKeys("mqb"), Registry: builtin.Registry()}),
		dataDir: dir, log: slog.New(slog.DiscardHandler), report: func(api.RoutesFile, []catalog.Result) {},
	}
	if err := file.start(t.Context()); err == nil {
		t.Fatal("it starts without the script")
	}

	for _, result := range []string{"{'a': 1}", "{'a': 1}", "{}", "{'b': 2}", "{'b': 2}", "{'b': 2}"} {
		if err := os.WriteFile(filepath.Join(dir, "x.star"), []byte("def process(msg): return "+result), 0o600); err != nil {
			t.Fatal(err)
		}

		file.poll(t.Context(), file.read())
	}

	if entry, err := file.catalog.Get(t.Context(), "r"); err != nil || entry.Route.Generation != 2 || !strings.Contains(entry.Route.Spec, "{'b': 2}") {
		t.Errorf("route %+v, %v, status %+v", entry.Route, err, file.status)
	}
}
