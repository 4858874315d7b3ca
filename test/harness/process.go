// Package harness starts real servers for tests. Each server has its own process group, ports and
// data directory, so that tests of several packages can run at the same time. When the test
// binary ends for any reason, its servers end too. Linux only.
package harness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// Spec describes how to start a server and how to check that it is ready.
type Spec struct {
	// Name is for messages; "" is Path.
	Name string
	// Path is the binary. Without a slash, it is looked up in $PATH.
	Path string
	Args []string
	// Env is added to the environment of the test binary.
	Env []string
	Dir string
	// User is the system user to run as, for servers that refuse to run as root; "" is the
	// current user.
	User string
	// Ready is polled until it returns nil. If Ready is nil, the server is ready at once.
	Ready func(ctx context.Context) error
	// ReadyTimeout limits the polling; 0 is 3 minutes, since test machines are busy.
	ReadyTimeout time.Duration
	// StopSignal requests an orderly stop; 0 is SIGTERM.
	StopSignal syscall.Signal
	// StopTimeout is how long Stop waits before it kills; 0 is 15 s.
	StopTimeout time.Duration
}

// Process is the process of a server. Starting the server again gives a new Process. Safe for
// concurrent use.
type Process struct {
	spec Spec
	pid  int
	log  *logTail
	done chan struct{} // closed after the process was reaped and err was set
	err  error

	mu     sync.Mutex // held while sending a signal, so that the PID is not reused
	reaped bool
}

// Start starts a server, waits until it is ready, and stops it after the test. If the test
// fails, it logs the server's last output.
func Start(t testing.TB, spec Spec) *Process {
	t.Helper()
	p, err := startProcess(t.Context(), spec)
	if err != nil {
		t.Fatalf("harness: %v", err)
	}

	t.Cleanup(func() {
		p.Stop()
		if t.Failed() {
			t.Logf("last output of %s:\n%s", p.spec.Name, p.Log())
		}
	})
	return p
}

// startProcess is Start without a test. The caller must stop the process.
func startProcess(ctx context.Context, spec Spec) (*Process, error) {
	if spec.Name == "" {
		spec.Name = spec.Path
	}

	cmd := exec.Command(spec.Path, spec.Args...)
	cmd.Dir = spec.Dir
	cmd.Env = append(os.Environ(), spec.Env...)
	attr := &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if spec.User != "" {
		c, err := lookupCredential(spec.User)
		if err != nil {
			return nil, fmt.Errorf("start %s: %w", spec.Name, err)
		}

		attr.Credential = c
	}

	cmd.SysProcAttr = attr
	p := &Process{spec: spec, log: &logTail{}, done: make(chan struct{})}
	cmd.Stdout, cmd.Stderr = p.log, p.log
	// Wait must return even if a grandchild keeps the pipes open.
	cmd.WaitDelay = 2 * time.Second

	started := make(chan error, 1)
	go func() {
		// The kernel sends the parent-death signal when the thread that forked the process
		// ends. So this thread must live as long as the process.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		if err == nil {
			p.pid = cmd.Process.Pid
		}

		started <- err
		if err != nil {
			return
		}

		err = cmd.Wait()
		p.mu.Lock()
		p.reaped, p.err = true, err
		p.mu.Unlock()
		close(p.done)
	}()
	if err := <-started; err != nil {
		return nil, fmt.Errorf("start %s: %w", spec.Name, err)
	}

	if err := p.awaitReady(ctx); err != nil {
		p.Kill()
		return nil, fmt.Errorf("start %s: %w; its last output:\n%s", spec.Name, err, p.Log())
	}

	return p, nil
}

func (p *Process) awaitReady(ctx context.Context) error {
	if p.spec.Ready == nil {
		return nil
	}

	within := p.spec.ReadyTimeout
	if within == 0 {
		within = 3 * time.Minute
	}

	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	for pause := 20 * time.Millisecond; ; pause = min(pause*9/8, 250*time.Millisecond) {
		try, end := context.WithTimeout(ctx, 2*time.Second)
		err := p.spec.Ready(try)
		end()
		if err == nil {
			return nil
		}

		select {
		case <-p.done:
			return fmt.Errorf("ended before it was ready: %v", p.err)
		case <-ctx.Done():
			return fmt.Errorf("not ready after %v: %w", within, err)
		case <-time.After(pause):
		}
	}
}

