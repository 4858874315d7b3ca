//go:build servers

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// bridgeConfiguration is a configuration as users of mq-bridge have it, also with keys that mqb
// doesn't need. Orders pass from the file IN to the file OUT.
type bridgeConfiguration struct {
	endpoints string // the types that it tests
	send      string // the output of a route that reads IN
	receive   string // the input of a route that writes OUT
	more      string // other routes
	// replace returns pairs of a word in the configuration and its value.
	replace func(t *testing.T) []string
	forgets bool // what was sent before the first subscription
}

func freePort(t *testing.T) []string { return []string{"PORT", fmt.Sprint(harness.FreePort(t))} }

func newShop(t *testing.T) []string {
	url := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, url, "CREATE TABLE orders (id bigint PRIMARY KEY, name text); CREATE TABLE job_queue (id bigserial PRIMARY KEY, payload bytea NOT NULL, locked_until timestamptz)")
	return []string{"URL", url}
}

// answeringService returns a route from IN to an output, and one that is its service: it writes the
// bodies of the requests to OUT.
func answeringService(keys, output, path, answer string) string {
	return fmt.Sprintf(`send:
  %s
  input: {file: {path: IN, format: normal}}
  output: {%s}
service:
  input: {http: {url: "0.0.0.0:PORT", path: %s}}
  output: {fanout: [{file: {path: OUT, format: raw}}, {static: {raw: true, body: '%s'}}]}
`, keys, output, path, answer)
}

