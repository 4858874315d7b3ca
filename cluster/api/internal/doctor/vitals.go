package doctor

import (
	"context"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/api/internal/view"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
)

// Measure measures the Vitals of a node.
type Measure struct {
	Node, Version string
	DataDir       string
	Coordinator   lease.Coordinator
	Keys          lease.Keys
	Ready         func(context.Context) error
	Lease         func() lease.Margins
	// Runs lists the partitions of this node.
	Runs func() []actors.Run
	// InCoordinator reports whether a route keeps its checkpoints in the coordinator. It is called
	// for each route of the node, so it should answer from memory.
	InCoordinator func(ctx context.Context, route string) bool
	// RoutesFile returns the state of --routes, or nil. It may be nil.
	RoutesFile func(context.Context) *wire.RoutesFile
	// Writes may be nil.
	Writes *WriteWatch
	// Panics may be nil.
	Panics func() actors.Panics
}

type partitionKey struct{ route, partition string }

// commitWindow is how long commits are counted.
const commitWindow = time.Second

// Vitals takes the measurements, which takes a little more than a second.
func (m Measure) Vitals(ctx context.Context) wire.Vitals {
	v := wire.Vitals{Node: m.Node, Version: m.Version, DataDir: m.DataDir}
	if err := m.Ready(ctx); err != nil {
		v.NotReady = err.Error()
	}

	v.Write, v.WriteError = m.measureWrite(ctx)
	if v.WriteError == "" {
		v.Commits = m.measureCommitRate(ctx)
	}

	if m.RoutesFile != nil {
		v.RoutesFile = m.RoutesFile(ctx)
	}

	if m.Writes != nil {
		v.Writes = m.Writes.rates.Load()
	}

	if m.Panics != nil {
		v.Panics = new(m.Panics())
	}

	v.Lease = m.Lease()
	v.DiskFree, v.DiskTotal = diskSpace(m.DataDir)
	v.Time = time.Now()
	return v
}

// measureWrite writes and deletes a key in the coordinator, and returns how long the write took.
func (m Measure) measureWrite(ctx context.Context) (time.Duration, string) {
	ctx, cancel := context.WithTimeout(ctx, view.ProbeTimeout)
	defer cancel()
	key := m.Keys.Probe(m.Node)
	began := time.Now()
	_, err := m.Coordinator.Txn(ctx, nil, []lease.Op{lease.Put(key, nil)})
	took := time.Since(began)
	if err == nil {
		_, err = m.Coordinator.Txn(ctx, nil, []lease.Op{lease.Delete(key)})
	}

	if err != nil {
		return 0, err.Error()
	}

	return took, ""
}

// measureCommitRate returns the number of commits per second in the coordinator.
func (m Measure) measureCommitRate(ctx context.Context) float64 {
	before, began := m.countCommits(ctx), time.Now()
	if wait.Sleep(ctx, commitWindow) != nil {
		return 0
	}

	var n int64
	for key, count := range m.countCommits(ctx) {
		n += max(0, count-before[key])
	}

	return float64(n) / time.Since(began).Seconds()
}

func (m Measure) countCommits(ctx context.Context) map[partitionKey]int64 {
	out := map[partitionKey]int64{}
	known := map[string]bool{}
	for _, r := range m.Runs() {
		in, ok := known[r.Status.Route]
		if !ok {
			in = m.InCoordinator(ctx, r.Status.Route)
			known[r.Status.Route] = in
		}

		if in && r.Sleeps == 0 { // a sum gets old commits too
			out[partitionKey{r.Status.Route, r.Status.Partition}] = r.Commits
		}
	}

	return out
}
