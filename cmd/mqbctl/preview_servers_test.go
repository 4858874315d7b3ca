//go:build servers

package main

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/mqbridge/mqb/test/harness"
)

// previewThenRun expects a preview to show n records, and the route to write all of them afterwards.
// check runs between the two.
func previewThenRun(t *testing.T, input string, n int, check func()) {
	t.Helper()
	dir := t.TempDir()
	file := writeFile(t, "r.yaml", "routes: {r: {exit_on_empty: true, input: {"+input+"}, output: null}}")
	if got := previewOutcomes(t, file); len(got) != n {
		t.Errorf("the preview has %q, want %d records", got, n)
	}

	check()
	if s, r := runFile(t, file, dir); r.code != 0 || s.Records != int64(n) {
		t.Errorf("the route wrote %d of %d records: %+v", s.Records, n, r)
	}
}

//tier:soak
func TestPreviewOfKafkaCommitsNoOffsets(t *testing.T) {
	t.Parallel()
	broker, topic := topicOfDays(t)
	input := fmt.Sprintf("kafka: {url: %q, topic: %s, group_id: %[2]s}", broker.Addr, topic)
	previewThenRun(t, input, 8, func() {
		wantOutcomes(t, "passed:a5 passed:a4 passed:b4", writeFile(t, "r.yaml", "routes: {r: {input: {"+input+"}, output: null}}"), "--since", "2020-03-04")
		groups, err := broker.Admin(t).ListGroups(t.Context())
		if _, exists := groups[topic]; exists || err != nil {
			t.Errorf("groups %v, %v", groups, err)
		}
	})
}

func TestPreviewOfRedisCreatesNoGroup(t *testing.T) {
	t.Parallel()
	server := harness.Redis(t)
	stream, client := addEntries(t, server, 1, 2, 3), server.Client(t)
	previewThenRun(t, fmt.Sprintf("redis_streams: {url: %q, stream: %s, read_from_start: true}", server.URL(), stream), 3, func() {
		if groups, err := client.Do(t.Context(), client.B().XinfoGroups().Key(stream).Build()).ToArray(); len(groups) > 0 || err != nil {
			t.Errorf("groups %v, %v", groups, err)
		}
	})
}

func TestPreviewOfNATSLeavesNoConsumer(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	js, _ := jetstream.New(server.Client(t))
	name := filepath.Base(filepath.Dir(t.TempDir()))
	stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name})
	for i := 0; i < 3 && err == nil; i++ {
		_, err = js.Publish(t.Context(), name, []byte("x"))
	}

	if err != nil {
		t.Fatal(err)
	}

	previewThenRun(t, fmt.Sprintf("nats: {url: %q, stream: %s, consumer: c}", server.URL(), name), 3, func() {
		if info, err := stream.Info(t.Context()); err != nil || info.State.Consumers > 0 {
			t.Errorf("%+v, %v", info, err)
		}
	})

	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name + "q", Retention: jetstream.WorkQueuePolicy}); err != nil {
		t.Fatal(err)
	}

	queue := fmt.Sprintf("routes: {r: {input: {nats: {url: %q, stream: %sq, consumer: c}}, output: null}}", server.URL(), name)
	wantFailure(t, mqbctl(t, queue, "preview", "-"), 1, "a preview could take messages")
}

func TestPreviewOfPostgresChangesNothing(t *testing.T) {
	t.Parallel()
	db := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, db, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2), (3)")
	wantState := func(want string) func() {
		return func() {
			const query = `SELECT format('%s rows, %s publications, %s slots', (SELECT count(*) FROM t), (SELECT count(*) FROM pg_publication),
				(SELECT count(*) FROM pg_replication_slots WHERE database = current_database()))`
			if got := harness.PostgresValue[string](t, db, query); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
	}

	changes := fmt.Sprintf("postgres_cdc: {url: %q, publication: p, create_publication: true, publication_tables: t, slot_name: preview, consume: capture_all}", db)
	wantFailure(t, mqbctl(t, "routes: {r: {input: {"+changes+"}, output: null}}", "preview", "-"), 1, "a preview creates nothing")
	wantState("3 rows, 0 publications, 0 slots")()

	conn := harness.PostgresConnect(t, db)
	harness.PostgresExec(t, db, "CREATE PUBLICATION p FOR TABLE t")
	previewThenRun(t, changes, 3, wantState("3 rows, 1 publications, 0 slots"))
	harness.Eventually(t, time.Minute, func() error {
		_, err := conn.Exec(t.Context(), "SELECT pg_drop_replication_slot('preview')")
		return err
	})

	previewThenRun(t, fmt.Sprintf("sqlx: {url: %q, table: t, order_column: id, delete_after_read: true, partitions: 2}", db), 3, wantState("3 rows, 1 publications, 0 slots"))
}
