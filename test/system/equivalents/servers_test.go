//go:build servers

package equivalents

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/test/harness"
)

const (
	ordersTable  = "CREATE TABLE orders (id int PRIMARY KEY, status text); ALTER TABLE orders REPLICA IDENTITY FULL;"
	orderChanges = "INSERT INTO orders VALUES (1, 'new'); UPDATE orders SET status = 'paid'; DELETE FROM orders;"
	newOrder     = `{"id":1,"status":"new"}`
	paidOrder    = `{"id":1,"status":"paid"}`
)

// serverCases share one broker, so each needs topics of its own.
var serverCases = map[string]func(t *serverTrial){
	"InsertField with offset.field": func(t *serverTrial) {
		t.runOnTopics(record("placed", `{"id":1}`), record("placed", `{"id":2}`))
		t.expect("out", `{"id":1,"topic":"placed","partition":0,"offset":0}`, `{"id":2,"topic":"placed","partition":0,"offset":1}`)
	},
	"RegexRouter": func(t *serverTrial) {
		t.runOnTopics(record("prod.orders", newOrder), record("prod.users", ann))
		t.expectTopic("copy-orders", "k="+newOrder)
		t.expectTopic("copy-users", "k="+ann)
	},
	"A router by header": func(t *serverTrial) {
		addressed := record("letters", ann)
		addressed.Headers = []kgo.RecordHeader{{Key: "dest", Value: []byte("named")}}
		t.runOnTopics(addressed, record("letters", newOrder))
		t.expectTopic("named", "k="+ann)
		t.expectTopic("other", "k="+newOrder)
	},
	"TimestampRouter": func(t *serverTrial) {
		visit := record("visits", ann)
		visit.Timestamp = time.UnixMilli(1700000000000)
		t.runOnTopics(visit)
		t.expectTopic("visits-20231114", "k="+ann)
	},
	"TopicNameMatches": func(t *serverTrial) {
		t.runOnTopics(record("eu-orders", `{"id":1,"email":"a"}`), record("us-orders", `{"id":2,"email":"b"}`))
		t.expectTopic("orders", `k={"id":1}`, `k={"id":2,"email":"b"}`)
	},
	"PartitionRouting": func(t *serverTrial) {
		events := []*kgo.Record{{Topic: "events", Key: []byte("deleted")}}
		var want []string
		for id := range 100 {
			value := fmt.Sprintf(`{"after":{"name":"n%d"}}`, id%10)
			if id >= 90 {
				value = fmt.Sprintf(`{"after":null,"before":{"name":"n%d"}}`, id%10)
			}

			events, want = append(events, &kgo.Record{Topic: "events", Key: fmt.Append(nil, id), Value: []byte(value)}), append(want, fmt.Sprint(id, "=", value))
		}

		t.runOnTopics(events...)
		t.expectTopic("people", want...)

		places, partitions := map[string]bool{}, map[int32]bool{}
		for _, r := range t.consume("people") {
			places[fmt.Sprint(r.Partition, r.Value[len(r.Value)-len(`n0"}}`):])], partitions[r.Partition] = true, true
		}

		if len(places) != 10 || len(partitions) < 3 {
			t.Errorf("10 names are in %d places, in %d partitions", len(places), len(partitions))
		}
	},
	"ByLogicalTableRouter": func(t *serverTrial) {
		t.runOnChanges("CREATE TABLE buyers_shard1 (id int PRIMARY KEY); CREATE TABLE buyers_shard2 (id int PRIMARY KEY)",
			"INSERT INTO buyers_shard1 VALUES (1); INSERT INTO buyers_shard2 VALUES (1)")
		t.expectTopic("buyers", `buyers_shard1:[1]={"id":1}`, `buyers_shard2:[1]={"id":1}`)
	},
	"MongoEventRouter": func(t *serverTrial) {
		change := func(operation, document string) *kgo.Record {
			return &kgo.Record{Topic: "documents", Value: []byte(document), Headers: []kgo.RecordHeader{
				{Key: "mongodb.operation", Value: []byte(operation)}, {Key: "mongodb.document_id", Value: []byte("e1")},
			}}
		}

		t.runOnTopics(change("insert", `{"_id":"e1","aggregatetype":"order","aggregateid":"42","payload":{"total":5}}`), change("delete", `{"_id":"e1"}`))
		t.expectTopic("outbox.event.order", `42={"total":5}`)
		t.expectHeaders("outbox.event.order", "id", "e1")
	},
	"ExtractChangedRecordState of a table": func(t *serverTrial) {
		t.runOnChanges(ordersTable, orderChanges+"INSERT INTO orders VALUES (2, NULL); UPDATE orders SET id = 3, status = 'new'")
		t.expectHeaders("updates", "Changed", "status", "id,status")
	},
	"A predicate on the table": func(t *serverTrial) {
		t.runOnChanges("CREATE TABLE customers (id int PRIMARY KEY, email text); CREATE TABLE shops (id int PRIMARY KEY, email text)",
			"INSERT INTO customers VALUES (1, 'a@b.c'); INSERT INTO shops VALUES (2, 'd@e.f')")
		t.expect("masked", `{"id":1,"email":"****"}`)
		t.expect("others", `{"id":2,"email":"d@e.f"}`)
	},
	"cache with set": func(t *serverTrial) {
		const article = `{"article":{"id":"a1","title":"T"}}`
		redis := t.useRedis()
		t.runOn(article)

		stored, err := redis.Must(t, "GET", "article:a1").ToString()
		must(t.T, err)
		t.equal("the key", []string{stored}, article)

		if seconds, err := redis.Must(t, "TTL", "article:a1").AsInt64(); err != nil || seconds < 167*3600 || seconds > 168*3600 {
			t.Errorf("the key expires in %d seconds (%v)", seconds, err)
		}
	},
	"cache with get": func(t *serverTrial) {
		t.useRedis().Must(t, "SET", "article:a2", `{"title":"T"}`)
		t.runOn(`{"parent_id":"a2"}`, `{"parent_id":"a3"}`)
		t.expect("out", `{"parent_id":"a2","parent":{"title":"T"}}`, `{"parent_id":"a3","parent":null}`)
	},
	"http_server with sql_raw": func(t *serverTrial) {
		address := fmt.Sprint("127.0.0.1:", harness.FreePort(t))
		t.fill = append(t.fill, "127.0.0.1:8080", address, "exit_on_empty: true", "exit_on_empty: false")
		harness.PostgresExec(t, t.database, "CREATE TABLE docs (title text); INSERT INTO docs VALUES ('Ann''s dogs'), ('Ann''s dogs'), ('cats')")
		t.start("")

		var answer []byte
		harness.Eventually(t, patience, func() error {
			request, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+address+"/search?q=Ann%27s+dogs", nil)
			request.Close = true

			response, err := http.DefaultClient.Do(request)
			if err != nil {
				return err
			}
			defer response.Body.Close()

			if answer, err = io.ReadAll(response.Body); response.StatusCode == http.StatusServiceUnavailable {
				return fmt.Errorf("the route isn't ready: %s", answer)
			}

			return err
		})
		t.equal("the answer", []string{string(answer)}, `{"hits":[{"title":"Ann's dogs"},{"title":"Ann's dogs"}]}`)
	},
	"Filter CDC events": func(t *serverTrial) {
		t.runOnChanges(ordersTable, orderChanges)
		t.equal("out", lists.Map(t.written("out"), func(line string) string {
			var got struct {
				Operation, Table string
				Data             json.RawMessage
				Timestamp        time.Time
			}
			must(t.T, json.Unmarshal([]byte(line), &got))

			return fmt.Sprintf("%s %s %s %t", got.Operation, got.Table, got.Data, got.Timestamp.IsZero())
		}), "insert orders "+newOrder+" false", "update orders "+paidOrder+" false")
	},
	"Route CDC to topics": func(t *serverTrial) {
		t.runOnChanges("CREATE TABLE cups (id int PRIMARY KEY); CREATE TABLE pots (id int PRIMARY KEY)", "INSERT INTO cups VALUES (1); INSERT INTO pots VALUES (2)")
		t.expectTopic("cups", `[1]={"id":1}`)
		t.expectTopic("pots", `[2]={"id":2}`)
	},
	"Route CDC by event type": func(t *serverTrial) {
		t.runOnChanges(ordersTable, orderChanges)
		t.expect("inserts", newOrder)
		t.expect("changes", paidOrder, paidOrder)
	},
	"Route CDC to S3": func(t *serverTrial) {
		t.fill = append(t.fill, "s3://lake/changes", "file://"+t.dir)
		t.runOnChanges(ordersTable, "INSERT INTO orders VALUES (1, 'new')")

		parts, _ := filepath.Glob(filepath.Join(t.dir, "table=orders/day=????-??-??/hour=??/*.jsonl"))
		if len(parts) != 1 {
			t.Fatalf("the parts are %v", parts)
		}

		part, err := os.ReadFile(parts[0])
		if err != nil || !strings.Contains(string(part), `"status":"new"`) || !strings.Contains(string(part), `"insert"`) {
			t.Errorf("the part has %s (%v)", part, err)
		}
	},
	"Fan-in replication": func(t *serverTrial) {
		harness.PostgresExec(t, t.database, "CREATE TABLE combined (source_table text, record_id int, data jsonb, PRIMARY KEY (source_table, record_id))")
		t.runOnChanges(ordersTable+"CREATE TABLE users (id int PRIMARY KEY)", "INSERT INTO users VALUES (1), (2); UPDATE users SET id = 3 WHERE id = 2;"+orderChanges)
		t.expectQuery("SELECT concat(source_table, record_id, data) FROM combined", `users1{"id": 1}`, `users3{"id": 3}`)
	},
	"Change retention": func(t *serverTrial) {
		t.runOnChanges(ordersTable, orderChanges)
		t.expectQuery("SELECT string_agg(_operation || ' ' || status, ', ' ORDER BY _version) FROM events_orders", "insert new, update paid, delete paid")
	},
	"Trigger workflows": func(t *serverTrial) {
		t.runOnChanges(ordersTable, "INSERT INTO orders VALUES (1, 'new'), (2, NULL), (3, 'paid'); UPDATE orders SET status = 'paid'; UPDATE orders SET id = id + 3; DELETE FROM orders")
		t.expect("out", paidOrder, `{"id":2,"status":"paid"}`)
	},
	"Stream to a webhook": func(t *serverTrial) {
		t.runOnChanges(ordersTable, orderChanges)
		t.expect("/app/changes Bearer token", `{"action":"insert","table":"orders","record":`+newOrder+`}`,
			`{"action":"update","table":"orders","record":`+paidOrder+`}`, `{"action":"delete","table":"orders","record":`+paidOrder+`}`)
	},
}

