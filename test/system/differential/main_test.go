//go:build servers

// Package differential compares the files that mqbctl reads and writes with those of
// independent programs: csv, json and gzip of Python, zstd and lz4.
package differential

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

var isFull = flag.Bool("all", false, "use the large fixtures of make soak")

// recordCount is the number of records in each fixture.
func recordCount() int {
	if *isFull {
		return 200_000
	}

	return 5_000
}

// fixtures are created once by Python.
var fixtures struct {
	sync.Once
	dir string
}

// fixturePath returns the path of a fixture: the table in a CSV dialect, or JSON lines.
func fixturePath(t *testing.T, name string) string {
	t.Helper()
	f := &fixtures
	f.Do(func() {
		dir, err := os.MkdirTemp("", "mqb-differential-")
		if err != nil {
			t.Fatal(err)
		}

		harness.AtEnd(func() { _ = os.RemoveAll(dir) })
		runPython(t, "write", dir, strconv.Itoa(recordCount()))
		runPython(t, "json", dir, strconv.Itoa(recordCount()))
		f.dir = dir
	})
	if f.dir == "" {
		t.Fatal("the fixtures could not be created: see the first failed test")
	}

	return filepath.Join(f.dir, name)
}

// runPython runs tables.py and returns its output.
func runPython(t *testing.T, args ...string) []byte {
	t.Helper()
	return runTool(t, "python3", append([]string{"testdata/tables.py"}, args...)...)
}

// runTool runs a program. It installs the Debian package of the same name if necessary.
func runTool(t *testing.T, name string, args ...string) []byte {
	t.Helper()
	if _, err := exec.LookPath(name); err != nil {
		harness.Install(t, name)
	}

	cmd := exec.CommandContext(t.Context(), name, args...)
	var out, errOut bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errOut
	if err := cmd.Run(); err != nil {
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, errOut.Bytes())
	}

	return out.Bytes()
}

// runRoute runs a route to its end and checks the number of written records.
func runRoute(t *testing.T, input, output string, keys ...string) {
	t.Helper()
	dir := t.TempDir()
	spec := filepath.Join(dir, "route.yaml")
	text := fmt.Sprintf("input: {%s}\noutput: {%s}\n%s\n", input, output, strings.Join(keys, "\n"))
	if err := os.WriteFile(spec, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}

	cmd := exec.CommandContext(t.Context(), filepath.Join(fleettest.Build(t, ""), "mqbctl"), "run", spec, "--data-dir", filepath.Join(dir, "state"), "-o", "json")
	var errOut bytes.Buffer
	cmd.Stderr = &errOut
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s\n%v\n%s%s", text, err, errOut.Bytes(), out)
	}

	var sum struct{ Records int }
	if err := json.Unmarshal(out, &sum); err != nil || sum.Records != recordCount() {
		t.Fatalf("%s\nwrote %d records instead of %d (%v): %s", text, sum.Records, recordCount(), err, out)
	}
}

// fileEndpoint returns the YAML of a file endpoint with additional keys.
func fileEndpoint(path, keys string) string { return fmt.Sprintf("file: {path: %q, %s}", path, keys) }

// outputs are the two ways to write files. make returns the YAML of the output, and a
// function that lists the written files in order.
var outputs = []struct {
	name string
	make func(t *testing.T, keys, ext string) (output string, files func() []string)
	roll string
}{
	{"appended", func(t *testing.T, keys, ext string) (string, func() []string) {
		path := filepath.Join(t.TempDir(), "out"+ext)
		return fileEndpoint(path, keys), func() []string { return []string{path} }
	}, ""},
	{"parts", func(t *testing.T, keys, ext string) (string, func() []string) {
		dir := filepath.Join(t.TempDir(), "out")
		return fileEndpoint(dir, keys+", name_by: source_position"), func() []string { return listParts(t, dir, ext) }
	}, "roll: {records: 15000}"},
}

// listParts returns the files in a directory of parts, in the order of their records.
func listParts(t *testing.T, dir, ext string) []string {
	t.Helper()
	list, err := filepath.Glob(filepath.Join(dir, "part-*"+ext))
	if err != nil || len(list) == 0 {
		t.Fatalf("no parts in %s: %v", dir, err)
	}

	slices.Sort(list)
	return list
}

// joinFiles concatenates files.
func joinFiles(t *testing.T, paths []string) string {
	t.Helper()
	var all []byte
	for _, p := range paths {
		all = append(all, readFile(t, p)...)
	}

	return writeTemp(t, all)
}

func writeTemp(t *testing.T, data []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "data")
	if err := os.WriteFile(path, data, 0o644); err != nil {
		t.Fatal(err)
	}

	return path
}

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	return data
}

// sameValues fails unless two files of JSON lines have the same records.
func sameValues(t *testing.T, want, got string) {
	t.Helper()
	n, err := strconv.Atoi(strings.TrimSpace(string(runPython(t, "same", want, got))))
	if err != nil || n != recordCount() {
		t.Fatalf("compared %d records instead of %d: %v", n, recordCount(), err)
	}
}

// sameBytes fails unless two files are the same byte for byte.
func sameBytes(t *testing.T, want, got string) {
	t.Helper()
	a, b := readFile(t, want), readFile(t, got)
	if bytes.Equal(a, b) {
		return
	}

	at := 0
	for at < min(len(a), len(b)) && a[at] == b[at] {
		at++
	}

	t.Fatalf("%d bytes instead of %d; the first difference is at %d:\n%q\n%q", len(b), len(a), at,
		a[max(0, at-60):min(len(a), at+60)], b[max(0, at-60):min(len(b), at+60)])
}
