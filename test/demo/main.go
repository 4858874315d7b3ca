// Demo shows an mqb cluster on one machine. Three nodes copy 1.2 million CSV rows to JSONL
// parts. Meanwhile, one node is killed, and another one is frozen and resumed. The demo uses
// only mqbd and mqbctl. At the end, independent code counts the rows.
package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/mqbridge/mqb/test/checker"
	"github.com/mqbridge/mqb/test/fleet"
)

var (
	binDir = flag.String("bin", "bin", "directory with mqbd and mqbctl")
	files  = flag.Int("files", 24, "number of CSV files")
	rows   = flag.Int("rows", 50000, "rows in each file")
	rate   = flag.Int("rate", 1150, "rows per second in each partition")
	ttl    = flag.Duration("lease-ttl", 3*time.Second, "lease TTL of the nodes")
	keep   = flag.Bool("keep", false, "keep the data and logs")
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := runDemo(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "demo failed:", err)
		os.Exit(1)
	}
}

func runDemo(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	dir, err := os.MkdirTemp("", "mqb-demo-")
	if err != nil {
		return err
	}

	c := &stage{Fleet: &fleet.Fleet{Bin: *binDir, Dir: dir, TTL: *ttl}, started: time.Now()}
	defer func() {
		c.StopAll()
		if *keep || err != nil {
			fmt.Println("data and logs are in", dir)
			return
		}

		_ = os.RemoveAll(dir)
	}()

	if err := c.startRoute(ctx, dir); err != nil {
		return err
	}

	start, err := c.Leases(ctx)
	if err != nil {
		return err
	}

	victim, err := c.killOwner(ctx, start)
	if err != nil {
		return err
	}

	afterKill, err := c.Leases(ctx)
	if err != nil {
		return err
	}

	frozen := afterKill.Busiest(victim)
	if err := c.freezeOwner(ctx, frozen, afterKill); err != nil {
		return err
	}

	if err := c.Until(ctx, 2*time.Minute, "every file is done", func(l fleet.Leases) bool { return l.Count("done", "") == *files }); err != nil {
		return err
	}

	if err := c.runCommand(ctx, "leases"); err != nil {
		return err
	}

	end, err := c.Leases(ctx)
	if err != nil {
		return err
	}

	if err := checkEpochs(start, afterKill, end); err != nil {
		return err
	}

	c.logStep("log of the resumed node:")
	if err := c.checkLostOwnership(frozen); err != nil {
		return err
	}

	total := int64(*files) * int64(*rows)
	report, err := checker.Parts(filepath.Join(dir, "out"), total)
	if err != nil {
		return err
	}

	c.logStep("checker: %s", report)
	if !report.OK() {
		return errors.New("rows are missing or repeated")
	}

	c.logStep("the output has each of the %d rows exactly once", total)
	return nil
}

// startRoute starts three nodes and a route that copies the CSV files.
func (c *stage) startRoute(ctx context.Context, dir string) error {
	c.logStep("writing %d CSV files with %d rows in total", *files, *files**rows)
	if err := writeInput(filepath.Join(dir, "in")); err != nil {
		return err
	}

	c.logStep("starting three nodes")
	for _, name := range []string{"n1", "n2", "n3"} {
		if err := c.Start(name); err != nil {
			return err
		}
	}

	if err := c.Voters(ctx, 3); err != nil {
		return err
	}

	spec := fmt.Sprintf(`routes:
  orders:
    input:
      steps:
        - limiter: {messages_per_second: %d}
      file: {path: "%s", format: csv}
    output:
      file: {path: "%s", format: raw, name_by: source_position}
    shared_storage: true
    roll: {age: 2s}
`, *rate, filepath.Join(dir, "in", "*.csv"), filepath.Join(dir, "out"))
	specFile := filepath.Join(dir, "orders.yaml")
	if err := os.WriteFile(specFile, []byte(spec), 0o644); err != nil {
		return err
	}

	if err := c.runCommand(ctx, "apply", "-f", specFile); err != nil {
		return err
	}

	if err := c.Until(ctx, time.Minute, "every partition runs", func(l fleet.Leases) bool { return l.Count("running", "") == *files }); err != nil {
		return err
	}

	if err := c.runCommand(ctx, "explain", specFile); err != nil {
		return err
	}

	return c.runCommand(ctx, "leases")
}

