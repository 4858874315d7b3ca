//go:build servers

package seeds

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// eventTopics are the topics that begin with a prefix of their own.
type eventTopics struct {
	t      *testing.T
	broker *harness.KafkaBroker
	prefix string
}

func newEventTopics(t *testing.T) *eventTopics {
	return &eventTopics{t: t, broker: harness.Kafka(t), prefix: "e" + rand.Text()[:10]}
}

// read returns the committed records of a topic. Those of a partition are in order.
func (e *eventTopics) read(suffix string) (records []*kgo.Record) {
	e.t.Helper()
	ctx, cancel := context.WithTimeout(e.t.Context(), 3*time.Minute)
	defer cancel()

	topic := e.prefix + "." + suffix
	client := e.broker.Client(e.t, kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(), kgo.ConsumeTopics(topic), kgo.FetchMaxWait(100*time.Millisecond))
	defer client.Close()

	ends, err := e.broker.Admin(e.t).ListEndOffsets(ctx, topic)
	fleettest.Must(e.t, err)
	fleettest.Must(e.t, ends.Error())
	for partition, end := range ends[topic] {
		if end.Offset == 0 {
			delete(ends[topic], partition)
		}
	}

	for len(ends[topic]) > 0 {
		fetches := client.PollFetches(ctx)
		fleettest.Must(e.t, fetches.Err())
		for record := range fetches.RecordsAll() {
			if !record.Attrs.IsControl() {
				records = append(records, record)
			}

			if record.Offset+1 >= ends[topic][record.Partition].Offset {
				delete(ends[topic], record.Partition)
			}
		}
	}

	return records
}

// values returns the values of a topic.
func (e *eventTopics) values(suffix string) string {
	e.t.Helper()
	var values []string
	for _, record := range e.read(suffix) {
		values = append(values, string(record.Value))
	}

	return strings.Join(values, " ")
}

// describe returns a line for each record of a topic, with its key, value and headers.
func (e *eventTopics) describe(suffix string) string {
	e.t.Helper()
	var lines []string
	for _, record := range e.read(suffix) {
		line := fmt.Sprintf("%s %q", record.Key, record.Value)
		if record.Value == nil {
			line = fmt.Sprintf("%s tombstone", record.Key)
		}

		for _, header := range record.Headers {
			if header.Key != route.MessageIDKey && header.Key != "mqb.version" {
				line += fmt.Sprintf(" %s=%s", header.Key, header.Value)
			}
		}

		lines = append(lines, line)
	}

	return strings.Join(lines, "\n")
}

// failWith runs a route that must stop with an error that contains text.
func (r *guideRoute) failWith(text string) {
	r.t.Helper()
	if out, err := r.start(); err == nil || !strings.Contains(string(out), text) {
		r.t.Errorf("want an error with %q, got %v:\n%s", text, err, out)
	}
}

// outboxRole returns the URL of a role that has only these rights on the table outbox.
func outboxRole(t *testing.T, database, rights string) string {
	role := "r" + strings.ToLower(rand.Text()[:10])
	harness.PostgresExec(t, database, fmt.Sprintf("CREATE ROLE %[1]s LOGIN; GRANT %s ON outbox TO %[1]s", role, rights))
	return strings.Replace(database, "//postgres@", "//"+role+"@", 1)
}

// newEventRoute returns the route of events.yaml, and the URL of its database for the application.
func newEventRoute(t *testing.T) (r *guideRoute, topics *eventTopics, database string) {
	database, topics = harness.Postgres(t).NewDatabase(t), newEventTopics(t)
	harness.PostgresExec(t, database, readText(t, "events.sql"))
	r = newRoute(t, "events.yaml", "DATABASE_URL="+outboxRole(t, database, "SELECT, DELETE"), "KAFKA="+topics.broker.Addr, "PREFIX="+topics.prefix)
	return r, topics, database
}

func insertEvent(aggregateType string, payload int) string {
	return fmt.Sprintf("INSERT INTO outbox (aggregate_type, aggregate_id, payload) VALUES ('%s', 'A-1', '%d');", aggregateType, payload)
}

