//go:build servers

package pairs

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/checker"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/forms"
)

const (
	// The input has firstRecords at the start, and gets runningRecords when the route runs. During each
	// strike it gets strikeRecords.
	firstRecords, runningRecords, strikeRecords = 400, 1600, 500
	// pace is the most records per second until the last strike. It leaves records for each strike.
	pace = 40
	// patience is longer than a queue hides the messages of a dead consumer.
	patience = 3 * time.Minute

	// coordinator is the node that has the only vote. It runs no route, and is never struck.
	coordinator = "a"
)

// action is what a node does to itself at a hook.
type action string

const freeze, kill action = "stop", "kill"

// strike freezes or kills the owner of the route when it passes a point.
type strike struct {
	action action
	point  string
	// locks is set if a frozen owner holds a lock that nobody can take away.
	// TestFrozenOwnerInSQLiteDoublesNothing pins what its successor gets.
	locks bool
}

//tier:soak avro-to-lake
func TestPairsInAStorm(t *testing.T) {
	pairs := quickPairs
	if *all {
		pairs = slices.Concat(quickPairs, otherPairs)
	}

	for _, p := range pairs {
		t.Run(p.name(), func(t *testing.T) {
			t.Parallel()
			result := newStorm(t, p).run()
			t.Log(result)
			if *write {
				saveResult(t, result)
			}
		})
	}
}

// storm is one pair under attack.
type storm struct {
	t      *testing.T
	pair   pair
	source source
	sink   sink
	fleet  *fleet.Fleet
	// workers may own the route. If there is only one, it is its own successor.
	workers []string
	// orders is the directory of strikes to come, and struck the file that lists those that happened.
	orders, struck string

	// scale multiplies the numbers of records, and the pace.
	scale int

	fed    int // the input has got the ids 1 to fed
	result result
}

func newStorm(t *testing.T, p pair) *storm {
	s := &storm{t: t, pair: p, source: p.input.create(t), sink: p.output.create(t), workers: []string{"b", "c"}, orders: t.TempDir()}
	if s.scale = 1; *all && s.source.change != nil {
		s.scale = fullScale
	} else if *all {
		s.scale = max(1, s.source.scale)
	}

	s.struck = filepath.Join(s.orders, "struck")
	if forms.Sink(s.sink.yaml).Repeat == route.RepeatByTruncation {
		s.workers = s.workers[:1]
	}

	// The servers must be configured as the forms say.
	s.result = result{input: p.input.title(), output: p.output.title(), claim: p.claim(t)}
	if claim := forms.Claim(s.source.yaml, s.sink.yaml); claim != s.result.claim {
		t.Fatalf("the route is %q, but its forms are %s", claim, s.result.claim)
	}

	s.fleet = fleettest.New(t, *tags)
	s.fleet.Args = []string{"--voters", "1"}
	s.fleet.Env = []string{
		"MQB_HOOK_DIR=" + s.orders, "MQB_HOOK_FILE=" + s.struck,
		"AWS_ACCESS_KEY_ID=test", "AWS_SECRET_ACCESS_KEY=test", "AWS_EC2_METADATA_DISABLED=true",
	}
	return s
}

func (s *storm) run() result {
	strikes, perSecond := s.pair.output.strikes, pace*s.scale
	switch s.source.filling {
	case atStart:
		s.feed(firstRecords + runningRecords + len(strikes)*strikeRecords)
	case always:
		// A route that reads faster than a slow input is fed would leave no records for the strikes.
		began := time.Now()
		s.feed(firstRecords)
		perSecond = min(perSecond, 1+int(float64(s.fed)/time.Since(began).Seconds()/2))
	}

	s.start(perSecond)
	s.feed(runningRecords)
	if s.source.filling == whileRunning {
		s.feed(firstRecords)
	}

	for i, strike := range strikes {
		if s.source.twoPhases && i == len(strikes)/2 {
			s.awaitMoreThan(cmp.Or(s.source.firstPhase, firstRecords*s.scale))
		}

		s.strike(i, strike)
	}

	s.finish()
	return s.result
}

func (s *storm) start(perSecond int) {
	for i, name := range append([]string{coordinator}, s.workers...) {
		fleettest.Must(s.t, s.fleet.Start(name))
		s.await(name+" is a member", func() error { return s.fleet.Active(s.t.Context(), i+1) })
	}

	s.apply(limiter(perSecond), 10*s.scale)
	s.awaitLease("the route runs", func(lease fleet.Lease) bool { return lease.State == "running" })
}

func limiter(perSecond int) []string {
	return []string{fmt.Sprintf("{limiter: {messages_per_second: %d}}", perSecond)}
}

func (s *storm) apply(limit []string, batchSize int) {
	steps := strings.Join(slices.Concat(s.source.steps, limit), ", ")
	fleettest.Apply(s.t, s.fleet, fmt.Sprintf(`routes:
  r:
    input: {%s, steps: [%s]}
    output: {%s}
    required_delivery: %s
    batch_size: %d
    shared_storage: %t
    placement: {exclude: [%s]}
%s`, s.source.yaml, steps, s.sink.yaml, s.result.claim, batchSize, len(s.workers) > 1, coordinator, s.sink.routeKeys))
}

// feed adds records to the input, if it can still take them.
func (s *storm) feed(count int) {
	if s.source.filling == endless || s.source.filling == atStart && s.fed > 0 {
		return
	}

	count *= s.scale
	ids := make([]int, count)
	for i := range ids {
		ids[i] = s.fed + 1 + i
	}

	s.source.add(ids)
	s.fed += count
}