var bridgeConfigurations = []bridgeConfiguration{
	{
		endpoints: "amqp",
		send:      `amqp: {url: "URL", queue: file_logs}`,
		receive:   `amqp: {url: "URL", queue: file_logs, prefetch_count: 200}`,
		replace:   func(t *testing.T) []string { return []string{"URL", harness.RabbitMQ(t).URL()} },
	},
	{
		endpoints: "aws",
		send:      `aws: {queue_url: "QUEUE", region: us-east-1, endpoint_url: "URL", access_key: test, secret_key: test}`,
		receive:   `aws: {queue_url: "QUEUE", region: us-east-1, endpoint_url: "URL", access_key: test, secret_key: test, max_messages: 10, wait_time_seconds: 1}`,
		replace: func(t *testing.T) []string {
			server := harness.SQS(t)
			return []string{"URL", server.URL(), "QUEUE", server.NewQueue(t, "", nil)}
		},
	},
	{
		endpoints: "clickhouse",
		send:      `clickhouse: {url: "URL", database: default, table: TABLE, columns: {id: "${payload:id}", name: "${payload:name}"}, async_insert: true}`,
		receive:   `clickhouse: {url: "URL", database: default, table: TABLE, cursor_column: id, cursor_id: export, polling_interval_ms: 100}`,
		replace: func(t *testing.T) []string {
			server := harness.ClickHouse(t)
			return []string{"URL", server.URL(), "TABLE", server.NewTable(t, "(id Int64, name String) ENGINE = ReplacingMergeTree ORDER BY id")}
		},
	},
	{
		endpoints: "elasticsearch",
		more: answeringService("batch_size: 1", `elasticsearch: {url: "elasticsearch://127.0.0.1:PORT", index: books, api_key: k, operation: "${metadata:postgres.operation}"}`,
			"/books/_bulk", `{"items":[{"index":{"status":201}}]}`),
		replace: freePort,
	},
	{
		endpoints: "file sequence",
		receive:   `sequence: {endpoints: [{file: {path: IN, format: normal, mode: consume}}, {file: {path: IN.2, format: normal}}], cursor_id: orders}`,
	},
	{
		endpoints: "grpc",
		send:      `grpc: {url: "http://127.0.0.1:PORT", topic: orders}`,
		receive:   `grpc: {url: "0.0.0.0:PORT", server_mode: true, topic: orders}`,
		replace:   freePort,
	},
	{
		endpoints: "http_bulk",
		more: answeringService("batch_size: 2000", `http_bulk: {url: "http://127.0.0.1:PORT", headers: {Authorization: "Bearer t"}, upsert: {path: /v1/products/batch, format: json_array, envelope: '{"items": {documents}}', split_on_reject: true}, max_request_bytes: 5000000}`,
			"/v1/products/batch", "fine"),
		replace: freePort,
	},
	{
		endpoints: "http request response switch null",
		send:      `request: {to: {http: {url: "http://127.0.0.1:PORT/hooks", custom_headers: {x-kind: order}, batch_concurrency: 20}}, forward_to: {file: {path: OUT, format: raw}}}`,
		more: `hooks:
  input: {http: {url: "0.0.0.0:PORT", path: /hooks, method: POST, workers: 0, concurrency_limit: 100, inline_response_fast_path: false}}
  output: {switch: {metadata_key: x-kind, cases: {order: {response: {}}}, default: null}}
`,
		replace: freePort,
	},
	{
		endpoints: "kafka",
		send:      `kafka: {url: "URL", topic: TOPIC, producer_options: [["linger.ms", "5"]]}`,
		receive:   `kafka: {url: "URL", topic: TOPIC, group_id: bridge_group, consumer_options: [["auto.offset.reset", "earliest"]]}`,
		replace: func(t *testing.T) []string {
			broker := harness.Kafka(t)
			return []string{"URL", broker.Addr, "TOPIC", broker.Topic(t, 1)}
		},
	},
	{
		endpoints: "meilisearch",
		// One route serves both paths. A second one could start after the first poll for the task.
		more: `send:
  batch_size: 10000
  input: {file: {path: IN, format: normal}}
  output: {meilisearch: {url: "http://127.0.0.1:PORT", api_key: k, index: movies, primary_key: id}}
service:
  input: {http: {url: "0.0.0.0:PORT"}}
  output:
    switch:
      metadata_key: http_path
      cases:
        /indexes/movies/documents: {fanout: [{file: {path: OUT, format: raw}}, {static: {raw: true, body: '{"taskUid":1}'}}]}
        /tasks/1: {static: {raw: true, body: '{"status":"succeeded"}'}}
`,
		replace: freePort,
	},
	{
		endpoints: "memory",
		send:      `memory: {url: "ipc://DIR/orders.sock", capacity: 256}`,
		receive:   `memory: {url: "ipc://DIR/orders.sock", capacity: 256}`,
	},
	{
		endpoints: "mongodb",
		send:      `mongodb: {url: "URL", database: app_db, collection: webhooks, format: json}`,
		receive:   `mongodb: {url: "URL", database: app_db, collection: webhooks, consume: capture_all, cursor_id: webhooks}`,
		replace:   func(t *testing.T) []string { return []string{"URL", harness.Mongo(t).URL("")} },
	},
	{
		endpoints: "mqtt",
		send:      `mqtt: {url: "URL", topic: sensors/a, qos: 1}`,
		receive:   `mqtt: {url: "URL", topic: sensors/+, qos: 1, client_id: router, clean_session: false, keep_alive_seconds: 20}`,
		replace:   func(t *testing.T) []string { return []string{"URL", harness.Mosquitto(t).URL()} },
		forgets:   true,
	},
	{
		endpoints: "nats",
		send:      `nats: {url: "URL", subject: orders_stream.processed, stream: orders_stream}`,
		receive:   `nats: {url: "URL", subject: "orders_stream.>", stream: orders_stream, prefetch_count: 10000}`,
		replace:   func(t *testing.T) []string { return []string{"URL", harness.NATS(t).URL()} },
	},
	{
		endpoints: "openai_chat",
		send:      `request: {to: {openai_chat: {url: "http://127.0.0.1:PORT", model: llama3.2, prompt: "${payload:name}"}}, forward_to: {file: {path: OUT, format: raw}}}`,
		more: `model:
  input: {http: {url: "0.0.0.0:PORT", path: /v1/chat/completions}}
  output: {static: {raw: true, body: '{"choices":[{"message":{"content":"Summary of ${payload:messages.0.content}"}}]}'}}
`,
		replace: freePort,
	},
	{
		endpoints: "openai_embeddings",
		more: `send:
  batch_size: 1
  input: {file: {path: IN, format: normal}}
  output:
    middlewares: [{lookup: {from: {openai_embeddings: {url: "http://127.0.0.1:PORT", model: all-minilm, input: "${payload:name}"}}, into: vector}}]
    file: {path: OUT, format: raw}
model:
  input: {http: {url: "0.0.0.0:PORT", path: /v1/embeddings}}
  output: {static: {raw: true, body: '{"data":[{"embedding":[0.5,1]}]}'}}
`,
		replace: freePort,
	},
	{
		endpoints: "postgres_cdc",
		send:      `sqlx: {url: "URL", table: orders, insert_query: "insert into orders (id, name) values (${payload:id}::bigint, ${payload:name})"}`,
		receive:   `postgres_cdc: {url: "URL", publication: orders_pub, slot_name: mqb_orders, create_publication: true, publication_tables: [orders], consume: capture_all, cursor_id: orders}`,
		replace:   newShop,
	},
	{
		endpoints: "qdrant",
		more:      answeringService("batch_size: 100", `qdrant: {url: "http://127.0.0.1:PORT", collection: docs}`, "/collections/docs/points", `{"status":"ok"}`),
		replace:   freePort,
	},
	{
		endpoints: "reader fanout static",
		send:      `fanout: [{request: {to: {http: {url: "http://127.0.0.1:PORT/next"}}, forward_to: {file: {path: OUT, format: raw}}}}, {static: thanks}]`,
		more: `next:
  input: {http: {url: "0.0.0.0:PORT", path: /next}}
  output: {reader: {file: {path: IN, format: normal, mode: consume}}}
`,
		replace: freePort,
	},
	{
		endpoints: "redis_streams",
		send:      `redis_streams: {url: "URL", stream: orders, maxlen: 1000, approx_trim: true}`,
		receive:   `redis_streams: {url: "URL", stream: orders, group: mqb, consumer_name: w1, read_from_start: true}`,
		replace:   func(t *testing.T) []string { return []string{"URL", harness.Redis(t).URL()} },
	},
	{
		endpoints: "sqlx",
		send:      `sqlx: {url: "URL", table: job_queue}`,
		receive:   `sqlx: {url: "URL", table: job_queue, delete_after_read: true}`,
		replace:   newShop,
	},
	{
		endpoints: "stream_buffer",
		send:      `stream_buffer: {topic: replies, capacity: 100}`,
		receive:   `stream_buffer: {topic: replies, correlation_id: request-42, idle_ttl_secs: 3600}`,
	},
	{
		endpoints: "typesense",
		more:      answeringService("batch_size: 1", `typesense: {url: "typesense://127.0.0.1:PORT", api_key: k, collection: books}`, "/collections/books/documents/import", `{"success":true}`),
		replace:   freePort,
	},
	{
		endpoints: "websocket",
		send:      `websocket: {url: "ws://127.0.0.1:PORT/events", basic_auth: [feed, secret]}`,
		receive:   `websocket: {url: "0.0.0.0:PORT", path: /events, basic_auth: [feed, secret], message_id_header: message-id, execution_mode: auto, backlog: 4096}`,
		replace:   freePort,
	},
	{
		endpoints: "zeromq",
		send:      `zeromq: {url: "tcp://127.0.0.1:PORT", socket_type: push, bind: false}`,
		receive:   `zeromq: {url: "tcp://0.0.0.0:PORT", socket_type: pull, bind: true}`,
		replace:   freePort,
	},
}

