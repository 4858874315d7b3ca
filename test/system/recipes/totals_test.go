//go:build servers

package recipes

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shopspring/decimal"
	"github.com/twmb/franz-go/pkg/kgo"
	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/internal/testkit"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

const salesPartitions = 6

// total is the number of sales in a window, and their sum.
type total struct{ sales, cents int64 }

// totals has the total of each window, by a key such as a/2026-04-03T10:05:00Z.
type totals map[string]total

func (all totals) put(shop, minute string, sales int64, sum string) error {
	key := shop + "/" + minute
	amount, err := decimal.NewFromString(sum)
	if _, isRepeated := all[key]; isRepeated || err != nil || !amount.Shift(2).IsInteger() {
		return fmt.Errorf("%s has two rows, or the sum %s is no amount of money", key, sum)
	}

	all[key] = total{sales, amount.Shift(2).IntPart()}
	return nil
}

func (all totals) sales() (count int64) {
	for _, window := range all {
		count += window.sales
	}

	return count
}

// salesFeed writes sales to all partitions of a topic, and counts them itself.
type salesFeed struct {
	t      *testing.T
	topic  string
	client *kgo.Client

	mu     sync.Mutex
	random *rand.Rand
	minute int
	want   totals
}

func newSalesFeed(t *testing.T, kafka *harness.KafkaBroker) *salesFeed {
	return &salesFeed{t: t, topic: kafka.Topic(t, salesPartitions), client: kafka.Client(t), random: rand.New(rand.NewPCG(1, 2)), want: totals{}}
}

// sendMinute sends the sales of the next minute, some of them with an offset in their time, and a few late ones.
// The shop A has sums that no float can hold.
func (s *salesFeed) sendMinute(int) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	var records []*kgo.Record
	for i := range 10 * salesPartitions {
		minute, shop, cents := s.minute, []string{"a", "b", "A"}[s.random.IntN(3)], s.random.Int64N(10_000)-1000
		if s.random.IntN(30) == 0 {
			minute = s.random.IntN(s.minute + 1)
		}

		if shop == "A" {
			cents += 1e16
		}

		start := time.Date(2026, 4, 3, 10, minute, 0, 0, time.UTC)
		at := start.Add(time.Duration(s.random.Int64N(int64(time.Minute)))).In(time.FixedZone("", 3600*s.random.IntN(3)))
		value := fmt.Appendf(nil, `{"shop":%q,"at":%q,"amount":%s}`, shop, at.Format(time.RFC3339Nano), decimal.New(cents, -2))
		records = append(records, &kgo.Record{Topic: s.topic, Partition: int32(i % salesPartitions), Value: value})

		key := shop + "/" + start.Format(time.RFC3339)
		s.want[key] = total{s.want[key].sales + 1, s.want[key].cents + cents}
	}

	s.minute++
	return s.client.ProduceSync(s.t.Context(), records...).FirstErr()
}

func (s *salesFeed) sendMinutes(count int) {
	for range count {
		fleettest.Must(s.t, s.sendMinute(0))
	}
}

func (s *salesFeed) sent() totals {
	s.mu.Lock()
	defer s.mu.Unlock()

	return maps.Clone(s.want)
}

// isIn is a condition: an output has exactly the totals of what was sent.
func (s *salesFeed) isIn(read func() (totals, error)) func() error {
	return func() error {
		want := s.sent()
		got, err := read()
		if err != nil || maps.Equal(got, want) {
			return err
		}

		wrong := maps.Clone(want)
		maps.DeleteFunc(wrong, func(key string, window total) bool { return got[key] == window })

		return fmt.Errorf("%d of %d windows are wrong, and %d windows have %d of %d sales", len(wrong), len(want), len(got), got.sales(), want.sales())
	}
}

// totalsOutput is a database with the recipe's table.
type totalsOutput struct {
	yaml string
	// store is a URL for the states in the same system.
	store string
	read  func() (totals, error)
}

// onTotalsPage returns the first match of a pattern on the page.
func onTotalsPage(t *testing.T, pattern string) string {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(pagesDir, "totals.md"))
	fleettest.Must(t, err)

	match := regexp.MustCompile(pattern).Find(page)
	if match == nil {
		t.Fatalf("the page lacks %s", pattern)
	}

	return string(match)
}

const (
	createTotals   = `CREATE TABLE totals .*;`
	postgresOutput = `sqlx: \{url: "postgres.*\}`
)

// scanTotals reads rows with a shop, a minute, a count and a sum.
func scanTotals(rows interface {
	Next() bool
	Scan(...any) error
	Err() error
},
) (_ totals, err error) {
	all := totals{}
	for rows.Next() {
		var shop, minute, sum string
		var sales int64
		err = errors.Join(err, rows.Scan(&shop, &minute, &sales, &sum), all.put(shop, minute, sales, sum))
	}

	return all, errors.Join(err, rows.Err())
}

