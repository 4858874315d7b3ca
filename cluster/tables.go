package cluster

import (
	"time"

	"github.com/mqbridge/mqb/cluster/plan"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// restTime is the time between two steps that look at all rows. It is shorter than the usual rest,
// because each hand-off waits for such steps.
func (t *tables) restTime() time.Duration {
	return wait.Rest(len(t.routes.rows) + len(t.partitions.rows)/4)
}

// homeTable has what the scheduler needs to find the home nodes of all routes.
type homeTable struct {
	byRoute map[string]string // the node of the first partition that is bound to one
	load    map[string]int    // assignments by node
}

func (t *tables) findHomes() homeTable {
	homes, first := homeTable{byRoute: map[string]string{}, load: map[string]int{}}, map[string]plan.Key{}
	for key := range t.partitions.rows {
		if earlier, ok := first[key.Route]; ok && earlier.Compare(key) < 0 {
			continue
		}

		if partition, ok := t.currentPartition(key); ok && partition.value.Node != "" {
			first[key.Route], homes.byRoute[key.Route] = key, partition.value.Node
		}
	}

	for _, assignment := range t.assignments.rows {
		homes.load[assignment.value.Node]++
	}

	return homes
}
