package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/test/harness"
)

// syncPatience bounds each wait for a follower.
const syncPatience = 10 * time.Minute

// follower applies the changes of the source to a database of its own. Only one runs at a time.
type follower struct {
	name string
	// to is the URL of its database, and slot the name of its replication slot.
	to, slot string
	tables   []string
	// start returns the pid 0 if the follower is a part of the server.
	start func() (pid int, stop func())
}

func (b *syncBench) newSync(name, mqbctl string, tables []string) follower {
	known := harness.PostgresValue[[]string](b, b.from, "SELECT ARRAY(SELECT slot_name::text FROM pg_replication_slots)")
	ours := follower{name: name, to: b.target.NewDatabase(b), tables: tables}
	b.run(mqbctl, "sync", b.from, ours.to, "--drain")
	b.exec(ours.to, "VACUUM ANALYZE")
	ours.slot = harness.PostgresValue[string](b, b.from, "SELECT slot_name::text FROM pg_replication_slots WHERE slot_name <> ALL ($1::text[])", known)
	ours.start = func() (int, func()) {
		cmd := exec.CommandContext(b.ctx, mqbctl, "sync", b.from, ours.to)
		cmd.Stderr = os.Stderr
		b.must(cmd.Start())
		b.Cleanup(func() { _ = cmd.Process.Kill() })
		return cmd.Process.Pid, func() { b.must(errors.Join(cmd.Process.Signal(syscall.SIGTERM), cmd.Wait())) }
	}

	return ours
}

// newSubscription starts from the files of another follower, so that the pages of both are equally full.
//
// It has the default synchronous_commit = off, so unlike mqb it doesn't wait for the disk. binary is faster than the default.
func (b *syncBench) newSubscription(like follower) follower {
	theirs := follower{name: "CREATE SUBSCRIPTION", to: b.target.URL("subscriber"), slot: "bench", tables: like.tables}
	b.exec(b.target.URL("postgres"), "CREATE DATABASE subscriber STRATEGY file_copy TEMPLATE "+path.Base(like.to))
	b.exec(b.from, "CREATE PUBLICATION bench FOR TABLE "+strings.Join(like.tables, ", "))
	b.exec(theirs.to, "CREATE SUBSCRIPTION bench CONNECTION '"+b.from+"' PUBLICATION bench WITH (binary, copy_data = false, enabled = false)")
	theirs.start = func() (int, func()) {
		b.exec(theirs.to, "ALTER SUBSCRIPTION bench ENABLE")
		return 0, func() { b.exec(theirs.to, "ALTER SUBSCRIPTION bench DISABLE") }
	}

	return theirs
}

// newFollowers returns mqb and a subscription, or an older mqb. Both have the rows of the tables, and are stopped.
func (b *syncBench) newFollowers(tables ...string) [2]follower {
	ours := b.newSync("mqbctl sync", b.mqbctl, tables)
	if *before != "" {
		return [2]follower{ours, b.newSync("the older commit", filepath.Join(*before, "mqbctl"), tables)}
	}

	return [2]follower{ours, b.newSubscription(ours)}
}

// poll repeats a query until it returns true, and returns that moment. It has its connection before it calls begin.
func (b *syncBench) poll(url string, pace time.Duration, begin func(), query string, args ...any) time.Time {
	conn := harness.PostgresConnect(b, url)
	defer conn.Close(b.ctx)

	begin()
	for deadline := time.Now().Add(syncPatience); time.Now().Before(deadline); b.must(wait.Sleep(b.ctx, pace)) {
		var isTrue bool
		if b.must(conn.QueryRow(b.ctx, query, args...).Scan(&isTrue)); isTrue {
			return time.Now()
		}
	}

	b.Fatalf("not true after %v: %s", syncPatience, query)
	return time.Time{}
}

func (b *syncBench) await(url string, pace time.Duration, query string, args ...any) time.Time {
	return b.poll(url, pace, func() {}, query, args...)
}

// awaitSlot waits until the slot of a running follower begins after all changes so far. Otherwise the server
// would decode them again at its next start, and one follower might have more of them than the other.
func (b *syncBench) awaitSlot(f follower) {
	end := harness.PostgresValue[string](b, b.from, "SELECT pg_current_wal_insert_lsn()::text")
	for deadline := time.Now().Add(syncPatience); time.Now().Before(deadline); {
		b.exec(b.from, "CHECKPOINT") // a slot can only begin at a record that this writes
		b.must(wait.Sleep(b.ctx, 200*time.Millisecond))
		if harness.PostgresValue[bool](b, b.from, "SELECT restart_lsn >= $1::text::pg_lsn FROM pg_replication_slots WHERE slot_name = $2", end, f.slot) {
			return
		}
	}

	b.Fatalf("%s has not caught up after %v", f.name, syncPatience)
}

