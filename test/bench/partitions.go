package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"
	"time"
)

var (
	settleTime = flag.Duration("settle", calmAfter, "how long the partitions jobs wait before they take a node for idle; Kafka clients close unused connections within a minute")
	largeOnly  = flag.Bool("large", false, "skip the small size of the partitions jobs")
)

const (
	manyPartitions = 1000
	trickleRate    = 100 // records a second
)

// partitionJob measures one node with many partitions.
type partitionJob struct {
	name  string
	large int // the small size is a tenth
	// maxSockets is the limit for sockets to the input. If it is set, the other fixed limits apply too.
	maxSockets float64
	prepare    func(w *work, ctx context.Context, size int) (partitionLoad, error)
}

// partitionLoad has the routes of a job, and writes to their inputs.
type partitionLoad struct {
	routes string
	// ports are those of the input's server and of the output's server, or "".
	ports [2]string
	// target is nil for the output null.
	target recordTarget
	// seeded counts the records that the input has before the start.
	seeded int
	// trickle writes records at trickleRate. It is nil for an input that ends.
	trickle func(count int) error
	// holdBacklog writes records that the node can't read until release is called.
	holdBacklog func(node *watchedNode) (count int, release func() error, err error)
}

func partitionJobs() []partitionJob {
	return append([]partitionJob{
		{"partitions-kafka-postgres", manyPartitions, 8, kafkaLoad((*work).newTableOutput)},
		{"partitions-kafka-kafka", manyPartitions, 35, kafkaLoad((*work).newTopicOutput)},
		{"partitions-routes", 300, 0, (*work).kafkaRoutes},
	}, inputJobs()...)
}

func partitionJobNames() string {
	var names []string
	for _, job := range partitionJobs() {
		names = append(names, job.name)
	}

	return strings.Join(names, ", ")
}

// measurePartitions runs the selected jobs. Each gets new servers, since old topics would slow the broker.
func (w *work) measurePartitions(ctx context.Context, peers []peer) (failed error) {
	run := func(name, group string, size int, measure func(size int) error) {
		if ctx.Err() != nil || !isSelected(name) && !isSelected(group) {
			return
		}

		defer w.stopServers()
		if err := measure(cmp.Or(givenSizes[name], min(givenSizes[group], size), size)); err != nil {
			failed = errors.Join(failed, fmt.Errorf("%s: %w", name, err))
		}
	}

	for _, job := range partitionJobs() {
		run(job.name, "partitions", job.large, func(size int) error { return w.compareSizes(ctx, job, size) })
	}

	run("partitions-hot-postgres", "partitions-hot", manyPartitions, func(size int) error {
		return w.measureHot(ctx, "PostgreSQL", (*work).newTableOutput, size)
	})
	run("partitions-hot-kafka", "partitions-hot", manyPartitions, func(size int) error {
		return w.measureHot(ctx, "Kafka", (*work).newTopicOutput, size)
	})
	run("partitions-mirror", "", manyPartitions, func(size int) error { return w.measureMirror(ctx, peers, size) })
	run("kafka-cluster", "", clusterTopics, func(topics int) error { return w.measureCluster(ctx, peers, topics, "") })
	run("kafka-cluster-zstd", "", clusterTopics, func(topics int) error { return w.measureCluster(ctx, peers, topics, "zstd") })
	run("kafka-verify", "", clusterTopics, func(topics int) error { return w.measureVerify(ctx, topics) })

	return failed
}

