package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/test/harness"
)

// syncPatience bounds each wait for a follower.
const syncPatience = 10 * time.Minute

// follower applies the changes of the source to a database of its own. Only one runs at a time.
type follower struct {
	name string
	// to is the URL of its database, and slot the name of its replication slot.
	to, slot string
	start    func() (stop func())
}

func (b *syncBench) newSync(name, mqbctl string) follower {
	known := harness.PostgresValue[[]string](b, b.from, "SELECT ARRAY(SELECT slot_name::text FROM pg_replication_slots)")
	ours := follower{name: name, to: b.target.NewDatabase(b)}
	b.run(mqbctl, "sync", b.from, ours.to, "--drain")
	ours.slot = harness.PostgresValue[string](b, b.from, "SELECT slot_name::text FROM pg_replication_slots WHERE slot_name <> ALL ($1::text[])", known)
	ours.start = func() func() {
		cmd := exec.CommandContext(b.ctx, mqbctl, "sync", b.from, ours.to)
		cmd.Stderr = os.Stderr
		b.must(cmd.Start())
		b.Cleanup(func() { _ = cmd.Process.Kill() })
		return func() { b.must(errors.Join(cmd.Process.Signal(syscall.SIGTERM), cmd.Wait())) }
	}

	return ours
}

func (b *syncBench) newSubscription() follower {
	// By default, a subscription doesn't wait for the disk when it commits.
	theirs := follower{name: "CREATE SUBSCRIPTION", to: b.target.NewDatabase(b), slot: "bench"}
	b.exec(b.from, "CREATE PUBLICATION bench FOR TABLE orders")
	b.exec(theirs.to, keyedTable, "CREATE SUBSCRIPTION bench CONNECTION '"+b.from+"' PUBLICATION bench WITH (synchronous_commit = on)")
	theirs.start = func() func() {
		b.exec(theirs.to, "ALTER SUBSCRIPTION bench ENABLE")
		return func() { b.exec(theirs.to, "ALTER SUBSCRIPTION bench DISABLE") }
	}

	b.await(theirs.to, 10*time.Millisecond, "SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel")
	return theirs
}

// newFollowers returns mqb and a subscription, or an older mqb. Both have copied the table orders, and are stopped.
func (b *syncBench) newFollowers() [2]follower {
	followers := [2]follower{b.newSync("mqbctl sync", b.mqbctl)}
	if *before != "" {
		followers[1] = b.newSync("the older commit", filepath.Join(*before, "mqbctl"))
	} else {
		followers[1] = b.newSubscription()
	}

	for _, f := range slices.Backward(followers[:]) { // the subscription is running already
		b.settle(f, f.start())
	}

	return followers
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

// settle lets a follower catch up, stops it, and checks its rows.
func (b *syncBench) settle(f follower, stop func()) {
	b.awaitSlot(f)
	stop()
	b.await(b.from, 10*time.Millisecond, "SELECT NOT active FROM pg_replication_slots WHERE slot_name = $1", f.slot)
	b.requireEqual(f.to, "orders")
	b.exec(f.to, "VACUUM ANALYZE orders")
}

// measureCatchUp times a backlog of updates. No row is updated twice, so mqb can't leave any change out.
func (b *syncBench) measureCatchUp() {
	b.fillOrders()
	followers, updates := b.newFollowers(), max(b.rows/5, 1)

	fmt.Printf("\n| catching up with %d updates | variant | updates/s, median [min..max] | mqb ÷ this | start-up s, not included |\n|---|---|---|---|---|\n", updates)
	for _, size := range []int{1000, 10} {
		var startUps [2][]float64
		seconds := alternate(func() { b.updateOrders(updates, size) }, func(variant int) float64 {
			startUp, took := b.catchUp(followers[variant], updates)
			fmt.Fprintf(os.Stderr, "  catching up, %s: %.2f s, after a start-up of %.2f s\n", followers[variant].name, took.Seconds(), startUp.Seconds())
			startUps[variant] = append(startUps[variant], startUp.Seconds())
			return took.Seconds()
		})

		for variant, f := range followers {
			fmt.Printf("| %d in each transaction | %s | %s | %.2f |\n", size, f.name, rateCells(updates, seconds[variant], seconds[0]), spreadOf(startUps[variant]).median)
		}
	}
}

// updateOrders changes the rows up to the id last, in transactions of a size.
func (b *syncBench) updateOrders(last, size int) {
	b.exec(b.from, fmt.Sprintf(`DO $$ BEGIN FOR low IN 1..%[1]d BY %[2]d LOOP
		SET LOCAL synchronous_commit = off;
		UPDATE orders SET amount = amount + 1 WHERE id BETWEEN low AND least(low + %[2]d - 1, %[1]d); COMMIT;
		END LOOP; END $$`, last, size), "VACUUM ANALYZE orders")
}

// catchUp times a follower from the moment when it has its slot until the last update is visible. That leaves out
// the start of a process, and the launcher of subscriptions.
func (b *syncBench) catchUp(f follower, last int) (startUp, took time.Duration) {
	amount := harness.PostgresValue[float64](b, b.from, "SELECT amount FROM orders WHERE id = $1", last)
	b.flush()

	var stop func()
	var started time.Time
	start := func() { started, stop = time.Now(), f.start() }
	connected := b.poll(b.from, time.Millisecond, start, "SELECT active FROM pg_replication_slots WHERE slot_name = $1", f.slot)
	visible := b.await(f.to, 5*time.Millisecond, "SELECT amount = $1 FROM orders WHERE id = $2", amount, last)

	b.settle(f, stop)
	return connected.Sub(started), visible.Sub(connected)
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
	followers, commits, first := b.newFollowers(), max(b.rows/100, 1), 0
	results := alternate(func() {}, func(variant int) delays {
		f := followers[variant]
		b.flush()
		stop := f.start()
		b.awaitSlot(f) // it has missed the commits of the other's turn

		measured := b.timeCommits(f.to, first, commits)
		first += commits
		b.settle(f, stop)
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