// settle lets a follower catch up, and stops it.
func (b *syncBench) settle(f follower, stop func()) {
	b.awaitSlot(f)
	stop()
	b.await(b.from, 10*time.Millisecond, "SELECT NOT active FROM pg_replication_slots WHERE slot_name = $1", f.slot)
	b.exec(f.to, "VACUUM "+strings.Join(f.tables, ", "))
}

func (b *syncBench) requireFollowed(followers [2]follower) {
	for _, f := range followers {
		for _, table := range f.tables {
			b.requireEqual(f.to, table)
		}
	}
}

const (
	// commitPace is the time between two commits of the source while the delay is measured.
	commitPace = time.Millisecond
	// committers is enough to keep that pace while some wait for the disk.
	committers = 16
)

// delays describes how long the commits of one run took to become visible.
type delays struct {
	p50, p99, longest float64 // milliseconds
	rate              float64 // commits per second
}

// measureDelay measures the time from the end of a commit in the source until a reader of the target sees it.
func (b *syncBench) measureDelay() {
	b.exec(b.from, keyedTable)
	followers, commits, first := b.newFollowers("orders"), max(b.rows/100, 1), 0
	results := alternate(func() {}, func(variant int) delays {
		f := followers[variant]
		b.flush()
		_, stop := f.start()
		b.awaitSlot(f) // it has missed the commits of the other's turn

		measured := b.timeCommits(f.to, first, commits)
		first += commits
		b.settle(f, stop)
		b.requireEqual(f.to, "orders")
		fmt.Fprintf(os.Stderr, "  delay, %s: p99 %.1f ms\n", f.name, measured.p99)
		return measured
	})

	fmt.Printf("\n| delay of %d commits | commits/s | p50 ms, median [min..max] | p99 ms | longest ms |\n|---|---|---|---|---|\n", commits)
	for variant, measured := range results {
		fmt.Printf("| %s | %s | %s | %s | %.1f |\n", followers[variant].name,
			spreadBy(measured, func(round int) float64 { return measured[round].rate }),
			spreadBy(measured, func(round int) float64 { return measured[round].p50 }).withDecimals(1),
			spreadBy(measured, func(round int) float64 { return measured[round].p99 }).withDecimals(1),
			spreadBy(measured, func(round int) float64 { return measured[round].longest }).max)
	}
}

// timeCommits inserts one row in each commit, with the ids from first on, and watches them arrive.
func (b *syncBench) timeCommits(to string, first, count int) delays {
	committed, visible := make([]time.Time, count), make([]time.Time, count)
	var next atomic.Int64
	var writers []func(start time.Time) error
	group, ctx := errgroup.WithContext(b.ctx)
	for range committers {
		conn := harness.PostgresConnect(b, b.from)
		defer conn.Close(b.ctx)

		writers = append(writers, func(start time.Time) error {
			for i := int(next.Add(1)) - 1; i < count; i = int(next.Add(1)) - 1 {
				time.Sleep(time.Until(start.Add(time.Duration(i) * commitPace)))
				if _, err := conn.Exec(ctx, `INSERT INTO orders VALUES ($1, 'Ada', 'DE', 19.99, now(), true, '{"tier": "gold"}')`, first+i); err != nil {
					return err
				}

				committed[i] = time.Now()
			}

			return nil
		})
	}

	reader := harness.PostgresConnect(b, to)
	defer reader.Close(b.ctx)

	start := time.Now()
	for _, write := range writers {
		group.Go(func() error { return write(start) })
	}

	group.Go(func() error {
		// Commits don't end in the order of their ids, so each read begins at the first that is missing.
		for missing := 0; missing < count; time.Sleep(commitPace) {
			var ids []int
			if err := reader.QueryRow(ctx, "SELECT array_agg(id) FROM orders WHERE id >= $1", first+missing).Scan(&ids); err != nil {
				return err
			}

			now := time.Now()
			for _, id := range ids {
				if visible[id-first].IsZero() {
					visible[id-first] = now
				}
			}

			for missing < count && !visible[missing].IsZero() {
				missing++
			}

			if now.Sub(start) > syncPatience {
				return fmt.Errorf("row %d has not arrived after %v", first+missing, syncPatience)
			}
		}

		return nil
	})
	b.must(group.Wait())

	return summarizeDelays(start, committed, visible)
}

func summarizeDelays(start time.Time, committed, visible []time.Time) delays {
	count := len(committed)
	milliseconds := make([]float64, count)
	for i := range count {
		milliseconds[i] = max(0, 1000*visible[i].Sub(committed[i]).Seconds())
	}

	slices.Sort(milliseconds)
	return delays{
		p50: milliseconds[count/2], p99: milliseconds[count*99/100], longest: milliseconds[count-1],
		rate: float64(count) / slices.MaxFunc(committed, time.Time.Compare).Sub(start).Seconds(),
	}
}
