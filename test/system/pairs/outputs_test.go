//go:build servers

package pairs

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/twmb/franz-go/pkg/kgo"
	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

type output struct {
	endpoint
	create  func(t *testing.T) sink
	strikes []strike
}

// sink is an output on a real server.
type sink struct {
	yaml string
	// routeKeys are more lines of the route.
	routeKeys string
	// read returns the ids of all records in the output, with their repeats. It uses the system's own client.
	read func() []int
	// count replaces read during the storm, if reading removes the records or takes long.
	count func() int
}

// The strikes hit where a mistake would lose or double records: after a node has checked its lease,
// and between a write and the note that it happened.
var (
	inTransactions = []strike{
		{action: freeze, point: "tx.before-fence"}, {action: kill, point: "tx.committed"},
		{action: freeze, point: "tx.committed"}, {action: kill, point: "tx.before-fence"},
	}
	inSQLite = []strike{
		{action: freeze, point: "tx.before-fence", locks: true}, {action: kill, point: "tx.committed"},
		{action: freeze, point: "tx.committed"}, {action: kill, point: "tx.before-fence"},
	}
	inParts = []strike{
		{action: freeze, point: "part.before-link"}, {action: kill, point: "part.linked"},
		{action: freeze, point: "commit.before-write"}, {action: kill, point: "part.intent-committed"},
	}
	inAppends = []strike{
		{action: freeze, point: "append.written"}, {action: kill, point: "append.synced"},
		{action: freeze, point: "commit.before-write"}, {action: kill, point: "append.written"},
	}
	inKeyedWrites = []strike{
		{action: freeze, point: "keyed.before-send"}, {action: kill, point: "keyed.answered"},
		{action: freeze, point: "keyed.answered"}, {action: kill, point: "keyed.before-send"},
	}
)

var (
	toPostgres = output{endpoint{"postgres", "`sqlx`, PostgreSQL", ""}, intoTable(postgres), inTransactions}
	toMySQL    = output{endpoint{"mysql", "`sqlx`, MySQL and MariaDB", "MySQL"}, intoTable(mysql), inTransactions}
	toMariaDB  = output{endpoint{"mariadb", "`sqlx`, MySQL and MariaDB", "MariaDB"}, intoTable(mariadb), inTransactions}
	toSQLite   = output{endpoint{"sqlite", "`sqlx`, SQLite", ""}, intoTable(sqlite), inSQLite}
	toKafka    = output{endpoint{"kafka", "`kafka`, `transactions`", ""}, intoKafka, inTransactions}
	toMongoSet = output{endpoint{"mongodb_set", "`mongodb`, replica set", ""}, intoMongoSet, inTransactions}

	toParts        = output{endpoint{"parts", "`file`, parts", ""}, intoParts, inParts}
	toS3           = output{endpoint{"s3", "`object_store`, parts", ""}, intoS3, inParts}
	toAppendedFile = output{endpoint{"file", "`file`, one file", ""}, intoFile, inAppends}

	toMongoServer = output{endpoint{"mongodb_server", "`mongodb`, one server", ""}, intoMongoServer, inKeyedWrites}
	toNATS        = output{endpoint{"nats", "`nats`, `deduplicate`", ""}, intoNATS, inKeyedWrites}
	toSQS         = output{endpoint{"sqs", "`aws`, FIFO", ""}, intoSQS, inKeyedWrites}
	toRedisKeys   = output{endpoint{"redis_keys", "`redis_keys`", ""}, intoRedisKeys, inKeyedWrites}
)

// idOf returns the id of a JSON object. CSV gives it as a string.
func idOf(t *testing.T, object []byte) int {
	var record struct{ ID json.Number }
	if err := json.Unmarshal(object, &record); err != nil {
		t.Fatalf("%q: %v", object, err)
	}

	id, err := strconv.Atoi(record.ID.String())
	if err != nil {
		t.Fatalf("%q: %v", object, err)
	}

	return id
}

