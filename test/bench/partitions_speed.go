package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

var mirrorTasks = flag.String("tasks", "1,2,4", "values of tasks.max that partitions-mirror tries for MirrorMaker, with -peers=connect")

const (
	minHotShare     = 0.85
	minMirrorSpeed  = 1.6
	maxMirrorMemory = 0.5
	// mirrorWarmUps are the rounds that don't count. In its first ones, half of the broker's CPU time goes to its compiler.
	mirrorWarmUps = 4
)

// measureHot compares one partition among idle ones with one that is alone in its topic.
func (w *work) measureHot(ctx context.Context, title string, newOutput outputMaker, size int) error {
	among, err := w.newTopicFeed(ctx, size, "among")
	if err != nil {
		return err
	}

	alone, err := w.newTopicFeed(ctx, 1, "alone")
	if err != nil {
		return err
	}

	// The first run on a new broker is slow.
	if _, err := w.drainHot(ctx, alone, newOutput, "warm-up"); err != nil {
		return err
	}

	fmt.Printf("\n| one hot partition → %s | partitions | time s | records/s | CPU s |\n|---|---|---|---|---|\n", title)
	var shares []float64
	for round := range *runs {
		var seconds [2]float64
		for i, feed := range []topicFeed{among, alone} {
			cost, err := w.drainHot(ctx, feed, newOutput, fmt.Sprintf("hot-%d-%d", round, i))
			if err != nil {
				return err
			}

			seconds[i] = cost.wall.Seconds()
			fmt.Printf("| round %d | %d | %.2f | %.0f | %.2f |\n", round+1, feed.partitions, seconds[i], float64(*rows)/seconds[i], cost.cpu.Seconds())
		}

		shares = append(shares, 100*seconds[1]/seconds[0])
	}

	share := spreadOf(shares)
	fmt.Printf("| %% of the rate alone, at least %.0f | %d | | %s | |\n", 100*minHotShare, size, share)
	if share.median < 100*minHotShare {
		return fmt.Errorf("among idle partitions, the hot one has %.0f%% of its rate", share.median)
	}

	return nil
}

// drainHot measures how a node whose partitions already run reads a backlog in the first partition.
func (w *work) drainHot(ctx context.Context, feed topicFeed, newOutput outputMaker, name string) (phaseCost, error) {
	output, err := newOutput(w, ctx)
	if err := errors.Join(err, w.emptyPartitions(ctx, feed.topics[0], 1)); err != nil {
		return phaseCost{}, err
	}

	node, err := w.startWatchedNode(ctx)
	if err != nil {
		return phaseCost{}, err
	}
	defer node.KillAll()

	if err := node.startRoutes(ctx, fmt.Sprintf("%s: {input: %s, output: %s}\n", name, feed.input(0, name), output.spec), feed.partitions); err != nil {
		return phaseCost{}, node.withLog(err)
	}

	calmAt := time.Now()
	if feed.partitions > 1 {
		calmAt = calmAt.Add(*settleTime)
	}

	feed.partitions = 1
	release, err := feed.holdBacklog(ctx, *rows)
	if err != nil {
		return phaseCost{}, err
	}

	sleepContext(ctx, time.Until(calmAt))
	cost, err := node.measurePhase(ctx, "backlog", [2]string{}, func(meter *phaseMeter) error {
		if err := release(); err != nil {
			return err
		}

		return awaitRecords(ctx, output.target, *rows, meter.markProgress, func() {})
	})

	return cost, node.withLog(err)
}

// emptyPartitions deletes the records of the first partitions of a topic.
func (w *work) emptyPartitions(ctx context.Context, topic string, count int) error {
	return w.withAdmin(func(admin *kadm.Client) error {
		var end kadm.Offsets
		for partition := range int32(count) {
			end.AddOffset(topic, partition, -1, -1)
		}

		deleted, err := admin.DeleteRecords(ctx, end)
		return errors.Join(err, deleted.Error())
	})
}