func TestRoutesWithServers(t *testing.T) {
	t.Parallel()
	broker := harness.StartKafka(t, harness.KafkaOptions{})

	runCases(t, serverCases, func(t *testing.T, r row, run func(*serverTrial)) {
		s := &serverTrial{trial: newTrial(t, r), broker: broker, database: harness.Postgres(t).NewDatabase(t)}
		s.fill = append(s.fill, "      kafka: {", fmt.Sprintf("      kafka: {url: %q, group_id: %s, ", broker.Addr, rand.Text()),
			"kafka: {", fmt.Sprintf("kafka: {url: %q, ", broker.Addr), "sqlx: {", fmt.Sprintf("sqlx: {url: %q, ", s.database))
		run(s)
	})
}

// serverTrial fills in the settings that the page leaves out.
type serverTrial struct {
	*trial
	broker   *harness.KafkaBroker
	database string
}

func (t *serverTrial) useRedis() *harness.RedisServer {
	redis := harness.StartRedis(t)
	t.fill = append(t.fill, "redis_keys: {", fmt.Sprintf("redis_keys: {url: %q, ", redis.URL()))

	return redis
}

func record(topic, value string) *kgo.Record {
	return &kgo.Record{Topic: topic, Key: []byte("k"), Value: []byte(value)}
}

