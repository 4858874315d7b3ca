package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/harness"
)

const (
	nodeShare = 0.2 // of a CPU
	// The throughput of four nodes is measured in the window that ends at scaleDeadline after the first has joined.
	scaleDeadline, rateWindow = time.Minute, 20 * time.Second
	minSpeedUp, minOfBest     = 3.0, 0.9
	// hotRecords in each hot partition of Kafka outlast a round.
	hotRecords = 600_000
)

// costlyRecord and costlyStep make a route that only the CPU limits.
var costlyRecord = fmt.Sprintf(`{"a":%q,"b":%q}`, strings.Repeat("bridge ", 11), strings.Repeat("broker ", 11))

const costlyStep = `steps: [{set: {similarity: {expression: "fuzzyMatch(a, b)"}}}]`

// workload is a file of routes with four partitions that always have work.
type workload struct {
	routes, layout string
	busy           []string // as route/partition
}

// measureNodes measures the throughput of one node, of four, and of four with the best placement by hand. Each round
// has other busy partitions, and every other one lets the nodes join one by one.
func (w *work) measureNodes(ctx context.Context) (failed error) {
	for _, job := range []struct {
		name, title string
		make        func(ctx context.Context, round int) (workload, error)
	}{{"nodes-routes", "4 busy routes of 16", w.busyRoutes}, {"nodes-kafka", "4 hot partitions of 32", w.hotPartitions}} {
		if !isSelected("nodes") && !isSelected(job.name) {
			continue
		}

		fmt.Printf("\n| %s | nodes join | 1 node, records/s | 4 nodes | times as many | by hand | of that |\n|---|---|---|---|---|---|---|\n", job.title)
		for round := range *runs {
			load, err := job.make(ctx, round)
			if err == nil {
				err = w.addNodes(ctx, fmt.Sprint(job.name, "-", round), load, round%2 == 1)
			}

			if err != nil {
				failed = errors.Join(failed, fmt.Errorf("%s, round %d: %w", job.name, round+1, err))
			}
		}
	}

	return failed
}

// chooseBusy returns four of size numbers: the first, the last, every fourth, and then any.
func chooseBusy(round, size int) []int {
	if fixed := [][]int{{0, 1, 2, 3}, {size - 4, size - 3, size - 2, size - 1}, {0, 4, 8, 12}}; round < len(fixed) {
		return fixed[round]
	}

	return slices.Sorted(slices.Values(rand.Perm(size)[:4]))
}

func (w *work) busyRoutes(_ context.Context, round int) (workload, error) {
	quiet := w.filePath("quiet.jsonl")
	busy := chooseBusy(round, 16)
	load := workload{routes: "routes:\n", layout: fmt.Sprint(busy)}
	for i := range 16 {
		name, input := fmt.Sprintf("r%02d", i), fmt.Sprintf("file: {path: %q, format: raw}", quiet)
		if slices.Contains(busy, i) {
			input, load.busy = fmt.Sprintf("static: '%s', %s", costlyRecord, costlyStep), append(load.busy, name+"/0")
		}

		load.routes += fmt.Sprintf("  %s: {input: {%s}, output: \"null\", shared_storage: true, batch_size: 100}\n", name, input)
	}

	return load, os.WriteFile(quiet, []byte("{}\n"), 0o644)
}

func (w *work) hotPartitions(ctx context.Context, round int) (workload, error) {
	if err := w.startKafka(); err != nil {
		return workload{}, err
	}

	topic, hot := fmt.Sprint("hot", round), chooseBusy(round, 32)
	if err := harness.CreateTopic(ctx, w.kafka.Addr, topic, 32); err != nil {
		return workload{}, err
	}

	client, err := kgo.NewClient(kgo.SeedBrokers(w.kafka.Addr), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MaxBufferedRecords(100_000))
	if err != nil {
		return workload{}, err
	}
	defer client.Close()

	load := workload{layout: fmt.Sprint(hot), routes: fmt.Sprintf(
		"routes:\n  r: {input: {kafka: {url: %q, topic: %s, group_id: %[2]s}, %s}, output: \"null\", batch_size: 100}\n", w.kafka.Addr, topic, costlyStep)}
	results, value := kgo.AbortingFirstErrPromise(client), []byte(costlyRecord)
	for _, partition := range hot {
		load.busy = append(load.busy, fmt.Sprintf("r/%s-%d", topic, partition))
		for range hotRecords {
			client.Produce(ctx, &kgo.Record{Topic: topic, Partition: int32(partition), Value: value}, results.Promise())
		}
	}

	return load, results.Err()
}

// cappedFleet is a cluster whose nodes each have nodeShare.
type cappedFleet struct {
	fleet.Fleet
	servers *program
	metrics []string // addresses
}

