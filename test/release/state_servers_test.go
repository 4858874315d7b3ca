//go:build servers

package release

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/redis/rueidis"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	kafkastore "github.com/mqbridge/mqb/checkpoint/kafka"
	kafkadial "github.com/mqbridge/mqb/internal/dial/kafka"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/lease/etcd"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// Hazard: after an upgrade, a route or a sync stops at its old state in a server, or writes other bytes or ids.
//
//tier:soak .*/log-mysql-to-(clickhouse|sqlite)|masks-mysql
//tier:soak 93ac0d1/log-(mongodb-to-mongodb|mysql-to-mysql)
func TestStateInServersContinuesToTheEnd(t *testing.T) {
	t.Parallel()
	lockStateRoot(t)
	addresses, kinds := newForwarder(t), serverKinds{}
	for name, open := range map[string]func(t *testing.T, scenario string, addresses *forwarder) server{
		"POSTGRES": openPostgres, "MYSQL": openMySQL, "MONGODB": openMongo, "REDIS": openRedis, "S3": openS3, "KAFKA": kafkaOpener(t), "ETCD": openEtcd,
		"CLICKHOUSE": openClickHouse, "WAL": openWAL, "BINLOG": openBinlog, "OPLOG": openOplog,
		"ORIGIN": clusterOpener(17013), "MIRROR": clusterOpener(17014), "API": openAPI,
	} {
		kinds[name] = func(t *testing.T, scenario string) server { return open(t, scenario, addresses) }
	}

	testScenarios(t, kinds)
}

func fromJSON[T any](t *testing.T, data []byte) (v T) {
	must(t, json.Unmarshal(data, &v))
	return v
}

// fixedURL is the URL of a server through the forwarder.
type fixedURL string

func (u fixedURL) url() string { return string(u) }

func forwardURL(t *testing.T, addresses *forwarder, port int, url string) fixedURL {
	target := regexp.MustCompile(`127\.0\.0\.1:\d+`).FindString(url)
	return fixedURL(strings.Replace(url, target, addresses.forward(t, port, target), 1))
}

type postgresServer struct{ fixedURL }

func openPostgres(t *testing.T, scenario string, addresses *forwarder) server {
	shared, name := harness.Postgres(t), databaseName(scenario)
	harness.PostgresExec(t, shared.URL("postgres"), "DROP DATABASE IF EXISTS "+name+" WITH (FORCE)")
	harness.PostgresExec(t, shared.URL("postgres"), "CREATE DATABASE "+name)
	harness.PostgresExec(t, shared.URL(name), createOrders)
	return postgresServer{forwardURL(t, addresses, 17001, shared.URL(name))}
}

func (s postgresServer) dump(t *testing.T) []byte {
	dump, err := exec.CommandContext(t.Context(), "pg_dump", "--inserts", "--clean", "--if-exists", s.url()).Output()
	must(t, err)
	return regexp.MustCompile(`(?m)^(\\|--|SET ).*\n`).ReplaceAll(dump, nil) // for psql, or for one version
}

func (s postgresServer) restore(t *testing.T, dump []byte, relocate func([]byte) []byte) {
	harness.PostgresExec(t, s.url(), string(relocate(dump)))
}

func (s postgresServer) results(t *testing.T) fixture {
	const query = `SELECT coalesce(string_agg(concat_ws(' ', id, message_id, note), E'\n' ORDER BY id), '') FROM orders`
	return fixture{"orders": []byte(harness.PostgresValue[string](t, s.url(), query))}
}

func (s postgresServer) rows(t *testing.T, table string) string {
	return harness.PostgresValue[string](t, s.url()+"?timezone=UTC", `SELECT coalesce(string_agg(r::text, E'\n' ORDER BY id), '') FROM `+table+" r")
}

type mysqlServer struct {
	fixedURL
	conn *sql.Conn
}

func openMySQL(t *testing.T, scenario string, addresses *forwarder) server {
	shared, name := harness.MariaDB(t), databaseName(scenario)
	conn := shared.Connect(t, "mysql")
	harness.MariaDBExec(t, conn, fmt.Sprintf("DROP DATABASE IF EXISTS %[1]s; CREATE DATABASE %[1]s CHARACTER SET utf8mb4; USE %[1]s; %s", name, createOrders))
	return mysqlServer{forwardURL(t, addresses, 17002, shared.URL(name)), conn}
}

type mysqlTable struct {
	Name, Create string
	Rows         [][][]byte
}