// compareSizes runs a job at two sizes, and checks how its figures grow.
func (w *work) compareSizes(ctx context.Context, job partitionJob, size int) (failed error) {
	fmt.Printf("\n| %s | phase |", job.name)
	for _, column := range (phaseCost{}).figures() {
		fmt.Printf(" %s |", column.name)
	}

	fmt.Printf("\n|---|---|%s\n", strings.Repeat("---|", len(phaseCost{}.figures())))

	var small []phaseCost
	if !*largeOnly && size >= 10 {
		small, failed = w.measurePhases(ctx, job, size/10)
	}

	large, err := w.measurePhases(ctx, job, size)
	failed = errors.Join(failed, err)

	for i, phase := range large[:min(len(small), len(large))] {
		fmt.Printf("| factor, at most %d | %s |", maxGrowth, phase.name)
		for k, grown := range phase.figures() {
			factor := grown.value / max(small[i].figures()[k].value, grown.floor)
			if grown.value < grown.floor {
				fmt.Print(" – |")
				continue
			}

			fmt.Printf(" %.1f |", factor)
			if factor > maxGrowth {
				failed = errors.Join(failed, fmt.Errorf("%s: %s grows %.1f times", phase.name, grown.name, factor))
			}
		}

		fmt.Println()
	}

	return failed
}

// measurePhases prints the phases of one node. It returns those that have ended, even with an error.
func (w *work) measurePhases(ctx context.Context, job partitionJob, size int) (phases []phaseCost, failed error) {
	load, err := job.prepare(w, ctx, size)
	if err != nil {
		return nil, err
	}

	node, err := w.startWatchedNode(ctx)
	if err != nil {
		return nil, err
	}
	defer node.KillAll()

	target, want := cmp.Or[recordTarget](load.target, nullTarget{node}), load.seeded
	measure := func(name string, run func(*phaseMeter) error) error {
		phase, err := node.measurePhase(ctx, name, load.ports, run)
		if err == nil {
			fmt.Printf("| %d | %s\n", size, phase)
			phases, failed = append(phases, phase), errors.Join(failed, job.checkLimits(phase, size))
		}

		return err
	}

	start := func() error {
		return measure("start", func(*phaseMeter) error { return node.startRoutes(ctx, load.routes, size) })
	}
	idle := func() error {
		sleepContext(ctx, *settleTime)
		return measure("idle", func(*phaseMeter) error { sleepContext(ctx, idleWindow); return ctx.Err() })
	}
	trickle := func() error {
		count := trickleRate * int(idleWindow/time.Second)
		want += count
		return measure("trickle", func(*phaseMeter) error { return load.trickle(count) })
	}
	backlog := func() error {
		count, release, err := load.holdBacklog(node)
		if err != nil {
			return err
		}

		return measure("backlog", func(meter *phaseMeter) error {
			if err := release(); err != nil {
				return err
			}

			return awaitRecords(ctx, target, want+count, meter.markProgress, meter.finish)
		})
	}
	checkCount := func() error { return awaitRecords(ctx, target, want, func() {}, func() {}) }

	steps := []func() error{start, idle, checkCount}
	if load.trickle != nil {
		steps = append(steps, trickle, checkCount, backlog)
	}

	for _, step := range steps {
		if err := step(); err != nil {
			return phases, errors.Join(failed, node.withLog(err))
		}
	}

	return phases, failed
}

func (job partitionJob) checkLimits(phase phaseCost, size int) (failed error) {
	check := func(applies bool, what string, value, limit float64) {
		if applies && value > limit {
			failed = errors.Join(failed, fmt.Errorf("%d partitions, %s: %.0f %s, at most %.0f", size, phase.name, value, what, limit))
		}
	}

	isLimited := job.maxSockets > 0 && size <= manyPartitions
	check(isLimited && phase.name == "idle", "MiB", phase.peakMiB, 200)
	check(isLimited && phase.name == "idle", "requests a second", phase.requestRates[0], 20)
	check(isLimited && phase.name == "backlog", "MiB", phase.peakMiB, 400)
	check(isLimited && (phase.name == "idle" || phase.name == "trickle"), "sockets", phase.sockets[0], job.maxSockets)

	// Files that sleep have no series.
	if (isLimited || phase.name == "start" && job.name != "partitions-files") && phase.epochs != float64(size) {
		failed = errors.Join(failed, fmt.Errorf("%d partitions, %s: the sum of the epochs is %.0f", size, phase.name, phase.epochs))
	}

	return failed
}