// idsOfLines leaves out a last line that is still being written.
func idsOfLines(t *testing.T, text []byte) (ids []int) {
	for line := range bytes.Lines(text[:bytes.LastIndexByte(text, '\n')+1]) {
		ids = append(ids, idOf(t, line))
	}

	return ids
}

// intoTable has no key, so the table would store a repeat.
func intoTable(open func(*testing.T) database) func(*testing.T) sink {
	return func(t *testing.T) sink {
		db := open(t)
		db.exec("CREATE TABLE arrived (id integer)")
		return sink{
			yaml: fmt.Sprintf("sqlx: {url: %q, table: arrived, columns: auto}", db.url),
			read: func() []int { return db.numbers("SELECT id FROM arrived") },
		}
	}
}

func intoKafka(t *testing.T) sink {
	broker := harness.Kafka(t)
	topic, admin := broker.Topic(t, 1), broker.Admin(t)
	client := broker.Client(t, kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(), kgo.ConsumeTopics(topic))

	var ids []int
	var next int64
	return sink{yaml: fmt.Sprintf("kafka: {url: %q, topic: %s, transactions: true}", broker.Addr, topic), read: func() []int {
		ends, err := admin.ListCommittedOffsets(t.Context(), topic)
		fleettest.Must(t, err)
		for next < ends[topic][0].Offset {
			fetches := client.PollFetches(t.Context())
			fleettest.Must(t, fetches.Err())
			for record := range fetches.RecordsAll() {
				if next = record.Offset + 1; !record.Attrs.IsControl() {
					ids = append(ids, idOf(t, record.Value))
				}
			}
		}

		return slices.Clone(ids)
	}}
}

func intoMongoSet(t *testing.T) sink { return intoMongo(t, harness.Mongo(t)) }

func intoMongoServer(t *testing.T) sink { return intoMongo(t, harness.StartStandaloneMongo(t)) }

func intoMongo(t *testing.T, server *harness.MongoServer) sink {
	db := server.NewDatabase(t)
	return sink{yaml: fmt.Sprintf("mongodb: {url: %q, database: %s, collection: t, format: raw}", server.URL(""), db.Name()), read: func() (ids []int) {
		cursor, err := db.Collection("t").Find(t.Context(), bson.D{})
		fleettest.Must(t, err)

		var documents []struct {
			ID int `bson:"id"`
		}
		fleettest.Must(t, cursor.All(t.Context(), &documents))
		for _, document := range documents {
			ids = append(ids, document.ID)
		}

		return ids
	}}
}

// intoRedisKeys names each key after the id that mqb gives its message, so a repeat with another id would show.
func intoRedisKeys(t *testing.T) sink {
	server, prefix := harness.Redis(t), newName()
	client := server.Client(t)

	return sink{yaml: fmt.Sprintf(`redis_keys: {url: %q, key: "%s:${message:id}"}`, server.URL(), prefix), read: func() (ids []int) {
		keys, err := client.Do(t.Context(), client.B().Keys().Pattern(prefix+":*").Build()).AsStrSlice()
		if fleettest.Must(t, err); len(keys) == 0 {
			return nil
		}

		values, err := client.Do(t.Context(), client.B().Arbitrary("MGET").Args(keys...).Build()).AsStrSlice()
		fleettest.Must(t, err)

		for _, value := range values {
			ids = append(ids, idOf(t, []byte(value)))
		}

		return ids
	}}
}

// shortParts end at times that differ between owners, so a successor cuts its parts at other records.
const shortParts = "    roll: {age: 400ms}\n"

func readFiles(t *testing.T, pattern string) func() []int {
	return func() (ids []int) {
		files, err := filepath.Glob(pattern)
		fleettest.Must(t, err)
		for _, file := range files {
			text, err := os.ReadFile(file)
			fleettest.Must(t, err)
			ids = append(ids, idsOfLines(t, text)...)
		}

		return ids
	}
}

func intoParts(t *testing.T) sink {
	dir := t.TempDir()
	return sink{yaml: fmt.Sprintf("file: {path: %q, name_by: source_position, format: raw}", dir), routeKeys: shortParts, read: readFiles(t, filepath.Join(dir, "part-*"))}
}

