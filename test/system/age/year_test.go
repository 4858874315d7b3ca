//go:build servers && soak

package age

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// What happens in each round.
const (
	dropsPerRound   = 120
	feedsPerRound   = 8
	objectsPerRound = 20
	keptPerRound    = 40
	rowsPerFile     = 3
	lettersPerRound = 4
	hooksPerNode    = 20
	changesPerRound = 5
)

const (
	// keptFiles is how many files stay in their folder. It exceeds the number that a node keeps awake.
	keptFiles = 160
	// keptLogs is how many rotated logs stay.
	keptLogs = 1
	// changingRoutes is the number of routes in changingSpecs.
	changingRoutes = 5
	// longLivedPartitions is at least the number of partitions that outlive a round and change their owner.
	longLivedPartitions = 10
	// visitorPartitions is the number of partitions of a route that exists for one round.
	visitorPartitions = 2

	// elder is the node that lives through the whole year. Its name sorts first, so it gets all commands.
	elder    = "elder"
	patience = 2 * time.Minute
)

// year is a cluster with its inputs and outputs.
type year struct {
	t        *testing.T
	nodes    *fleet.Fleet
	dir      string // has a folder for each input, and the output "parts"
	etcd     *harness.EtcdMember
	kafka    *harness.KafkaBroker
	database string
	lake     *lake

	round, pods, applies, busyKills int            // so far
	young                           []string       // the other nodes that run, oldest first
	drained                         []string       // nodes that were drained before their end
	sent                            map[string]int // the last id, by route
	files                           map[string]int // the number of the last file, by route
	events                          eventCounts
	// seenIDs has all transactional ids so far, since the broker soon forgets them.
	seenIDs map[string]bool
	// feedEpochs is the last known sum of the epochs of the route feed.
	feedEpochs int
}

func startYear(t *testing.T) *year {
	y := &year{
		t: t, nodes: fleettest.New(t, ""), dir: t.TempDir(), database: harness.Postgres(t).NewDatabase(t), lake: startLake(t),
		sent: map[string]int{}, files: map[string]int{}, events: eventCounts{}, seenIDs: map[string]bool{},
	}
	y.etcd = harness.Etcd(t, 1, "--auto-compaction-mode=periodic", "--auto-compaction-retention=1m").Members[0]

	// By default, transactional ids expire after a week.
	y.kafka = harness.StartKafka(t, harness.KafkaOptions{Properties: map[string]string{
		"transactional.id.expiration.ms": "30000", "transaction.remove.expired.transaction.cleanup.interval.ms": "2000",
	}})
	y.kafka.CreateTopic(t, "feed", 1)
	y.kafka.CreateTopic(t, "visits", visitorPartitions)
	for partition := range visitorPartitions {
		y.kafka.ProduceN(t, "visits", partition, 0, 1)
	}

	harness.PostgresExec(t, y.database, `CREATE TABLE batches (id bigint PRIMARY KEY); INSERT INTO batches VALUES (0);
		CREATE TABLE drops (id bigint, batch bigint REFERENCES batches);
		CREATE TABLE objects (id bigint, batch bigint); CREATE TABLE hooks (id bigint); CREATE TABLE visits (payload bytea)`)
	for _, folder := range []string{"drops", "feed", "objects", "kept", "logs"} {
		fleettest.Must(t, os.Mkdir(filepath.Join(y.dir, folder), 0o755))
	}

	// On a busy machine, the elder must not lose its lease. The others notice a kill at once.
	y.nodes.Coordinator, y.nodes.TTL = "etcd://"+y.etcd.Addr, 20*time.Second
	y.startNode(elder, "MQBD_LABEL=age=elder")
	y.addFiles("kept", keptFiles-keptPerRound, checkpointKeys)
	y.writeLog()
	y.apply(keptSpec + changingSpecs)
	y.awaitArrivals()
	return y
}

// keptSpec never changes or moves, so its counters have no reason to fall.
const keptSpec = `
  kept:
    input: {file: {path: "$DIR/kept/*.csv", format: csv}}
    output: {file: {path: "$DIR/parts", format: raw, name_by: source_position}}
    placement: {labels: {age: elder}}
    shared_storage: true`

