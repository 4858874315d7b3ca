//go:build servers

package release

import (
	"bytes"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/test/harness"
)

// Hazard: after an upgrade, a route from the manual stops at ordinary data, or writes other values.
//
//tier:soak .*/(README|deploy|docs|examples)\..*
func TestRoutesWithServersWriteWhatTheReleaseWrote(t *testing.T) {
	t.Parallel()
	testResults(t, adapters{
		"sqlx":         func(r *trial, e endpoint) { adaptTable(r, e, newDatabase(r, e)) },
		"postgres_cdc": adaptCapture, "mysql_cdc": adaptCapture, "sync": adaptSync, "clickhouse": adaptClickHouse, "mongodb": adaptMongo,
		"object_store": adaptObjectStore, "store": adaptStore, "checkpoint_store": adaptStore, "outbox": adaptStore,
		"kafka": adaptKafka, "schema_registry": adaptRegistry, "nats": adaptNATS, "redis_streams": adaptRedis, "mqtt": adaptMQTT,
		"amqp": adaptAMQP, "aws": adaptSQS, "ibmmq": adaptIBMMQ, "redis_keys": adaptRedisKeys,
	})
}

func newDatabase(r *trial, e endpoint) database {
	t := r.t
	switch scheme, _, _ := strings.Cut(e.text("url"), ":"); scheme {
	case "sqlite":
		return newSQLite(r, e)
	case "mysql":
		shared := harness.MariaDB(t)
		conn := shared.Connect(t, "mysql")
		harness.MariaDBExec(t, conn, "SET sql_mode = ''; CREATE DATABASE "+e.name+" CHARACTER SET utf8mb4; USE "+e.name)
		return database{
			url: shared.URL(e.name), types: []string{"uuid", "char(36)", "timestamptz", "datetime(6)", "date", "varchar(10)", "real", "float"},
			execute: func(statements string) { harness.MariaDBExec(t, conn, statements) },
			read:    func(table string) string { return tableText(t, conn, table) },
		}
	}

	shared := harness.Postgres(t)
	harness.PostgresExec(t, shared.URL("postgres"), "CREATE DATABASE "+e.name)
	address := shared.URL(e.name)
	harness.PostgresExec(t, address, "ALTER DATABASE "+e.name+" SET timezone = 'UTC'")
	return database{
		url:     address,
		execute: func(statements string) { harness.PostgresExec(t, address, statements) },
		read: func(table string) string {
			const types = `SELECT coalesce(string_agg(format_type(atttypid, atttypmod), ', ' ORDER BY attnum), '') FROM pg_attribute WHERE attrelid = to_regclass($1) AND attnum > 0`
			columns := harness.PostgresValue[string](t, address, types, table)
			if columns == "" || harness.PostgresValue[int](t, address, "SELECT count(*) FROM "+table) == 0 {
				return ""
			}

			return columns + "\n" + postgresServer{fixedURL(address)}.rows(t, table)
		},
	}
}

// adaptCapture has the records as existing rows if the route copies them, and otherwise as inserts. An update and a delete follow.
func adaptCapture(r *trial, e endpoint) {
	db := newDatabase(r, e)
	e.keys["url"] = db.url
	db.create("orders")
	if e.kind == "postgres_cdc" {
		e.keys["slot_name"] = e.name
		if !e.isSet("create_publication") {
			db.execute("CREATE PUBLICATION " + e.text("publication") + " FOR TABLE orders")
		}
	}

	if e.isSet("consume") {
		db.fill("orders")
	}

	r.betweenRuns = func() {
		if !e.isSet("consume") {
			db.fill("orders")
		}

		db.execute("UPDATE orders SET amount = amount / 3, created_at = now() WHERE id = 2; DELETE FROM orders WHERE id = 3")
	}
}

func adaptSync(r *trial, e endpoint) {
	db := newDatabase(r, e)
	e.keys["url"] = db.url
	if !e.isInput {
		r.addOutput("table sales.orders", func() string { return db.read("sales.orders") })
		return
	}

	db.execute("CREATE SCHEMA sales")
	db.create("sales.orders")
	db.fill("sales.orders")
}

