//go:build servers

package scenarios

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/testkit"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/internal/growing"
)

// All of etcd is stopped for longer than any run waits.
func TestFencedRoutesOutlastAnOutageOfEtcd(t *testing.T) {
	t.Parallel()
	checkOutage(t, 5*time.Second, 0) // a stall of the machine must not look like a silent node
}

func BenchmarkBoundPauseInAnOutageOfFiveMinutes(b *testing.B) {
	benchmarkDelay(b, 3*time.Second, func() time.Duration { return checkOutage(b, fleettest.TTL, 5*time.Minute) })
}

// checkOutage returns the longest pause of a fenced route, from before the outage until after it.
func checkOutage(t testing.TB, ttl, atLeast time.Duration) time.Duration {
	etcd := harness.Etcd(t, 3, "--heartbeat-interval=100", "--election-timeout=1000")
	cluster := fleettest.New(t, fleettest.Hooks)
	cluster.Coordinator, cluster.TTL = etcd.URL(), ttl
	for _, name := range pinnedNodes {
		fleettest.Must(t, cluster.Start(name, "MQBD_LABEL=home="+name))
	}

	fleettest.Members(t, cluster, len(pinnedNodes))
	flow := startFlows(t, cluster)
	in, out := growing.CSV(t, cluster.Dir, 3, 20), filepath.Join(cluster.Dir, "out")
	fleettest.Apply(t, cluster, fleettest.Parts("parts", in.Pattern, out, "roll: {age: 500ms}", "placement: {labels: {home: n2}}"))
	fleettest.AwaitParts(t, out, 1)
	flow.awaitRows(flow.fed.Load() + 1)
	longestPause := flow.watchPauses()

	began := time.Now()
	etcd.Kill()
	fleettest.AwaitLog(t, cluster, "n2", "lost ownership", time.Minute)
	stood := partsIn(t, out)
	_ = wait.Sleep(t.Context(), time.Until(began.Add(atLeast)))
	flow.awaitRows(flow.fed.Load() + 20)
	if now := partsIn(t, out); now != stood {
		t.Errorf("%d parts were written without a lease", now-stood)
	}

	for _, name := range pinnedNodes {
		if status := get(t, "http://"+cluster.Addr(name)+"/readyz"); status != http.StatusOK {
			t.Errorf("%s is not ready: %d", name, status)
		}
	}

	etcd.Start(t)
	fleettest.AwaitParts(t, out, stood+1)
	flow.awaitRows(flow.fed.Load() + 100)
	pause := longestPause()
	in.CheckParts(cluster, "parts", out)
	flow.checkEachRowOnce()

	return pause
}

func get(t testing.TB, url string) (status int) {
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	fleettest.Must(t, err)
	response, err := http.DefaultClient.Do(request)
	fleettest.Must(t, err)
	defer response.Body.Close()

	return response.StatusCode
}

// flows feeds the same ids to a fenced route of each kind, and counts them in the outputs.
type flows struct {
	t       testing.TB
	fed     atomic.Int64
	stop    func() int
	outputs map[string]func() (rows, distinct int64)
}

