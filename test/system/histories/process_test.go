//go:build servers

package histories

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
)

// process is a command of mqbctl that runs many times, with one log.
type process struct {
	target  system
	program string
	args    []string
	logPath string

	// cmd is nil unless it should be running.
	cmd  *exec.Cmd
	done chan struct{}
}

// start does nothing if the process runs already.
func (p *process) start(flags ...string) error {
	if p.cmd != nil {
		return nil
	}

	log, err := os.OpenFile(p.logPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()

	fmt.Fprintln(log, "$ mqbctl", p.args[0], strings.Join(flags, " "))

	cmd, done := exec.Command(p.program, slices.Concat(p.args, flags)...), make(chan struct{})
	cmd.Dir, cmd.Stdout, cmd.Stderr = filepath.Dir(p.logPath), log, log
	cmd.Env = append(os.Environ(), "MQB_MASK_KEY="+maskKey, "GOMAXPROCS=1") // idle threads would spin
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return err
	}

	p.cmd, p.done = cmd, done
	go func() {
		_ = cmd.Wait()
		close(done)
	}()

	return nil
}

func (p *process) signal(signal syscall.Signal) {
	if p.cmd != nil {
		_ = p.cmd.Process.Signal(signal)
	}
}

// end sends a signal, and waits for the end.
func (p *process) end(signal syscall.Signal, patience time.Duration) error {
	if p.cmd == nil {
		return nil
	}

	p.signal(signal)
	p.signal(syscall.SIGCONT)
	_, err := p.wait(patience)
	return err
}

// wait returns the exit code.
func (p *process) wait(patience time.Duration) (code int, err error) {
	select {
	case <-p.done:
	case <-time.After(patience):
		p.signal(syscall.SIGKILL)
		<-p.done
		err = p.fail("does not end", "")
	}

	code, p.cmd = p.cmd.ProcessState.ExitCode(), nil
	return code, err
}

func (p *process) hasEnded() bool {
	select {
	case <-p.done:
		return p.cmd != nil
	default:
		return false
	}
}

func (p *process) log() string {
	text, _ := os.ReadFile(p.logPath)
	return strings.TrimSpace(string(text))
}

func (p *process) fail(kind, detail string) error {
	return &failure{target: p.target, kind: kind, detail: detail, log: p.log()}
}

var (
	errorLine = regexp.MustCompile(`(?im)^(mqbctl|error|panic): .*`)
	// particulars are the names and numbers in a message.
	particulars = regexp.MustCompile(`"[^"]*"|'[^']*'|\S*\d\S*|\bid\b|from .* to .*`)
)

// lastError returns the message with which the process has ended.
func (p *process) lastError() string {
	log := p.log()
	log = log[strings.LastIndex(log, "$ mqbctl"):]
	if place := errorLine.FindStringIndex(log); place != nil {
		return log[place[0]:]
	}

	return lastLines(log, 1)
}

// stopped returns a failure whose kind is the same for similar messages.
func (p *process) stopped() error {
	message := strings.Join(strings.Fields(p.lastError()), " ")
	return p.fail(fmt.Sprintf("stops: %.100s", particulars.ReplaceAllString(message, "_")), "")
}

func lastLines(text string, count int) string {
	lines := strings.Split(text, "\n")
	lines = lines[max(0, len(lines)-count):]
	for i, line := range lines {
		lines[i] = fmt.Sprintf("%.500s", line)
	}

	return strings.Join(lines, "\n")
}