// killOwner kills the node with the most partitions, and starts it again after they have moved.
func (c *stage) killOwner(ctx context.Context, before fleet.Leases) (victim string, err error) {
	victim = before.Busiest("")
	c.logStep("kill -9 %s, which owns %d partitions", victim, before.Count("", victim))
	killed := time.Now()
	c.Kill(victim)
	if err := c.MovedFrom(ctx, victim, *files); err != nil {
		return victim, err
	}

	c.logStep("other nodes run its partitions %.1f s after the kill", time.Since(killed).Seconds())
	if err := c.runCommand(ctx, "leases"); err != nil {
		return victim, err
	}

	c.logStep("starting %s again", victim)
	if err := c.Start(victim); err != nil {
		return victim, err
	}

	if err := c.Voters(ctx, 3); err != nil {
		return victim, err
	}

	return victim, c.runCommand(ctx, "nodes")
}

// freezeOwner freezes a node until its lease has expired and its partitions have moved.
func (c *stage) freezeOwner(ctx context.Context, frozen string, before fleet.Leases) error {
	c.logStep("freezing %s (SIGSTOP), which owns %d partitions", frozen, before.Count("", frozen))
	frozeAt := time.Now()
	c.Freeze(frozen)
	if err := c.MovedFrom(ctx, frozen, *files); err != nil {
		return err
	}

	c.logStep("other nodes run its partitions %.1f s after the freeze", time.Since(frozeAt).Seconds())
	if err := c.runCommand(ctx, "leases"); err != nil {
		return err
	}

	if d := 2**ttl - time.Since(frozeAt); d > 0 {
		select {
		case <-time.After(d):
		case <-ctx.Done():
			return ctx.Err()
		}
	}

	c.logStep("resuming %s (SIGCONT): it still has open files, but its epochs are outdated", frozen)
	c.Thaw(frozen)
	return nil
}

// writeInput writes the CSV files. Their ids continue from one file to the next.
func writeInput(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}

	id := 0
	for f := range *files {
		file, err := os.Create(filepath.Join(dir, fmt.Sprintf("orders-%02d.csv", f)))
		if err != nil {
			return err
		}

		w := bufio.NewWriterSize(file, 1<<20)
		fmt.Fprintln(w, "id,customer,amount,note")
		for range *rows {
			id++
			fmt.Fprintf(w, "%d,customer-%d,%d.%02d,\"a \"\"quoted\"\", note\"\n", id, id%977, id%10000, id%100)
		}

		if err := errors.Join(w.Flush(), file.Close()); err != nil {
			return err
		}
	}

	return nil
}

// stage runs the nodes and prints each step.
type stage struct {
	*fleet.Fleet
	started time.Time
}

func (c *stage) logStep(format string, args ...any) {
	fmt.Printf("\n[%5.1fs] %s\n", time.Since(c.started).Seconds(), fmt.Sprintf(format, args...))
}

// runCommand runs mqbctl and prints the command with its output. It retries during an election.
func (c *stage) runCommand(ctx context.Context, args ...string) error {
	var out []byte
	err := fleet.Eventually(ctx, 15*time.Second, func() (err error) { out, err = c.Ctl(ctx, args...); return err })
	fmt.Printf("\n$ mqbctl %s\n%s", strings.Join(args, " "), out)
	return err
}

func checkEpochs(snapshots ...fleet.Leases) error {
	for i := 1; i < len(snapshots); i++ {
		rose := 0
		before := map[string]uint64{}
		for _, x := range snapshots[i-1] {
			before[x.Partition] = x.Epoch
		}

		for _, x := range snapshots[i] {
			if x.Epoch < before[x.Partition] {
				return fmt.Errorf("the epoch of %s fell from %d to %d", x.Partition, before[x.Partition], x.Epoch)
			}

			if x.Epoch > before[x.Partition] {
				rose++
			}
		}

		if rose == 0 {
			return errors.New("partitions moved, but no epoch increased")
		}
	}

	return nil
}

// checkLostOwnership prints what the resumed node logged about its lost partitions. A stack trace
// in the log is an error.
func (c *stage) checkLostOwnership(name string) error {
	n := 0
	for line := range strings.Lines(c.Log(name)) {
		if strings.Contains(line, "lost ownership") {
			if n++; n <= 3 {
				fmt.Print("  ", line)
			}
		}

		if strings.Contains(line, "goroutine ") && strings.Contains(line, "[running]") {
			return fmt.Errorf("stack trace in %s", c.LogPath(name))
		}
	}

	fmt.Printf("  … %d lines in total, one for each partition\n", n)
	if n == 0 {
		return errors.New("the resumed node did not log that it lost its partitions")
	}

	return nil
}