// runOnTopics reads the topic of the first record, unless the row has an input.
func (t *serverTrial) runOnTopics(records ...*kgo.Record) {
	t.Helper()
	for i, r := range records {
		if i == 0 || r.Topic != records[i-1].Topic {
			t.broker.CreateTopic(t, r.Topic, 1, "retention.ms", "-1")
		}
	}

	t.broker.Produce(t, records...)
	t.run("kafka: {topic: " + records[0].Topic + "}")
}

// runOnChanges captures the changes of new tables, which have a database of their own.
func (t *serverTrial) runOnChanges(tables, changes string) {
	t.Helper()
	source, slot := harness.Postgres(t).NewDatabase(t), "s"+strings.ToLower(rand.Text())
	harness.PostgresExec(t, source, tables+"; CREATE PUBLICATION p FOR ALL TABLES")
	harness.PostgresExec(t, source, "SELECT pg_create_logical_replication_slot('"+slot+"', 'pgoutput')")
	harness.PostgresExec(t, source, changes)

	t.run(fmt.Sprintf("postgres_cdc: {url: %q, publication: p, slot_name: %s}", source, slot))
}

func (t *serverTrial) consume(topic string) (records []*kgo.Record) {
	t.Helper()
	ends, err := t.broker.Admin(t).ListEndOffsets(t.Context(), topic)
	must(t.T, err)

	var count int64
	for _, end := range ends[topic] {
		count += end.Offset
	}

	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()

	for client := t.broker.Client(t, kgo.ConsumeTopics(topic)); int64(len(records)) < count; {
		fetches := client.PollFetches(ctx)
		must(t.T, fetches.Err())
		records = append(records, fetches.Records()...)
	}

	return records
}

// expectTopic takes records as KEY=VALUE.
func (t *serverTrial) expectTopic(topic string, want ...string) {
	t.Helper()
	t.equal(topic, lists.Map(t.consume(topic), func(r *kgo.Record) string { return string(r.Key) + "=" + string(r.Value) }), want...)
}

func (t *serverTrial) expectHeaders(topic, name string, want ...string) {
	t.Helper()
	var got []string
	for _, r := range t.consume(topic) {
		for _, header := range r.Headers {
			if header.Key == name {
				got = append(got, string(header.Value))
			}
		}
	}

	t.equal("the header "+name, got, want...)
}

func (t *serverTrial) expectQuery(query string, want ...string) {
	t.Helper()
	t.equal(query, harness.PostgresValue[[]string](t, t.database, "SELECT ARRAY("+query+")"), want...)
}