// bridgeEndpoints are the types that mqb shares with mq-bridge.
const bridgeEndpoints = `amqp aws clickhouse elasticsearch fanout file grpc http http_bulk ibmmq kafka meilisearch memory mongodb mqtt nats null
	object_store openai_chat openai_embeddings postgres_cdc qdrant reader redis_streams request response sequence sqlx
	static stream_buffer switch typesense websocket zeromq`

//tier:soak amqp|aws|clickhouse
func TestConfigurationsOfMQBridgeRun(t *testing.T) {
	t.Parallel()
	// TestKillAroundObjects… reads the objects of object_store, and the
	// package of ibmmq has a test like this one.
	tested := []string{"ibmmq", "object_store"}
	for _, c := range bridgeConfigurations {
		tested = append(tested, strings.Fields(c.endpoints)...)
		t.Run(c.endpoints, c.run)
	}

	for _, name := range strings.Fields(bridgeEndpoints) {
		if !slices.Contains(tested, name) {
			t.Errorf("no configuration for %s", name)
		}
	}
}

// run passes orders from IN to OUT.
func (c bridgeConfiguration) run(t *testing.T) {
	dir := t.TempDir()
	in, out := fleettest.Write(t, dir, "in.jsonl", ""), filepath.Join(dir, "out.jsonl")
	fleettest.Write(t, dir, "in.jsonl.2", "")
	const orders = 3
	sent := 0
	send := func() {
		file, err := os.OpenFile(in, os.O_APPEND|os.O_WRONLY, 0)
		fleettest.Must(t, err)
		defer file.Close()
		sent++
		_, err = fmt.Fprintf(file, `{"message_id":"00000000-0000-7000-8000-%012[1]d","payload":"{\"id\":%[1]d,\"name\":\"order %[1]d.\"}","metadata":{"correlation_id":"request-42"}}`+"\n", sent)
		fleettest.Must(t, err)
	}
	for range orders {
		send()
	}

	pairs := []string{"DIR", dir, "OUT", out, "IN", in}
	if c.replace != nil {
		pairs = append(c.replace(t), pairs...)
	}

	text := c.more
	if c.send != "" {
		text += "send:\n  input: {file: {path: IN, format: normal}}\n  output: {" + c.send + "}\n"
	}

	if c.receive != "" {
		text += "receive:\n  input: {" + c.receive + "}\n  output: {file: {path: OUT, format: raw}}\n"
	}

	file := fleettest.Write(t, dir, "mq-bridge.yaml", strings.NewReplacer(pairs...).Replace(text))
	ctl := filepath.Join(fleettest.Build(t, ""), "mqbctl")
	run := harness.Start(t, harness.Spec{Path: ctl, Args: []string{"run", "--follow", "--data-dir", filepath.Join(dir, "data"), file}, Dir: dir})
	harness.Eventually(t, time.Minute, func() error {
		select {
		case <-run.Done():
			t.Fatal("the configuration was refused")
		default:
		}

		got, _ := os.ReadFile(out)
		arrived := 0
		for n := 1; n <= sent; n++ {
			found := strings.Count(string(got), fmt.Sprintf("order %d.", n))
			if found > 1 {
				t.Fatalf("order %d came %d times:\n%s", n, found, got)
			}

			arrived += found
		}

		if arrived >= orders {
			return nil
		}

		if c.forgets {
			send()
		}

		return fmt.Errorf("%d of %d orders arrived:\n%s", arrived, sent, got)
	})
}
