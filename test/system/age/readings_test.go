//go:build servers && soak

package age

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

// readings has all that can grow. Keys, tables, topics and folders appear under their own names.
type readings map[string]amount

const (
	liveHeap         = "live heap"
	residentMemory   = "resident memory"
	goroutines       = "goroutines"
	descriptors      = "descriptors"
	series           = "metric series"
	databaseSessions = "database sessions"
	etcdAtStart      = "etcd requests at a start"
	bucketAtStart    = "S3 requests at a start"
)

func (r readings) add(name string, size int) { r[name] = r[name].plus(amount{1, int64(size)}) }

// measure takes all readings while the elder is alone and has nothing to do, so that they can be compared.
func (y *year) measure() readings {
	for len(y.young) > 0 {
		y.stopYoungNode()
	}

	y.awaitRest()
	found := y.readState()
	y.readProcess(found)

	y.noteTransactionalIDs()
	for id := range y.seenIDs {
		found.add(idPrefix(id), 0)
	}

	y.readStart(found)
	return found
}

// awaitRest waits until the partitions of deleted files have retired, and no key has come or gone for some seconds.
func (y *year) awaitRest() {
	last, since := "", time.Now()
	y.await("the cluster is at rest", func() error {
		found := readings{}
		y.readCoordinator(found)
		if now := fmt.Sprint(found["partitions/"].count, found["owners/"].count, found["assignments/"].count); now != last {
			last, since = now, time.Now()
		}

		if found["partitions/"].count > keptFiles+longLivedPartitions || time.Since(since) < 6*time.Second {
			return errors.New("partitions, owners and assignments: " + last)
		}

		return nil
	})
}

// inputFile matches the paths that the test writes.
var inputFile = regexp.MustCompile(`^(kept/orders|objects/orders|logs/app)[-.][^/]*$`)

// readState reads what is stored.
func (y *year) readState() readings {
	found := readings{}
	y.readCoordinator(found)
	y.readDatabase(found)

	topics, err := y.kafka.Admin(y.t).ListTopics(y.t.Context())
	fleettest.Must(y.t, err)
	groups, err := y.kafka.Admin(y.t).ListGroups(y.t.Context())
	fleettest.Must(y.t, err)
	found["Kafka topics"], found["Kafka groups"] = amount{count: int64(len(topics))}, amount{count: int64(len(groups))}
	for key, size := range y.kafkaRecords() {
		found.add(checkpointTopic, len(key)+size)
	}

	eachFile(filepath.Join(y.nodes.Dir, elder), func(_ string, size int64) { found.add("files in --data-dir", int(size)) })
	for _, dir := range []string{y.dir, y.lake.dir} {
		eachFile(dir, func(path string, size int64) {
			switch {
			case strings.Contains(path, partIndex):
				found.add(partIndex, int(size))
			case strings.Contains(path, receipts):
				found.add(receipts, int(size))
			case !isPart(path) && !inputFile.MatchString(path):
				found.add(strings.SplitAfter(path, "/")[0], int(size))
			}
		})
	}

	return found
}

func (y *year) listKeys() *clientv3.GetResponse {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{y.etcd.Addr}, Logger: zap.NewNop()})
	fleettest.Must(y.t, err)
	defer client.Close()

	all, err := client.Get(y.t.Context(), "", clientv3.WithPrefix())
	fleettest.Must(y.t, err)
	return all
}

var clusterKeys = lease.NewKeys("mqb")

func (y *year) readCoordinator(found readings) {
	for _, kv := range y.listKeys().Kvs {
		_, key, _ := strings.Cut(string(kv.Key), clusterKeys.Prefix())
		found.add(strings.SplitAfter(key, "/")[0], len(kv.Key)+len(kv.Value))
	}
}

// readDatabase reads all tables except those that get the records.
func (y *year) readDatabase(found readings) {
	tables, err := query(y, "SELECT tablename FROM pg_tables WHERE schemaname NOT IN ('pg_catalog', 'information_schema')", pgx.RowTo[string])
	fleettest.Must(y.t, err)

	for _, table := range tables {
		if _, isOutput := y.sent[table]; isOutput || table == "visits" || table == "batches" {
			continue
		}

		sizes, err := query(y, "SELECT pg_column_size(t) FROM "+table+" t", pgx.RowTo[int])
		fleettest.Must(y.t, err)
		for _, size := range sizes {
			found.add(table, size)
		}
	}

	sessions, err := query(y, "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database()", pgx.RowTo[int64])
	fleettest.Must(y.t, err)
	found[databaseSessions] = amount{count: sessions[0]}
}

// kafkaRecords returns the sizes of the checkpoint records that compaction leaves, by key.
func (y *year) kafkaRecords() map[string]int {
	sizes := map[string]int{}
	y.readTopic(checkpointTopic, func(record *kgo.Record) {
		if sizes[string(record.Key)] = len(record.Value); record.Value == nil {
			delete(sizes, string(record.Key))
		}
	})

	return sizes
}

func (y *year) transactionalIDs() []string {
	listed, err := y.kafka.Admin(y.t).ListTransactions(y.t.Context(), nil, nil)
	fleettest.Must(y.t, err)
	return listed.TransactionalIDs()
}