func (s mysqlServer) dump(t *testing.T) []byte {
	var tables []mysqlTable
	for _, name := range queryRows(t, s.conn, "SHOW TABLES") {
		table := mysqlTable{Name: name[0], Create: queryRows(t, s.conn, "SHOW CREATE TABLE "+name[0])[0][1]}
		for _, row := range queryRows(t, s.conn, "SELECT * FROM "+table.Name) {
			table.Rows = append(table.Rows, lists.Map(row, func(cell string) []byte { return []byte(cell) }))
		}

		tables = append(tables, table)
	}

	return toJSON(t, tables)
}

func (s mysqlServer) restore(t *testing.T, dump []byte, relocate func([]byte) []byte) {
	for _, table := range fromJSON[[]mysqlTable](t, dump) {
		harness.MariaDBExec(t, s.conn, "DROP TABLE IF EXISTS "+table.Name+"; "+table.Create)
		for _, row := range table.Rows {
			cells := lists.Map(row, func(cell []byte) any {
				if string(cell) == nullCell {
					return nil
				}

				return relocate(cell)
			})
			harness.MariaDBExec(t, s.conn, "INSERT INTO "+table.Name+" VALUES (?"+strings.Repeat(", ?", len(row)-1)+")", cells...)
		}
	}
}

func (s mysqlServer) results(t *testing.T) fixture {
	return fixture{"orders": fmt.Append(nil, queryRows(t, s.conn, "SELECT * FROM orders ORDER BY id"))}
}

func (s mysqlServer) rows(t *testing.T, table string) string { return tableText(t, s.conn, table) }

type clickHouseServer struct {
	fixedURL
	shared   *harness.ClickHouseServer
	database string
}

func openClickHouse(t *testing.T, scenario string, addresses *forwarder) server {
	shared, name := harness.ClickHouse(t), databaseName(scenario)
	shared.Query(t, "DROP DATABASE IF EXISTS "+name+" SYNC")
	shared.Query(t, "CREATE DATABASE "+name+" ENGINE = Atomic")
	return clickHouseServer{forwardURL(t, addresses, 17007, "clickhouse://"+shared.Addr+"/"+name), shared, name}
}

func (s clickHouseServer) dump(t *testing.T) []byte {
	var statements []string
	for name := range strings.FieldsSeq(s.shared.Query(t, "SHOW TABLES FROM "+s.database)) {
		table := s.database + ".`" + name + "`"
		statements = append(statements, s.shared.Query(t, "SHOW CREATE TABLE "+table+" FORMAT TSVRaw"))
		if rows := s.shared.Query(t, "SELECT * FROM "+table+" FORMAT Values"); rows != "" {
			statements = append(statements, "INSERT INTO "+table+" VALUES "+rows)
		}
	}

	return toJSON(t, statements)
}

func (s clickHouseServer) restore(t *testing.T, dump []byte, _ func([]byte) []byte) {
	for _, statement := range fromJSON[[]string](t, dump) {
		s.shared.Query(t, statement)
	}
}

func (clickHouseServer) results(*testing.T) fixture { return nil }

func (s clickHouseServer) rows(t *testing.T, table string) string {
	return s.shared.Query(t, "SELECT id, note, price, created FROM "+s.database+"."+table+" FINAL ORDER BY id")
}

type mongoServer struct {
	fixedURL
	db *mongo.Database
}

func openMongo(t *testing.T, scenario string, addresses *forwarder) server {
	shared := harness.Mongo(t)
	db := shared.NewDatabase(t).Client().Database(databaseName(scenario))
	must(t, db.Drop(t.Context()))
	return mongoServer{forwardURL(t, addresses, 17003, shared.URL(db.Name())), db}
}

// documents returns a collection as extended JSON.
func (s mongoServer) documents(t *testing.T, collection string, find *options.FindOptionsBuilder) (texts []json.RawMessage) {
	cursor, err := s.db.Collection(collection).Find(t.Context(), bson.D{}, find)
	must(t, err)

	var documents []bson.Raw
	must(t, cursor.All(t.Context(), &documents))
	for _, document := range documents {
		text, err := bson.MarshalExtJSON(document, true, false)
		must(t, err)
		texts = append(texts, text)
	}

	return texts
}

func (s mongoServer) dump(t *testing.T) []byte {
	names, err := s.db.ListCollectionNames(t.Context(), bson.D{})
	must(t, err)

	collections := map[string][]json.RawMessage{}
	for _, name := range names {
		collections[name] = s.documents(t, name, options.Find())
	}

	return toJSON(t, collections)
}

