package cpu

import (
	"context"
	"io"
	"math"
	"runtime/pprof"
	"sync"
	"testing"
	"testing/fstest"
	"time"
)

func files(pairs ...string) fstest.MapFS {
	root := fstest.MapFS{}
	for i := 0; i < len(pairs); i += 2 {
		root[pairs[i]] = &fstest.MapFile{Data: []byte(pairs[i+1])}
	}

	return root
}

func TestTheLimitOfAContainerIsFound(t *testing.T) {
	t.Parallel()
	const self = "proc/self/cgroup"
	for name, test := range map[string]struct {
		root fstest.MapFS
		want float64
	}{
		"no groups":   {files(), math.Inf(1)},
		"no limit":    {files(self, "0::/\n", "sys/fs/cgroup/cpu.max", "max 100000\n"), math.Inf(1)},
		"a container": {files(self, "0::/\n", "sys/fs/cgroup/cpu.max", "25000 100000\n"), 0.25},
		"a parent's limit": {files(self, "0::/a.slice/b:c\n", "sys/fs/cgroup/a.slice/b:c/cpu.max", "400000 100000\n",
			"sys/fs/cgroup/a.slice/cpu.max", "150000 100000\n"), 1.5},
		"version 1 under the host's name": {files(self, "4:cpuset:/x\n3:cpu,cpuacct:/docker/abc\n0::/\n",
			"sys/fs/cgroup/cpu/cpu.cfs_quota_us", "50000\n", "sys/fs/cgroup/cpu/cpu.cfs_period_us", "100000\n",
			"sys/fs/cgroup/cpu/x/cpu.cfs_quota_us", "1000\n", "sys/fs/cgroup/cpu/x/cpu.cfs_period_us", "100000\n"), 0.5},
		"version 1 without a limit": {files(self, "1:cpu:/\n",
			"sys/fs/cgroup/cpu/cpu.cfs_quota_us", "-1\n", "sys/fs/cgroup/cpu/cpu.cfs_period_us", "100000\n"), math.Inf(1)},
	} {
		if got := groupLimit(test.root); got != test.want {
			t.Errorf("%s: got %v, want %v", name, got, test.want)
		}
	}
}

func FuzzGroupLimit(f *testing.F) {
	f.Add("0::/a/../b\n1:cpu:x", "1 2")
	f.Fuzz(func(t *testing.T, groups, quota string) {
		if limit := groupLimit(files("proc/self/cgroup", groups, "sys/fs/cgroup/cpu.max", quota)); !(limit > 0) {
			t.Fatalf("got %v", limit)
		}
	})
}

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
