//go:build servers

package seeds

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

const (
	shopWriters, shopAggregates = 4, 24
	eventPatience               = 3 * time.Minute
)

// aggregateTypes name the topics.
var aggregateTypes = []string{"order", "invoice", "shipment"}

// eventShop is an application. Each of its transactions changes an order and writes two events.
type eventShop struct {
	// deletesEvents: it deletes its events in the transaction that inserts them.
	deletesEvents bool

	mu                    sync.Mutex
	committed             map[int]map[int]string // the attempt that wrote each version of each aggregate
	commits, rollbacks    int
	highestSeq, overtaken int
}

func (s *eventShop) write(ctx context.Context, conn *pgx.Conn, attempt string, commits bool) error {
	txn, err := conn.Begin(ctx)
	if err != nil {
		return err
	}

	aggregate := rand.IntN(shopAggregates)
	var version, seq int
	if err := txn.QueryRow(ctx, "UPDATE orders SET version = version + 2 WHERE id = $1 RETURNING version", aggregate).Scan(&version); err != nil {
		return err
	}

	for _, v := range []int{version - 1, version} {
		err := txn.QueryRow(ctx, "INSERT INTO outbox (aggregate_type, aggregate_id, payload) VALUES ($1, $2, $3) RETURNING seq",
			aggregateTypes[aggregate%len(aggregateTypes)], strconv.Itoa(aggregate), eventPayload(v, attempt)).Scan(&seq)
		if err != nil {
			return err
		}
	}

	// Other writers overtake this one meanwhile, some by more than a poll.
	work := fmt.Sprintf("SELECT pg_sleep(%f);", 0.3*rand.Float64()*rand.Float64()*rand.Float64())
	if s.deletesEvents {
		work += fmt.Sprintf("DELETE FROM outbox WHERE aggregate_id = '%d'", aggregate)
	}

	if _, err := txn.Exec(ctx, work); err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if !commits {
		s.rollbacks++
		return txn.Rollback(ctx)
	}

	if s.committed[aggregate] == nil {
		s.committed[aggregate] = map[int]string{}
	}

	s.committed[aggregate][version-1], s.committed[aggregate][version] = attempt, attempt
	if s.commits++; seq < s.highestSeq {
		s.overtaken++
	}

	s.highestSeq = max(s.highestSeq, seq)
	return txn.Commit(ctx)
}

func eventPayload(version int, attempt string) string {
	return fmt.Sprintf("[%d, %q]", version, attempt)
}

// start runs the writers until stop is called.
func (s *eventShop) start(t *testing.T, database string) (stop func()) {
	var writers errgroup.Group
	running, cancel := context.WithCancel(context.Background())
	for writer := range shopWriters {
		conn := harness.PostgresConnect(t, database)
		writers.Go(func() (err error) {
			for n := 0; err == nil && running.Err() == nil; n++ {
				err = s.write(context.Background(), conn, fmt.Sprintf("%d-%d", writer, n), n%2 == 0)
			}

			return err
		})
	}

	stop = func() {
		cancel()
		fleettest.Must(t, writers.Wait())
	}
	t.Cleanup(stop)
	return stop
}

// check compares the topics with the committed events of each aggregate, in the order of their versions.
func (s *eventShop) check(topics *eventTopics) (err error) {
	got := map[string][]string{}
	for _, suffix := range aggregateTypes {
		for _, record := range topics.read(suffix) {
			name := suffix + " " + string(record.Key)
			got[name] = append(got[name], string(record.Value))
		}
	}

	for aggregate, attempts := range s.committed {
		var want []string
		for version := 1; version <= len(attempts); version++ {
			want = append(want, eventPayload(version, attempts[version]))
		}

		name := fmt.Sprint(aggregateTypes[aggregate%len(aggregateTypes)], " ", aggregate)
		if !slices.Equal(got[name], want) {
			err = fmt.Errorf("%s has the events\n%v\nwant\n%v", name, got[name], want)
		}

		delete(got, name)
	}

	if len(got) > 0 {
		return fmt.Errorf("events of no committed aggregate: %v", got)
	}

	return err
}

// eventFleet has three nodes that all vote, and that all may own the route.
type eventFleet struct {
	*fleet.Fleet
	t      *testing.T
	orders string // the directory of strikes to come
}

var eventNodes = []string{"a", "b", "c"}

func (f *eventFleet) awaitRunning(notOn string) {
	fleettest.Must(f.t, f.Until(f.t.Context(), eventPatience, "the route runs", func(leases fleet.Leases) bool {
		return slices.ContainsFunc(leases, func(lease fleet.Lease) bool { return lease.State == "running" && lease.Owner != notOn })
	}))
}

