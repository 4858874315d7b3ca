//go:build servers

package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/internal/testkit"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// Three nodes move records from a real broker into a real database. Each record must have
// one row, in order.
//
//tier:soak million
func TestKafkaToPostgresExactlyOnceThroughKillFreezeAndFreezeInsideTransaction(t *testing.T) {
	t.Run("thousands", func(t *testing.T) { testKafkaToPostgres(t, 10_000) })
	t.Run("million", func(t *testing.T) { testKafkaToPostgres(t, 1_000_000) })
}

func testKafkaToPostgres(t *testing.T, minRecords int) {
	db := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, db, `CREATE TABLE orders (ord bigserial, id bigint NOT NULL, p int NOT NULL, seq bigint NOT NULL, note text)`)
	output := fmt.Sprintf(`sqlx:
        url: "%s"
        insert_query: "INSERT INTO orders (id, p, seq, note) VALUES (${payload:id}, ${payload:p}, ${payload:seq}, ${payload:note})"
        bulk_copy: true`, db)
	records := moveThroughAttacks(t, harness.Kafka(t), output, minRecords, rowCounter(t, db, "orders"))

	harness.ReportOutcome(t, "PostgreSQL", clusterAttacks, records,
		harness.PostgresValue[int](t, db, `SELECT count(*) FROM orders`), harness.PostgresValue[int](t, db, `SELECT count(DISTINCT id) FROM orders`))

	if n := harness.PostgresValue[int](t, db, `SELECT count(*) FROM (SELECT seq - lag(seq) OVER (PARTITION BY p ORDER BY ord) AS step FROM orders) s WHERE step <> 1`); n != 0 {
		t.Errorf("%d rows out of order in their partition", n)
	}
}

// The same between two topics of Kafka. A consumer that reads committed records must see each one
// once.
//
//tier:soak
func TestKafkaToKafkaExactlyOnceThroughKillFreezeAndFreezeInsideTransaction(t *testing.T) {
	kafka := harness.Kafka(t)
	out := kafkaTable(t, kafka)
	records := moveThroughAttacks(t, kafka, out.output, 200_000, func() int { rows, _ := out.count(); return rows })

	rows, ids := out.count()
	harness.ReportOutcome(t, "Kafka", clusterAttacks, records, rows, ids)
}

const clusterAttacks = "nodes killed, frozen, and frozen in a transaction"

// moveThroughAttacks moves records from a topic to an output with three nodes. The busiest owner is
// killed, another one is frozen, and a third one freezes inside its transaction. Every record read
// must be accounted for (invariant 4). It returns the number of records.
func moveThroughAttacks(t *testing.T, kafka *harness.KafkaBroker, output string, minRecords int, count func() int) (records int) {
	t.Helper()
	const partitions = 8
	ctx := t.Context()
	topic := kafka.Topic(t, partitions)
	f := fleettest.New(t, fleettest.Hooks)
	fleettest.Must(t, f.Start("n1"))
	fleettest.Must(t, f.Start("n2"))
	env, fired := fleettest.Hooked(t, "tx.rows-sent@40=stop")
	fleettest.Must(t, f.Start("n3", env...))
	fleettest.Must(t, f.Voters(ctx, 3))
	fleettest.Apply(t, f, fmt.Sprintf(`routes:
  orders:
    input:
      kafka: {url: "%s", topic: "%s", group_id: "%s"}
    output:
      %s
    required_delivery: exactly-once
`, kafka.Addr, topic, topic, output))
	fleettest.Must(t, f.Until(ctx, time.Minute, "every partition runs", func(l fleet.Leases) bool { return l.Count("running", "") == partitions }))

	perRound := max(100, minRecords/500)
	stop := feedTopic(t, kafka, topic, partitions, perRound)
	landed := func(n int) {
		t.Helper()
		fleettest.Must(t, fleet.Eventually(ctx, 5*time.Minute, func() error {
			if got := count(); got < n {
				return fmt.Errorf("%d of %d rows", got, n)
			}

			return nil
		}))
	}
	moved := func(node string) { t.Helper(); fleettest.Must(t, f.MovedFrom(ctx, node, partitions)) }
	leases := func() fleet.Leases {
		t.Helper()
		l, err := f.Leases(ctx)
		fleettest.Must(t, err)
		return l
	}

	// n3 freezes after it has sent its rows, but before its fence and its COMMIT. Its
	// transaction stays open, with its locks.
	fleettest.AwaitFile(t, fired, time.Minute)
	f.MarkFrozen("n3")
	moved("n3")
	landed(count() + minRecords/50) // the successors write although the zombie held its session
	f.Thaw("n3")

	victim := leases().Busiest("n3")
	f.Kill(victim)
	moved(victim)
	fleettest.Must(t, f.Start(victim))
	fleettest.Must(t, f.Voters(ctx, 3))

	frozen := leases().Busiest(victim)
	f.Freeze(frozen)
	moved(frozen)
	f.Thaw(frozen)
	fleettest.AwaitLog(t, f, frozen, "the node's lease ended", time.Minute) // runs with nothing to write may end without an error

	landed(minRecords)
	records = stop() * perRound
	landed(records)
	var sum map[string]int64
	fleettest.Must(t, f.Until(ctx, time.Minute, "the counters add up", func(l fleet.Leases) bool {
		sum = map[string]int64{}
		for _, x := range l {
			for k, v := range x.Counters {
				sum[k] += v
			}
		}

		return sum["read"] > 0 && sum["read"] == sum["written"]+sum["covered"]+sum["filtered"]+sum["deduplicated"]+sum["dead_lettered"]+sum["dropped"]+sum["returned"]
	}))
	t.Logf("counters of the last owners: %v", sum)
	fleettest.NoNoise(t, f, "n3", frozen)

	return records
}

// feedTopic spreads records evenly over the partitions. Ids are unique, and seq counts within a partition.
func feedTopic(t *testing.T, kafka *harness.KafkaBroker, topic string, partitions, perRound int) (stop func() (rounds int)) {
	client := kafka.Client(t)

	return testkit.Feed(t, 100*time.Millisecond, func(round int) error {
		var records []*kgo.Record
		for n := round * perRound; n < (round+1)*perRound; n++ {
			value := fmt.Appendf(nil, `{"id":%d,"p":%d,"seq":%d,"note":"order \"%d\" of many"}`, n+1, n%partitions, n/partitions, n)
			records = append(records, &kgo.Record{Topic: topic, Partition: int32(n % partitions), Value: value})
		}

		return client.ProduceSync(t.Context(), records...).FirstErr()
	})
}