func intoFile(t *testing.T) sink {
	file := filepath.Join(t.TempDir(), "all.jsonl")
	return sink{yaml: fmt.Sprintf("file: {path: %q, format: raw}", file), read: readFiles(t, file)}
}

func intoS3(t *testing.T) sink {
	server := harness.S3(t)
	bucket := server.NewBucket(t)
	return sink{
		yaml: fmt.Sprintf("object_store: {url: %q, name_by: source_position, format: raw}", server.URL(bucket+"/out")), routeKeys: shortParts,
		read: readObjects(t, server, bucket, func(text []byte) []int { return idsOfLines(t, text) }),
	}
}

// readObjects returns a function that reads the ids of all parts in a bucket.
func readObjects(t *testing.T, server *harness.S3Server, bucket string, idsOf func(object []byte) []int) func() []int {
	return readPrefix(t, server, bucket, "out/part-", func(_ string, object []byte) []int { return idsOf(object) })
}

func readPrefix(t *testing.T, server *harness.S3Server, bucket, prefix string, idsOf func(key string, object []byte) []int) func() []int {
	client := server.Client(t, bucket).API
	known := map[string][]int{} // by key and ETag
	return func() (ids []int) {
		for pages := s3.NewListObjectsV2Paginator(client, &s3.ListObjectsV2Input{Bucket: &bucket, Prefix: &prefix}); pages.HasMorePages(); {
			page, err := pages.NextPage(t.Context())
			fleettest.Must(t, err)
			for _, object := range page.Contents {
				version := *object.Key + *object.ETag
				if _, isKnown := known[version]; !isKnown {
					reply, err := client.GetObject(t.Context(), &s3.GetObjectInput{Bucket: &bucket, Key: object.Key})
					fleettest.Must(t, err)
					text, err := io.ReadAll(reply.Body)
					fleettest.Must(t, errors.Join(err, reply.Body.Close()))
					known[version] = idsOf(*object.Key, text)
				}

				ids = append(ids, known[version]...)
			}
		}

		return ids
	}
}

func intoNATS(t *testing.T) sink {
	url, name, client := newStream(t, jetstream.StreamConfig{Duplicates: time.Hour})

	var ids []int
	return sink{yaml: fmt.Sprintf("nats: {url: %q, stream: %s, subject: %[2]s, deduplicate: true}", url, name), read: func() []int {
		stream, err := client.Stream(t.Context(), name)
		fleettest.Must(t, err)
		for uint64(len(ids)) < stream.CachedInfo().State.LastSeq {
			message, err := stream.GetMsg(t.Context(), uint64(len(ids)+1))
			fleettest.Must(t, err)
			ids = append(ids, idOf(t, message.Data))
		}

		return slices.Clone(ids)
	}}
}

func intoSQS(t *testing.T) sink {
	server := harness.SQS(t)
	queue, client := server.NewQueue(t, ".fifo", map[string]string{"FifoQueue": "true", "VisibilityTimeout": "600"}), server.Queues()

	return sink{yaml: sqsEndpoint(server, queue), count: countSQS(t, client, queue), read: func() (ids []int) {
		for {
			reply, err := client.ReceiveMessage(t.Context(), &sqs.ReceiveMessageInput{QueueUrl: &queue, MaxNumberOfMessages: sqsRequest})
			fleettest.Must(t, err)
			if len(reply.Messages) == 0 {
				return ids
			}

			request := sqs.DeleteMessageBatchInput{QueueUrl: &queue}
			for _, message := range reply.Messages {
				ids = append(ids, idOf(t, []byte(*message.Body)))
				request.Entries = append(request.Entries, types.DeleteMessageBatchRequestEntry{Id: message.MessageId, ReceiptHandle: message.ReceiptHandle})
			}

			_, err = client.DeleteMessageBatch(t.Context(), &request)
			fleettest.Must(t, err)
		}
	}}
}