func postgresTotals(t *testing.T) totalsOutput {
	url := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, url, onTotalsPage(t, createTotals))
	conn := harness.PostgresConnect(t, url)

	return totalsOutput{yaml: strings.Replace(onTotalsPage(t, postgresOutput), "postgres://mqb@db/shop", url, 1), store: url, read: func() (totals, error) {
		rows, _ := conn.Query(t.Context(), `SELECT shop, to_char(minute, 'YYYY-MM-DD"T"HH24:MI:SS"Z"'), n, total::text FROM totals`)
		return scanTotals(rows)
	}}
}

func mysqlTotals(t *testing.T) totalsOutput {
	server := harness.MySQL(t)
	db := server.NewDatabase(t)
	conn, url := server.Connect(t, db), server.URL(db)
	harness.MariaDBExec(t, conn, strings.Replace(onTotalsPage(t, createTotals), "shop varchar(64)", onTotalsPage(t, `shop varchar\(64\) COLLATE \w+`), 1))

	return totalsOutput{yaml: strings.Replace(onTotalsPage(t, `sqlx: \{url: "mysql.*\}`), "mysql://mqb@db/shop", url, 1), store: url, read: func() (totals, error) {
		rows, err := conn.QueryContext(t.Context(), `SELECT shop, date_format(minute, '%Y-%m-%dT%TZ'), n, total FROM totals`)
		if err != nil {
			return nil, err
		}

		defer rows.Close()
		return scanTotals(rows)
	}}
}

func mongoTotals(t *testing.T) totalsOutput {
	server := harness.Mongo(t)
	db := server.NewDatabase(t)
	yaml := strings.NewReplacer("mongodb://db/?replicaSet=rs0", server.URL(""), "database: shop", "database: "+db.Name()).Replace(onTotalsPage(t, `mongodb: \{.*\}`))

	return totalsOutput{yaml: yaml, store: server.URL(db.Name()), read: func() (totals, error) {
		var documents []struct {
			Shop   string
			Minute bson.DateTime
			N      int64
			Total  bson.Decimal128
		}

		cursor, err := db.Collection("totals").Find(t.Context(), bson.D{})
		if err == nil {
			err = cursor.All(t.Context(), &documents)
		}

		all := totals{}
		for _, d := range documents {
			err = errors.Join(err, all.put(d.Shop, d.Minute.Time().UTC().Format(time.RFC3339), d.N, d.Total.String()))
		}

		return all, err
	}}
}

func loadTotals(t *testing.T, kafka *harness.KafkaBroker, feed *salesFeed, name, store string, output totalsOutput) *recipe {
	return loadRecipe(t, "totals", "  totals:\n", "  "+name+":\n", "broker:9092", kafka.Addr, "topic: sales, group_id: totals", "topic: "+feed.topic+", group_id: "+feed.topic+name,
		totalsStore, withTable(store, "mqb_aggregate_"+name), onTotalsPage(t, postgresOutput), output.yaml)
}

const totalsStore = "postgres://mqb@db/state/mqb_aggregate_totals"

func withTable(databaseURL, table string) string {
	base, _, _ := strings.Cut(databaseURL, "?")
	return base + "/" + table + databaseURL[len(base):]
}

func TestTotalsSurviveAKillAndCanBeRebuilt(t *testing.T) {
	t.Parallel()
	kafka, output := harness.Kafka(t), postgresTotals(t)
	feed := newSalesFeed(t, kafka)
	r := loadTotals(t, kafka, feed, "totals", output.store, output)

	stop := testkit.Feed(t, 10*time.Millisecond, feed.sendMinute)
	r.killWhen(r.start("--follow"), postgresSays(t, output.store, "SELECT sum(n) > 500 FROM totals", "true"))
	stop()
	r.run()
	fleettest.Must(t, feed.isIn(output.read)())
	fleettest.Must(t, postgresSays(t, output.store, "SELECT count(*) FROM mqb_aggregate_totals WHERE id = '"+onTotalsPage(t, `window:a/[^`+"`"+`]+`)+"'", "1")())

	readAgain := func() {
		if out, err := r.mqbctl("checkpoint", "reset", "totals", "--data-dir", ".mqb", "--yes"); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}

		r.run()
	}

	readAgain()
	fleettest.Must(t, postgresSays(t, output.store, "SELECT sum(n) FROM totals", fmt.Sprint(2*feed.sent().sales()))())

	harness.PostgresExec(t, output.store, "TRUNCATE totals, mqb_aggregate_totals")
	readAgain()
	fleettest.Must(t, feed.isIn(output.read)())
}

// totalsCluster runs the recipe into three databases on three nodes, while sales arrive.
type totalsCluster struct {
	t       *testing.T
	nodes   *fleet.Fleet
	feed    *salesFeed
	outputs map[string]totalsOutput
	orders  string // the nodes' MQB_HOOK_DIR
	fired   string // their MQB_HOOK_FILE

	stopFeed func() int
}

