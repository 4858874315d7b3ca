package demo

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/demo/count"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

const (
	// readingTime lets people read the screen before the next thing happens.
	readingTime = 2 * time.Second
	// trapTime is how long a trap waits for a commit before the next node gets it.
	trapTime = 5 * time.Second
)

// play runs the script.
func (d *demo) play(ctx context.Context, keep bool) error {
	if err := d.startCluster(ctx); err != nil {
		return err
	}

	scriptEnded, fed := make(chan struct{}), make(chan struct{})
	counting, stopCounting := context.WithCancel(ctx)
	defer stopCounting()
	d.startTask(func() error { defer close(fed); return d.orders.feed(ctx, scriptEnded) })
	d.startTask(func() error { return d.watchHistory(ctx) })
	d.startTask(func() error { return d.watchOutput(counting) })

	if err := d.killOwner(ctx); err != nil {
		return err
	}

	if err := d.freezeOwner(ctx); err != nil {
		return err
	}

	close(scriptEnded)
	if err := wait.For(ctx, fed); err != nil {
		return err
	}

	if err := d.await(ctx, "the route has written its input", isWritten); err != nil {
		return err
	}

	stopCounting()
	counter := count.New(d.workspace.file(ordersRoute), partitions)
	if err := d.countOutput(counter); err != nil || !keep {
		return err
	}

	return d.keepRunning(ctx, counter)
}

func (d *demo) startCluster(ctx context.Context) error {
	d.board.tell(tonePlain, "Three nodes start on this machine and form a cluster.")
	for i, n := range d.nodes {
		d.startTask(func() error { return d.superviseNode(ctx, n) })
		if i > 0 {
			continue
		}

		err := d.await(ctx, "the first node is ready", func(ctx context.Context, cl *client.Client) (bool, error) { return true, cl.Ready(ctx) })
		if err != nil {
			return err
		}
	}

	if err := d.await(ctx, "three nodes have joined", isComplete); err != nil {
		return err
	}

	if err := d.applyRoute(ctx, ordersSpec(d.workspace)); err != nil {
		return err
	}

	d.board.startRoute()
	return nil
}

func (d *demo) applyRoute(ctx context.Context, spec string) error {
	var result api.ApplyResult
	err := d.await(ctx, "the route is applied", func(ctx context.Context, cl *client.Client) (_ bool, err error) {
		result, err = cl.Apply(ctx, api.File{Name: "demo.yaml", Text: spec}, "", false)
		return true, err
	})
	if err != nil {
		return err
	}

	for _, route := range result.Routes {
		if route.Error != nil {
			return fmt.Errorf("apply route %s: %w", route.Route, route.Error)
		}
	}

	return nil
}

// killOwner kills a node that is writing, and waits until it is back.
func (d *demo) killOwner(ctx context.Context) error {
	if err := wait.Sleep(ctx, readingTime); err != nil {
		return err
	}

	victim := d.nodes[1]
	if err := d.awaitShare(ctx, victim); err != nil {
		return err
	}

	if err := victim.signal(syscall.SIGKILL); err != nil {
		return err
	}

	if err := d.awaitView(ctx, victim.name+" has died", func(v view) bool { return len(v.node(victim.name).outages) > 0 }); err != nil {
		return err
	}

	return d.awaitShare(ctx, victim)
}

// awaitShare waits until the cluster can lose a node, and n has owned a partition for a while.
func (d *demo) awaitShare(ctx context.Context, n *node) error {
	err := d.awaitView(ctx, n.name+" owns a partition", func(v view) bool {
		return v.node(n.name).state == nodeRunning && len(v.ownedBy(n.name)) > 0 && !slices.Contains(v.written[:], 0)
	})
	if err != nil {
		return err
	}

	if err := wait.Sleep(ctx, readingTime); err != nil {
		return err
	}

	return d.await(ctx, "all nodes are active", isComplete)
}

// freezeOwner freezes a node just before a commit, wakes it when it is stale, and waits for the refusal.
func (d *demo) freezeOwner(ctx context.Context) error {
	victim, commit, err := d.springTrap(ctx)
	if err != nil {
		return err
	}

	err = d.await(ctx, "another node has claimed the checkpoint", func(ctx context.Context, cl *client.Client) (bool, error) {
		stored, err := cl.Checkpoints(ctx, ordersRoute)
		return slices.ContainsFunc(stored.Checkpoints, func(c api.Checkpoint) bool { return c.Key == commit.Key && c.Epoch > commit.Epoch }), err
	})
	if err != nil {
		return err
	}

	if err := wait.Sleep(ctx, readingTime); err != nil {
		return err
	}

	if err := victim.signal(syscall.SIGCONT); err != nil {
		return err
	}

	return d.awaitView(ctx, "the history has the refused write", func(v view) bool {
		return slices.ContainsFunc(v.runs, func(run api.Run) bool {
			return run.Partition == commit.partition() && run.Epoch == commit.Epoch && run.Refusal != nil
		})
	})
}

// springTrap returns a node that is frozen before a commit. It tries the last node first, but on a busy
// machine that one may have lost its partitions.
func (d *demo) springTrap(ctx context.Context) (victim *node, commit *trappedCommit, err error) {
	turn, deadline := len(d.nodes)-1, time.Now().Add(trapTime)
	if err := d.nodes[turn].trap.set(); err != nil {
		return nil, nil, err
	}

	err = d.awaitView(ctx, "a node is frozen before a commit", func(v view) bool {
		victim = d.nodes[turn]
		if commit = v.node(victim.name).commit; commit == nil && time.Now().After(deadline) && victim.trap.take() {
			turn, deadline = (turn+1)%len(d.nodes), time.Now().Add(trapTime)
			if err := d.nodes[turn].trap.set(); err != nil {
				d.stop(err)
			}
		}

		return commit != nil
	})
	return victim, commit, err
}

// countOutput reads all parts with a counter that is new, so that it also notices a part that has changed.
func (d *demo) countOutput(counter *count.Counter) error {
	if err := counter.Update(); err != nil {
		return err
	}

	result := counter.Result(rowsPerPartition)
	d.board.finishCount(writtenRows(counter), result)
	if result != (count.Result{Records: totalRecords}) {
		return errMiscount
	}

	return nil
}

// isComplete reports whether all nodes are active and vote.
func isComplete(ctx context.Context, cl *client.Client) (bool, error) {
	v, err := cl.Nodes(ctx)
	return len(v.Nodes) == len(nodeNames) && !slices.ContainsFunc(v.Nodes, func(n api.Node) bool { return n.State != api.NodeActive || !n.Voter }), err
}

// isWritten reports whether the cluster has committed the end of each input file.
func isWritten(ctx context.Context, cl *client.Client) (bool, error) {
	v, err := cl.Checkpoints(ctx, ordersRoute)
	end := strconv.Itoa(rowsPerPartition)
	return len(v.Checkpoints) == partitions && !slices.ContainsFunc(v.Checkpoints, func(c api.Checkpoint) bool { return c.Position != end }), err
}
