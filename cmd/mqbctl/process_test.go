package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cmd/mqbctl/internal/run"
)

// ctlProcess returns a command that runs mqbctl in its own process, to test signals and streams.
func ctlProcess(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, os.Args[0], args...)
	cmd.Env = append(os.Environ(), "MQBCTL_TEST_PROCESS=1")
	return cmd
}

// holdable ends the input of a copy for heldProcess. The rate is a variable, since another URI would be another copy.
const holdable = "|limiter?messages_per_second=${TEST_RATE:-1000000000}"

// heldProcess returns a copy that reads at most 6,000 records before the deadline of its process. So a longer input never ends.
func heldProcess(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	cmd := ctlProcess(t, append(args, "--batch-size", "2")...)
	cmd.Env = append(cmd.Env, "TEST_RATE=100")

	return cmd
}

// eventually waits until ok returns true, for at most half a minute.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(30 * time.Second); !ok(); {
		if time.Now().After(deadline) {
			t.Fatal(what)
		}

		<-tick.C
	}
}

// With DST on standard output, only records go there.
func TestCopyFromStandardInputToStandardOutput(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cmd := ctlProcess(t, "copy", "file:-?format=csv", "-", "--filter", "id >= 1", "--data-dir", filepath.Join(dir, "state"))
	var out, errOut bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader("id,name\n0,a\n1,b\n2,c"), &out, &errOut
	if err := cmd.Run(); err != nil {
		t.Fatalf("%v: %s", err, errOut.String())
	}

	if got := out.String(); got != "{\"id\":\"1\",\"name\":\"b\"}\n{\"id\":\"2\",\"name\":\"c\"}\n" {
		t.Errorf("%q", got)
	}

	if !strings.HasPrefix(errOut.String(), "2 records") || !strings.Contains(errOut.String(), "of 3 read: 1 filtered") {
		t.Errorf("%q", errOut.String())
	}
}

// startFollowing starts a copy that follows in, and waits until it has written ten lines. count
// returns the number of lines.
func startFollowing(t *testing.T, dir, in string) (cmd *exec.Cmd, printed *bytes.Buffer, count func() int) {
	t.Helper()
	out := filepath.Join(dir, "out.jsonl")
	cmd, printed = ctlProcess(t, "copy", in, out, "--drain=false", "--data-dir", filepath.Join(dir, "state")), &bytes.Buffer{}
	cmd.Stdout, cmd.Stderr = printed, printed
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	count = func() int {
		text, _ := os.ReadFile(out)
		return bytes.Count(text, []byte("\n"))
	}
	eventually(t, "ten lines", func() bool { return count() == 10 })
	return cmd, printed, count
}

// An interrupt ends a copy that follows its input, without an error or lost records.
func TestAnInterruptEndsACopyThatFollowsWithZero(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in := csvFile(t, dir, 10)
	cmd, printed, count := startFollowing(t, dir, in)
	f, err := os.OpenFile(in, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}

	fmt.Fprintln(f, "10,x")
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}

	eventually(t, "the line that was added", func() bool { return count() == 11 })
	if err := cmd.Process.Signal(syscall.SIGINT); err != nil {
		t.Fatal(err)
	}

	if err := cmd.Wait(); err != nil || !strings.HasPrefix(printed.String(), "11 records") {
		t.Errorf("%v: %s", err, printed.String())
	}
}

// A copy that was killed at any time continues with --resume. The output has each line
// once.
//
//tier:all
func TestCopyKilledAndResumedWritesEachLineOnce(t *testing.T) {
	t.Parallel()
	const n = 20_000
	var array strings.Builder
	for i := range n {
		fmt.Fprintf(&array, ",\n {\n  \"id\": \"%d\",\n  \"name\": \"x%d\"\n }", i, i)
	}

	plain := string(wholeFile(t, csvFile(t, t.TempDir(), n)))
	for name, text := range map[string]string{
		"in.csv":    plain,
		"in.json":   "[" + array.String()[1:] + "\n]\n",
		"utf16.csv": "\xff\xfe" + strings.Join(strings.Split(plain, ""), "\x00") + "\x00",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			killAndResume(t, dir, writeInput(t, dir, name, text), n)
		})
	}
}