// Pid returns the process ID of the server, which is also the ID of its process group.
func (p *Process) Pid() int { return p.pid }

// Log returns the last part of the server's standard output and error.
func (p *Process) Log() string { return p.log.String() }

// Done returns a channel that is closed when the server has ended.
func (p *Process) Done() <-chan struct{} { return p.done }

// Wait waits until the server has ended, and returns its exit error.
func (p *Process) Wait() error {
	<-p.done
	return p.err
}

// Signal sends a signal to the server process, unless it has ended.
func (p *Process) Signal(sig syscall.Signal) { p.sendSignal(p.pid, sig) }

func (p *Process) sendSignal(to int, sig syscall.Signal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.reaped {
		_ = syscall.Kill(to, sig)
	}
}

// Freeze stops the process group with SIGSTOP: connections stay open, but the server does not
// answer. Freeze waits until all threads have stopped, which can take a while on a busy machine.
func (p *Process) Freeze() {
	p.sendSignal(-p.pid, syscall.SIGSTOP)
	for deadline := time.Now().Add(10 * time.Second); anyRunning(p.pid) && time.Now().Before(deadline); {
		runtime.Gosched()
	}
}

// anyRunning reports whether any thread of a process group still runs.
func anyRunning(group int) bool {
	processes, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, path := range processes {
		if _, pgrp := threadState(path); pgrp != group {
			continue
		}

		threads, _ := filepath.Glob(filepath.Dir(path) + "/task/*/stat")
		for _, path := range threads {
			if state, _ := threadState(path); strings.Contains("RSD", state) {
				return true
			}
		}
	}

	return false
}

// threadState reads the state and the process group from a stat file of proc(5). It returns "T"
// and 0 if the thread has ended.
func threadState(path string) (state string, pgrp int) {
	text, _ := os.ReadFile(path)
	// The name in parentheses may contain any character.
	fields := strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:]))
	if len(fields) < 3 {
		return "T", 0
	}

	pgrp, _ = strconv.Atoi(fields[2])
	return fields[0], pgrp
}

// Thaw resumes a frozen process group.
func (p *Process) Thaw() { p.sendSignal(-p.pid, syscall.SIGCONT) }

// Kill kills the process group with SIGKILL and waits until the server has ended.
func (p *Process) Kill() {
	p.sendSignal(-p.pid, syscall.SIGKILL)
	<-p.done
}

// Stop stops the server gracefully, even if it is frozen, and kills it after StopTimeout. It then
// kills the rest of the process group. Calling it again does nothing.
func (p *Process) Stop() {
	select {
	case <-p.done:
		return
	default:
	}

	sig, within := p.spec.StopSignal, p.spec.StopTimeout
	if sig == 0 {
		sig = syscall.SIGTERM
	}

	if within == 0 {
		within = 15 * time.Second
	}

	p.Signal(sig)
	p.Thaw()
	select {
	case <-p.done:
	case <-time.After(within):
		p.Kill()
	}

	// The kernel does not reuse the group ID while the group has members.
	_ = syscall.Kill(-p.pid, syscall.SIGKILL)
}

// lookupCredential returns the user that a server runs as. Only root can choose one: for others it
// is their own.
func lookupCredential(name string) (*syscall.Credential, error) {
	if os.Geteuid() != 0 {
		return &syscall.Credential{Uid: uint32(os.Getuid()), Gid: uint32(os.Getgid()), NoSetGroups: true}, nil
	}

	u, err := user.Lookup(name)
	if err != nil {
		return nil, err
	}

	uid, err1 := strconv.ParseUint(u.Uid, 10, 32)
	gid, err2 := strconv.ParseUint(u.Gid, 10, 32)
	if err := errors.Join(err1, err2); err != nil {
		return nil, err
	}

	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, nil
}

// logTail is a writer that keeps the last tailBytes.
type logTail struct {
	mu  sync.Mutex
	buf []byte
	cut bool
}

const tailBytes = 16 << 10

func (w *logTail) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.buf = append(w.buf, p...)
	if n := len(w.buf); n > 2*tailBytes {
		w.buf = append(w.buf[:0], w.buf[n-tailBytes:]...)
		w.cut = true
	}

	return len(p), nil
}

func (w *logTail) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.cut {
		return "…" + string(bytes.ToValidUTF8(w.buf, nil))
	}

	return string(w.buf)
}
