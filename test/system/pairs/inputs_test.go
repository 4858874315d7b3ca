//go:build servers

package pairs

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/rabbitmq/amqp091-go"
	"github.com/redis/rueidis"
	"github.com/twmb/franz-go/pkg/kgo"
	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// endpoint names a form of an input or an output.
type endpoint struct {
	id   string // in the name of the test
	form string // a name of the package forms
	// variant says which system or mode is used, if the form covers several.
	variant string
}

func (e endpoint) title() string {
	if e.variant == "" {
		return e.form
	}

	return e.form + " (" + e.variant + ")"
}

type input struct {
	endpoint
	create func(t *testing.T) source
}

// source is an input on a real server. Each record is a JSON object with the field id.
type source struct {
	yaml    string
	add     func(ids []int)
	filling filling
	// twoPhases is set if the first records are read in another way than later ones.
	twoPhases bool
	// firstPhase is the number of those records, if it isn't firstRecords.
	firstPhase int
	// steps come before the limiter. scale multiplies the records and the pace with -all.
	steps []string
	scale int
	// unsettled returns how many messages a queue still has. It is nil for other inputs.
	unsettled func() int
	// change alters the input during strike n, which counts from 0. It is nil if the input only grows.
	change func(n int)
}

// filling says when an input can get its records. TestSnapshotEndsAfterTheRows pins that a snapshot ends.
type filling int

const (
	always       filling = iota
	atStart              // it ignores later ones
	whileRunning         // it ignores earlier ones
	endless              // it makes them itself, and counts from 0
)

const (
	payload = `{"id":%d}`

	cursorForm      = "`sqlx`, PostgreSQL, MySQL and MariaDB"
	postgresAllForm = "`postgres_cdc`, `capture_all` or `snapshot`"
	mysqlAllForm    = "`mysql_cdc`, `capture_all` or `snapshot`"
)

var (
	csvFile    = input{endpoint{"file", "`file`", ""}, fromCSV}
	kafkaTopic = input{endpoint{"kafka", "`kafka`", ""}, fromKafka}
	jetStream  = input{endpoint{"jetstream", "`nats`, JetStream", ""}, fromJetStream}
	amqpStream = input{endpoint{"amqp_stream", "`amqp`, `stream`", ""}, fromAMQPStream}
	redisLog   = input{endpoint{"redis_log", "`redis_streams`, `no_group`", ""}, fromRedisLog}
	objects    = input{endpoint{"objects", "`object_store`", ""}, fromObjects}
	static     = input{endpoint{"static", "`static`", ""}, fromStatic}
	sequence   = input{endpoint{"sequence", "`sequence`", "a file, then Kafka"}, fromSequence}

	postgresChanges  = input{endpoint{"postgres_cdc", "`postgres_cdc`", ""}, fromPostgresLog("capture_new")}
	postgresAll      = input{endpoint{"postgres_all", postgresAllForm, "`capture_all`"}, fromPostgresLog("capture_all")}
	postgresSnapshot = input{endpoint{"postgres_snapshot", postgresAllForm, "`snapshot`"}, fromPostgresLog("snapshot")}
	mysqlChanges     = input{endpoint{"mysql_cdc", "`mysql_cdc`", "MySQL"}, fromBinaryLog(mysql, "capture_new")}
	mariadbChanges   = input{endpoint{"mariadb_cdc", "`mysql_cdc`", "MariaDB"}, fromBinaryLog(mariadb, "capture_new")}
	mysqlAll         = input{endpoint{"mysql_all", mysqlAllForm, "MySQL, `capture_all`"}, fromBinaryLog(mysql, "capture_all")}
	mariadbSnapshot  = input{endpoint{"mariadb_snapshot", mysqlAllForm, "MariaDB, `snapshot`"}, fromBinaryLog(mariadb, "snapshot")}

	postgresCursor   = input{endpoint{"postgres", cursorForm, "PostgreSQL"}, fromCursor(postgres)}
	mysqlCursor      = input{endpoint{"mysql", cursorForm, "MySQL"}, fromCursor(mysql)}
	mariadbCursor    = input{endpoint{"mariadb", cursorForm, "MariaDB"}, fromCursor(mariadb)}
	sqliteCursor     = input{endpoint{"sqlite", "`sqlx`, SQLite", ""}, fromCursor(sqlite)}
	clickHouseCursor = input{endpoint{"clickhouse", "`clickhouse`", ""}, fromClickHouse}

	mongoAll      = input{endpoint{"mongodb_all", "`mongodb`, `capture_all`", ""}, fromMongo("capture_all")}
	mongoChanges  = input{endpoint{"mongodb_changes", "`mongodb`, `capture_new`", ""}, fromMongo("capture_new")}
	mongoSnapshot = input{endpoint{"mongodb_snapshot", "`mongodb`, `snapshot`", ""}, fromMongo("snapshot")}

	mongoQueue   = input{endpoint{"mongodb_queue", "`mongodb`, `consumer`", ""}, fromMongo("consumer")}
	sqsQueue     = input{endpoint{"sqs", "`aws`", ""}, fromSQS}
	natsConsumer = input{endpoint{"nats_consumer", "`nats`, `consumer`", ""}, fromNATSConsumer}
	redisGroup   = input{endpoint{"redis", "`redis_streams`", ""}, fromRedis}
	queueTable   = input{endpoint{"queue_table", "`sqlx`, a queue table", "PostgreSQL"}, fromQueueTable}
)