// strike hits the owner while records flow, and returns when they flow again.
func (s *storm) strike(n int, strike strike) {
	s.awaitMoreThan(s.arrived())
	victim := s.order(strike)
	arrived := s.arrived()
	s.t.Logf("%s: %s at %s, after %d of %d records", victim, strike.action, strike.point, arrived, s.fed)
	if s.source.filling != endless && arrived >= s.fed {
		s.t.Fatalf("no records were left at %s", strike.point)
	}

	if s.source.change != nil {
		s.source.change(n)
	}

	s.feed(strikeRecords)
	if strike.action == freeze {
		s.outliveLease(victim, strike)
		s.result.freezes++
		return
	}

	<-s.fleet.Exited(victim)
	if len(s.workers) > 1 {
		s.awaitSuccessor(victim)
	}

	fleettest.Must(s.t, s.fleet.Start(victim))
	s.await(victim+" is back", func() error { return s.fleet.Active(s.t.Context(), 1+len(s.workers)) })
	s.result.kills++
}

// order returns the node that a strike has hit.
func (s *storm) order(strike strike) (victim string) {
	fleettest.Write(s.t, s.orders, strike.point+"="+string(strike.action), "")
	s.await("the owner passes "+strike.point, func() error {
		text, err := os.ReadFile(s.struck)
		for _, name := range s.workers {
			if string(text) == strike.point+" "+strconv.Itoa(s.fleet.Pid(name))+"\n" {
				victim = name
				return os.Remove(s.struck)
			}
		}

		return errors.Join(err, fmt.Errorf("struck: %q", text))
	})
	return victim
}

// outliveLease leaves the owner frozen until it has lost the route. Then it wakes it as a zombie.
func (s *storm) outliveLease(zombie string, strike strike) {
	if len(s.workers) > 1 && !strike.locks {
		s.awaitSuccessor(zombie)
	} else {
		s.await("the lease of "+zombie+" has ended", func() error { return s.fleet.Active(s.t.Context(), len(s.workers)) })
	}

	// The zombie continues its write at once. It is a member again when it has a new lease.
	s.fleet.Thaw(zombie)
	s.await(zombie+" is back", func() error { return s.fleet.Active(s.t.Context(), 1+len(s.workers)) })
}

// awaitSuccessor waits until another node has written new records.
func (s *storm) awaitSuccessor(victim string) {
	s.awaitLease("the route has left "+victim, func(lease fleet.Lease) bool { return lease.State == "running" && lease.Owner != victim })
	s.awaitMoreThan(s.arrived())
}

// finish lets the remaining records pass at full speed, stops the nodes and counts.
func (s *storm) finish() {
	s.awaitMoreThan(s.arrived())
	if s.source.filling == endless {
		s.fed = s.arrived() + runningRecords
		s.apply(limiter(20*pace), 100)
	} else {
		s.apply(nil, 100*s.scale)
	}

	// If records are lost, this runs out of time, and the count says how many.
	settled := s.settle()

	// The workers need the coordinator to hand over the route.
	for _, name := range s.workers {
		s.fleet.Terminate(name)
	}

	for _, name := range s.workers {
		<-s.fleet.Exited(name)
	}

	ids := s.sink.read()
	if s.source.filling == endless {
		for i := range ids {
			ids[i]++
			s.fed = max(s.fed, ids[i])
		}
	}

	report, err := checker.IDs(ids, s.fed)
	fleettest.Must(s.t, err)
	s.result.records, s.result.lost, s.result.doubled = s.fed, int(report.Missing), int(report.Doubled)
	if !report.OK() {
		s.t.Error(report)
	} else if settled != nil {
		s.t.Fatal(settled)
	}
}

// settle waits until all records have arrived, and none could be delivered again. It gives up only
// if nothing moves, so that a slow server doesn't look like a loss.
func (s *storm) settle() error {
	last := math.MaxInt
	for last > 0 {
		err := fleet.Eventually(s.t.Context(), patience, func() error {
			missing, unsettled := max(0, s.fed-s.arrived()), 0
			if s.source.unsettled != nil {
				unsettled = s.source.unsettled()
			}

			if missing+unsettled >= last {
				return fmt.Errorf("%d records have not arrived, and %d are in the queue", missing, unsettled)
			}

			last = missing + unsettled
			return nil
		})
		if err != nil {
			return err
		}
	}

	return nil
}

// arrived returns how many different records the output has.
func (s *storm) arrived() int {
	if s.sink.count != nil {
		return s.sink.count()
	}

	return len(slices.Compact(slices.Sorted(slices.Values(s.sink.read()))))
}

func (s *storm) awaitMoreThan(count int) {
	s.t.Helper()
	s.await("records flow", func() error {
		// If the test is slow, the route must not run out of records before the next strike.
		arrived := s.arrived()
		if s.fed-arrived < strikeRecords*s.scale {
			s.feed(runningRecords)
		}

		if arrived <= count {
			return fmt.Errorf("%d of %d have arrived, want more than %d", arrived, s.fed, count)
		}

		return nil
	})
}

func (s *storm) awaitLease(what string, ok func(fleet.Lease) bool) {
	s.t.Helper()
	fleettest.Must(s.t, s.fleet.Until(s.t.Context(), patience, what, func(leases fleet.Leases) bool { return slices.ContainsFunc(leases, ok) }))
}

func (s *storm) await(what string, check func() error) {
	s.t.Helper()
	if err := fleet.Eventually(s.t.Context(), patience, check); err != nil {
		s.t.Fatalf("waiting until %s: %v", what, err)
	}
}
