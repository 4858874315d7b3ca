package file_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/file"
	_ "github.com/mqbridge/mqb/internal/hook/armed"
	"github.com/mqbridge/mqb/internal/testkit"
)

// These tests write from child processes. A child is this test binary,
// and runs runWriter instead of tests.
const writerEnv = "MQB_TEST_FILE_WRITER"

func TestMain(m *testing.M) {
	if url := os.Getenv(writerEnv); url != "" {
		if err := runWriter(url); err != nil {
			fmt.Println(err)
			os.Exit(1)
		}

		os.Exit(0)
	}

	goleak.VerifyTestMain(m)
}

// runWriter reads lines and prints the outcome of each. A number swaps "k" over that
// version. "*" swaps over the newest version again and again.
func runWriter(url string) error {
	s, err := file.Open(context.Background(), url)
	if err != nil {
		return err
	}

	in := bufio.NewScanner(os.Stdin)
	for in.Scan() {
		if in.Text() != "*" {
			expected, err := strconv.ParseUint(in.Text(), 10, 64)
			if err != nil {
				return err
			}

			fmt.Println(outcome(s.Swap(context.Background(), "k", expected, record(expected+1))))
			continue
		}

		for {
			now, err := s.Load(context.Background(), "k")
			if err != nil && !errors.Is(err, checkpoint.ErrNotFound) {
				return err
			}

			if err := s.Swap(context.Background(), "k", now.Version, record(now.Version+1)); err == nil {
				fmt.Println(now.Version + 1)
			} else if !errors.Is(err, checkpoint.ErrConflict) {
				return err
			}
		}
	}

	return in.Err()
}

func outcome(err error) string {
	switch {
	case err == nil:
		return "written"
	case errors.Is(err, checkpoint.ErrConflict):
		return "conflict"
	}

	return err.Error()
}

// process is a child process that runs runWriter.
type process struct {
	cmd   *exec.Cmd
	in    *os.File
	out   *bufio.Reader
	fired string // the file that a hook writes when it fires
}

func startWriter(t *testing.T, root, hook string) *process {
	t.Helper()
	p := &process{cmd: exec.Command(os.Args[0]), fired: filepath.Join(t.TempDir(), "fired")}
	p.cmd.Env = append(os.Environ(), writerEnv+"=file://"+root, "MQB_HOOK="+hook, "MQB_HOOK_FILE="+p.fired)
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	inR, inW, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}

	outR, outW, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}

	p.cmd.Stdin, p.cmd.Stdout, p.in, p.out = inR, outW, inW, bufio.NewReader(outR)
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}

	_ = inR.Close()
	_ = outW.Close()
	t.Cleanup(func() {
		p.kill()
		_ = inW.Close()
		_ = outR.Close()
	})
	return p
}

func (p *process) writeLine(line string) { _, _ = p.in.WriteString(line + "\n") }

// readLine returns the next line of the writer, "" if it is dead.
func (p *process) readLine() string {
	line, _ := p.out.ReadString('\n')
	return strings.TrimSpace(line)
}

func (p *process) kill() {
	if p.cmd.ProcessState == nil {
		_ = p.cmd.Process.Kill()
		_ = p.cmd.Wait()
	}
}

// waitForHook waits until the hook has fired and the process is stopped or dead.
func (p *process) waitForHook(t *testing.T) {
	t.Helper()
	testkit.Eventually(t, 30*time.Second, func() error {
		_, err := os.Stat(p.fired)
		if err != nil {
			return err
		}

		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.cmd.Process.Pid))
		if err != nil || bytes.Contains(stat, []byte(") T ")) || bytes.Contains(stat, []byte(") Z ")) {
			return nil
		}

		return errors.New("still running")
	})
}

