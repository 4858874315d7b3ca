//go:build servers

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"
	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/internal/growing"
)

func postgresTable(t *testing.T, server *harness.PostgresServer) table {
	t.Helper()
	db := server.NewDatabase(t)
	harness.PostgresExec(t, db, "CREATE TABLE t (id int)")
	return newTable(db, func(query string) int { return harness.PostgresValue[int](t, db, query) })
}

// rowCounter counts the rows of a table in PostgreSQL. It keeps its connection, so polling it is cheap.
func rowCounter(t *testing.T, db, name string) func() int {
	conn := harness.PostgresConnect(t, db)
	return func() (rows int) {
		fleettest.Must(t, conn.QueryRow(t.Context(), "SELECT count(*) FROM "+name).Scan(&rows))
		return rows
	}
}

func mariadbTable(t *testing.T, server *harness.MariaDBServer) table {
	t.Helper()
	name := server.NewDatabase(t)
	conn := server.Connect(t, name)
	harness.MariaDBExec(t, conn, "CREATE TABLE t (id int)")

	return newTable(server.URL(name), func(query string) int {
		if conn.PingContext(t.Context()) != nil { // the server has restarted
			conn = server.Connect(t, name)
		}

		return harness.MariaDBValue[int](t, conn, query)
	})
}

func mongoTable(t *testing.T, server *harness.MongoServer) table {
	t.Helper()
	db := server.NewDatabase(t)
	return table{
		fmt.Sprintf("mongodb: {url: %q, database: %s, collection: t, format: raw}", server.URL(""), db.Name()),
		func() (int, int) {
			rows, err := db.Collection("t").CountDocuments(t.Context(), bson.D{})
			fleettest.Must(t, err)
			var ids []string
			fleettest.Must(t, db.Collection("t").Distinct(t.Context(), "id", bson.D{}).Decode(&ids))
			return int(rows), len(ids)
		},
	}
}

// kafkaTable is a topic for transactions, as a consumer of committed records sees it.
func kafkaTable(t *testing.T, broker *harness.KafkaBroker) table {
	t.Helper()
	topic := broker.Topic(t, 1)
	client := broker.Client(t, kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}))
	admin := broker.Admin(t)
	rows, next, ids := 0, int64(0), map[string]bool{}
	return table{
		fmt.Sprintf("kafka: {url: %q, topic: %s, transactions: true}", broker.Addr, topic),
		func() (int, int) {
			ends, err := admin.ListCommittedOffsets(t.Context(), topic)
			fleettest.Must(t, err)
			for next < ends[topic][0].Offset {
				fetches := client.PollFetches(t.Context())
				fleettest.Must(t, fetches.Err())
				fetches.EachRecord(func(r *kgo.Record) {
					if next = r.Offset + 1; r.Attrs.IsControl() {
						return
					}

					var row struct{ ID json.Number }
					fleettest.Must(t, json.Unmarshal(r.Value, &row))
					ids[row.ID.String()] = true
					rows++
				})
			}

			return rows, len(ids)
		},
	}
}

// sharedTable returns a table on the shared server of a system.
func sharedTable(t *testing.T, system string) table {
	t.Helper()
	switch system {
	case "Kafka":
		return kafkaTable(t, harness.Kafka(t))
	case "MariaDB":
		return mariadbTable(t, harness.MariaDB(t))
	case "MongoDB":
		return mongoTable(t, harness.Mongo(t))
	case "PostgreSQL":
		return postgresTable(t, harness.Postgres(t))
	default:
		return sqliteTable(t)
	}
}

// The process is killed several times around its transactions. Each row of the file must be in the table once.
//
//tier:soak tx.rows-sent|tx.before-fence
func TestKillAroundTransactionsOfDatabases(t *testing.T) {
	t.Parallel()
	for _, step := range []string{"tx.rows-sent", "tx.before-fence", "tx.committed"} {
		for _, system := range []string{"Kafka", "MariaDB", "MongoDB", "SQLite"} { // for PostgreSQL see TestKafkaToPostgres…
			t.Run(step+"/"+system, func(t *testing.T) {
				t.Parallel()
				dir, output := t.TempDir(), sharedTable(t, system)
				spec := fleettest.Write(t, dir, "spec.yaml", slowRoute(fleettest.CSV(t, dir, "in.csv", 0, crashRows), "      "+output.output, "required_delivery: exactly-once"))
				kills := runWithKills(t, step, []string{"run", spec, "--data-dir", filepath.Join(dir, "state")}, nil)
				rows, ids := output.count()
				harness.ReportOutcome(t, system, fmt.Sprintf("process killed %d times at %s", kills, step), crashRows, rows, ids)
			})
		}
	}
}