// startFlows pins the routes, since a partition that is moving when the outage begins would have to wait.
func startFlows(t testing.TB, cluster *fleet.Fleet) *flows {
	pg, broker, mongo := harness.StartPostgres(t, "wal_level=logical"), harness.Kafka(t), harness.Mongo(t)
	shop, replica, tables, documents := pg.NewDatabase(t), pg.NewDatabase(t), pg.NewDatabase(t), mongo.NewDatabase(t)
	harness.PostgresExec(t, shop, "CREATE TABLE orders (id bigint PRIMARY KEY)")
	harness.PostgresExec(t, tables, "CREATE TABLE copied (id bigint); CREATE TABLE hooks (id bigint)")
	from, to, hook := broker.Topic(t, 6), broker.Topic(t, 1), fmt.Sprintf("127.0.0.1:%d", harness.FreePort(t))
	input := fmt.Sprintf("kafka: {url: %q, topic: %s, group_id: %[2]s-", broker.Addr, from)
	fleettest.Apply(t, cluster, fmt.Sprintf(`routes:
  postgres: {input: {%[1]spostgres}}, output: {sqlx: {url: %[2]q, table: copied, columns: auto}}, placement: {labels: {home: n1}}}
  kafka: {input: {%[1]skafka}}, output: {kafka: {url: %[3]q, topic: %[4]s, transactions: true}}, placement: {labels: {home: n2}}}
  mongodb: {input: {%[1]smongodb}}, output: {mongodb: {url: %[5]q, database: %[6]s, collection: copied, format: raw}}, placement: {labels: {home: n3}}}
  sync: {input: {sync: {url: %[7]q}}, output: {sync: {url: %[8]q}}, placement: {labels: {home: n3}}}
  webhook: {input: {http: {url: %[9]q}}, output: {sqlx: {url: %[2]q, table: hooks, columns: auto}}, placement: {labels: {home: n1}}}
`, input, tables, broker.Addr, to, mongo.URL(""), documents.Name(), shop, replica, hook))
	fleettest.Must(t, cluster.Until(t.Context(), time.Minute, "all run", func(leases fleet.Leases) bool { return leases.Count("running", "") == 20 }))

	f := &flows{t: t, outputs: map[string]func() (int64, int64){
		"postgres": countTable(t, tables, "copied"), "sync": countTable(t, replica, "orders"), "webhook": countTable(t, tables, "hooks"),
		"kafka": countTopic(t, broker, to),
		"mongodb": func() (rows, distinct int64) {
			var ids []int64
			rows, _ = documents.Collection("copied").CountDocuments(t.Context(), bson.D{})
			_ = documents.Collection("copied").Distinct(t.Context(), "id", bson.D{}).Decode(&ids)
			return rows, int64(len(ids))
		},
	}}

	producer, orders := broker.Client(t, kgo.RecordPartitioner(kgo.ManualPartitioner())), harness.PostgresConnect(t, shop)
	f.stop = testkit.Feed(t, 100*time.Millisecond, func(id int) error {
		defer f.fed.Add(1)
		row := fmt.Sprintf(`{"id":%d}`, id)
		if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: from, Partition: int32(id % 6), Value: []byte(row)}).FirstErr(); err != nil {
			return err
		}

		if _, err := orders.Exec(t.Context(), "INSERT INTO orders VALUES ($1)", id); err != nil {
			return err
		}

		return post(t.Context(), "http://"+hook+"/", row)
	})

	return f
}

// post makes no second try: a webhook must not refuse a caller.
func post(ctx context.Context, url, body string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		return err
	}

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	if response.StatusCode >= 300 {
		return fmt.Errorf("the webhook answers %s", response.Status)
	}

	return nil
}

// countTable counts nothing while the table is missing.
func countTable(t testing.TB, url, table string) func() (rows, distinct int64) {
	var mu sync.Mutex
	conn := harness.PostgresConnect(t, url)
	return func() (rows, distinct int64) {
		mu.Lock()
		defer mu.Unlock()
		_ = conn.QueryRow(t.Context(), "SELECT count(*), count(DISTINCT id) FROM "+table).Scan(&rows, &distinct)
		return rows, distinct
	}
}

func countTopic(t testing.TB, broker *harness.KafkaBroker, topic string) func() (rows, distinct int64) {
	var mu sync.Mutex
	var count int64
	seen := map[string]bool{}
	client := broker.Client(t, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(100*time.Millisecond))
	return func() (rows, distinct int64) {
		mu.Lock()
		defer mu.Unlock()
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		defer cancel()
		for _, record := range client.PollFetches(ctx).Records() {
			count, seen[string(record.Value)] = count+1, true
		}

		return count, int64(len(seen))
	}
}

func (f *flows) awaitRows(want int64) {
	f.t.Helper()
	harness.Eventually(f.t, time.Minute, func() error {
		for name, count := range f.outputs {
			if _, distinct := count(); distinct < want {
				return fmt.Errorf("%s has %d of %d rows", name, distinct, want)
			}
		}

		return nil
	})
}

func (f *flows) checkEachRowOnce() {
	want := int64(f.stop())
	f.awaitRows(want)
	for name, count := range f.outputs {
		if rows, _ := count(); rows != want {
			f.t.Errorf("%s has %d rows, want %d", name, rows, want)
		}
	}
}

