// Package resources reads the limits that a container or systemd sets for the process, limits its heap, and measures
// how much CPU time it uses for each route.
//
// Go has no CPU clock for goroutines, and the duration of a call includes its waiting. So the shares of the
// routes come from the runtime's CPU profile, whose samples carry the label of their goroutine. That costs nothing
// per message, and covers the goroutines of drivers and of other people's connectors.
package resources

import (
	"bytes"
	"context"
	"os"
	"runtime"
	"runtime/pprof"
	"time"

	"github.com/google/pprof/profile"
)

// Quiet is how many CPUs a node may use without any work, for keepalives and the like.
const Quiet = 0.03

const routeLabel = "mqb.route"

// ChargeTo makes the calling goroutine, and all that it starts, count for a route.
func ChargeTo(route string) {
	pprof.SetGoroutineLabels(pprof.WithLabels(context.Background(), pprof.Labels(routeLabel, route)))
}

// Usage describes the time between two measurements, in CPUs.
type Usage struct {
	// Capacity is what the process may use. It is 0 if the system has no CPU clock.
	Capacity float64
	Used     float64
	// Routes has the part of Used that each route has caused. It is nil if there was no profile.
	Routes map[string]float64
}

// Meter measures the process. Not safe for concurrent use.
type Meter struct {
	// MayProfile allows it to take the CPU profiler while the process isn't Quiet. A process has only one, so a
	// library must leave it to the program.
	MayProfile bool

	measuredAt time.Time
	spent      time.Duration
	profile    *bytes.Buffer // nil unless the profiler runs
}

// Measure returns the usage since the last call. The first call returns only the capacity.
func (m *Meter) Measure() Usage {
	now, spent := time.Now(), processTime()
	if spent == 0 {
		return Usage{}
	}

	usage := Usage{Capacity: min(float64(min(runtime.NumCPU(), runtime.GOMAXPROCS(0))), containerCPUs(os.DirFS("/")))}
	if !m.measuredAt.IsZero() {
		usage.Used = min(float64(spent-m.spent)/float64(max(now.Sub(m.measuredAt), 1)), usage.Capacity)
	}

	m.measuredAt, m.spent = now, spent
	if recorded := m.profile; recorded != nil {
		m.Close()
		usage.Routes = divideByRoute(usage.Used, recorded.Bytes())
	}

	if m.MayProfile && usage.Used > Quiet {
		if next := new(bytes.Buffer); pprof.StartCPUProfile(next) == nil {
			m.profile = next
		}
	}

	return usage
}

// Close releases the profiler.
func (m *Meter) Close() {
	if m.profile != nil {
		pprof.StopCPUProfile()
		m.profile = nil
	}
}

// divideByRoute divides used by the samples of a profile. It returns nil if there are none.
func divideByRoute(used float64, encoded []byte) map[string]float64 {
	parsed, err := profile.ParseData(encoded)
	if err != nil || len(parsed.Sample) == 0 {
		return nil
	}

	var all, labeled float64
	routes := map[string]float64{}
	for _, sample := range parsed.Sample {
		count := float64(sample.Value[0])
		all += count
		if names := sample.Label[routeLabel]; len(names) > 0 {
			routes[names[0]] += count
			labeled += count
		}
	}

	// Routes also cause work without a label, such as garbage collection and commits. So they are charged with the
	// rest, up to as much again as their own.
	for name := range routes {
		routes[name] *= used / max(labeled, all/2)
	}

	return routes
}