// The first event commits last, after a crash between the commit of the others and their delete.
func TestAnEventThatCommitsLateIsSentOnce(t *testing.T) {
	r, topics, database := newEventRoute(t)
	late := harness.PostgresConnect(t, database)
	_, err := late.Exec(t.Context(), "BEGIN;"+insertEvent("order", 1))
	fleettest.Must(t, err)
	harness.PostgresExec(t, database, insertEvent("order", 2)+insertEvent("order", 3))
	r.crashAt("tx.committed=kill")
	_, err = late.Exec(t.Context(), "COMMIT")
	fleettest.Must(t, err)
	r.run()
	expect(t, "events", topics.values("order"), "2 3 1")

	// The new row has the place of one that was sent.
	id := "'00000000-0000-0000-0000-000000000001'"
	for range 2 {
		harness.PostgresExec(t, database, "TRUNCATE outbox RESTART IDENTITY; INSERT INTO outbox (id, aggregate_type, payload) VALUES ("+id+", 'again', '4')")
		r.run()
	}

	expect(t, "events with the same key", topics.values("again"), "4 4")
	expect(t, "rows", harness.PostgresValue[string](t, database, "SELECT count(*)::text FROM outbox"), "0")
}

func TestARowThatCannotBeDeletedIsNotSentAgain(t *testing.T) {
	r, topics, database := newEventRoute(t)
	harness.PostgresExec(t, database, insertEvent("order", 1)+"ALTER TABLE outbox ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON outbox FOR SELECT USING (true)")
	r.failWith("seq = 1 was sent and deleted, but is still there")
	harness.PostgresExec(t, database, "ALTER TABLE outbox DISABLE ROW LEVEL SECURITY;"+insertEvent("order", 2))
	r.run()
	expect(t, "events", topics.values("order"), "1 2")
}

func TestAnEventWithoutATopicStopsTheRouteAndStays(t *testing.T) {
	r, topics, database := newEventRoute(t)
	harness.PostgresExec(t, database, insertEvent("order", 1)+"INSERT INTO outbox (payload) VALUES ('2');"+insertEvent("order", 3))
	r.failWith("${metadata:aggregate_type} is missing or NULL")
	expect(t, "events", topics.values("order"), "1")
	harness.PostgresExec(t, database, "UPDATE outbox SET aggregate_type = 'order' WHERE aggregate_type IS NULL")
	r.run()
	expect(t, "events after the fix", topics.values("order"), "1 2 3")
}

func postgresEvents(t *testing.T, isCaptured bool) eventDatabase {
	url := harness.Postgres(t).NewDatabase(t)
	db := eventDatabase{
		exec: func(sql string) { harness.PostgresExec(t, url, sql) }, isCaptured: isCaptured,
		columns: "id uuid PRIMARY KEY, seq bigserial", types: [3]string{"json", "text", "bytea"}, bytes: `'\x00ff0a'`, json: eventJSON,
	}
	if !isCaptured {
		reader := harness.PostgresRole(t, url, harness.PostgresReader)
		role, _, _ := strings.Cut(strings.TrimPrefix(reader, "postgres://"), "@")
		db.exec("ALTER DEFAULT PRIVILEGES GRANT DELETE ON TABLES TO " + role)
		db.input = pollingInput(reader)
		return db
	}

	db.exec("CREATE PUBLICATION everything FOR ALL TABLES")
	reader := harness.PostgresRole(t, url, harness.PostgresChangeReader)
	db.input = func(table string) string {
		return fmt.Sprintf("postgres_cdc: {url: %q, publication: everything, slot_name: events_%s}", reader, table)
	}
	return db
}

func mysqlEvents(t *testing.T, server *harness.MySQLAccess, json string, isCaptured bool) eventDatabase {
	name := server.NewDatabase(t)
	conn := server.Connect(t, name)
	db := eventDatabase{
		exec: func(sql string) { harness.MariaDBExec(t, conn, sql) }, isCaptured: isCaptured,
		input:   pollingInput(server.UserURL(t, name, harness.MySQLRights{Database: "SELECT, DELETE"})),
		columns: "id char(36) PRIMARY KEY, seq bigint AUTO_INCREMENT UNIQUE", types: [3]string{"json", "text", "blob"}, bytes: "x'00ff0a'", json: json,
	}
	if isCaptured {
		reader := server.UserURL(t, name, harness.MySQLChangeReader)
		db.input = func(string) string { return fmt.Sprintf("mysql_cdc: {url: %q}", reader) }
	}

	return db
}

//tier:soak mysql|mysql_cdc|mariadb|sqlite
func TestEventsArriveAsTheApplicationWroteThem(t *testing.T) {
	t.Parallel()
	// MySQL stores no text of JSON.
	const mysqlJSON, loggedJSON = `{"a": ["é"], "b": 1.5}`, `{"a":["é"],"b":1.5}`
	for name, create := range map[string]func(*testing.T) eventDatabase{
		"postgres":     func(t *testing.T) eventDatabase { return postgresEvents(t, false) },
		"postgres_cdc": func(t *testing.T) eventDatabase { return postgresEvents(t, true) },
		"mysql": func(t *testing.T) eventDatabase {
			return mysqlEvents(t, &harness.MySQL(t).MySQLAccess, mysqlJSON, false)
		},
		"mysql_cdc": func(t *testing.T) eventDatabase {
			return mysqlEvents(t, &harness.MySQL(t).MySQLAccess, loggedJSON, true)
		},
		"mariadb": func(t *testing.T) eventDatabase {
			return mysqlEvents(t, &harness.MariaDB(t).MySQLAccess, eventJSON, false)
		},
		"sqlite": sqliteEvents,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testEventValues(t, create(t))
		})
	}
}