func (s mongoServer) restore(t *testing.T, dump []byte, relocate func([]byte) []byte) {
	for name, texts := range fromJSON[map[string][]json.RawMessage](t, dump) {
		for _, text := range texts {
			var document bson.D
			must(t, bson.UnmarshalExtJSON(text, true, &document))
			for i, field := range document {
				if value, ok := field.Value.(string); ok {
					document[i].Value = string(relocate([]byte(value)))
				}
			}

			_, err := s.db.Collection(name).InsertOne(t.Context(), document)
			must(t, err)
		}
	}
}

func (s mongoServer) results(t *testing.T) fixture {
	// TestADocumentHasTheTimeOfItsWrite pins the field.
	withoutTime := options.Find().SetSort(bson.D{{Key: "_id", Value: 1}}).SetProjection(bson.D{{Key: "created_at", Value: 0}})
	return fixture{"orders": toJSON(t, s.documents(t, "orders", withoutTime))}
}

// redisServer serves one scenario.
type redisServer struct {
	fixedURL
	client rueidis.Client
}

var redisPorts = map[string]int{"deduplication-redis": 17004, "fence-redis": 17015}

func openRedis(t *testing.T, scenario string, addresses *forwarder) server {
	own := harness.StartRedis(t)
	return redisServer{forwardURL(t, addresses, redisPorts[scenario], own.URL()), own.Client(t)}
}

func (s redisServer) dump(t *testing.T) []byte {
	keys, err := s.client.Do(t.Context(), s.client.B().Keys().Pattern("*").Build()).AsStrSlice()
	must(t, err)

	var pairs [][2][]byte
	for _, key := range keys {
		value, err := s.client.Do(t.Context(), s.client.B().Dump().Key(key).Build()).AsBytes()
		must(t, err)
		pairs = append(pairs, [2][]byte{[]byte(key), value})
	}

	return toJSON(t, pairs)
}

func (s redisServer) restore(t *testing.T, dump []byte, _ func([]byte) []byte) {
	for _, pair := range fromJSON[[][2][]byte](t, dump) {
		must(t, s.client.Do(t.Context(), s.client.B().Restore().Key(string(pair[0])).Ttl(0).SerializedValue(string(pair[1])).Build()).Error())
	}
}

func (redisServer) results(*testing.T) fixture { return nil }

// s3Server is a bucket. Its URL has the prefix orders.
type s3Server struct {
	fixedURL
	api    *s3.Client
	bucket string
}

func openS3(t *testing.T, scenario string, addresses *forwarder) server {
	shared := harness.S3(t)
	endpoint := forwardURL(t, addresses, 17005, shared.Endpoint)
	s := s3Server{fixedURL(harness.S3URL(endpoint.url(), scenario+"/orders")), shared.Client(t, scenario).API, scenario}
	_, err := s.api.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &s.bucket})
	must(t, err)

	t.Cleanup(func() { _ = os.RemoveAll(filepath.Join(shared.DataDir, s.bucket)) })
	return s
}

func (s s3Server) objects(t *testing.T) fixture {
	listed, err := s.api.ListObjectsV2(t.Context(), &s3.ListObjectsV2Input{Bucket: &s.bucket})
	must(t, err)

	objects := fixture{}
	for _, object := range listed.Contents {
		got, err := s.api.GetObject(t.Context(), &s3.GetObjectInput{Bucket: &s.bucket, Key: object.Key})
		must(t, err)
		objects[*object.Key], err = io.ReadAll(got.Body)
		must(t, errors.Join(err, got.Body.Close()))
	}

	return objects
}

func (s s3Server) dump(t *testing.T) []byte { return toJSON(t, s.objects(t)) }

func (s s3Server) restore(t *testing.T, dump []byte, relocate func([]byte) []byte) {
	for key, data := range fromJSON[fixture](t, dump) {
		_, err := s.api.PutObject(t.Context(), &s3.PutObjectInput{Bucket: &s.bucket, Key: &key, Body: bytes.NewReader(relocate(data))})
		must(t, err)
	}
}

func (s s3Server) results(t *testing.T) fixture {
	objects := s.objects(t)
	parts := objects.below("orders/part-")
	parts.add("kind=", objects.below("orders/kind="))
	return parts
}

// kafkaServer serves one scenario at a time, because a broker has one topic for all positions.
type kafkaServer struct {
	fixedURL
	broker *harness.KafkaBroker
}

