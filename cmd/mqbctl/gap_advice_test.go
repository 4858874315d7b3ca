package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// partsRoute reads the folder "in" of a directory, and writes parts below "out".
type partsRoute struct {
	*testing.T
	dir, inputKeys string
}

// send gives a name a new file.
func (p partsRoute) send(name, text string) {
	folder, upload := filepath.Join(p.dir, "in"), filepath.Join(p.dir, "upload")
	if err := errors.Join(os.MkdirAll(folder, 0o700), os.WriteFile(upload, []byte(text), 0o600), os.Rename(upload, filepath.Join(folder, name))); err != nil {
		p.Fatal(err)
	}
}

func (p partsRoute) run(output, routeKeys string, flags ...string) result {
	text := fmt.Sprintf("routes: {r: {input: {file: {path: %q, format: raw, %s}, steps: [{parse: value}, {cast: {value: int}}]}, "+
		"output: {file: {path: %q, name_by: source_position, format: raw}}, %s}}",
		filepath.Join(p.dir, "in", "*"), p.inputKeys, filepath.Join(p.dir, "out", output), routeKeys)
	_, r := runFile(p.T, writeFile(p.T, "r.yaml", text), p.dir, flags...)

	return r
}

func (p partsRoute) checkpoint(args ...string) result {
	return mqbctl(p.T, "", slices.Concat([]string{"checkpoint"}, args, []string{"--data-dir", filepath.Join(p.dir, "state"), "-y"})...)
}

func (p partsRoute) wantValues(want string) {
	p.Helper()
	parts, err := filepath.Glob(filepath.Join(p.dir, "out", "*", "part-*"))
	if err != nil {
		p.Fatal(err)
	}

	var values []string
	for _, part := range parts {
		values = append(values, strings.FieldsFunc(string(wholeFile(p.T, part)), func(c rune) bool { return c < '0' || c > '9' })...)
	}

	if slices.Sort(values); strings.Join(values, " ") != want {
		p.Errorf("the parts have %q, want %s", values, want)
	}
}

func TestDropFolderKeepsFilesThatEarlierPartsWouldCover(t *testing.T) {
	t.Parallel()
	p := partsRoute{t, t.TempDir(), "delete: true, complete_files: true"}
	p.send("a", "1\n")
	p.run("old", "")

	warned := p.checkpoint("reset", "r")
	p.send("a", "2\n")
	refused := p.run("old", "")
	if !strings.Contains(warned.err, "new path") || !strings.Contains(refused.err, "another directory") || strings.Contains(warned.err+refused.err, "existing_parts") {
		t.Errorf("the advice is %q and %q", warned.err, refused.err)
	}

	wantFailure(t, p.run("old", "existing_parts: skip", "--position", "keep"), 1, "would skip new records", "--position keep")
	p.run("new", "existing_parts: skip", "--position", "keep")
	p.wantValues("1 2")
}

func TestAdviceAtTheGapOfADropFolderWorksWithParts(t *testing.T) {
	t.Parallel()
	p := partsRoute{t, t.TempDir(), "delete: true, complete_files: true"}
	p.send("a", "1\nx\n")
	p.run("old", "")

	p.send("a", "1\n2\n")
	wantFailure(t, p.run("old", ""), 1, "a new path", "--position earliest", "records that the output has already")
	if r := p.checkpoint("reset", "r", "--partition", "local/a"); !strings.Contains(r.err, "--position earliest") || strings.Contains(r.err, "checkpoint set") {
		t.Errorf("%+v", r)
	}

	p.run("new", "", "--position", "earliest")
	p.wantValues("1 1 2")
}

func TestRefusedResetOfAPartitionSaysHowToLoseNothing(t *testing.T) {
	t.Parallel()
	p := partsRoute{t, t.TempDir(), "on_replace: fail"}
	p.send("a", "1\n")
	p.send("b", "2\n")
	p.run("old", "")

	p.send("a", "3\n4\n")
	if r := p.checkpoint("reset", "r", "--partition", "local/a"); !strings.Contains(r.err, "give the output a new path") ||
		!strings.Contains(r.err, "any other partition again") || strings.Contains(r.err, "checkpoint set") {
		t.Errorf("%+v", r)
	}

	p.run("new", "", "--position", "earliest")
	p.wantValues("1 2 2 3 4")
}

func TestSetSkipsOnlyTheRecordAtWhichARouteStops(t *testing.T) {
	t.Parallel()
	for keys, bad := range map[string]int{"complete_files: true": 3, "delete: true, complete_files: true": 5} {
		p := partsRoute{t, t.TempDir(), keys}
		p.send("a", "1\n2\n")
		p.run("old", "")

		p.send("a", "3\nx\n4\n5\n6\n7\n8\n")
		if r := p.checkpoint("set", "r", "local/a", "1"); !strings.Contains(r.err, "cannot go back to record 1") {
			t.Errorf("%s: %+v", keys, r)
		}

		wantFailure(t, p.run("old", ""), 1, "a:2: ")
		if shown := mqbctl(t, "", "checkpoint", "show", "r", "--data-dir", filepath.Join(p.dir, "state")); !regexp.MustCompile(fmt.Sprintf(`local/a\s.*\s%d\s`, bad)).MatchString(shown.out) {
			t.Errorf("%s: want the position %d: %+v", keys, bad, shown)
		}

		p.checkpoint("set", "r", "local/a", fmt.Sprint(bad+1))
		p.run("old", "")
		p.wantValues("1 2 3 4 5 6 7 8")
	}
}