func testEventValues(t *testing.T, db eventDatabase) {
	topics, tables := newEventTopics(t), []string{"j", "t", "b"}
	routes := "routes:\n"
	for i, table := range tables {
		db.exec(fmt.Sprintf("CREATE TABLE %s (%s, kind text, aggregate text, headers %s, payload %s)", table, db.columns, db.types[0], db.types[i]))
		routes += fmt.Sprintf(`  %[1]s:
    input:
      %[2]s
      middlewares: [{outbox: {table: %[1]s, key: aggregate, headers: {id: id, type: kind}, headers_column: headers}}]
    output: {kafka: {url: %[3]q, topic: "%[4]s.${metadata:type}", partitions: 1, transactions: true}}
    required_delivery: exactly-once
`, table, db.input(table), topics.broker.Addr, topics.prefix)
	}

	r := newTextRoute(t, routes)
	if db.isCaptured {
		r.run() // chooses where to start
	}

	const id = "00000000-0000-0000-0000-00000000000"
	literals := [][2]string{{"'" + eventJSON + "'", "'null'"}, {"'say \"é\"\n'", "''"}, {db.bytes, strings.ReplaceAll(db.bytes, "00ff0a", "")}}
	for i, table := range tables {
		insert := "INSERT INTO " + table + " (id, kind, aggregate, headers, payload) VALUES "
		db.exec(insert + fmt.Sprintf(`('%[1]s9', '%[2]s', 'A', '{"n": 7, "gone": null, "type": "x", "trace": "a b"}', %[3]s), ('%[1]s8', '%[2]s', 'B', NULL, %[4]s), ('%[1]s7', '%[2]s', 'A', NULL, NULL)`,
			id, table, literals[i][0], literals[i][1]))
		if db.isCaptured {
			db.exec("UPDATE " + table + " SET aggregate = 'C'; DELETE FROM " + table + " WHERE payload IS NULL; TRUNCATE TABLE " + table)
		}
	}

	r.crashAt("tx.committed=kill")
	r.run()
	for i, values := range [][2]string{{db.json, "null"}, {"say \"é\"\n", ""}, {"\x00\xff\n", ""}} {
		want := fmt.Sprintf("A %[3]q id=%[1]s9 type=%[2]s n=7 trace=a b\nB %[4]q id=%[1]s8 type=%[2]s\nA tombstone id=%[1]s7 type=%[2]s", id, tables[i], values[0], values[1])
		expect(t, "events of "+db.types[i], topics.describe(tables[i]), want)
	}
}

// The rows fill several batches and statements. The delete must not wait for the row that is not committed.
//
//tier:soak
func TestAnOpenTransactionInMySQLDelaysNoEvent(t *testing.T) {
	t.Parallel()
	server := harness.MySQL(t)
	name := server.NewDatabase(t)
	conn, late := server.Connect(t, name), server.Connect(t, name)
	harness.MariaDBExec(t, conn, "CREATE TABLE outbox (id binary(16) PRIMARY KEY DEFAULT (uuid_to_bin(uuid())), seq datetime(6) NOT NULL DEFAULT now(6), payload text)")
	harness.MariaDBExec(t, late, "BEGIN; INSERT INTO outbox (payload) VALUES ('late')")
	harness.MariaDBExec(t, conn, "INSERT INTO outbox (payload) WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 700) SELECT i FROM n")
	r := newTextRoute(t, "routes: {r: {input: {"+pollingInput(server.URL(name))("outbox")+", middlewares: [{outbox: {}}]}, output: {file: {path: out, format: raw}}, batch_size: 300}}")
	r.run()
	harness.MariaDBExec(t, late, "COMMIT")
	r.run()

	events := strings.Fields(r.lines("out"))
	expect(t, "events", fmt.Sprint(len(events), len(slices.Compact(slices.Sorted(slices.Values(events)))), events[len(events)-1:]), "701 701 [late]")
}