var names atomic.Int64

// newName returns a name that no other pair uses on a shared server.
func newName() string { return fmt.Sprint("pair", names.Add(1)) }

func fromCSV(t *testing.T) source {
	file := filepath.Join(t.TempDir(), "in.csv")
	return source{yaml: fmt.Sprintf("file: {path: %q, format: csv}", file), filling: atStart, add: func(ids []int) {
		fleettest.Must(t, os.WriteFile(file, []byte("id\n"+join("%d\n", ids, "")), 0o644))
	}}
}

func fromKafka(t *testing.T) source {
	broker := harness.Kafka(t)
	topic := broker.Topic(t, 1)
	return source{yaml: fmt.Sprintf("kafka: {url: %q, topic: %s, group_id: %s}", broker.Addr, topic, newName()), add: func(ids []int) {
		records := make([]*kgo.Record, len(ids))
		for i, id := range ids {
			records[i] = &kgo.Record{Topic: topic, Value: fmt.Appendf(nil, payload, id)}
		}

		broker.Produce(t, records...)
	}}
}

// fromObjects puts each object before the earlier ones in the listing, so later records overtake unread ones.
func fromObjects(t *testing.T) source {
	server := harness.S3(t)
	bucket := server.NewBucket(t)
	client := server.Client(t, bucket).API
	return source{yaml: fmt.Sprintf("object_store: {url: %q, format: raw, polling_interval_ms: 100}", server.URL(bucket+"/in")), add: func(ids []int) {
		for some := range slices.Chunk(ids, transactionSize) {
			key := fmt.Sprintf("in/%d.jsonl", 999_999-some[0])
			_, err := client.PutObject(t.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: &key, Body: strings.NewReader(join(payload+"\n", some, ""))})
			fleettest.Must(t, err)
		}
	}}
}

func fromStatic(*testing.T) source {
	return source{yaml: `static: '{"id":${gen:counter}}'`, filling: endless}
}

func fromSequence(t *testing.T) source {
	first, second := fromCSV(t), fromKafka(t)
	return source{yaml: fmt.Sprintf("sequence: {endpoints: [{%s}, {%s}]}", first.yaml, second.yaml), twoPhases: true, add: func(ids []int) {
		if ids[0] == 1 {
			first.add(ids)
		} else {
			second.add(ids)
		}
	}}
}

func newTable(db database) (add func(ids []int)) {
	db.exec("CREATE TABLE t (id integer PRIMARY KEY)")
	return func(ids []int) { db.insert("t", "(%d)", ids) }
}

func fromCursor(open func(*testing.T) database) func(*testing.T) source {
	return func(t *testing.T) source {
		db := open(t)
		return source{yaml: fmt.Sprintf("sqlx: {url: %q, table: t, cursor_column: id}", db.url), add: newTable(db)}
	}
}

// capturing returns an input that copies a table, follows its changes, or both.
func capturing(consume, yaml string, add func([]int)) source {
	fillings := map[string]filling{"capture_new": whileRunning, "snapshot": atStart}
	return source{yaml: yaml, add: add, filling: fillings[consume], twoPhases: consume == "capture_all"}
}

