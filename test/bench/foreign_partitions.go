package main

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	foreignPartitions = 5000
	// maxForeignKiB is the figure in the formula of docs/guides/scale.md.
	maxForeignKiB = 5.5
)

// measureForeign measures the memory that nodes need for partitions that another node runs.
func (w *work) measureForeign(ctx context.Context, size int) (failed error) {
	servers := &program{ctx: ctx}
	defer servers.runCleanups()

	nodes := w.newEtcdFleet(servers)
	nodes.TTL = time.Minute
	if err := errors.Join(nodes.addNode(ctx), nodes.addNode(ctx), nodes.addNode(ctx, "MQBD_LABEL=runs=all")); err != nil {
		return err
	}

	// The first node has become the scheduler.
	roles := []string{"the scheduler", "another node"}
	watches := []*memoryWatch{{pid: nodes.Pid("n1")}, {pid: nodes.Pid("n2")}}
	current := func(watch *memoryWatch) float64 {
		now := memoryWatch{pid: watch.pid}
		now.look()
		return now.peak()
	}

	sleepContext(ctx, quietTime)
	var empty []float64
	for _, watch := range watches {
		empty = append(empty, current(watch))
		defer repeatEvery(20*time.Millisecond, watch.look)()
	}

	if err := nodes.startQueue(ctx, w, size, ", placement: {labels: {runs: all}}"); err != nil {
		return err
	}

	sleepContext(ctx, quietTime)
	fmt.Printf("\n| RssAnon with %d partitions on other nodes | MiB without them | KiB for each, idle | at the peak |\n|---|---|---|---|\n", size)
	for i, watch := range watches {
		idle, peak := (current(watch)-empty[i])*1024/float64(size), (watch.peak()-empty[i])*1024/float64(size)
		fmt.Printf("| %s | %.0f | %.1f | %.1f |\n", roles[i], empty[i], idle, peak)
		if idle > maxForeignKiB {
			failed = errors.Join(failed, fmt.Errorf("%s keeps %.1f KiB for each partition, at most %g", roles[i], idle, maxForeignKiB))
		}
	}

	return failed
}