// strike freezes or kills the owner at a point, until another node has taken over.
func (f *eventFleet) strike(point, action string) {
	struck, victim := filepath.Join(f.orders, "struck"), ""
	fleettest.Write(f.t, f.orders, point+"="+action, "")
	fleettest.Must(f.t, fleet.Eventually(f.t.Context(), eventPatience, func() error {
		text, err := os.ReadFile(struck)
		for _, victim = range eventNodes {
			if string(text) == fmt.Sprintln(point, f.Pid(victim)) {
				return os.Remove(struck)
			}
		}

		return errors.Join(err, fmt.Errorf("no node has passed %s", point))
	}))

	if action == "kill" {
		<-f.Exited(victim)
		f.awaitRunning(victim)
		fleettest.Must(f.t, f.Start(victim))
	} else {
		f.MarkFrozen(victim)
		f.awaitRunning(victim)
		f.Thaw(victim)
	}

	fleettest.Must(f.t, fleet.Eventually(f.t.Context(), eventPatience, func() error { return f.Voters(f.t.Context(), len(eventNodes)) }))
}

// MQB_EVENT_STRIKES is the number of kills and freezes.
//
//tier:soak postgres_cdc
func TestKafkaHasExactlyTheCommittedEventsInAStorm(t *testing.T) {
	t.Parallel()
	strikes := [][2]string{
		{"tx.committed", "kill"}, {"tx.before-fence", "stop"}, {"tx.committed", "stop"}, {"tx.before-fence", "kill"},
		{"tx.rows-sent", "stop"}, {"kafka.buffered", "kill"},
	}
	t.Run("polling", func(t *testing.T) {
		t.Parallel()
		testEventStorm(t, false, append(slices.Clip(strikes), [][2]string{
			{"drain.before-delete", "stop"}, {"drain.deleted", "kill"}, {"drain.deleted", "stop"}, {"drain.before-delete", "kill"},
		}...))
	})
	t.Run("postgres_cdc", func(t *testing.T) {
		t.Parallel()
		testEventStorm(t, true, strikes)
	})
}

func testEventStorm(t *testing.T, isCaptured bool, strikes [][2]string) {
	count, err := strconv.Atoi(cmp.Or(os.Getenv("MQB_EVENT_STRIKES"), "2"))
	fleettest.Must(t, err)

	database, topics := harness.Postgres(t).NewDatabase(t), newEventTopics(t)
	harness.PostgresExec(t, database, readText(t, "events.sql")+fmt.Sprintf(`CREATE TABLE orders (id int PRIMARY KEY, version int);
		INSERT INTO orders SELECT generate_series(0, %d), 0; CREATE PUBLICATION shop FOR TABLE orders, outbox`, shopAggregates-1))
	input := pollingInput(outboxRole(t, database, "SELECT, DELETE"))("outbox")
	if isCaptured {
		input = fmt.Sprintf("postgres_cdc: {url: %q, publication: shop, slot_name: event_storm}", harness.PostgresRole(t, database, harness.PostgresChangeReader))
	}

	nodes := &eventFleet{Fleet: fleettest.New(t, fleettest.Hooks), t: t, orders: t.TempDir()}
	nodes.Env = []string{"MQB_HOOK_DIR=" + nodes.orders, "MQB_HOOK_FILE=" + filepath.Join(nodes.orders, "struck")}
	fleettest.Start(t, nodes.Fleet, eventNodes...)
	fleettest.Apply(t, nodes.Fleet, fmt.Sprintf(`routes:
  events:
    input: {%s, middlewares: [{outbox: {table: outbox, key: aggregate_id}}]}
    output: {kafka: {url: %q, topic: "%s.${metadata:aggregate_type}", partitions: 3, transactions: true}}
    required_delivery: exactly-once
    batch_size: 50
`, input, topics.broker.Addr, topics.prefix))
	nodes.awaitRunning("")

	shop := &eventShop{deletesEvents: isCaptured, committed: map[int]map[int]string{}}
	stop := shop.start(t, database)
	for i := range count {
		nodes.strike(strikes[i%len(strikes)][0], strikes[i%len(strikes)][1])
	}

	stop()

	// The route is done when the last event has arrived, and no row is left that could be sent again.
	harness.PostgresExec(t, database, insertEvent("last", 0))
	fleettest.Must(t, fleet.Eventually(t.Context(), eventPatience, func() error {
		if !isCaptured && harness.PostgresValue[bool](t, database, "SELECT EXISTS (TABLE outbox)") {
			return errors.New("the outbox is not empty")
		}

		ends, err := topics.broker.Admin(t).ListCommittedOffsets(t.Context(), topics.prefix+".last")
		if err != nil || ends.Error() != nil || topics.values("last") == "" {
			return errors.New("the last event has not arrived")
		}

		return nil
	}))

	fleettest.Must(t, shop.check(topics))
	t.Logf("%d strikes; %d events of %d commits, %d of them after a later id; %d rollbacks", count, 2*shop.commits, shop.commits, shop.overtaken, shop.rollbacks)
	if shop.overtaken == 0 {
		t.Error("no transaction committed out of order")
	}
}