// A load is killed in its middle, before its commit and after it. Readers must see the old rows or
// all new ones.
//
//tier:soak MariaDB|SQLite
func TestALoadThatIsKilledLeavesTheOldRowsOrAllNewOnes(t *testing.T) {
	t.Parallel()
	ctl := filepath.Join(fleettest.Build(t, fleettest.Hooks), "mqbctl")
	for _, system := range []string{"MariaDB", "PostgreSQL", "SQLite"} {
		t.Run(system, func(t *testing.T) {
			t.Parallel()
			output := sharedTable(t, system)
			const oldRows = 3
			dir := t.TempDir()
			old := fleettest.Write(t, dir, "old.yaml", slowRoute(fleettest.CSV(t, dir, "old.csv", 0, oldRows), "      "+output.output))
			if _, err := fleet.Run(t.Context(), ctl, "run", old, "--data-dir", filepath.Join(dir, "old")); err != nil {
				t.Fatal(err)
			}

			load := strings.Replace(output.output, "columns: auto", "columns: auto, load_mode: replace", 1)
			spec := fleettest.Write(t, dir, "load.yaml", slowRoute(fleettest.CSV(t, dir, "in.csv", 0, crashRows), "      "+load, "required_delivery: exactly-once"))
			args := []string{"run", spec, "--data-dir", filepath.Join(dir, "state")}
			for _, kill := range []struct {
				hook string
				want int
			}{{"tx.rows-sent@3", oldRows}, {"tx.before-fence@1", oldRows}, {"tx.committed@1", crashRows}} {
				env, fired := fleettest.Hooked(t, kill.hook+"=kill")
				out, _ := runWith(t.Context(), env, ctl, args...)
				if _, err := os.Stat(fired); err != nil {
					t.Fatalf("the run was not killed at %s: %s", kill.hook, out)
				}

				if rows, _ := output.count(); rows != kill.want {
					t.Errorf("killed at %s: %d rows, want %d", kill.hook, rows, kill.want)
				}
			}

			if _, err := fleet.Run(t.Context(), ctl, args...); err != nil {
				t.Fatal(err)
			}

			rows, ids := output.count()
			harness.ReportOutcome(t, system, "load killed three times", crashRows, rows, ids)
		})
	}
}

// The server dies three times while a route writes. The route recovers by itself, and each row is there once.
//
//tier:soak MariaDB|MongoDB|Kafka
func TestADatabaseThatIsKilledHasEachRowOnceWhenItIsBack(t *testing.T) {
	t.Parallel()
	ctl := filepath.Join(fleettest.Build(t, fleettest.Hooks), "mqbctl")
	attack := func(t *testing.T, system string, output table, kill func(), restart func(testing.TB)) {
		const kills = 3
		dir := t.TempDir()
		in := growing.CSV(t, dir, 1, 500)
		args := []string{"run", fleettest.Write(t, dir, "spec.yaml", output.routeFrom(in)+"    give_up_after: 3m\n"), "--data-dir", filepath.Join(dir, "state")}
		run := harness.Start(t, harness.Spec{Path: ctl, Args: append(args, "--follow"), Dir: dir})
		awaitMoreRows := func() {
			before, _ := output.count()
			fleettest.Must(t, fleet.Eventually(t.Context(), 3*time.Minute, func() error {
				if rows, _ := output.count(); rows <= before {
					return fmt.Errorf("still %d rows", rows)
				}

				return nil
			}))
		}

		awaitMoreRows()
		for range kills {
			kill()
			restart(t)
			awaitMoreRows()
		}

		// At the rate of the file, the backlog would take as long as all restarts together.
		records := in.Stop()
		run.Stop()
		fleettest.Write(t, dir, "spec.yaml", output.unpacedRouteFrom(in))
		_, err := fleet.Run(t.Context(), ctl, args...)
		fleettest.Must(t, err)

		rows, ids := output.count()
		harness.ReportOutcome(t, system, fmt.Sprintf("database killed %d times", kills), records, rows, ids)
	}
	t.Run("PostgreSQL", func(t *testing.T) {
		t.Parallel()
		server := harness.StartPostgres(t)
		attack(t, "PostgreSQL", postgresTable(t, server), server.Kill, server.Restart)
	})
	t.Run("MariaDB", func(t *testing.T) {
		t.Parallel()
		server := harness.StartMariaDB(t)
		attack(t, "MariaDB", mariadbTable(t, server), server.Kill, server.Restart)
	})
	t.Run("MongoDB", func(t *testing.T) {
		t.Parallel()
		server := harness.StartMongo(t)
		attack(t, "MongoDB", mongoTable(t, server), func() { server.Process().Kill() }, server.Restart)
	})
	t.Run("Kafka", func(t *testing.T) {
		t.Parallel()
		broker := harness.StartKafka(t, harness.KafkaOptions{})
		attack(t, "Kafka", kafkaTable(t, broker), func() { broker.Process().Kill() }, broker.Restart)
	})
}