// A writer freezes between two steps. Meanwhile its version was written by another
// writer and removed as old. If the writer froze before it wrote its temporary file,
// its link succeeds, and only the second listing shows that it is fenced. If it froze
// later, its temporary file is gone, or newer versions exist.
func TestSleepingWriterThatLinksARemovedNameIsFenced(t *testing.T) {
	t.Parallel()
	for _, point := range []string{"checkpoint.file.compared", "checkpoint.file.written", "checkpoint.file.linked", "checkpoint.file.synced"} {
		t.Run(point, func(t *testing.T) {
			t.Parallel()
			root := t.TempDir()
			s := open(t, root)
			swap(t, s, "k", 0)
			p := startWriter(t, root, point+"=stop")
			p.writeLine("1")
			p.waitForHook(t)
			now, err := s.Load(t.Context(), "k")
			if err != nil {
				t.Fatal(err)
			}

			// The next owner fences the frozen writer, whether it had linked its file
			// or not.
			for v := now.Version; v < 9; v++ {
				rec := record(v + 1)
				rec.Epoch = 2
				if err := s.Swap(t.Context(), "k", v, rec); err != nil {
					t.Fatal(err)
				}
			}

			if err := p.cmd.Process.Signal(syscall.SIGCONT); err != nil {
				t.Fatal(err)
			}

			if got := p.readLine(); got != "conflict" {
				t.Fatalf("the sleeper's swap: %q (invariant 1)", got)
			}

			if now, err = s.Load(t.Context(), "k"); err != nil || now.Epoch != 2 || now.Version != 9 {
				t.Fatalf("the record is now %+v, %v", now, err)
			}

			rec := record(10)
			if err := s.Swap(t.Context(), "k", 9, rec); err != nil {
				t.Fatal(err)
			}

			if names := versions(t, s.RecordDir("k")); len(names) != 3 {
				t.Fatalf("left behind: %q", names)
			}
		})
	}
}

func TestWriterKilledBetweenStepsHarmsNobody(t *testing.T) {
	t.Parallel()
	for point, want := range map[string]uint64{
		"checkpoint.file.compared": 1, "checkpoint.file.written": 1, "checkpoint.file.linked": 2, "checkpoint.file.synced": 2,
	} {
		t.Run(point, func(t *testing.T) {
			t.Parallel()
			root := t.TempDir()
			s := open(t, root)
			swap(t, s, "k", 0)
			p := startWriter(t, root, point+"=kill")
			p.writeLine("1")
			if got := p.readLine(); got != "" {
				t.Fatalf("not killed: %q", got)
			}

			rec, err := s.Load(t.Context(), "k")
			if err != nil || rec.Version != want {
				t.Fatalf("version %d, want %d (%v)", rec.Version, want, err)
			}

			swap(t, s, "k", want)
			if temps, _ := filepath.Glob(filepath.Join(s.RecordDir("k"), ".*")); len(temps) != 0 {
				t.Fatalf("left behind: %q", temps)
			}
		})
	}
}

// Two processes write as fast as they can and are killed at random moments, many times.
// Each version that a process reported as written must stay, and have one writer only.
func TestKilledAtAnyMomentNothingGoesBack(t *testing.T) {
	t.Parallel()
	rounds := 40
	if testing.Short() {
		rounds = 5
	}

	root := t.TempDir()
	s := open(t, root)
	var told uint64
	for range rounds {
		var wg sync.WaitGroup
		seen := make([][]uint64, 2)
		for i := range seen {
			p := startWriter(t, root, "")
			p.writeLine("*")
			wg.Go(func() {
				for n := 0; n < 5+i; n++ {
					v, err := strconv.ParseUint(p.readLine(), 10, 64)
					if err != nil {
						t.Errorf("the writer ended: %v", err)
						return
					}

					seen[i] = append(seen[i], v)
				}

				p.kill()
				for line := p.readLine(); line != ""; line = p.readLine() {
					if v, err := strconv.ParseUint(line, 10, 64); err == nil {
						seen[i] = append(seen[i], v)
					}
				}
			})
		}

		wg.Wait()
		rec, err := s.Load(t.Context(), "k")
		if err != nil {
			t.Fatal(err)
		}

		winner := map[uint64]int{}
		for i, list := range seen {
			for _, v := range list {
				if other, twice := winner[v]; twice {
					t.Fatalf("version %d was written by %d and %d (invariant 1)", v, other, i)
				}

				if v <= told || v > rec.Version {
					t.Fatalf("version %d was written; before it %d, after it %d", v, told, rec.Version)
				}

				winner[v] = i
			}
		}

		told = rec.Version
	}

	if names := versions(t, s.RecordDir("k")); len(names) > 4 {
		t.Fatalf("left behind: %q", names)
	}
}