// start starts some nodes, and applies the routes. The nodes end with servers.
func (c *cappedFleet) start(ctx context.Context, nodes int, routes string) error {
	c.Launcher = func(string) []string {
		defer c.servers.Cleanup(c.KillAll) // runs before the group is removed
		return harness.LimitCPU(c.servers, nodeShare)
	}

	spec := filepath.Join(c.Dir, "routes.yaml")
	err := errors.Join(os.MkdirAll(c.Dir, 0o755), os.WriteFile(spec, []byte(routes), 0o644))
	for range nodes {
		err = errors.Join(err, c.startNode())
	}

	if err = errors.Join(err, c.Active(ctx, nodes)); err == nil {
		_, err = c.Ctl(ctx, "apply", spec)
	}

	return err
}

func (c *cappedFleet) startNode() error {
	address := fmt.Sprintf("127.0.0.1:%d", harness.FreePort(c.servers))
	c.metrics = append(c.metrics, address)
	return c.Start(fmt.Sprint("n", len(c.metrics)), "MQBD_METRICS_LISTEN="+address)
}

// addNodes runs one round. The cluster with the placement by hand runs beside the one that grows, because the speed of
// a shared CPU changes from minute to minute.
func (w *work) addNodes(ctx context.Context, name string, load workload, oneByOne bool) error {
	servers := &program{ctx: ctx}
	defer servers.runCleanups()
	growing := &cappedFleet{Fleet: fleet.Fleet{Bin: w.fenced, Dir: w.filePath(name)}, servers: servers}
	byHand := &cappedFleet{Fleet: fleet.Fleet{Bin: w.fenced, Dir: w.filePath(name + "-by-hand")}, servers: servers}

	err := errors.Join(byHand.start(ctx, 4, strings.ReplaceAll(load.routes, "group_id: ", "group_id: by-hand-")), growing.start(ctx, 1, load.routes))
	if err = errors.Join(err, byHand.separate(ctx, load.busy)); err != nil {
		return err
	}

	before, err := ratesUntil(ctx, time.Now().Add(rateWindow+5*time.Second), growing)
	if err != nil {
		return err
	}

	joining, deadline := "together", time.Now().Add(scaleDeadline)
	for range 3 {
		if err := growing.startNode(); err != nil {
			return err
		}

		if oneByOne {
			joining = "8 s apart"
			sleepContext(ctx, 8*time.Second)
		}
	}

	after, err := ratesUntil(ctx, deadline, growing, byHand)
	if err != nil {
		return err
	}

	one, four, best := before[0], after[0], after[1]
	fmt.Printf("| %s | %s | %.0f | %.0f | %.2f | %.0f | %.0f%% |\n", load.layout, joining, one, four, four/one, best, 100*four/best)
	if four < minSpeedUp*one || four < minOfBest*best {
		nodes, _ := growing.Ctl(ctx, "nodes")
		events, _ := growing.Ctl(ctx, "events")
		return fmt.Errorf("want %v times the throughput of one node, and %v of that by hand\n%s\n%s", minSpeedUp, minOfBest, nodes, events)
	}

	return nil
}

// separate gives each busy partition its own node, as soon as it was found.
func (c *cappedFleet) separate(ctx context.Context, busy []string) (err error) {
	for i, partition := range busy {
		err = errors.Join(err, fleet.Eventually(ctx, time.Minute, func() error {
			_, err := c.Ctl(ctx, "move", partition, "--to", fmt.Sprint("n", i+1))
			return err
		}))
	}

	return err
}

// ratesUntil returns the records per second of each fleet in the rateWindow before end.
func ratesUntil(ctx context.Context, end time.Time, fleets ...*cappedFleet) ([]float64, error) {
	rates := make([]float64, len(fleets))
	var group errgroup.Group
	for i, c := range fleets {
		group.Go(func() error {
			sleepContext(ctx, time.Until(end)-rateWindow)
			before, err := c.scrapeWritten(ctx)
			began := time.Now()
			sleepContext(ctx, time.Until(end))
			after, laterErr := c.scrapeWritten(ctx)

			for series, count := range after {
				rates[i] += max(count-before[series], 0) / time.Since(began).Seconds()
			}

			return errors.Join(err, laterErr)
		})
	}

	return rates, group.Wait()
}

// scrapeWritten returns the counters of written records, by node and partition.
func (c *cappedFleet) scrapeWritten(ctx context.Context) (map[string]float64, error) {
	counts := map[string]float64{}
	for _, address := range c.metrics {
		request, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/metrics", nil)
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return nil, err
		}

		text, err := io.ReadAll(response.Body)
		if err = errors.Join(err, response.Body.Close()); err != nil {
			return nil, err
		}

		for line := range strings.Lines(string(text)) {
			if series, value, _ := strings.Cut(line, "} "); strings.HasPrefix(series, "mqb_records_total{") && strings.Contains(series, `result="written"`) {
				counts[address+series], _ = strconv.ParseFloat(strings.TrimSpace(value), 64)
			}
		}
	}

	return counts, nil
}