// A queue delivers a message again if the process dies after its transaction, but before the acknowledgement. It
// must not become a second row.
//
//tier:soak
func TestKillBeforeTheAcknowledgementWritesEachMessageOfAQueueOnce(t *testing.T) {
	t.Parallel()
	const messages = 3000
	rabbit := harness.RabbitMQ(t)
	for _, system := range []string{"MariaDB", "PostgreSQL", "SQLite"} {
		t.Run(system, func(t *testing.T) {
			t.Parallel()
			output := sharedTable(t, system)
			channel, queue := rabbit.Channel(t), "inbox-"+system
			if _, err := channel.QueueDeclare(queue, true, false, false, false, nil); err != nil {
				t.Fatal(err)
			}

			for i := range messages {
				if err := channel.PublishWithContext(t.Context(), "", queue, true, false, amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: fmt.Appendf(nil, `{"id":%d}`, i)}); err != nil {
					t.Fatal(err)
				}
			}

			dir := t.TempDir()
			spec := fleettest.Write(t, dir, "spec.yaml", fmt.Sprintf(`routes:
  r:
    input:
      middlewares: [{id: "${payload:id}"}]
      amqp: {url: %q, queue: %s}
    output:
      %s
    required_delivery: exactly-once
    exit_on_empty: true`, rabbit.URL(), queue, output.output))
			kills := runWithKills(t, "tx.committed", []string{"run", spec, "--data-dir", filepath.Join(dir, "state")}, nil)
			rows, ids := output.count()
			harness.ReportOutcome(t, system+" behind a queue", fmt.Sprintf("process killed %d times before the acknowledgement", kills), messages, rows, ids)
		})
	}
}

// Hazard: the inbox still has the ids, so a route that starts again acknowledges all messages and writes none.
func TestAQueueThatIsReadAgainAfterAResetIsWrittenAgain(t *testing.T) {
	t.Parallel()
	dir, redis, database := t.TempDir(), harness.Redis(t).URL(), harness.Postgres(t).NewDatabase(t)
	runCopy(t, dir, fleettest.Write(t, dir, "in.jsonl", "{\"id\":1}\n{\"id\":2}\n"), redis+"?stream=backfill")

	f := fleettest.New(t, "")
	fleettest.Start(t, f, "n1")
	for _, name := range []string{"first", "second"} {
		harness.PostgresExec(t, database, "CREATE TABLE "+name+" (id int)")
		spec := fmt.Sprintf("r: {input: {redis_streams: {url: %q, stream: backfill, group: %s, read_from_start: true}}, output: {sqlx: {url: %q, table: %[2]s, columns: auto}}}", redis, name, database)
		_, err := f.Ctl(t.Context(), "apply", fleettest.Write(t, dir, "r.yaml", spec), "--position", "earliest")
		fleettest.Must(t, err)

		harness.Eventually(t, time.Minute, func() error {
			if rows := harness.PostgresValue[int64](t, database, "SELECT count(*) FROM "+name); rows != 2 {
				return fmt.Errorf("table %s has %d rows, want 2", name, rows)
			}

			return nil
		})
	}
}
