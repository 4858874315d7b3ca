//go:build servers

package main

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/mqbridge/mqb/cluster/host"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/test/harness"
)

// workingNode is a node that runs its routes.
type workingNode struct {
	t     *testing.T
	flags []string
}

func startWorkingNode(t *testing.T) workingNode {
	t.Helper()
	dir := t.TempDir()
	config := host.Config{
		Name: "n1", Listen: "127.0.0.1:0", DataDir: dir, LeaseTTL: time.Minute, Registry: builtin.Registry(), Log: slog.New(slog.DiscardHandler),
		Limits: &host.Limits{FileRoots: []string{os.TempDir()}},
	}
	config.Access.TokenFile = filepath.Join(dir, "token")
	if err := os.WriteFile(config.Access.TokenFile, []byte(strings.Repeat("0123456789abcdef", 4)+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	node, err := host.Start(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = node.Close() })
	return workingNode{t, []string{"--server", node.Address(), "--token-file", config.Access.TokenFile}}
}

func (n workingNode) run(args ...string) result { return mqbctl(n.t, "", append(args, n.flags...)...) }

// start applies a route, and waits until it runs.
func (n workingNode) start(name, input, output string) {
	n.t.Helper()
	file := fmt.Sprintf("routes: {%s: {input: {%s}, output: {%s}}}", name, input, output)
	wantOutput(n.t, mqbctl(n.t, file, append([]string{"apply", "-"}, n.flags...)...), 0)
	eventually(n.t, name+" runs", func() bool { return strings.Contains(n.run("leases", name, "-o", "json").out, `"running"`) })
}

func TestPurgeRemovesOnlyWhatPostgresKeepsForThisRoute(t *testing.T) {
	t.Parallel()
	n, server := startWorkingNode(t), harness.Postgres(t)
	source, target := server.NewDatabase(t), server.NewDatabase(t)
	harness.PostgresExec(t, source, "CREATE TABLE orders (id int PRIMARY KEY); CREATE PUBLICATION by_hand FOR TABLE orders")
	harness.PostgresExec(t, target, "CREATE TABLE copies (id int)")
	count := func(url, from string) int { return harness.PostgresValue[int](t, url, "SELECT count(*) FROM "+from) }
	wantInSource := func(want string) {
		t.Helper()
		if got := harness.PostgresValue[string](t, source, `SELECT coalesce(string_agg(name, ' ' ORDER BY name), '') FROM (SELECT pubname::text AS name FROM pg_publication
			UNION SELECT slot_name FROM pg_replication_slots WHERE database = current_database()) names`); got != want {
			t.Fatalf("the source has %q, want %q", got, want)
		}
	}

	for name, publication := range map[string]string{"one": "shared", "two": "shared", "three": "by_hand", "four": "by_hand"} {
		url := source
		if name == "two" {
			url = strings.Replace(source, "127.0.0.1", "localhost", 1) // another address of the same server
		}

		n.start(name, fmt.Sprintf("postgres_cdc: {url: %q, slot_name: purge_%s, publication: %s, create_publication: true, publication_tables: orders}", url, name, publication),
			fmt.Sprintf("sqlx: {url: %q, table: copies, columns: auto}", target))
	}

	harness.PostgresExec(t, source, "INSERT INTO orders VALUES (1)")
	eventually(t, "all routes have written", func() bool { return count(target, "copies") == 4 })
	wantOutput(t, n.run("delete", "one", "--dry-run"), 0, "stays: replication slot purge_one", "stays: publication shared", "stays: checkpoint records")
	wantOutput(t, n.run("delete", "one", "--dry-run", "--purge"), 0, "this route alone: replication slot purge_one", "nothing was changed")
	wantOutput(t, n.run("delete", "four"), 0, "four: deleted", "SELECT pg_drop_replication_slot('purge_four')")
	defer harness.PostgresExec(t, source, "SELECT pg_drop_replication_slot('purge_four')")

	wantOutput(t, n.run("pause", "two"), 0)
	wantOutput(t, n.run("delete", "one", "--purge"), 0, "removed: replication slot purge_one", "why: route two uses it", "removed: checkpoint records")
	wantInSource("by_hand purge_four purge_three purge_two shared")
	wantOutput(t, n.run("delete", "two", "--purge"), 0, "removed: publication shared")
	wantOutput(t, n.run("delete", "three", "--purge"), 0, "stays: publication by_hand")
	wantInSource("by_hand purge_four")
	if records, rows := count(target, "mqb_checkpoints"), count(target, "copies"); records != 1 || rows != 4 {
		t.Errorf("%d records and %d rows, want the record of route four and all rows", records, rows)
	}

	n.start("whole", fmt.Sprintf("sync: {url: %q}", source), fmt.Sprintf("sync: {url: %q}", target))
	eventually(t, "the sync has copied", func() bool { return strings.Contains(mqbctl(t, "", "sync", "status", source, target).out, "following") })
	wantOutput(t, n.run("delete", "whole", "--purge"), 0, "removed: replication slot, publications and state of sync")
	wantInSource("by_hand purge_four")
}

func TestPurgeRemovesOnlyTheConsumersOfThisRoute(t *testing.T) {
	t.Parallel()
	n, nats, redis := startWorkingNode(t), harness.NATS(t), harness.Redis(t)
	js, err := jetstream.New(nats.Client(t))
	if err != nil {
		t.Fatal(err)
	}

	stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "purged", Subjects: []string{"purged"}})
	if err != nil {
		t.Fatal(err)
	}

	if _, err := stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "foreign", AckPolicy: jetstream.AckExplicitPolicy}); err != nil {
		t.Fatal(err)
	}

	client := redis.Client(t)
	for name, fate := range map[string]string{"own": "removed", "foreign": "stays"} {
		n.start(name, fmt.Sprintf("nats: {url: %q, stream: purged, consumer: %s}", nats.URL(), name), "null: {}")
		wantOutput(t, n.run("delete", name, "--purge"), 0, fate+": durable consumer "+name)
		_, natsErr := stream.Consumer(t.Context(), name)

		n.start(name, fmt.Sprintf("redis_streams: {url: %q, stream: purged, group: %s}", redis.URL(), name), "null: {}")
		if name == "foreign" {
			client.Do(t.Context(), client.B().XgroupCreateconsumer().Key("purged").Group(name).Consumer("app").Build())
		}

		wantOutput(t, n.run("delete", name, "--purge"), 0, fate+": consumer group "+name)
		redisErr := client.Do(t.Context(), client.B().XinfoConsumers().Key("purged").Group(name).Build()).Error()
		if stays := fate == "stays"; (natsErr == nil) != stays || (redisErr == nil) != stays {
			t.Errorf("%s: NATS says %v, Redis says %v", name, natsErr, redisErr)
		}
	}
}