const changingSpecs = `
  drops:
    input: {file: {path: "$DIR/drops/*.csv", format: csv, delete: true}}
    output:
      sqlx: {url: "$DATABASE", table: drops, columns: auto}
      steps: [{dlq: {endpoint: {sqlx: {url: "$DATABASE", table: letters, auto_create_table: true}}}}]
    shared_storage: true
    batch_size: $BATCH
  feed:
    input: {file: {path: "$DIR/feed/*.csv", format: csv, delete: true}}
    output: {kafka: {url: "$KAFKA", topic: feed, transactions: true}}
    shared_storage: true
    batch_size: $BATCH
  objects:
    input: {object_store: {url: "file://$DIR/objects", format: csv, polling_interval_ms: 500}}
    output: {sqlx: {url: "$DATABASE", table: objects, columns: auto}}
    shared_storage: true
    batch_size: $BATCH
  logs:
    input: {file: {path: "$DIR/logs/*.log", format: raw}}
    output: {object_store: {url: "$LAKE", format: raw, name_by: source_position, folders: [level]}}
    shared_storage: true
    batch_size: $BATCH
  hooks:
    input: {http: {url: "127.0.0.1:0"}}
    output: {sqlx: {url: "$DATABASE", table: hooks, columns: auto}}
    batch_size: $BATCH`

const visitorSpec = `
  visitor-$ROUND:
    input: {kafka: {url: "$KAFKA", topic: visits, consumer_options: [[auto.offset.reset, earliest]]}}
    output: {sqlx: {url: "$DATABASE", table: visits}}`

// apply applies routes. Each call gives them another batch size.
func (y *year) apply(specs string) {
	y.t.Helper()
	y.applies++
	values := strings.NewReplacer("$DIR", y.dir, "$DATABASE", y.database, "$KAFKA", y.kafka.Addr, "$LAKE", y.lake.url,
		"$ROUND", fmt.Sprint(y.round), "$BATCH", fmt.Sprint(100+y.applies))
	y.ctl("apply", "-f", fleettest.Write(y.t, y.nodes.Dir, "routes.yaml", "routes:"+values.Replace(specs)+"\n"))
}

func (y *year) ctl(args ...string) {
	y.t.Helper()
	out, err := y.nodes.Ctl(y.t.Context(), args...)
	if err != nil {
		y.t.Fatalf("%v\n%s", err, out)
	}
}

// await fails with the partitions that don't work, if check doesn't pass in time.
func (y *year) await(what string, check func() error) {
	y.t.Helper()
	if err := fleet.Eventually(y.t.Context(), patience, check); err != nil {
		leases, _ := y.nodes.Leases(y.t.Context())
		for _, lease := range leases {
			if lease.State != "done" {
				y.t.Logf("%+v", lease)
			}
		}

		y.t.Fatalf("round %d: waiting until %s: %v", y.round, what, err)
	}
}

func (y *year) live(rounds int) {
	for range rounds {
		began := time.Now()
		y.round++
		y.liveRound()
		y.t.Logf("round %d took %v", y.round, time.Since(began).Round(time.Second))
	}
}

func (y *year) liveRound() {
	for len(y.young) < 2 {
		y.startYoungNode()
	}

	y.removeOldFiles()
	y.addFiles("kept", keptPerRound, checkpointKeys)
	y.addFiles("objects", objectsPerRound, "")
	y.rotateLog()
	y.sendDailyFile()
	y.apply(visitorSpec)
	for range changesPerRound {
		y.apply(changingSpecs)
	}

	y.addFiles("feed", feedsPerRound, checkpointTopic)
	y.addLetters()
	y.addFiles("drops", dropsPerRound, checkpointTable)
	y.replaceOwner()

	y.sendHooks()
	y.replayLetters()
	y.awaitArrivals()
	y.deleteVisitor()
	y.noteTransactionalIDs()
}

func (y *year) startNode(name string, env ...string) {
	fleettest.Must(y.t, y.nodes.Start(name, env...))
	y.await(name+" is active", func() error { return y.nodes.Active(y.t.Context(), 1+len(y.young)) })
}

func (y *year) startYoungNode() {
	y.pods++
	name := fmt.Sprintf("pod-%03d", y.pods)
	y.young = append(y.young, name)
	y.startNode(name)
	y.events[event{nodeName, checkpointTable}]++
}

func (y *year) stopYoungNode() {
	y.nodes.Terminate(y.young[0])
	<-y.nodes.Exited(y.young[0])
	y.young = y.young[1:]
}