func fromPostgresLog(consume string) func(*testing.T) source {
	return func(t *testing.T) source {
		db := postgres(t)
		add := newTable(db)
		db.exec("CREATE PUBLICATION p FOR TABLE t")
		return capturing(consume, fmt.Sprintf("postgres_cdc: {url: %q, publication: p, slot_name: %s, consume: %s}", db.url, newName(), consume), add)
	}
}

func fromBinaryLog(open func(*testing.T) database, consume string) func(*testing.T) source {
	return func(t *testing.T) source {
		db := open(t)
		return capturing(consume, fmt.Sprintf("mysql_cdc: {url: %q, tables: t, consume: %s}", db.url, consume), newTable(db))
	}
}

func fromQueueTable(t *testing.T) source {
	db := postgres(t)
	db.exec("CREATE TABLE t (id bigserial PRIMARY KEY, payload bytea NOT NULL, locked_until timestamptz)")
	return source{
		yaml:      fmt.Sprintf("sqlx: {url: %q, table: t, delete_after_read: true}", db.url),
		add:       func(ids []int) { db.insert("t (payload)", "('"+payload+"')", ids) },
		unsettled: func() int { return db.numbers("SELECT count(*) FROM t")[0] },
	}
}

func fromClickHouse(t *testing.T) source {
	server := harness.ClickHouse(t)
	table := server.NewTable(t, "(id Int32) ENGINE = MergeTree ORDER BY id")
	return source{yaml: fmt.Sprintf("clickhouse: {url: %q, table: %s, cursor_column: id}", server.URL(), table), add: func(ids []int) {
		server.Query(t, fmt.Sprintf("INSERT INTO %s SELECT number FROM numbers(%d, %d)", table, ids[0], len(ids)))
	}}
}

func fromMongo(consume string) func(*testing.T) source {
	return func(t *testing.T) source {
		var server *harness.MongoServer
		if consume == "consumer" {
			server = harness.StartStandaloneMongo(t) // on a busy machine, a replica set updates documents very slowly
		} else {
			server = harness.Mongo(t)
		}

		db := server.NewDatabase(t)
		fleettest.Must(t, db.CreateCollection(t.Context(), "t"))
		source := capturing(consume, fmt.Sprintf("mongodb: {url: %q, database: %s, collection: t, consume: %s}", server.URL(""), db.Name(), consume), func(ids []int) {
			documents := make([]bson.M, len(ids))
			for i, id := range ids {
				documents[i] = bson.M{"id": id}
			}

			_, err := db.Collection("t").InsertMany(t.Context(), documents)
			fleettest.Must(t, err)
		})

		if consume == "consumer" {
			source.unsettled = func() int {
				count, err := db.Collection("t").CountDocuments(t.Context(), bson.D{})
				fleettest.Must(t, err)
				return int(count)
			}
		}

		return source
	}
}

// newStream creates a stream whose only subject is its name.
func newStream(t *testing.T, config jetstream.StreamConfig) (url, name string, client jetstream.JetStream) {
	server := harness.NATS(t)
	client, err := jetstream.New(server.Client(t), jetstream.WithDefaultTimeout(patience))
	fleettest.Must(t, err)

	config.Name = newName()
	_, err = client.CreateStream(t.Context(), config)
	fleettest.Must(t, err)
	return server.URL(), config.Name, client
}

func publishTo(t *testing.T, client jetstream.JetStream, subject string) func(ids []int) {
	return func(ids []int) {
		for _, id := range ids {
			_, err := client.PublishAsync(subject, fmt.Appendf(nil, payload, id))
			fleettest.Must(t, err)
		}

		<-client.PublishAsyncComplete()
	}
}

func fromJetStream(t *testing.T) source {
	url, name, client := newStream(t, jetstream.StreamConfig{})
	return source{yaml: fmt.Sprintf("nats: {url: %q, stream: %s}", url, name), add: publishTo(t, client, name)}
}

func fromNATSConsumer(t *testing.T) source {
	url, name, client := newStream(t, jetstream.StreamConfig{Retention: jetstream.WorkQueuePolicy})
	return source{
		yaml: fmt.Sprintf("nats: {url: %q, stream: %s, consumer: c}", url, name),
		add:  publishTo(t, client, name),
		unsettled: func() int {
			stream, err := client.Stream(t.Context(), name)
			fleettest.Must(t, err)
			return int(stream.CachedInfo().State.Msgs)
		},
	}
}

