package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"
)

// sample has the measurements of one process.
type sample struct {
	wall, cpu time.Duration
	// serverCPU is what all servers used meanwhile.
	serverCPU time.Duration
	rssMiB    float64
	out       string
}

// measureRun runs a variant and measures it, including startup and shutdown. A program that
// never ends by itself is measured until its work is done, and then stopped.
func measureRun(ctx context.Context, v variant) (sample, error) {
	if v.measure != nil {
		return v.measure(ctx)
	}

	args := v.args()
	cmd := exec.CommandContext(ctx, v.bin, args...)
	cmd.Env = append(os.Environ(), v.env...)
	var out, errOut bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errOut
	serversBefore := serversCPU()
	t := time.Now()
	if err := cmd.Start(); err != nil {
		return sample{}, err
	}

	peak := make(chan float64)
	done := make(chan struct{})
	go func() { peak <- watchPeak(cmd.Process.Pid, done) }()
	var s sample
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	var err error
	if v.until == nil {
		err = <-ended
		s.wall = time.Since(t)
	} else {
		s.wall, err = awaitResult(ctx, v, t, ended)
		if err == nil {
			_ = cmd.Process.Signal(syscall.SIGTERM)
			<-ended // ignore the error, since the signal caused it
		}
	}

	close(done)
	s.serverCPU = serversCPU() - serversBefore
	s.rssMiB, s.out = <-peak, out.String()
	if err != nil {
		return s, fmt.Errorf("%s %v: %w\n%s%s", v.bin, args, err, out.Bytes(), errOut.Bytes())
	}

	ru := cmd.ProcessState.SysUsage().(*syscall.Rusage)
	s.cpu = time.Duration(ru.Utime.Nano() + ru.Stime.Nano())
	return s, nil
}

// awaitResult waits until the variant has done its work. It is an error if it ends before that.
func awaitResult(ctx context.Context, v variant, start time.Time, ended chan error) (time.Duration, error) {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case err := <-ended:
			took := time.Since(start)
			if isDone, _ := v.until(ctx); isDone && err == nil {
				ended <- nil // for the caller
				return took, nil
			}

			return 0, fmt.Errorf("ended before its work was done: %w", err)
		}

		now := time.Since(start)
		if ok, err := v.until(ctx); err != nil || ok {
			return now, err
		}
	}
}

// watchPeak returns the peak resident memory of a running process in MiB. The figure of wait4 is
// not usable, since it includes the memory of the parent.
func watchPeak(pid int, done <-chan struct{}) (mib float64) {
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		data, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		for line := range strings.Lines(string(data)) {
			var kb float64
			if _, err := fmt.Sscanf(line, "VmHWM: %f kB", &kb); err == nil {
				mib = max(mib, kb/1024)
			}
		}

		select {
		case <-tick.C:
		case <-done:
			return mib
		}
	}
}

// spread has the minimum, median and maximum of several values.
type spread struct{ min, median, max float64 }

func spreadOf(v []float64) spread {
	v = slices.Clone(v)
	slices.Sort(v)
	return spread{v[0], v[len(v)/2], v[len(v)-1]}
}

func (s spread) String() string { return fmt.Sprintf("%.0f [%.0f..%.0f]", s.median, s.min, s.max) }

func (s spread) asRatio() string { return fmt.Sprintf("%.2f [%.2f..%.2f]", s.median, s.min, s.max) }