// noteTransactionalIDs also counts the starts of partitions that write to Kafka. Each one takes an epoch.
func (y *year) noteTransactionalIDs() {
	for _, id := range y.transactionalIDs() {
		y.seenIDs[id] = true
	}

	keys, uid, epochs := y.listKeys().Kvs, "", 0
	for _, kv := range keys {
		if strings.HasSuffix(string(kv.Key), clusterKeys.Route("feed")) {
			route, err := lease.Decode[lease.Route](kv.Value)
			fleettest.Must(y.t, err)
			uid = route.UID
		}
	}

	for _, kv := range keys {
		if strings.Contains(string(kv.Key), clusterKeys.Epoch(uid, "")) {
			epoch, _ := strconv.Atoi(string(kv.Value))
			epochs += epoch
		}
	}

	y.events[event{partitionStart, checkpointTopic}] += int64(epochs - y.feedEpochs)
	y.feedEpochs = epochs
}

func idPrefix(id string) string {
	for _, prefix := range []string{recordIDs, runIDs} {
		if strings.HasPrefix(id, prefix) {
			return prefix
		}
	}

	return "other transactional ids"
}

// sample is a line of /metrics.
type sample struct {
	name, labels string
	value        float64
}

func parseMetrics(text []byte) (samples []sample) {
	for line := range strings.Lines(string(text)) {
		if at := strings.LastIndexByte(line, ' '); at > 0 && line[0] != '#' {
			name, labels, _ := strings.Cut(line[:at], "{")
			value, _ := strconv.ParseFloat(strings.TrimSpace(line[at:]), 64)
			samples = append(samples, sample{name, strings.TrimSuffix(labels, "}"), value})
		}
	}

	return samples
}

func sumOf(samples []sample, name string) (sum int64) {
	for _, sample := range samples {
		if sample.name == name {
			sum += int64(sample.value)
		}
	}

	return sum
}

// readProcess takes the lowest values during some garbage collections, which the scrapes cause.
func (y *year) readProcess(found readings) {
	lowest, collections := map[string]int64{}, map[int64]bool{}
	for len(collections) < 5 {
		text, err := y.nodes.Get(y.t.Context(), "/metrics")
		fleettest.Must(y.t, err)
		samples := parseMetrics(text)
		collections[sumOf(samples, "go_gc_duration_seconds_count")] = true

		for name, value := range map[string]int64{
			liveHeap:       sumOf(samples, "go_memstats_next_gc_bytes") / 2, // the goal is twice the live data
			residentMemory: sumOf(samples, "process_resident_memory_bytes"),
			goroutines:     sumOf(samples, "go_goroutines"),
			descriptors:    sumOf(samples, "process_open_fds"),
			series:         int64(len(samples)),
		} {
			if earlier, ok := lowest[name]; !ok || value < earlier {
				lowest[name] = value
			}
		}
	}

	for name, value := range lowest {
		if found[name] = (amount{count: value}); name == liveHeap || name == residentMemory {
			found[name] = amount{bytes: value}
		}
	}
}

// readStart counts the requests from the start of a new node until it has written to the lake.
func (y *year) readStart(found readings) {
	routes := []string{"drops", "feed", "objects", "logs"}
	for _, route := range routes {
		y.ctl("pause", route)
	}

	y.ctl("exclude", elder)
	y.writeLog()
	etcdBefore := y.etcdTraffic()
	y.lake.requests.Store(0)
	y.lake.bytes.Store(0)

	y.startYoungNode()
	for _, route := range routes {
		y.ctl("resume", route)
	}

	y.awaitArrivals()
	etcdAfter := y.etcdTraffic()
	found[etcdAtStart] = amount{etcdAfter.count - etcdBefore.count, etcdAfter.bytes - etcdBefore.bytes}
	found[bucketAtStart] = amount{y.lake.requests.Load(), y.lake.bytes.Load()}
	y.ctl("include", elder)
}

func (y *year) etcdTraffic() amount {
	response, err := http.Get("http://" + y.etcd.Addr + "/metrics")
	fleettest.Must(y.t, err)
	defer response.Body.Close()

	text, err := io.ReadAll(response.Body)
	fleettest.Must(y.t, err)
	samples := parseMetrics(text)
	return amount{sumOf(samples, "grpc_server_started_total"), sumOf(samples, "etcd_network_client_grpc_sent_bytes_total")}
}

// watchCounters checks that no sum of a counter over the route kept falls, while its files sleep and retire.
func (y *year) watchCounters() (stop func()) {
	ctx, cancel := context.WithCancel(y.t.Context())
	var group sync.WaitGroup
	y.t.Cleanup(group.Wait)

	last := map[string]float64{}
	group.Go(func() {
		for wait.Sleep(ctx, 500*time.Millisecond) == nil {
			text, err := y.nodes.Get(ctx, "/metrics")
			if err != nil {
				continue
			}

			sums := sumCounters(parseMetrics(text), `route="kept"`)
			for name, was := range last {
				if sums[name] < math.Floor(was) { // seconds are rounded differently in another order
					y.t.Errorf("%s fell from %v to %v", name, was, sums[name])
				}
			}

			last = sums
		}
	})

	return func() {
		cancel()
		group.Wait()
		if got := last[`mqb_records_total{result="written",route="kept"}`]; int(got) != y.sent["kept"] {
			y.t.Errorf("the counters of route kept add up to %v written records, want %d", got, y.sent["kept"])
		}
	}
}

// sumCounters sums the counters that have a label over their partitions.
func sumCounters(samples []sample, label string) map[string]float64 {
	sums := map[string]float64{}
	for _, sample := range samples {
		if labels := strings.Split(sample.labels, ","); strings.HasSuffix(sample.name, "_total") && slices.Contains(labels, label) {
			labels = slices.DeleteFunc(labels, func(label string) bool { return strings.HasPrefix(label, "partition=") })
			sums[sample.name+"{"+strings.Join(labels, ",")+"}"] += sample.value
		}
	}

	return sums
}
