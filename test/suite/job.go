package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// job is one call of go test, for one package.
type job struct {
	stage, dir string
	race       bool
	tests      []string
}

// result is what a job has printed, and how it ended.
type result struct {
	job
	events       []byte
	elapsed, cpu time.Duration
	err          error
}

func (j job) run(ctx context.Context, eventsDir string) result {
	// The linter runs go vet. Go's cache of results knows nothing of servers, or of programs that a test builds.
	cmd := exec.CommandContext(ctx, "go", "test", "./"+j.dir, "-json", "-vet=off", "-count=1", "-timeout=45m", "-run=^("+strings.Join(j.tests, "|")+")$")

	// Fewer collections make the compiler and the linker faster. The tests keep the default.
	cmd.Args = append(cmd.Args, "-toolexec=env GOGC=400")
	if j.stage == "servers" {
		cmd.Args = append(cmd.Args, "-tags=servers")
	}

	if j.race {
		cmd.Args, cmd.Env = append(cmd.Args, "-race"), append(os.Environ(), "CGO_ENABLED=1")
	}

	// go test passes no signal on to the test binary, so the whole group gets it.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
	cmd.WaitDelay = 10 * time.Second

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