// startTotalsCluster keeps all states in PostgreSQL as on the page, or with hasOwnStores in the system of each output.
func startTotalsCluster(t *testing.T, hasOwnStores bool) *totalsCluster {
	kafka := harness.Kafka(t)
	c := &totalsCluster{
		t: t, nodes: fleettest.New(t, fleettest.Hooks), feed: newSalesFeed(t, kafka), orders: t.TempDir(), fired: filepath.Join(t.TempDir(), "fired"),
		outputs: map[string]totalsOutput{"postgres": postgresTotals(t), "mysql": mysqlTotals(t), "mongodb": mongoTotals(t)},
	}

	c.nodes.Env = append(c.nodes.Env, "MQB_HOOK_DIR="+c.orders, "MQB_HOOK_FILE="+c.fired)
	fleettest.Start(t, c.nodes, "n1", "n2", "n3")
	c.feed.sendMinutes(30)

	for name, output := range c.outputs {
		if !hasOwnStores {
			output.store = c.outputs["postgres"].store
		}

		route, err := os.ReadFile(filepath.Join(loadTotals(t, kafka, c.feed, name, output.store, output).dir, routeFile))
		fleettest.Must(t, err)
		fleettest.Apply(t, c.nodes, string(route))
	}

	c.stopFeed = testkit.Feed(t, 500*time.Millisecond, c.feed.sendMinute)
	c.awaitProgress()

	return c
}

// awaitProgress waits until each output has as many sales as are sent by now.
func (c *totalsCluster) awaitProgress() {
	c.t.Helper()
	sent := c.feed.sent().sales()
	for name, output := range c.outputs {
		harness.Eventually(c.t, patience, func() error {
			got, err := output.read()
			if err == nil && got.sales() < sent {
				err = fmt.Errorf("%s has %d of %d sales", name, got.sales(), sent)
			}

			return err
		})
	}
}

// strike lets the next node that passes a point kill or stop itself, and waits until the others have its partitions.
func (c *totalsCluster) strike(point, action string) (victim string) {
	c.t.Helper()
	fleettest.Must(c.t, os.RemoveAll(c.fired))
	fleettest.Write(c.t, c.orders, point+"="+action, "")

	harness.Eventually(c.t, patience, func() error {
		line, err := os.ReadFile(c.fired)
		for _, victim = range []string{"n1", "n2", "n3"} {
			if string(line) == fmt.Sprintln(point, c.nodes.Pid(victim)) {
				return nil
			}
		}

		return errors.Join(errors.New("no node has passed "+point), err)
	})

	if action == "stop" {
		c.nodes.MarkFrozen(victim)
	} else {
		<-c.nodes.Exited(victim)
	}

	fleettest.Must(c.t, c.nodes.MovedFrom(c.t.Context(), victim, len(c.outputs)*salesPartitions))
	return victim
}

func (c *totalsCluster) killAt(point string) {
	c.t.Helper()
	fleettest.Must(c.t, c.nodes.Start(c.strike(point, "kill")))
	fleettest.Members(c.t, c.nodes, 3)
}

// freezeAt thaws the node once the others have made progress without it.
func (c *totalsCluster) freezeAt(point string) {
	c.t.Helper()
	victim := c.strike(point, "stop")
	c.awaitProgress()
	c.nodes.Thaw(victim)
	fleettest.Members(c.t, c.nodes, 3)
}

func (c *totalsCluster) checkTotals() {
	c.t.Helper()
	c.awaitProgress()
	c.stopFeed()

	for name, output := range c.outputs {
		c.t.Run(name, func(t *testing.T) { harness.Eventually(t, patience, c.feed.isIn(output.read)) })
	}

	c.t.Logf("%d sales in %d windows", c.feed.sent().sales(), len(c.feed.sent()))
}

func TestTotalsOfSixPartitionsAreExactAfterAKillAndAFreeze(t *testing.T) {
	t.Parallel()
	c := startTotalsCluster(t, false)
	c.killAt("aggregate.saved")
	c.freezeAt("tx.rows-sent")
	c.checkTotals()
}

//tier:soak
func TestTotalsAreExactAfterAKillAndAFreezeAtEachPoint(t *testing.T) {
	for name, hasOwnStores := range map[string]bool{"states in postgres": false, "states beside the outputs": true} {
		t.Run(name, func(t *testing.T) {
			c := startTotalsCluster(t, hasOwnStores)
			for _, point := range []string{"state.locked", "aggregate.saved", "tx.rows-sent", "tx.before-fence", "tx.committed"} {
				c.killAt(point)
				if !hasOwnStores || point != "state.locked" { // see TestOnlyTheServersTimeoutEndsAFrozenSaveInMySQL
					c.freezeAt(point)
				}
			}

			c.checkTotals()
		})
	}
}