// fromAMQPStream has small segments, since each leaves a hole in the offsets.
func fromAMQPStream(t *testing.T) source {
	server, stream := harness.RabbitMQ(t), newName()
	channel := server.Channel(t)
	_, err := channel.QueueDeclare(stream, true, false, false, false, amqp091.Table{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 2000})
	fleettest.Must(t, err)
	fleettest.Must(t, channel.Confirm(false))

	return source{yaml: fmt.Sprintf("amqp: {url: %q, queue: %s, stream: true}", server.URL(), stream), add: func(ids []int) {
		for _, id := range ids {
			confirmation, err := channel.PublishWithDeferredConfirm("", stream, true, false, amqp091.Publishing{Body: fmt.Appendf(nil, payload, id)})
			fleettest.Must(t, err)
			if id%transactionSize == 0 && !confirmation.Wait() {
				t.Fatalf("the stream has refused record %d", id)
			}
		}
	}}
}

func addEntries(t *testing.T, client rueidis.Client, stream string) func(ids []int) {
	return func(ids []int) {
		commands := make(rueidis.Commands, len(ids))
		for i, id := range ids {
			commands[i] = client.B().Xadd().Key(stream).Id("*").FieldValue().FieldValue("payload", fmt.Sprintf(payload, id)).Build()
		}

		for _, reply := range client.DoMulti(t.Context(), commands...) {
			fleettest.Must(t, reply.Error())
		}
	}
}

func fromRedisLog(t *testing.T) source {
	server, stream := harness.Redis(t), newName()
	return source{yaml: fmt.Sprintf("redis_streams: {url: %q, stream: %s, no_group: true}", server.URL(), stream), add: addEntries(t, server.Client(t), stream)}
}

func fromRedis(t *testing.T) source {
	server, stream := harness.Redis(t), newName()
	client := server.Client(t)
	return source{
		yaml: fmt.Sprintf("redis_streams: {url: %q, stream: %s, group: g, read_from_start: true}", server.URL(), stream),
		add:  addEntries(t, client, stream),
		unsettled: func() int {
			summary, err := client.Do(t.Context(), client.B().Xpending().Key(stream).Group("g").Build()).ToArray()
			fleettest.Must(t, err)
			pending, err := summary[0].AsInt64()
			fleettest.Must(t, err)
			return int(pending)
		},
	}
}

// sqsRequest is how many messages fit into a request.
const sqsRequest = 10

func sqsEndpoint(server *harness.AWSServer, queue string) string {
	return fmt.Sprintf("aws: {queue_url: %q, endpoint_url: %q, region: us-east-1, access_key: test, secret_key: test}", queue, server.URL())
}

func fromSQS(t *testing.T) source {
	server := harness.SQS(t)
	queue, client := server.NewQueue(t, "", map[string]string{"VisibilityTimeout": "5"}), server.Queues()
	return source{
		yaml: sqsEndpoint(server, queue),
		add: func(ids []int) {
			for some := range slices.Chunk(ids, sqsRequest) {
				request := sqs.SendMessageBatchInput{QueueUrl: &queue}
				for _, id := range some {
					request.Entries = append(request.Entries, types.SendMessageBatchRequestEntry{Id: aws.String(strconv.Itoa(id)), MessageBody: aws.String(fmt.Sprintf(payload, id))})
				}

				_, err := client.SendMessageBatch(t.Context(), &request)
				fleettest.Must(t, err)
			}
		},
		unsettled: countSQS(t, client, queue),
	}
}

// countSQS counts the messages of a queue. ElasticMQ's numbers are exact.
func countSQS(t *testing.T, client *sqs.Client, queue string) func() int {
	counters := []types.QueueAttributeName{types.QueueAttributeNameApproximateNumberOfMessages, types.QueueAttributeNameApproximateNumberOfMessagesNotVisible}
	return func() (count int) {
		reply, err := client.GetQueueAttributes(t.Context(), &sqs.GetQueueAttributesInput{QueueUrl: &queue, AttributeNames: counters})
		fleettest.Must(t, err)
		for _, counter := range counters {
			messages, err := strconv.Atoi(reply.Attributes[string(counter)])
			fleettest.Must(t, err)
			count += messages
		}

		return count
	}
}