// mirrorCost has the figures of one copy, in seconds and MiB. The start lasts until a first record of each partition has
// arrived. Only then is the backlog released, and the CPU times count from there.
type mirrorCost struct{ total, withoutStart, peakMiB, cpu, brokerCPU float64 }

func (c mirrorCost) String() string {
	return fmt.Sprintf("%.2f | %.2f | %.0f | %.2f | %.2f |", c.total, c.withoutStart, c.peakMiB, c.cpu, c.brokerCPU)
}

// mirrorBench copies a new backlog into the same topic in each run.
type mirrorBench struct {
	*work
	source topicFeed
	target string
}

// measureMirror compares mqb with the fastest variant of MirrorMaker.
func (w *work) measureMirror(ctx context.Context, peers []peer, size int) error {
	bench, err := w.newMirrorBench(ctx, size)
	if err != nil {
		return err
	}

	titles, variants := []string{"mqb"}, []func(context.Context, countedOutput) (mirrorCost, error){bench.runNode}
	for _, installed := range peers {
		if connect, ok := installed.(*kafkaConnect); ok {
			for tasks := range strings.SplitSeq(*mirrorTasks, ",") {
				titles = append(titles, "MirrorMaker "+connectVersion+", tasks.max="+tasks)
				variants = append(variants, func(ctx context.Context, output countedOutput) (mirrorCost, error) {
					return bench.runMirrorMaker(ctx, output, connect, tasks)
				})
			}
		}
	}

	fmt.Printf("\n| mirror, %d partitions | variant | with start s | without start s | RssAnon MiB | CPU s | broker's CPU s |\n|---|---|---|---|---|---|---|\n", size)
	costs := make([][]mirrorCost, len(variants))
	for round := 1 - mirrorWarmUps; round <= *runs; round++ {
		for i, run := range variants {
			output, err := w.watchTopic(ctx, bench.target)
			if err := errors.Join(err, bench.resetSource(ctx)); err != nil {
				return err
			}

			syscall.Sync()
			cost, err := run(ctx, output)
			if err != nil {
				return fmt.Errorf("%s: %w", titles[i], err)
			}

			if round > 0 {
				costs[i] = append(costs[i], cost)
				fmt.Printf("| round %d | %s | %s\n", round, titles[i], cost)
				continue
			}

			fmt.Printf("| warm-up | %s | %s\n", titles[i], cost)
			if round < 0 || i > 0 { // the last one includes the peer's kind of requests
				break
			}
		}
	}

	return compareMirrors(titles, costs)
}

// compareMirrors takes the run with the median time of each variant. The first variant is mqb.
func compareMirrors(titles []string, costs [][]mirrorCost) error {
	byTime := func(a, b mirrorCost) int { return cmp.Compare(a.withoutStart, b.withoutStart) }
	medians := make([]mirrorCost, len(costs))
	for i, rounds := range costs {
		slices.SortFunc(rounds, byTime)
		medians[i] = rounds[len(rounds)/2]
		fmt.Printf("| median run | %s | %s\n", titles[i], medians[i])
	}

	if len(medians) == 1 {
		return nil
	}

	ours, best := medians[0], slices.MinFunc(medians[1:], byTime)
	speed, memory := best.withoutStart/ours.withoutStart, ours.peakMiB/best.peakMiB
	fmt.Printf("| fastest peer ÷ mqb | %s | %.2f | %.2f | %.2f | %.2f | %.2f |\n", titles[slices.Index(medians, best)],
		best.total/ours.total, speed, 1/memory, best.cpu/ours.cpu, best.brokerCPU/ours.brokerCPU)
	if speed < minMirrorSpeed || memory > maxMirrorMemory {
		return fmt.Errorf("mqb is %.2f times as fast (at least %g) with %.2f of the memory (at most %g)", speed, minMirrorSpeed, memory, maxMirrorMemory)
	}

	return nil
}

