package demo

import (
	"net/url"
	"path"
	"slices"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/demo/count"
)

// view is everything that the picture shows. Its slices are replaced, never changed, so a copy is a snapshot.
type view struct {
	started, routeStarted, now time.Time

	nodes [len(nodeNames)]nodeView
	// runs is the history of the route, with the newest run of each partition first.
	runs    []api.Run
	written [partitions]int64
	story   []storyEntry
	// result is nil until the output is counted, and invitation unless the cluster keeps running.
	result     *count.Result
	invitation *invitation
}

type nodeState string

const (
	nodeStarting nodeState = "starting"
	nodeRunning  nodeState = "running"
	nodeKilled   nodeState = "killed"
	nodeStopped  nodeState = "stopped"
	nodeFrozen   nodeState = "frozen"
)

type nodeView struct {
	name  string
	pid   int
	state nodeState
	// commit is set while the trap holds the node.
	commit  *trappedCommit
	outages []outage
}

// outage is a time in which a node did not run. until is zero while it lasts.
type outage struct{ from, until time.Time }

// tone says how a line of the story stands out.
type tone int

const (
	tonePlain tone = iota
	toneFault
	toneRefusal
)

type storyEntry struct {
	at   time.Time
	tone tone
	text string
}

// invitation says how to reach a cluster that keeps running.
type invitation struct{ consoleURL, settingsFile string }

func nodeIndex(name string) int { return slices.Index(nodeNames[:], name) }

func (v *view) node(name string) nodeView { return v.nodes[nodeIndex(name)] }

// lastRun returns the newest run of a partition. It has no epoch if there is none.
func (v *view) lastRun(partition string) api.Run {
	if i := slices.IndexFunc(v.runs, func(run api.Run) bool { return run.Partition == partition }); i >= 0 {
		return v.runs[i]
	}

	return api.Run{}
}

// ownedBy returns the runs of a node that have not ended.
func (v *view) ownedBy(node string) (runs []api.Run) {
	for i := range partitions {
		if run := v.lastRun(partitionName(i)); run.Node == node && run.End == "" {
			runs = append(runs, run)
		}
	}

	return runs
}

func (v *view) totalWritten() (sum int64) {
	for _, rows := range v.written {
		sum += rows
	}

	return sum
}

// partition returns the partition in the key, which is the segment before the last.
func (c *trappedCommit) partition() string {
	partition, _ := url.PathUnescape(path.Base(path.Dir(c.Key)))
	return partition
}