// watchPauses measures how long an output gets no row, until the returned function is called.
func (f *flows) watchPauses() (longest func() time.Duration) {
	pauses, rows, grewAt := map[string]time.Duration{}, map[string]int64{}, map[string]time.Time{}
	stop := testkit.Feed(f.t, 100*time.Millisecond, func(int) error {
		for name, count := range f.outputs {
			now, _ := count()
			if !grewAt[name].IsZero() {
				pauses[name] = max(pauses[name], time.Since(grewAt[name]).Round(time.Millisecond))
			}

			if now > rows[name] {
				rows[name], grewAt[name] = now, time.Now()
			}
		}

		return nil
	})

	return func() (longest time.Duration) {
		stop()
		f.t.Logf("longest pauses: %v", pauses)
		for pause := range maps.Values(pauses) {
			longest = max(longest, pause)
		}

		return longest
	}
}

// A node continues, since it knows no other one. Then a new node reaches etcd, and takes over. The idle runs of
// the first one have no commit that could be refused.
func TestRunsThatContinueMakeWayForAnUnseenSuccessor(t *testing.T) {
	t.Parallel()
	etcd, pg := harness.Etcd(t, 1), harness.StartPostgres(t, "wal_level=logical")
	way := harness.NewProxy(t, etcd.Members[0].Addr)
	shop, replica := pg.NewDatabase(t), pg.NewDatabase(t)
	harness.PostgresExec(t, shop, "CREATE TABLE orders (id bigint PRIMARY KEY); INSERT INTO orders VALUES (1)")
	harness.PostgresExec(t, replica, "CREATE TABLE copied (id bigint)")
	cluster := fleettest.New(t, fleettest.Hooks)
	cluster.Coordinator = etcd.URL()
	fleettest.Must(t, cluster.StartAt("old", "etcd://"+way.Addr))
	fleettest.Apply(t, cluster, fmt.Sprintf(`routes:
  copy: {input: {sqlx: {url: %[1]q, table: orders, cursor_column: id}}, output: {sqlx: {url: %[2]q, table: copied, columns: auto}}}
  sync: {input: {sync: {url: %[1]q}}, output: {sync: {url: %[2]q}}}
`, shop, replica))
	flow := &flows{t: t, outputs: map[string]func() (int64, int64){"copy": countTable(t, replica, "copied"), "sync": countTable(t, replica, "orders")}}
	flow.awaitRows(1)

	way.Still(harness.Requests, harness.Replies)
	fleettest.AwaitLog(t, cluster, "old", "no node reaches the coordinator", time.Minute)
	harness.PostgresExec(t, shop, "INSERT INTO orders VALUES (2)")
	flow.awaitRows(2)

	fleettest.Must(t, cluster.Start("new"))
	harness.Eventually(t, time.Minute, func() error {
		if log := cluster.Log("old"); strings.Count(log, `"lost ownership"`)+strings.Count(log, `"run ended`) < 2 {
			return fmt.Errorf("the old runs continue:\n%s", log)
		}

		return nil
	})

	harness.PostgresExec(t, shop, "INSERT INTO orders VALUES (3)")
	flow.stop = func() int { return 3 }
	flow.checkEachRowOnce()
}

func TestAFlagMakesAllRoutesWaitForEtcd(t *testing.T) {
	t.Parallel()
	etcd := harness.Etcd(t, 1)
	cluster := fleettest.New(t, fleettest.Hooks)
	cluster.Coordinator, cluster.Args = etcd.URL(), []string{"--pause-without-etcd"}
	fleettest.Start(t, cluster, "n1")
	fleettest.Apply(t, cluster, fmt.Sprintf(`routes: {hook: {input: {http: {url: "127.0.0.1:%d"}}, output: {"null": {}}}}`, harness.FreePort(t)))
	fleettest.Must(t, cluster.Until(t.Context(), time.Minute, "it runs", func(leases fleet.Leases) bool { return leases.Count("running", "n1") == 1 }))

	etcd.Kill()
	fleettest.AwaitLog(t, cluster, "n1", "lost ownership", time.Minute)
	if status := get(t, "http://"+cluster.Addr("n1")+"/readyz"); status == http.StatusOK {
		t.Error("the node is ready")
	}
}