// replaceOwner ends the oldest of the young nodes once it has taken new files. It kills two in three, and drains the third.
func (y *year) replaceOwner() {
	victim, isBusy := y.young[0], false
	y.await(victim+" loads a file", func() error {
		leases, err := y.nodes.Leases(y.t.Context())
		isBusy = slices.ContainsFunc(leases, func(lease fleet.Lease) bool {
			_, err := os.Stat(filepath.Join(y.dir, "drops", lease.Partition))
			return lease.Route == "drops" && lease.Owner == victim && strings.HasPrefix(lease.Partition, "orders") && err == nil
		})
		if left, _ := filepath.Glob(filepath.Join(y.dir, "drops", "*.csv")); !isBusy && len(left) > 0 {
			return errors.Join(errors.New("not yet"), err)
		}

		return nil
	})

	if y.round%3 != 0 {
		y.nodes.Kill(victim)
		y.young = y.young[1:]
		if isBusy {
			y.busyKills++
		}

		return
	}

	y.ctl("drain", victim)
	y.stopYoungNode()
	y.drained = append(y.drained, victim)
	y.events[event{cause: drainedNode}]++
}

// deliver moves a complete file with new ids into the folder of a route.
func (y *year) deliver(route, name string, rows, batch int) {
	text := "id,batch\n"
	for range rows {
		y.sent[route]++
		text += fmt.Sprintf("%d,%d\n", y.sent[route], batch)
	}

	fleettest.Must(y.t, os.Rename(fleettest.Write(y.t, y.dir, "upload", text), filepath.Join(y.dir, route, name)))
}

// addFiles delivers files with new names. store is "" if the route should keep nothing for them.
func (y *year) addFiles(route string, count int, store string) {
	for range count {
		y.files[route]++
		y.deliver(route, fmt.Sprintf("orders-%06d.csv", y.files[route]), rowsPerFile, 0)
	}

	if store != "" {
		y.events[event{fileName, store}] += int64(count)
	}
}

func (y *year) sendDailyFile() {
	y.await("the last stock.csv is deleted", func() error {
		if _, err := os.Stat(filepath.Join(y.dir, "drops", "stock.csv")); !errors.Is(err, fs.ErrNotExist) {
			return errors.New("it exists")
		}

		return nil
	})
	y.deliver("drops", "stock.csv", rowsPerFile, 0)
}

// removeOldFiles is the job that cleans folders. All files of earlier rounds are loaded.
func (y *year) removeOldFiles() {
	for pattern, keep := range map[string]int{"kept/*": keptFiles - keptPerRound, "objects/*": 0, "logs/app-*": keptLogs} {
		paths, err := filepath.Glob(filepath.Join(y.dir, pattern))
		fleettest.Must(y.t, err)
		for _, path := range paths[:max(len(paths)-keep, 0)] {
			fleettest.Must(y.t, os.Remove(path))
		}
	}
}

// rotateLog rotates like Logback, into a name that the route's pattern matches.
func (y *year) rotateLog() {
	y.events[event{fileName, checkpointKeys}]++
	y.events[event{dayInBucket, checkpointKeys}]++
	y.writeLog()
	fleettest.Must(y.t, os.Rename(y.logPath(), filepath.Join(y.dir, "logs", fmt.Sprintf("app-%04d.log", y.round))))
	y.writeLog()
}

func (y *year) logPath() string { return filepath.Join(y.dir, "logs", "app.log") }

func (y *year) writeLog() {
	y.events[event{cause: rollOfParts}]++

	var lines strings.Builder
	for i := range 50 {
		y.sent["logs"]++
		fmt.Fprintf(&lines, "{\"id\":%d,\"level\":\"l%d\"}\n", y.sent["logs"], i%3)
	}

	file, err := os.OpenFile(y.logPath(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	fleettest.Must(y.t, err)
	_, err = file.WriteString(lines.String())
	fleettest.Must(y.t, errors.Join(err, file.Close()))
}

// addLetters delivers rows whose batch the database doesn't know yet.
func (y *year) addLetters() {
	y.deliver("drops", fmt.Sprintf("early-%06d.csv", y.round), lettersPerRound, y.round)
	y.events[event{fileName, checkpointTable}]++
}

func (y *year) replayLetters() {
	y.await("the letters are saved", func() error { return y.checkCount("letters", lettersPerRound) })
	harness.PostgresExec(y.t, y.database, fmt.Sprintf("INSERT INTO batches VALUES (%d)", y.round))
	y.ctl("dlq", "replay", "drops")
	fleettest.Must(y.t, y.checkCount("letters", 0))
}

// deleteVisitor purges every other route.
func (y *year) deleteVisitor() {
	y.await("the visitor has read its topic", func() error { return y.checkCount("visits", y.round*visitorPartitions) })

	args, store := []string{"delete", fmt.Sprintf("visitor-%d", y.round)}, checkpointTable
	if y.round%2 == 0 {
		args, store = append(args, "--purge"), ""
	}

	y.ctl(args...)
	y.events[event{deletedPartition, store}] += visitorPartitions
}