func adaptClickHouse(r *trial, e endpoint) {
	shared, table := harness.ClickHouse(r.t), e.name+"."+e.text("table")
	e.keys["url"], e.keys["table"] = shared.URL(), table
	columns := database{types: []string{
		"bigint", "Int64", "uuid", "UUID", "timestamptz", "DateTime64(6, 'UTC')", "date", "String", "text", "Nullable(String)", "integer", "Nullable(Int32)",
	}}.columns()
	engine := ") ENGINE = ReplacingMergeTree"
	if strings.Contains(r.route, "_cdc") {
		engine = ", version UInt64, is_deleted UInt8" + engine + "(version, is_deleted)"
	}

	shared.Query(r.t, "CREATE DATABASE "+e.name+" ENGINE = Atomic")
	shared.Query(r.t, "CREATE TABLE "+table+" ("+columns+engine+" ORDER BY id SETTINGS non_replicated_deduplication_window = 1000")
	if e.isInput {
		shared.Query(r.t, "INSERT INTO "+table+" SETTINGS date_time_input_format = 'best_effort' FORMAT JSONEachRow "+strings.Join(jsonRecords(), "\n"))
		return
	}

	r.addOutput("table "+table, func() string { return shared.Query(r.t, "SELECT * EXCEPT (version) FROM "+table+" FINAL ORDER BY id") })
}

func adaptMongo(r *trial, e endpoint) {
	shared, collection := harness.Mongo(r.t), e.text("collection")
	db := shared.NewDatabase(r.t).Client().Database(e.name)
	address := "mongodb://" + shared.Addr
	if strings.Contains(e.text("url"), "replicaSet") {
		address = shared.URL("")
	}

	e.keys["url"], e.keys["database"] = address, e.name
	if !e.isInput {
		r.addOutput("collection "+collection, func() string { return sortedLines(strings.Split(maskResult(mongoText(r.t, db, collection)), "\n")) })
		return
	}

	must(r.t, db.CreateCollection(r.t.Context(), collection))
	fill := func() {
		for i, record := range jsonRecords() {
			var document bson.D
			const typed = `{"_id":%d,"seen":{"$date":"2024-03-01T10:00:01.123Z"},"price":{"$numberDecimal":"10.50"},%s`
			must(r.t, bson.UnmarshalExtJSON(fmt.Appendf(nil, typed, i, record[1:]), false, &document))
			_, err := db.Collection(collection).InsertOne(r.t.Context(), document)
			must(r.t, err)
		}
	}

	if e.text("consume") == "capture_new" {
		r.betweenRuns = fill
	} else {
		fill()
	}
}

func adaptObjectStore(r *trial, e endpoint) {
	shared := harness.S3(r.t)
	address, err := url.Parse(e.text("url"))
	must(r.t, err)

	bucket := s3Server{api: shared.Client(r.t, e.name).API, bucket: e.name}
	_, err = bucket.api.CreateBucket(r.t.Context(), &s3.CreateBucketInput{Bucket: &e.name})
	must(r.t, err)

	e.keys["url"] = shared.URL(e.name + address.Path)
	if !e.isInput {
		r.addOutput("objects", func() string { return r.filesText(bucket.objects(r.t)) })
		return
	}

	key := matchingName(address.Path[1:])
	if filepath.Ext(key) == "" {
		key += "/orders.jsonl"
	}

	_, err = bucket.api.PutObject(r.t.Context(), &s3.PutObjectInput{Bucket: &e.name, Key: &key, Body: bytes.NewReader(fileContent(r.t, key, e.keys))})
	must(r.t, err)
}

// adaptStore replaces the URL at which a route keeps its own state.
func adaptStore(r *trial, e endpoint) {
	key := e.kind
	if e.isSet("url") {
		key = "url"
	}

	switch scheme, _, _ := strings.Cut(e.text(key), ":"); scheme {
	case "postgres":
		e.keys[key] = newDatabase(r, e).url
	case "s3":
		shared := harness.S3(r.t)
		e.keys[key] = shared.URL(shared.NewBucket(r.t) + "/checkpoints")
	}
}