func TestCommandsSayThatTheStatesOfAnAggregateStay(t *testing.T) {
	t.Parallel()
	n, database, input := startWorkingNode(t), harness.Postgres(t).NewDatabase(t), filepath.Join(t.TempDir(), "in.jsonl")
	if err := os.WriteFile(input, []byte(`{"k":1}`+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	server, _, _ := strings.Cut(database[strings.IndexByte(database, '@')+1:], "?")
	table := "postgres://" + server + "/mqb_aggregate_sums"
	counting := fmt.Sprintf(`file: {path: %q}, steps: [aggregate: {store: "postgres://postgres:hush@%s", key: "${payload:k}", into: s, fields: {n: count}, on_error: fail}]`, input, server)
	apply := func(input string, flags ...string) result {
		got := mqbctl(t, fmt.Sprintf(`routes: {sums: {input: {%s}, output: {"null": {}}}}`, input), slices.Concat([]string{"apply", "-"}, flags, n.flags)...)
		wantOutput(t, got, 0)
		return got
	}

	apply(counting)
	eventually(t, "the route has opened its store", func() bool {
		return harness.PostgresValue[bool](t, database, "SELECT to_regclass('mqb_aggregate_sums') IS NOT NULL")
	})

	for _, change := range []struct {
		from, to string
		isLeft   bool
	}{
		{"into: s", "into: w", true},
		{"payload:k", "payload:id", true},
		{server, server + "/other", true},
		{server, server + "/mqb_aggregate_sums", false},
		{"hush", "quiet", false},
		{"n: count", "n: count, m: count", false},
	} {
		got := apply(strings.Replace(counting, change.from, change.to, 1), "--dry-run")
		if strings.Contains(got.out, "! aggregate states s by ${payload:k} stay behind in "+table+":") != change.isLeft {
			t.Errorf("after a change to %s:\n%s", change.to, got.out)
		}
	}

	for position, isWarned := range map[string]bool{"earliest": true, "keep": false} {
		got := apply(strings.Replace(counting, "hush", "quiet", 1), "--dry-run", "--position", position)
		if strings.Contains(got.out, "records that are read again count on top") != isWarned {
			t.Errorf("with --position %s:\n%s", position, got.out)
		}
	}

	if got := n.run("checkpoint", "reset", "sums"); !strings.Contains(got.err, "stay in "+table+", and records that are read again count on top") {
		t.Errorf("the question lacks the states:\n%s", got.err)
	}

	wantOutput(t, n.run("delete", "sums", "--purge"), 0, "stays: aggregate states s by ${payload:k} in "+table)
	harness.PostgresExec(t, database, "DROP TABLE mqb_aggregate_sums")
}

func TestRunWarnsIfAChangeLeavesStatesBehind(t *testing.T) {
	t.Parallel()
	r := newMendedRoute(t, `{"n":3}`+"\n")
	for _, into := range []string{"s", "w"} {
		r.define(`{aggregate: {store: "sqlite://DIR/states.db", key: all, into: `+into+`, fields: {n: count}}}`, `"null": {}`)
		got := wantResult(t, mqbctl(t, "", "run", r.path("r.yaml"), "--data-dir", r.path("state")), 0, "")
		if strings.Contains(got.err, "stay behind") != (into == "w") {
			t.Errorf("with into: %s, it says: %s", into, got.err)
		}
	}
}
