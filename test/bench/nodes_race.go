package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/harness"
)

const (
	// raceRecords keep one node busy for more than a minute. With fewer, the second that a bucket waits for its next
	// listing is a large part of the time of four nodes.
	raceRecords, raceObjects = 72_000, 900
	racePartitions           = 16
)

// textA and textB make costlyStep take most of a record's time, also beside a real input and output.
var textA, textB = strings.Repeat("bridge ", 22), strings.Repeat("broker ", 22)

// race is work that two clusters do at the same time, each into its own table. The table orders has the rows
// that they must end with.
type race struct {
	title      string
	key        string // of the targets, as SQL
	partitions int
	records    int
	routes     func(target string) string
	// add changes the table orders, and gives the routes their records.
	add func() error
}

// measureRaces compares how long one capped node and four need for the same records.
func (w *work) measureRaces(ctx context.Context) (failed error) {
	for _, job := range []struct {
		name string
		make func(servers *program, url string) (race, error)
	}{{"nodes-bucket", bucketRace}, {"nodes-capture", w.captureRace}} {
		if !isSelected("nodes") && !isSelected(job.name) {
			continue
		}

		servers := &program{ctx: ctx}
		url := harness.StartPostgres(servers).URL("postgres")
		harness.PostgresExec(servers, url, "CREATE TABLE orders (id bigint PRIMARY KEY, version bigint, a text, b text)")

		load, err := job.make(servers, url)
		if err == nil {
			err = w.raceClusters(servers, job.name, url, load)
		}

		servers.runCleanups()
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("%s: %w", job.name, err))
		}
	}

	return failed
}

// insertTexts returns a statement that adds the rows from first on.
func insertTexts(first, count int) string {
	return fmt.Sprintf("INSERT INTO orders SELECT i, 1, '%s', '%s' FROM generate_series(%d, %d) i", textA, textB, first, first+count-1)
}

// bucketRace has targets without a key, so that a repeated record shows.
func bucketRace(servers *program, url string) (race, error) {
	store := harness.StartS3(servers, harness.S3Version)
	bucket := store.NewBucket(servers)

	load := race{title: "a bucket with 16 partitions", partitions: racePartitions, records: raceRecords}
	load.routes = func(target string) string {
		return fmt.Sprintf(`routes:
  load:
    required_delivery: exactly-once
    input: {object_store: {url: %q, format: raw, partitions: %d}, %s}
    output: {sqlx: {url: %q, table: %s, columns: auto}}
`, store.URL(bucket+"/"), racePartitions, costlyStep, url, target)
	}

	load.add = func() error {
		harness.PostgresExec(servers, url, insertTexts(0, raceRecords))

		folder, id := servers.TempDir(), 0
		for object := range raceObjects {
			var lines []byte
			for range raceRecords / raceObjects {
				lines = fmt.Appendf(lines, `{"id":%d,"version":1,"a":%q,"b":%q}`+"\n", id, textA, textB)
				id++
			}

			if err := os.WriteFile(filepath.Join(folder, fmt.Sprintf("%03d.jsonl", object)), lines, 0o644); err != nil {
				return err
			}
		}

		return os.Rename(folder, filepath.Join(store.DataDir, bucket, "orders")) // all appear at once
	}

	return load, nil
}

// spreadCapture is the recipe of docs/guides/scale.md. The name of the target is also that of the slot and the topic.
const spreadCapture = `routes:
  capture:
    required_delivery: exactly-once
    input:
      postgres_cdc: {url: %[1]q, publication: orders, slot_name: %[3]s, consume: capture_all, split_key_change: true}
    output:
      kafka: {url: %[2]q, topic: %[3]s, partitions: %[4]d, transactions: true, partition_key: postgres.key}
      steps: [{debezium: {decimals: string, intervals: string, truncates: false}}]
  load:
    required_delivery: exactly-once
    input: {kafka: {url: %[2]q, topic: %[3]s, group_id: %[3]s}, %[5]s}
    output:
      sqlx: {url: %[1]q, table: %[3]s, columns: auto, key: id}
`

// costlierStep is three times costlyStep. One node reads the whole log, so four can be three times as fast only if
// that is less than a tenth of the work.
const costlierStep = `steps: [debezium, {set: {similarity: {expression: "fuzzyMatch(a, b) + fuzzyMatch(b, a) + fuzzyMatch(a + '.', b)"}}}]`

