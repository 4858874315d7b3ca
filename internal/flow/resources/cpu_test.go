package resources

import (
	"context"
	"io"
	"math"
	"runtime/pprof"
	"sync"
	"testing"
	"time"
)

// burn uses the CPU until the process has spent that much time.
func burn(duration time.Duration) {
	for end := processTime() + duration; processTime() < end; {
		for range 100_000 {
			_ = math.Sqrt(2)
		}
	}
}

// startProfile measures until the meter finds the process busy.
func startProfile(meter *Meter) {
	for meter.Measure(); meter.profile == nil; meter.Measure() {
		burn(10 * time.Millisecond)
	}
}

func TestWorkCountsForItsRouteAndWaitingDoesNot(t *testing.T) {
	meter := Meter{MayProfile: true}
	defer meter.Close()
	startProfile(&meter)

	working, done := context.WithCancel(t.Context())
	var group sync.WaitGroup
	group.Go(func() {
		ChargeTo("waits")
		<-working.Done()
	})
	group.Go(func() {
		ChargeTo("works")
		group.Go(func() { // as a driver does
			defer done()
			burn(500 * time.Millisecond)
		})
	})
	group.Wait()

	if usage := meter.Measure(); usage.Used <= 0 || usage.Used > usage.Capacity || usage.Routes["works"] < usage.Used/2 || usage.Routes["waits"] > usage.Used/10 {
		t.Fatalf("got %+v", usage)
	}
}

func TestTheProfilerIsLeftToTheProgram(t *testing.T) {
	var meter Meter
	for meter.Measure().Used <= Quiet {
		burn(10 * time.Millisecond)
	}

	if err := pprof.StartCPUProfile(io.Discard); err != nil {
		t.Fatal(err)
	}

	defer pprof.StopCPUProfile()

	// A meter that may use it must not end the profile of another.
	meter.MayProfile = true
	for meter.Measure().Used <= Quiet {
		burn(10 * time.Millisecond)
	}

	meter.Close()
	if pprof.StartCPUProfile(io.Discard) == nil {
		t.Fatal("the meter has stopped the program's profile")
	}
}

// BenchmarkMeasure reports the CPU time of one measurement with a profile.
func BenchmarkMeasure(b *testing.B) {
	meter := Meter{MayProfile: true}
	defer meter.Close()

	var spent time.Duration
	for b.Loop() {
		startProfile(&meter)
		burn(time.Second)
		before := processTime()
		meter.Measure()
		spent += processTime() - before
	}

	b.ReportMetric(spent.Seconds()*1000/float64(b.N), "cpu-ms/op")
}
