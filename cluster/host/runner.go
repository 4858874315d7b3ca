package host

import (
	"sync/atomic"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster"
	"github.com/mqbridge/mqb/lease"
)

// partitionRunner runs the partitions of the node. It has none until the node creates the runner.
type partitionRunner struct {
	hasAPI  bool
	onLeave func(actors.Run)
	node    atomic.Pointer[actors.Node]
	created chan struct{} // closed when node is set
}

func (r *partitionRunner) create(c actors.Config) (cluster.Runner, error) {
	c.OnLeave, c.HasAPI = r.onLeave, r.hasAPI
	n, err := actors.New(c)
	if err == nil {
		r.node.Store(n)
		close(r.created)
	}

	return n, err
}

func (r *partitionRunner) runs() []actors.Run {
	if n := r.node.Load(); n != nil {
		return n.Runs()
	}

	return nil
}

func (r *partitionRunner) panics() actors.Panics {
	if n := r.node.Load(); n != nil {
		return n.Panics()
	}

	return actors.Panics{}
}

func (r *partitionRunner) activities() []actors.Activity {
	if n := r.node.Load(); n != nil {
		return n.Activities()
	}

	return nil
}

func (r *partitionRunner) stepCounts(route, uid string, generation uint64) []actors.StepCount {
	if n := r.node.Load(); n != nil {
		return n.StepCounts(route, uid, generation)
	}

	return nil
}

func (r *partitionRunner) idle() []lease.PartitionStatus {
	if n := r.node.Load(); n != nil {
		return n.Idle()
	}

	return nil
}

func (r *partitionRunner) inputs() []actors.InputStatus {
	if n := r.node.Load(); n != nil {
		return n.Inputs()
	}

	return nil
}
