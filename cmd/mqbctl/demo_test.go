package main

import (
	"bufio"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// demoProcess returns the command mqbctl demo, whose home and temporary directory are dir.
func demoProcess(t *testing.T) (cmd *exec.Cmd, dir string) {
	t.Helper()
	dir = t.TempDir()
	cmd = exec.CommandContext(t.Context(), os.Args[0], "demo") // each of its steps has a deadline
	cmd.Env = append(os.Environ(), "MQBCTL_TEST_PROCESS=1", "TMPDIR="+dir, "HOME="+dir, "XDG_CONFIG_HOME="+dir)
	cmd.Dir = dir
	return cmd, dir
}

func isEmptyDir(dir string) bool {
	entries, err := os.ReadDir(dir)
	return err == nil && len(entries) == 0
}

//tier:all
func TestDemoSurvivesAKillAndAFreeze(t *testing.T) {
	t.Parallel()
	cmd, dir := demoProcess(t)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v:\n%s", err, out)
	}

	story := regexp.MustCompile(`(?s)n2 is killed \(SIGKILL\).*n2 starts again` +
		`.*(n\d) is frozen \(SIGSTOP\) at the worst moment[^\n]* commit (\S+) with epoch (\d+)\.` +
		`.*wakes up \(SIGCONT\)(.*)\n1,200,000 records, 0 lost, 0 doubled\n$`).FindStringSubmatch(string(out))
	if story == nil {
		t.Fatalf("the story is incomplete:\n%s", out)
	}

	node, partition, epoch, afterWaking := story[1], story[2], story[3], story[4]
	if refusal := "refused by the fence: " + node + " has epoch " + epoch + ", " + partition + " has epoch "; !strings.Contains(afterWaking, refusal) {
		t.Errorf("%q is missing:\n%s", refusal, out)
	}

	if strings.Contains(string(out), "\x1b") {
		t.Errorf("escape sequences without a terminal: %q", out)
	}

	if !isEmptyDir(dir) {
		t.Errorf("the demo has left files in %s", dir)
	}
}

// The directory is removed only after the last node has ended.
//
//tier:all
func TestKilledDemoLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	cmd, dir := demoProcess(t)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}

	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	for lines := bufio.NewScanner(out); lines.Scan() && !strings.Contains(lines.Text(), "owner"); {
	}

	if isEmptyDir(dir) {
		t.Error("the demo has no directory")
	}

	_ = cmd.Process.Kill()
	_ = cmd.Wait()
	eventually(t, "the directory of the demo is still there", func() bool { return isEmptyDir(dir) })
}
