//go:build servers

package e2e

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// Three nodes move a million records from a real broker into a real database. Each record must have
// one row, in order.
func TestKafkaToPostgresExactlyOnceThroughKillFreezeAndFreezeInsideTransaction(t *testing.T) {
	const records = 1_000_000
	db := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, db, `CREATE TABLE orders (ord bigserial, id bigint NOT NULL, p int NOT NULL, seq bigint NOT NULL, note text)`)
	output := fmt.Sprintf(`sqlx:
        url: "%s"
        insert_query: "INSERT INTO orders (id, p, seq, note) VALUES (${payload:id}, ${payload:p}, ${payload:seq}, ${payload:note})"
        bulk_copy: true`, db)
	moveThroughAttacks(t, harness.Kafka(t), output, records, func() int { return harness.PostgresValue[int](t, db, `SELECT count(*) FROM orders`) })

	harness.ReportOutcome(t, "PostgreSQL", clusterAttacks, records,
		harness.PostgresValue[int](t, db, `SELECT count(*) FROM orders`), harness.PostgresValue[int](t, db, `SELECT count(DISTINCT id) FROM orders`))

	if n := harness.PostgresValue[int](t, db, `SELECT count(*) FROM (SELECT seq - lag(seq) OVER (PARTITION BY p ORDER BY ord) AS step FROM orders) s WHERE step <> 1`); n != 0 {
		t.Errorf("%d rows out of order in their partition", n)
	}
}

// The same between two topics of Kafka. A consumer that reads committed records must see each one
// once.
func TestKafkaToKafkaExactlyOnceThroughKillFreezeAndFreezeInsideTransaction(t *testing.T) {
	const records = 200_000
	kafka := harness.Kafka(t)
	out := kafkaTable(t, kafka)
	moveThroughAttacks(t, kafka, out.output, records, func() int { rows, _ := out.count(); return rows })

	rows, ids := out.count()
	harness.ReportOutcome(t, "Kafka", clusterAttacks, records, rows, ids)
}

const clusterAttacks = "nodes killed, frozen, and frozen in a transaction"

// moveThroughAttacks moves records from a topic to an output with three nodes. The busiest owner is
// killed, another one is frozen, and a third one freezes inside its transaction. Every record read
// must be accounted for (invariant 4).
func moveThroughAttacks(t *testing.T, kafka *harness.KafkaBroker, output string, records int, count func() int) {
	t.Helper()
	const partitions = 8
	ctx := t.Context()
	topic := kafka.Topic(t, partitions)
	f := fleettest.New(t, fleettest.Hooks)
	fleettest.Must(t, f.Start("n1"))
	fleettest.Must(t, f.Start("n2"))
	env, fired := fleettest.Hooked(t, "tx.rows-sent@150=stop")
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

	produced, attacked := make(chan error, 1), make(chan struct{})
	go func() { produced <- produce(ctx, kafka, topic, partitions, records, attacked) }()
	landed := func(n int) {
		t.Helper()
		fleettest.Must(t, fleet.Eventually(ctx, 2*time.Minute, func() error {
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
	landed(count() + records/50) // the successors write although the zombie held its session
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

	close(attacked)
	fleettest.Must(t, <-produced)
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
}

// produce spreads records evenly over the partitions. Ids are unique, and seq counts within a partition.
// Until finish is closed, each tick sends only a share of the rest, so some are left however slow the test is.
func produce(ctx context.Context, kafka *harness.KafkaBroker, topic string, partitions, records int, finish <-chan struct{}) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(kafka.Addr), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerLinger(5*time.Millisecond), kgo.MaxBufferedRecords(100_000))
	if err != nil {
		return err
	}
	defer client.Close()
	var failed sync.Map
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for sent := 0; sent < records; {
		due := records
		select {
		case <-tick.C:
			due = sent + (records-sent)/500
		case <-finish:
		case <-ctx.Done():
			return ctx.Err()
		}

		for ; sent < due; sent++ {
			p := sent % partitions
			value := []byte(`{"id":` + strconv.Itoa(sent+1) + `,"p":` + strconv.Itoa(p) + `,"seq":` + strconv.Itoa(sent/partitions) + `,"note":"order \"` + strconv.Itoa(sent) + `\" of many"}`)
			client.Produce(ctx, &kgo.Record{Topic: topic, Partition: int32(p), Value: value}, func(_ *kgo.Record, err error) {
				if err != nil {
					failed.Store(err.Error(), true)
				}
			})
		}
	}

	if err := client.Flush(ctx); err != nil {
		return err
	}

	failed.Range(func(k, _ any) bool { err = fmt.Errorf("produce: %v", k); return false })
	return err
}