// kafkaOpener starts one broker for all releases, which take turns.
func kafkaOpener(parent *testing.T) func(*testing.T, string, *forwarder) server {
	start := sync.OnceValue(func() *harness.KafkaBroker { return harness.StartKafka(parent, harness.KafkaOptions{}) })

	return func(t *testing.T, _ string, addresses *forwarder) server {
		broker := start()
		_, err := broker.Admin(t).DeleteTopics(t.Context(), "orders", kafkastore.Topic)
		must(t, err)

		harness.Eventually(t, deadline, func() error {
			topics, err := broker.Admin(t).ListTopics(t.Context())
			if topics.Has("orders") || topics.Has(kafkastore.Topic) {
				return errors.New("the topics of the previous release still exist")
			}

			return err
		})
		broker.CreateTopic(t, "orders", 1)

		return kafkaServer{forwardURL(t, addresses, 17006, broker.Addr), broker}
	}
}

func (s kafkaServer) clusterID(t *testing.T) string {
	metadata, err := s.broker.Admin(t).BrokerMetadata(t.Context())
	must(t, err)
	return metadata.Cluster
}

type kafkaRecord struct {
	Topic      string
	Partition  int32
	Key, Value []byte
	Headers    []kgo.RecordHeader

	// A dump lacks these.
	offset int64
	time   time.Time
}

// committedRecords reads topics up to their first open transaction.
func (s kafkaServer) committedRecords(t *testing.T, topics ...string) (records []kafkaRecord) {
	ends, err := s.broker.Admin(t).ListCommittedOffsets(t.Context(), topics...)
	must(t, err)

	var remaining int64
	ends.Each(func(end kadm.ListedOffset) { remaining += end.Offset })
	client := s.broker.Client(t, kgo.ConsumeTopics(topics...), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	ctx, cancel := context.WithTimeout(t.Context(), deadline)
	defer cancel()

	reached := map[string]int64{}
	for remaining > 0 {
		fetches := client.PollFetches(ctx)
		must(t, fetches.Err())
		for _, r := range fetches.Records() {
			partition := fmt.Sprint(r.Topic, "/", r.Partition)
			remaining -= r.Offset + 1 - reached[partition]
			reached[partition] = r.Offset + 1
			if !r.Attrs.IsControl() {
				records = append(records, kafkaRecord{r.Topic, r.Partition, r.Key, r.Value, r.Headers, r.Offset, r.Timestamp})
			}
		}
	}

	return records
}

func (s kafkaServer) dump(t *testing.T) []byte {
	// The markers of the last commit may still be on their way.
	harness.Eventually(t, deadline, func() error {
		listed, err := s.broker.Admin(t).ListTransactions(t.Context(), nil, []string{"PrepareCommit"})
		if err == nil && len(listed) > 0 {
			err = errors.New("a transaction is being committed")
		}

		return err
	})

	return toJSON(t, s.committedRecords(t, "orders", kafkastore.Topic))
}

func (s kafkaServer) restore(t *testing.T, dump []byte, relocate func([]byte) []byte) {
	store, err := kafkastore.Open(t.Context(), kafkadial.Config{URL: s.broker.Addr}) // creates its topic
	must(t, err)
	must(t, store.Close())

	s.broker.Produce(t, lists.Map(fromJSON[[]kafkaRecord](t, dump), func(r kafkaRecord) *kgo.Record {
		return &kgo.Record{Topic: r.Topic, Partition: r.Partition, Key: r.Key, Value: relocate(r.Value), Headers: r.Headers}
	})...)
}

func (s kafkaServer) results(t *testing.T) fixture {
	var text []byte
	harness.Eventually(t, deadline, func() error {
		records := s.committedRecords(t, "orders")
		if len(records) < allRecords {
			return fmt.Errorf("the topic has %d records", len(records))
		}

		for _, r := range records {
			text = fmt.Appendf(text, "%q %s %q\n", r.Key, r.Value, r.Headers)
		}

		return nil
	})

	return fixture{"orders": escapeLaterLetters(text)}
}

// etcdServer needs no fixed address, because no state names the coordinator.
type etcdServer struct{ cluster *harness.EtcdCluster }

func openEtcd(t *testing.T, _ string, _ *forwarder) server { return etcdServer{harness.Etcd(t, 1)} }

func (s etcdServer) url() string { return s.cluster.URL() }

func (s etcdServer) dump(t *testing.T) []byte { return []byte(readFile(t, s.cluster.Snapshot(t))) }

func (s etcdServer) restore(t *testing.T, dump []byte, relocate func([]byte) []byte) {
	s.cluster.Kill()
	s.cluster.Restore(t, fleettest.Write(t, t.TempDir(), "snapshot", string(dump)))

	parsed, err := etcd.ParseURL(s.url())
	must(t, err)
	coordinator, err := etcd.Open(t.Context(), parsed)
	must(t, err)
	defer coordinator.Close()
	rewriteKeys(t, coordinator, relocate)
}

func (etcdServer) results(*testing.T) fixture { return nil }