//tier:soak transactions_false
func TestEventsWithABadTopicAreDeadLetters(t *testing.T) {
	t.Parallel()
	for _, transactions := range []bool{true, false} {
		t.Run(fmt.Sprint("transactions ", transactions), func(t *testing.T) {
			t.Parallel()
			topics := newEventTopics(t)
			input, good := topics.prefix+".in", topics.prefix+".good"
			topics.broker.CreateTopic(t, input, 1)
			topics.broker.CreateTopic(t, good, 1)
			causes := map[string]string{
				`null`:                           "topic: ${payload:to} is missing or NULL",
				`"two words"`:                    "is not a valid topic name",
				`"__mqb_positions"`:              "internal topic",
				`"` + input + `"`:                "is the input of this route",
				`"` + topics.prefix + `.absent"`: "absent does not exist",
			}
			send := func(value string) { topics.broker.Produce(t, &kgo.Record{Topic: input, Value: []byte(value)}) }
			event := fmt.Sprintf(`{"to":%q,"customer":"alice"}`, good)
			send(event)
			for to := range maps.Keys(causes) {
				send(`{"to":` + to + `,"customer":"bob"}`)
			}

			send(fmt.Sprintf(`{"to":%q}`, good))
			causes["no key"] = "partition_key: ${payload:customer} is missing or NULL"
			send(event)

			r := newTextRoute(t, fmt.Sprintf(`routes:
  r:
    input: {kafka: {url: "%[1]s,%[1]s", topic: %[2]s, group_id: %[2]s}}
    output:
      kafka: {url: %[1]q, topic: "${payload:to}", partition_key: "${payload:customer}", create_topic: false, transactions: %[3]t}
      middlewares: [{dlq: {endpoint: {file: {path: dead, format: json}}}}]
`, topics.broker.Addr, input, transactions))
			r.run()
			expect(t, "events", topics.describe("good"), fmt.Sprintf("alice %[1]q\nalice %[1]q", event))
			letters := r.lines("dead")
			expect(t, "letters", fmt.Sprint(strings.Count(letters, `"mqb.dlq.error"`)), fmt.Sprint(len(causes)))
			for _, cause := range causes {
				if !strings.Contains(letters, cause) {
					t.Errorf("want a letter with %q:\n%s", cause, letters)
				}
			}
		})
	}
}

func TestAWrongOutboxIsRefusedBeforeARowIsLost(t *testing.T) {
	t.Parallel()
	database, file := harness.Postgres(t).NewDatabase(t), filepath.Join(t.TempDir(), "shop.db")
	harness.PostgresExec(t, database, readText(t, "events.sql")+insertEvent("order", 1)+"CREATE TABLE keyless (seq bigint)")
	harness.SQLiteExec(t, file, "CREATE TABLE outbox (seq integer PRIMARY KEY, payload text)")
	careless := harness.StartMariaDB(t, "--innodb-flush-log-at-trx-commit=0")
	forgetful := mysqlEvents(t, &careless.MySQLAccess, eventJSON, false)
	forgetful.exec("CREATE TABLE outbox (" + forgetful.columns + ", payload text)")
	outbox := pollingInput(database)("outbox")
	for input, cause := range map[string]string{
		forgetful.input("outbox"):                                 "innodb_flush_log_at_trx_commit is 0",
		pollingInput(outboxRole(t, database, "SELECT"))("outbox"): "grant SELECT and DELETE",
		pollingInput(database)("keyless"):                         "no primary key",
		pollingInput("sqlite://" + file)("outbox"):                "AUTOINCREMENT",
		strings.Replace(outbox, ": seq", ": sec", 1):              "correct order_column",
		strings.Replace(outbox, "true", "false", 1):               "needs delete_after_read",
		outbox + ", middlewares: [{outbox: {table: outbux}}]":     "table is outbux, but the input reads public.outbox",
		outbox + ", middlewares: [{outbox: {key: aggregate}}]":    `has no column "aggregate" (name the right column with key in the step outbox)`,
	} {
		newTextRoute(t, "routes: {r: {input: {"+input+"}, output: {file: {path: out}}, on_error: drop}}").failWith(cause)
	}

	load := fmt.Sprintf("routes: {r: {input: {%s}, output: {sqlx: {url: %q, table: keyless, columns: auto, load_mode: replace}}, exit_on_empty: true}}", outbox, database)
	newTextRoute(t, load).failWith("load_mode")
	letters := fmt.Sprintf("routes: {r: {input: {%s}, output: {file: {path: out}, middlewares: [{dlq: {endpoint: {sqlx: {url: %q, table: dead}}}}]}, required_delivery: effectively-once}}", outbox, database)
	newTextRoute(t, letters).failWith("the route is at-least-once")
	expect(t, "rows", harness.PostgresValue[string](t, database, "SELECT count(*)::text FROM outbox"), "1")
}