// captureRace has inserts, updates and deletes, in the ratio 5 : 4 : 1.
func (w *work) captureRace(servers *program, url string) (race, error) {
	if err := w.startKafka(); err != nil {
		return race{}, err
	}

	// The first row makes the capture create its topic.
	harness.PostgresExec(servers, url, "ALTER TABLE orders REPLICA IDENTITY FULL; CREATE PUBLICATION orders FOR TABLE orders; "+insertTexts(-1, 1))

	load := race{title: "a capture through a topic with 16 partitions", key: "PRIMARY KEY", partitions: racePartitions + 1, records: raceRecords / 3}
	load.routes = func(target string) string {
		return fmt.Sprintf(spreadCapture, url, w.kafka.Addr, target, racePartitions, costlierStep)
	}

	load.add = func() error {
		harness.PostgresExec(servers, url, insertTexts(0, load.records/2)+"; UPDATE orders SET version = 2 WHERE id % 5 > 0; DELETE FROM orders WHERE id % 5 = 1")
		return nil
	}

	return load, nil
}

// raceClusters runs both clusters side by side, because the speed of a shared CPU changes from minute to minute.
func (w *work) raceClusters(servers *program, name, url string, load race) error {
	ctx, targets := servers.ctx, []string{"one", "four"}
	var cluster *cappedFleet // the last one
	for i, nodes := range []int{1, 4} {
		harness.PostgresExec(servers, url, fmt.Sprintf("CREATE TABLE %s (id bigint %s, version bigint, a text, b text, similarity float8)", targets[i], load.key))

		cluster = &cappedFleet{Fleet: fleet.Fleet{Bin: w.fenced, Dir: w.filePath(name + "-" + targets[i])}, servers: servers}
		if err := cluster.start(ctx, nodes, load.routes(targets[i])); err != nil {
			return err
		}

		err := cluster.Until(ctx, 2*time.Minute, "the partitions have started, also on the last node", func(l fleet.Leases) bool {
			started := func(node string) int { return l.Count("running", node) + l.Count("done", node) }
			return started("") == load.partitions && started(fmt.Sprint("n", nodes)) >= racePartitions/nodes
		})
		if err != nil {
			return err
		}
	}

	if err := load.add(); err != nil {
		return err
	}

	rates, err := awaitTargets(servers, url, targets, load.records)
	if err != nil {
		return err
	}

	share, err := cluster.largestShare(ctx, load.records)
	if err != nil {
		return err
	}

	fmt.Printf("\n| job | 1 node, records/s | 4 nodes | times as many | share of the busiest node |\n|---|---|---|---|---|\n")
	fmt.Printf("| %s | %.0f | %.0f | %.2f | %.0f%% |\n", load.title, rates[0], rates[1], rates[1]/rates[0], 100*share)
	if rates[1] < minSpeedUp*rates[0] {
		leases, _ := cluster.Ctl(ctx, "leases")
		events, _ := cluster.Ctl(ctx, "events")
		return fmt.Errorf("want %v times the throughput of one node\n%s\n%s", minSpeedUp, leases, events)
	}

	return nil
}

// largestShare returns the part of the route load that the busiest node has written.
func (c *cappedFleet) largestShare(ctx context.Context, records int) (share float64, err error) {
	counts, err := c.scrapeWritten(ctx)
	for _, address := range c.metrics {
		var written float64
		for series, count := range counts {
			if strings.HasPrefix(series, address+"mqb_") && strings.Contains(series, `route="load"`) {
				written += count
			}
		}

		share = max(share, written/float64(records))
	}

	return share, err
}

// awaitTargets returns the records per second with which each target has caught up. It then compares all rows.
func awaitTargets(servers *program, url string, targets []string, records int) ([]float64, error) {
	const (
		summary     = "SELECT concat(count(*), ' rows with the versions ', sum(version)) FROM "
		wanted      = "SELECT id, version, a, b, true FROM orders"
		differences = "SELECT count(*) FROM ((%[1]s EXCEPT ALL %[2]s) UNION ALL (%[2]s EXCEPT ALL %[1]s)) differences"
	)

	began, want := time.Now(), harness.PostgresValue[string](servers, url, summary+"orders")
	ctx, cancel := context.WithTimeout(servers.ctx, scaleTimeout)
	defer cancel()

	rates := make([]float64, len(targets))
	var group errgroup.Group
	for i, target := range targets {
		conn := harness.PostgresConnect(servers, url)
		group.Go(func() error {
			var got string
			for range wait.Poll(ctx, 200*time.Millisecond) {
				if err := conn.QueryRow(ctx, summary+target).Scan(&got); err != nil || got == want {
					rates[i] = float64(records) / time.Since(began).Seconds()
					return err
				}
			}

			return fmt.Errorf("table %s has %s, want %s", target, got, want)
		})
	}

	if err := group.Wait(); err != nil {
		return nil, err
	}

	for _, target := range targets {
		query := fmt.Sprintf(differences, wanted, "SELECT id, version, a, b, similarity > 0 FROM "+target)
		if count := harness.PostgresValue[int64](servers, url, query); count > 0 {
			return nil, fmt.Errorf("table %s differs from the source in %d rows", target, count)
		}
	}

	return rates, nil
}
