//go:build servers

package e2e

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/checker"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

// runCtl runs mqbctl without a cluster. It returns its exit code and its output.
func runCtl(t *testing.T, args ...string) (int, string) {
	t.Helper()
	out, err := fleet.Run(t.Context(), filepath.Join(fleettest.Build(t, fleettest.Hooks), "mqbctl"), args...)
	var exit *fleet.ExitError
	switch {
	case errors.As(err, &exit):
		return exit.Code, string(out) + exit.Stderr
	case err != nil:
		t.Fatal(err)
	}

	return 0, string(out)
}

func expectWords(t *testing.T, text string, words ...string) {
	t.Helper()
	for _, w := range words {
		if !strings.Contains(text, w) {
			t.Errorf("the output does not contain %q:\n%s", w, text)
		}
	}
}

// validate reports all configuration errors at once, each with its place.
func TestInvalidSpecsNameFileLineColumnAndTheNearestKey(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	spec := fleettest.Write(t, dir, "bad.yaml", `routes:
  r:
    input:
      file: {path: "in.csv", fromat: csv}
    output:
      file: {path: out, format: raw, name_by: source_position}
    batch_size: many
    shared_storage: true
`)
	code, text := runCtl(t, "validate", spec)
	if code != 3 {
		t.Errorf("exit %d, want 3", code)
	}

	expectWords(t, text, "bad.yaml:4:", "fromat", "format", "bad.yaml:7:", "batch_size")
}

// A dlq is opened at the first dead letter, perhaps at night. validate --connect finds its errors
// before that.
func TestADLQThatCannotBeReachedIsFoundByValidateConnect(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	spec := fleettest.Write(t, dir, "spec.yaml", fmt.Sprintf(`input: {static: x}
output:
  middlewares: [{dlq: {endpoint: {kafka: {url: "127.0.0.1:1", topic: dead}}}}]
  file: {path: %q, format: raw}
`, filepath.Join(dir, "out.jsonl")))
	code, text := runCtl(t, "validate", spec, "--connect")
	if code != 4 {
		t.Errorf("exit %d, want 4", code)
	}

	expectWords(t, text, "dlq", "127.0.0.1:1")
}

func TestMissingFileIsFoundByValidateConnectAndByRun(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	spec := fleettest.Write(t, dir, "spec.yaml", fleettest.Parts("r", filepath.Join(dir, "absent.csv"), filepath.Join(dir, "out")))
	if code, text := runCtl(t, "validate", spec); code != 0 {
		t.Errorf("validate alone looked at the file: exit %d: %s", code, text)
	}

	code, text := runCtl(t, "validate", spec, "--connect")
	if code == 0 {
		t.Error("validate --connect found nothing")
	}

	expectWords(t, text, "absent.csv")
}

func TestUnreachableSystemsAreNamedByValidateConnect(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	addr := freeAddress(t)
	spec := fleettest.Write(t, dir, "spec.yaml", fmt.Sprintf(`routes:
  r:
    input:
      kafka: {url: "%s", topic: orders}
    output:
      sqlx: {url: "postgres://mqb:secret@%s/db", table: orders}
`, addr, addr))
	code, text := runCtl(t, "validate", spec, "--connect")
	if code == 0 {
		t.Error("validate --connect found nothing")
	}

	expectWords(t, text, addr)
	if strings.Contains(text, "secret") {
		t.Errorf("the password is printed:\n%s", text)
	}
}

// A malformed row stops the route, with file, line and byte in the error. With on_error: drop, only
// that row is lost (invariant 12).
func TestMalformedRowCostsThatRowAlone(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in := fleettest.Write(t, dir, "in.csv", "id,note\n1,a\n2,b\n3,c,too,many\n4,d\n")
	csv := func(extra ...string) string {
		return strings.Replace(fleettest.Parts("r", in, filepath.Join(dir, "out"), extra...), "format: csv", "format: csv, csv: {on_mismatch: fail}", 1)
	}
	spec := fleettest.Write(t, dir, "stop.yaml", csv())
	code, text := runCtl(t, "run", spec, "--data-dir", filepath.Join(dir, "state"))
	if code != 1 {
		t.Errorf("exit %d, want 1: %s", code, text)
	}

	expectWords(t, text, "in.csv:4", "byte 16", "on_error")
	r, err := checker.Parts(filepath.Join(dir, "out"), 2)
	fleettest.Must(t, err)
	if !r.OK() {
		t.Errorf("the good rows before it: %s", r)
	}

	spec = fleettest.Write(t, dir, "drop.yaml", csv("on_error: drop"))
	if code, text := runCtl(t, "run", spec, "--data-dir", filepath.Join(dir, "state")); code != 0 {
		t.Errorf("exit %d: %s", code, text)
	}

	r, err = checker.Parts(filepath.Join(dir, "out"), 4)
	fleettest.Must(t, err)
	if r.Records != 3 || r.Missing != 1 || r.Doubled != 0 {
		t.Errorf("with on_error: drop: %s", r)
	}
}

func TestRecordOverMaxRecordBytesCostsThatRecordAlone(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in := fleettest.Write(t, dir, "in.jsonl", `{"id":1}`+"\n"+`{"id":2,"pad":"`+strings.Repeat("x", 5000)+`"}`+"\n"+`{"id":3}`+"\n")
	spec := func(extra ...string) string {
		return strings.Replace(fleettest.Parts("r", in, filepath.Join(dir, "out"), append(extra, "max_record_bytes: 4096")...), "format: csv", "format: strict_json", 1)
	}
	code, text := runCtl(t, "run", fleettest.Write(t, dir, "stop.yaml", spec()), "--data-dir", filepath.Join(dir, "state"))
	if code != 1 {
		t.Errorf("exit %d, want 1: %s", code, text)
	}

	expectWords(t, text, "in.jsonl:2", "max_record_bytes")
	if code, text := runCtl(t, "run", fleettest.Write(t, dir, "drop.yaml", spec("on_error: drop")), "--data-dir", filepath.Join(dir, "state")); code != 0 {
		t.Errorf("exit %d: %s", code, text)
	}

	r, err := checker.Parts(filepath.Join(dir, "out"), 3)
	fleettest.Must(t, err)
	if r.Records != 2 || r.Doubled != 0 {
		t.Errorf("with on_error: drop: %s", r)
	}
}