// killAndResume copies n records of in, kills the copy twice, and checks the final output.
func killAndResume(t *testing.T, dir, in string, n int) {
	t.Helper()
	out := filepath.Join(dir, "out.jsonl")
	args := []string{"copy", in + holdable, out, "--data-dir", filepath.Join(dir, "state"), "--resume"}
	size := func() int64 {
		info, err := os.Stat(out)
		if err != nil {
			return 0
		}

		return info.Size()
	}
	for range 2 {
		cmd := heldProcess(t, args...)
		before := size()
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}

		eventually(t, "a few lines", func() bool { return size() > before+1000 })
		if err := cmd.Process.Kill(); err != nil {
			t.Fatal(err)
		}

		var exit *exec.ExitError
		if err := cmd.Wait(); !errors.As(err, &exit) {
			t.Fatalf("killed: %v", err)
		}

		// The next start is far into the input, after its first buffers.
		if r := mqbctl(t, "", append(args, "--limit", "3000")...); r.code != 0 {
			t.Fatalf("%+v", r)
		}
	}

	if b, err := ctlProcess(t, args...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, b)
	}

	text, err := os.ReadFile(out)
	if err != nil {
		t.Fatal(err)
	}

	lines := strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
	for i, l := range lines {
		if want := fmt.Sprintf(`{"id":"%d","name":"x%d"}`, i, i); l != want {
			t.Fatalf("line %d is %s", i, l)
		}
	}

	if len(lines) != n {
		t.Errorf("%d lines", len(lines))
	}
}

// cutShort interrupts a copy after a few lines, and returns its messages.
func cutShort(t *testing.T, dir, in, out string, more ...string) (run.Summary, string) {
	t.Helper()
	args := append([]string{"copy", in + holdable, out, "--data-dir", filepath.Join(dir, "state"), "-o", "json"}, more...)
	cmd := heldProcess(t, args...)
	var printed, errOut bytes.Buffer
	cmd.Stdout, cmd.Stderr = &printed, &errOut
	before := len(wholeFile(t, out))
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	eventually(t, "a few lines", func() bool { return len(wholeFile(t, out)) > before+500 })
	if err := cmd.Process.Signal(syscall.SIGINT); err != nil {
		t.Fatal(err)
	}

	var exit *exec.ExitError
	if err := cmd.Wait(); !errors.As(err, &exit) || exit.ExitCode() != 1 {
		t.Fatalf("%v: %s", err, errOut.String())
	}

	var s run.Summary
	if err := json.Unmarshal(printed.Bytes(), &s); err != nil {
		t.Fatalf("%v: %s", err, printed.String())
	}

	return s, errOut.String()
}

func wholeFile(t *testing.T, name string) []byte {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}

	return text
}

// The summary of an interrupted copy includes its last commits. Its counts add up to the
// records read (invariant 4), and match the lines in the file.
func TestTheCountsOfAnInterruptedCopyAreThoseOfItsEnd(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in, out := csvFile(t, dir, 10_000), filepath.Join(dir, "out.jsonl")
	s, said := cutShort(t, dir, in, out)
	if n := bytes.Count(wholeFile(t, out), []byte("\n")); int64(n) != s.Records || s.Read != s.Records+s.Counters.Returned || s.Partitions != 1 {
		t.Errorf("%d lines: %+v", n, s)
	}

	if !strings.Contains(said, "interrupted") || !strings.Contains(said, "--resume to continue") {
		t.Error(said)
	}
}

// timeout(1) signals the process and then its group. That must count as one interrupt, so
// that the copy still commits.
func TestTwoSignalsAtOnceAreOneInterrupt(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cmd, printed, _ := startFollowing(t, dir, csvFile(t, dir, 10))
	for _, s := range []os.Signal{syscall.SIGTERM, syscall.SIGINT} {
		if err := cmd.Process.Signal(s); err != nil {
			t.Fatal(err)
		}
	}

	if err := cmd.Wait(); err != nil || !strings.HasPrefix(printed.String(), "10 records") {
		t.Errorf("%v: %s", err, printed.String())
	}
}
