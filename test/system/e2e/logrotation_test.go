//go:build servers

package e2e

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/testkit"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

// loggingProgram writes numbered lines to a log until it is stopped.
type loggingProgram struct {
	path string
	stop func() int

	mu      sync.Mutex // held while a line is written
	f       *os.File
	lines   int
	rotated int
	err     error
}

func startLogging(t *testing.T, path string) *loggingProgram {
	t.Helper()
	p := &loggingProgram{path: path}
	fleettest.Must(t, p.reopen())
	p.stop = testkit.Feed(t, 5*time.Millisecond, func(int) error {
		p.write(10)
		return nil
	})

	return p
}

func (p *loggingProgram) write(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for range n {
		if _, err := fmt.Fprintf(p.f, "line %d\n", p.lines); err != nil {
			p.err = err
		}

		p.lines++
	}
}

func (p *loggingProgram) reopen() error {
	f, err := os.OpenFile(p.path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if p.f != nil {
		_ = p.f.Close()
	}

	p.f = f
	return nil
}

// shift makes room for app.log.1.
func (p *loggingProgram) shift(t *testing.T) {
	t.Helper()
	for n := p.rotated; n > 0; n-- {
		fleettest.Must(t, os.Rename(fmt.Sprint(p.path, ".", n), fmt.Sprint(p.path, ".", n+1)))
	}

	p.rotated++
}

// rename rotates like logrotate with create. The program writes to the old file until it is told to
// open the new one.
func (p *loggingProgram) rename(t *testing.T) {
	t.Helper()
	p.shift(t)
	fleettest.Must(t, os.Rename(p.path, p.path+".1"))
	fleettest.Must(t, os.WriteFile(p.path, nil, 0o644))
	p.write(100)
	fleettest.Must(t, p.reopen())
}

// copyAndEmpty rotates like logrotate with copytruncate. Lines that are written between the copy
// and the truncation are lost before anybody can read them, so this program waits.
// TestLinesThatALogSkipsInSilence pins that loss.
func (p *loggingProgram) copyAndEmpty(t *testing.T) {
	t.Helper()
	p.shift(t)
	p.mu.Lock()
	defer p.mu.Unlock()
	from, err := os.Open(p.path)
	fleettest.Must(t, err)
	defer from.Close()
	to, err := os.Create(p.path + ".1")
	fleettest.Must(t, err)
	defer to.Close()
	_, err = io.Copy(to, from)
	fleettest.Must(t, err)
	fleettest.Must(t, p.f.Truncate(0))
}

//tier:soak renamed|copied_and_emptied,.*
func TestALogThatIsRotatedTenTimesWhileItsReaderIsKilledArrivesOnce(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, path   string
		testRotation func(*loggingProgram, *testing.T)
	}{
		{"renamed", "app.log", (*loggingProgram).rename},
		{"renamed, read with a pattern", "app.log*", (*loggingProgram).rename},
		{"copied and emptied", "app.log", (*loggingProgram).copyAndEmpty},
		{"copied and emptied, read with a pattern", "app.log*", (*loggingProgram).copyAndEmpty},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			dir, ctl := t.TempDir(), filepath.Join(fleettest.Build(t, fleettest.Hooks), "mqbctl")
			fleettest.Must(t, os.Mkdir(filepath.Join(dir, "logs"), 0o755))
			out := filepath.Join(dir, "out.log")
			spec := fleettest.Write(t, dir, "spec.yaml", fmt.Sprintf("routes:\n  r:\n    input: {file: {path: %q, format: raw}}\n    output: {file: {path: %q, format: raw}}\n    checkpoint_interval: 50ms\n    required_delivery: exactly-once\n",
				filepath.Join(dir, "logs", c.path), out))
			log, err := os.Create(filepath.Join(dir, "run.log"))
			fleettest.Must(t, err)
			t.Cleanup(func() {
				text, _ := os.ReadFile(log.Name())
				_ = log.Close()
				if t.Failed() {
					t.Logf("%s", text[max(0, len(text)-8000):])
				}
			})
			start := func() (kill func()) {
				cmd := exec.Command(ctl, "run", spec, "--follow", "--data-dir", filepath.Join(dir, "state"))
				cmd.Stdout, cmd.Stderr = log, log
				fleettest.Must(t, cmd.Start())
				kill = sync.OnceFunc(func() {
					_ = cmd.Process.Kill()
					_ = cmd.Wait()
				})
				t.Cleanup(kill)
				return kill
			}
			size := func() int64 {
				info, err := os.Stat(out)
				if err != nil {
					return 0
				}

				return info.Size()
			}
			grown := func() {
				t.Helper()
				before := size()
				fleettest.Must(t, fleet.Eventually(t.Context(), time.Minute, func() error {
					if size() <= before {
						return fmt.Errorf("nothing arrives after %d bytes", before)
					}

					return nil
				}))
			}

			program := startLogging(t, filepath.Join(dir, "logs", "app.log"))
			for range 3 {
				kill := start()
				for range 2 {
					grown()
					c.testRotation(program, t)
				}

				kill()
				c.testRotation(program, t)
			}

			kill := start()
			grown()
			c.testRotation(program, t)
			program.stop()
			fleettest.Must(t, program.err)
			var want bytes.Buffer
			for i := range program.lines {
				fmt.Fprintf(&want, "line %d\n", i)
			}

			err = fleet.Eventually(t.Context(), time.Minute, func() error {
				if size() < int64(want.Len()) {
					return fmt.Errorf("%d of %d bytes arrived", size(), want.Len())
				}

				return nil
			})
			kill()
			got, _ := os.ReadFile(out)
			if err != nil || program.rotated != 10 || !bytes.Equal(got, want.Bytes()) {
				t.Errorf("%d lines, %d rotations, %d bytes arrived of %d: %v\n%s", program.lines, program.rotated, len(got), want.Len(), err, firstDifference(got, want.Bytes()))
			}
		})
	}
}

// firstDifference shows the first byte that arrived differently.
func firstDifference(got, want []byte) string {
	at := 0
	for at < len(got) && at < len(want) && got[at] == want[at] {
		at++
	}

	return fmt.Sprintf("at byte %d: %.60q, want %.60q", at, got[at:], want[at:])
}
