//go:build servers

package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/test/harness"
)

// Reading the secrets decodes the route again. That must not bring back the group, the slot or the deletes.
func TestPreviewWithSecretsByReferenceCreatesNoSlot(t *testing.T) {
	t.Parallel()
	db := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, db, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2); CREATE PUBLICATION p FOR TABLE t")
	const file = `routes: {r: {input: {postgres_cdc: {url: %q, publication: p, slot_name: secrets, consume: capture_all},
  middlewares: [{filter: "id > 1"}]}, output: {null: null, middlewares: [{encryption: {key: "${secret:file:%s}"}}]}}}`
	key := writeFile(t, "key", strings.Repeat("A", 43)+"=\n")

	r := mqbctl(t, fmt.Sprintf(file, db, key), "preview", "-", "--timeout", "1m")
	if r.code != 0 || !strings.Contains(r.out, "2 records") || !strings.Contains(r.out, "by filter") {
		t.Errorf("%+v", r)
	}

	if slots := harness.PostgresValue[int](t, db, "SELECT count(pg_drop_replication_slot(slot_name)::text) FROM pg_replication_slots WHERE database = current_database()"); slots > 0 {
		t.Error("the preview has created a slot")
	}

	wantFailure(t, mqbctl(t, fmt.Sprintf(file, db, key+".missing"), "preview", "-"), 1, "read secret", "key.missing")
}

func TestPreviewOfObjects(t *testing.T) {
	t.Parallel()
	server := harness.S3(t)
	bucket := server.NewBucket(t)
	api := server.Client(t, bucket).API
	for key, text := range map[string]string{"in/a": "1\n2\n", "in/b": "3\n4\n"} {
		if _, err := api.PutObject(t.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: &key, Body: strings.NewReader(text)}); err != nil {
			t.Fatal(err)
		}
	}

	file := routeWithInput(t, "object_store: {url: %q, format: raw}", server.URL(bucket+"/in/"))
	wantOutcomes(t, "passed:1 passed:2 passed:3", file, "-n", "3")
	wantOutcomes(t, "passed:1 passed:2 passed:3 passed:4", file, "--since", "1d")
	if list, err := api.ListObjectsV2(t.Context(), &s3.ListObjectsV2Input{Bucket: &bucket}); err != nil || len(list.Contents) != 2 {
		t.Errorf("the bucket has %+v, %v", list, err)
	}
}

//tier:soak
func TestPreviewOfClickHouse(t *testing.T) {
	t.Parallel()
	server := harness.ClickHouse(t)
	table := server.NewTable(t, "(id Int32) ENGINE = MergeTree ORDER BY id")
	server.Query(t, "INSERT INTO "+table+" VALUES (1), (2), (2), (3)")

	file := routeWithInput(t, "clickhouse: {url: %q, table: %s, cursor_column: id}, middlewares: [{filter: id > 1}]", server.URL(), table)
	wantOutcomes(t, `filtered passed:{"id":2}`, file, "-n", "2")
	wantOutcomes(t, `filtered passed:{"id":2} passed:{"id":2} passed:{"id":3}`, file)
	wantFailure(t, mqbctl(t, "", "preview", file, "--since", "1h"), 5, "cannot start or end at a time")
	if r := mqbctl(t, "", "preview", file); !strings.Contains(r.out, table+", record 3\n") {
		t.Errorf("the rows are not counted from 0: %+v", r)
	}
}

//tier:soak
func TestPreviewOfMongoDB(t *testing.T) {
	t.Parallel()
	server := harness.Mongo(t)
	db := server.NewDatabase(t)
	if _, err := db.Collection("c").InsertMany(t.Context(), []bson.M{{"_id": 1}, {"_id": 2}, {"_id": 3}}); err != nil {
		t.Fatal(err)
	}

	fileOf := func(settings string) string {
		return routeWithInput(t, "mongodb: {url: %q, database: %s, collection: c, %s}", server.URL(""), db.Name(), settings)
	}
	const all = `passed:{"_id":1} passed:{"_id":2} passed:{"_id":3}`
	wantOutcomes(t, all, fileOf("consume: capture_all"))
	wantOutcomes(t, all, fileOf("consume: snapshot, partitions: 2"))
	wantOutcomes(t, "", fileOf("consume: capture_new"))
	wantOutcomes(t, all, fileOf("consume: capture_new"), "--since", "1h")

	if names, err := db.ListCollectionNames(t.Context(), bson.D{}); err != nil || len(names) != 1 {
		t.Errorf("the database has %v, %v", names, err)
	}
}
