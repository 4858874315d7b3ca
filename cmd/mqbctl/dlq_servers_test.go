//go:build servers

package main

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/test/harness"
)

func TestAutoCreateTableCreatesTheDLQBesideItsOutputButNotInValidate(t *testing.T) {
	t.Parallel()
	r, url := newMendedRoute(t, `{"n":"x"}`+"\n"), harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, url, "CREATE TABLE a (n int)")
	r.define("", `sqlx: {url: "`+url+`", table: a, columns: auto}, middlewares: [`+dlqTo(`sqlx: {url: "`+url+`", table: dead, auto_create_table: true}`)+"]")

	wantResult(t, mqbctl(t, "", "validate", "--connect", r.path("r.yaml")), 0, "")
	if harness.PostgresValue[bool](t, url, "SELECT to_regclass('dead') IS NOT NULL") {
		t.Error("validate has created the table")
	}

	r.run()
	r.wantLetters(`output {"n":"x"}`)
}

//tier:soak
func TestAReplayToKafkaKeepsKeyAndHeaders(t *testing.T) {
	t.Parallel()
	broker, r := harness.Kafka(t), newMendedRoute(t, "")
	in, out := broker.Topic(t, 1), broker.Topic(t, 1)
	header := kgo.RecordHeader{Key: "trace", Value: []byte{0xfe, 0}}
	broker.Produce(t, &kgo.Record{Topic: in, Key: []byte{0xff}, Value: []byte(`{"n":1}`), Headers: []kgo.RecordHeader{header}})
	define := func(expression string) {
		r.write("r.yaml", fmt.Sprintf(`r: {input: {kafka: {url: %q, topic: %s, group_id: %[2]s}, middlewares: [{transform: {expression: %q}}]},
  output: {kafka: {url: %[1]q, topic: %[4]s, transactions: true}, middlewares: [%s]}}`, broker.Addr, in, expression, out, dlqTo(letterFile)))
	}

	define("{n: upper(n)}")
	r.run()
	define("{n: n + 1}")
	r.dlq(0, "\n1 dead letter replayed", "replay")

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	records := broker.Client(t, kgo.ConsumeTopics(out), kgo.FetchIsolationLevel(kgo.ReadCommitted())).PollFetches(ctx).Records()
	if len(records) != 1 {
		t.Fatalf("the topic has %d records", len(records))
	}

	// The last header is the id of the message.
	got := fmt.Sprintf("%q %s %q", records[0].Key, records[0].Value, records[0].Headers[:len(records[0].Headers)-1])
	if want := fmt.Sprintf(`"\xff" {"n":2} [%q]`, header); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