func (w *work) newMirrorBench(ctx context.Context, size int) (*mirrorBench, error) {
	// The target has the name that MirrorMaker gives it.
	bench := &mirrorBench{work: w, target: "source.notes"}
	_, err := w.newTopicFeed(ctx, size, bench.target)
	if err == nil {
		bench.source, err = w.newTopicFeed(ctx, size, "notes")
	}

	return bench, err
}

// resetSource leaves one record in each partition.
func (b *mirrorBench) resetSource(ctx context.Context) error {
	client, err := b.source.newClient()
	if err != nil {
		return err
	}
	defer client.Close()

	var first []*kgo.Record
	for partition := range b.source.partitions {
		first = append(first, b.source.newRecord(partition, partition))
	}

	return errors.Join(b.emptyPartitions(ctx, b.source.topics[0], b.source.partitions), client.ProduceSync(ctx, first...).FirstErr())
}

func (b *mirrorBench) runNode(ctx context.Context, output countedOutput) (mirrorCost, error) {
	began := time.Now()
	node, err := b.startWatchedNode(ctx)
	if err != nil {
		return mirrorCost{}, err
	}
	defer node.KillAll()

	name := fmt.Sprintf("mirror-%d", began.UnixMilli())
	route, err := b.writeSpec(name, fmt.Sprintf("%s: {faithful_copy: true, input: %s, output: %s}\n", name, b.source.input(0, name), output.spec))
	if err == nil {
		_, err = node.Ctl(ctx, "apply", route)
	}

	if err != nil {
		return mirrorCost{}, node.withLog(err)
	}

	cost, err := b.awaitCopy(ctx, output, node.pid, began)
	return cost, node.withLog(err)
}

func (b *mirrorBench) runMirrorMaker(ctx context.Context, output countedOutput, connect *kafkaConnect, tasks string) (mirrorCost, error) {
	args, err := connect.javaArgs(b.work, b.kafka.Addr, "tasks.max="+tasks+"\nsource.consumer.isolation.level=read_committed\n"+fmt.Sprintf(mirrorProperties, b.kafka.Addr, b.source.topics[0]))
	if err := errors.Join(err, b.cleanOutput(ctx)); err != nil {
		return mirrorCost{}, err
	}

	var log strings.Builder
	worker, began := exec.CommandContext(ctx, "java", args...), time.Now()
	worker.Stdout, worker.Stderr = &log, &log
	if err := worker.Start(); err != nil {
		return mirrorCost{}, err
	}

	cost, err := b.awaitCopy(ctx, output, worker.Process.Pid, began)
	_ = worker.Process.Kill()
	_ = worker.Wait()
	if err != nil {
		return cost, fmt.Errorf("%w\n%s", err, &log)
	}

	return cost, nil
}

// awaitCopy measures a process until the target has all records.
func (b *mirrorBench) awaitCopy(ctx context.Context, output countedOutput, pid int, began time.Time) (cost mirrorCost, err error) {
	memory := &memoryWatch{pid: pid}
	defer repeatEvery(20*time.Millisecond, memory.look)()

	var start time.Duration
	if err := awaitRecords(ctx, output.target, b.source.partitions, func() { start = time.Since(began) }, func() {}); err != nil {
		return cost, err
	}

	backlog := b.source.partitions * backlogRecords
	release, err := b.source.holdBacklog(ctx, backlog)
	if err != nil {
		return cost, err
	}

	broker := b.kafka.Process().Pid()
	before, brokerBefore, released := treeCPU(pid), treeCPU(broker), time.Now()
	if err := release(); err != nil {
		return cost, err
	}

	err = awaitRecords(ctx, output.target, b.source.partitions+backlog, func() {
		cost = mirrorCost{
			total: (start + time.Since(released)).Seconds(), withoutStart: time.Since(released).Seconds(), peakMiB: memory.peak(),
			cpu: (treeCPU(pid) - before).Seconds(), brokerCPU: (treeCPU(broker) - brokerBefore).Seconds(),
		}
	}, func() {})

	return cost, err
}
