package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// job is one run of the test binary of a package.
type job struct {
	stage, dir string
	// name is the last element of the import path.
	name               string
	race, usesPrograms bool
	// tests run, except the omitted cases. Each is a regular expression for each level, such as TestCopy/mysql.*.
	tests, omitted []string
	binary         string
}

// result is what a job has printed, and how it ended.
type result struct {
	job
	events       []byte
	elapsed, cpu time.Duration
	err          error
}

// findConverter returns the path of test2json. Asking go for each job would take longer than most of them.
var findConverter = sync.OnceValues(func() (string, error) {
	path, err := exec.Command("go", "tool", "-n", "test2json").Output()
	return strings.TrimSpace(string(path)), err
})

func (j job) run(ctx context.Context, eventsDir string) result {
	converter, err := findConverter()
	if err != nil {
		return result{job: j, err: fmt.Errorf("find test2json: %w", err)}
	}

	cmd := exec.CommandContext(ctx, converter, "-t", "-p", j.dir, j.binary, "-test.v=test2json", "-test.paniconexit0", "-test.timeout=45m",
		"-test.run="+joinPatterns(j.tests), "-test.skip="+joinPatterns(j.omitted))
	cmd.Dir = j.dir
	endAsGroup(cmd)

	began, ended := time.Now(), result{job: j}
	ended.events, ended.err = cmd.CombinedOutput()
	ended.elapsed = time.Since(began)
	if state := cmd.ProcessState; state != nil {
		ended.cpu = state.UserTime() + state.SystemTime()
	}

	if eventsDir != "" {
		path := filepath.Join(eventsDir, j.stage+"-"+strings.ReplaceAll(j.dir, "/", "-")+".json")
		ended.err = errors.Join(ended.err, os.MkdirAll(eventsDir, 0o755), os.WriteFile(path, ended.events, 0o644))
	}

	return ended
}

// endAsGroup interrupts the children of cmd too, since go and its tools pass no signal on.
func endAsGroup(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
	cmd.WaitDelay = 10 * time.Second
}

// joinPatterns returns a value for -test.run or -test.skip that matches whole names.
func joinPatterns(patterns []string) string {
	var anchored []string
	for _, pattern := range patterns {
		anchored = append(anchored, "^("+strings.ReplaceAll(pattern, "/", ")$/^(")+")$")
	}

	// Go takes the first pattern that matches so far, so a deep one would hide a shallow one.
	slices.SortStableFunc(anchored, func(a, b string) int { return strings.Count(a, "/") - strings.Count(b, "/") })

	return strings.Join(anchored, "|")
}

// missingTests returns what the job should have run, but is not among the names. So no directive can empty a test.
func (j job) missingTests(names []string) []string {
	wanted := slices.Clone(j.tests)
	for _, pattern := range j.omitted {
		parent, _, _ := strings.Cut(pattern, "/")
		wanted = append(wanted, parent+"/.*")
	}

	return slices.DeleteFunc(wanted, func(pattern string) bool {
		// An example without an output is only compiled.
		return strings.HasPrefix(pattern, "Example") ||
			slices.ContainsFunc(names, regexp.MustCompile("^("+strings.ReplaceAll(pattern, "/", ")/(")+")(/|$)").MatchString)
	})
}
