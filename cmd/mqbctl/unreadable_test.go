package main

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// share is a directory with the files in/open/a.csv and in/locked/b.csv.
type share struct {
	t   *testing.T
	dir string
}

func newShare(t *testing.T) share {
	t.Helper()
	s := share{t, t.TempDir()}
	if err := errors.Join(os.MkdirAll(s.dir+"/in/open", 0o777), os.Mkdir(s.dir+"/in/locked", 0o777)); err != nil {
		t.Fatal(err)
	}

	for _, name := range []string{"..", ".", "in", "in/open", "in/locked"} {
		s.chmod(name, 0o777)
	}

	t.Cleanup(func() { s.chmod("in/locked", 0o777) })
	s.write("in/open/a.csv", "id\na1\n")
	s.write("in/locked/b.csv", "id\nb1\n")

	return s
}

func (s share) chmod(name string, mode os.FileMode) {
	s.t.Helper()
	if err := os.Chmod(filepath.Join(s.dir, name), mode); err != nil {
		s.t.Fatal(err)
	}
}

func (s share) write(name, text string) {
	s.t.Helper()
	writeInput(s.t, s.dir, name, text)
	s.chmod(name, 0o666)
}

// run runs mqbctl as a user to whom permissions apply.
func (s share) run(args ...string) result {
	s.t.Helper()
	var out, errOut bytes.Buffer
	cmd := ctlProcess(s.t, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = s.dir, &out, &errOut
	if os.Geteuid() == 0 {
		const nobody = 65534
		cmd.Path = "/proc/self/exe" // only root may enter the directory of the test's program
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	}

	if err := cmd.Run(); cmd.ProcessState == nil {
		s.t.Fatal(err)
	}

	return result{cmd.ProcessState.ExitCode(), out.String(), errOut.String()}
}

// wantRun checks the exit code, and the ids that a command prints. A failure must name the folder.
func (s share) wantRun(args []string, code int, ids ...string) {
	s.t.Helper()
	r := s.run(args...)
	got := strings.Fields(strings.NewReplacer(`{"id":"`, "", `"}`, "").Replace(r.out))
	if slices.Sort(got); r.code != code || !slices.Equal(got, ids) || strings.Contains(r.err, "in/locked") != (code != 0) || strings.Contains(r.err, "deleted") {
		s.t.Fatalf("%q: want the exit code %d and %q: %+v", args, code, ids, r)
	}
}

func TestAnUnreadableFolderFailsACopyAfterTheOtherFiles(t *testing.T) {
	t.Parallel()
	s, args := newShare(t), []string{"copy", "in/**/*.csv", "-", "--resume"}
	s.chmod("in/locked", 0)
	s.wantRun(args, 1, "a1")

	s.chmod("in/locked", 0o777)
	s.wantRun(args, 0, "b1")

	s.write("in/open/a.csv", "id\na1\na2\n")
	s.write("in/locked/b.csv", "id\nb1\nb2\n")
	s.write("in/locked/c.csv", "id\nc1\n")
	s.chmod("in/locked", 0)
	s.wantRun(args, 1, "a2")

	s.chmod("in/locked", 0o777)
	s.wantRun(args, 0, "b2", "c1")
}

func TestAnUnreadableFolderDoesNotStopADropFolder(t *testing.T) {
	t.Parallel()
	s, args := newShare(t), []string{"copy", "file:in/*/*.csv?delete=true&complete_files=true", "-"}
	s.chmod("in/locked", 0)
	s.wantRun(args, 1, "a1")

	s.chmod("in/locked", 0o777)
	s.wantRun(args, 0, "b1")
}

func TestAnUnreadableFolderStopsFilesThatBelongTogether(t *testing.T) {
	t.Parallel()
	s := newShare(t)
	s.chmod("in/locked", 0)
	s.write("restore.yaml", `routes: {r: {faithful_copy: true, exit_on_empty: true, input: {file: {path: "in/**/*.csv"}}, output: {file: {path: out, name_by: source_position}}}}`)

	for _, args := range [][]string{
		{"copy", "in/**/*.csv", "all.jsonl"},
		{"copy", "in/**/*.csv", "sqlite://" + s.dir + "/all.db?table=t&columns=auto&auto_create_table=true&load_mode=replace"},
		{"run", "restore.yaml"},
	} {
		if r := s.run(args...); r.code == 0 || !strings.Contains(r.err, "in/locked") || strings.Contains(r.err, "some input") {
			t.Errorf("%q must not begin: %+v", args, r)
		}
	}
}

func TestValidateAndPreviewWarnOfAnUnreadableFolder(t *testing.T) {
	t.Parallel()
	s := newShare(t)
	s.write("r.yaml", `routes: {r: {input: {file: {path: "in/**/*.csv", format: csv}}, output: {"null": {}}}}`)
	s.chmod("in/locked", 0)

	for want, args := range map[string][]string{"warning": {"validate", "--connect", "r.yaml"}, "a1": {"preview", "r.yaml"}} {
		if r := s.run(args...); r.code != 0 || !strings.Contains(r.out+r.err, "in/locked") || !strings.Contains(r.out+r.err, want) {
			t.Errorf("%q: %+v", args, r)
		}
	}
}
