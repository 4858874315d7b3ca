//go:build servers

package advice

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func idLines(ids []int) string {
	var text strings.Builder
	for _, id := range ids {
		fmt.Fprintf(&text, "{\"id\":%d}\n", id)
	}

	return text.String()
}

func TestInputOfARouteChanged(t *testing.T) {
	t.Parallel()
	// The address of the broker gets another spelling, so the topic is the same.
	change := func(t *testing.T) (l *lab, in *topic, out table, advised advice) {
		l, in = newCluster(t), newTopic(t)
		out = l.newTable()
		in.start(l, out, out.output())
		l.writeRoute(strings.Replace(in.input(), "127.0.0.1", "localhost", 1), out.output())
		return l, in, out, take(t, remedy.RouteChanged, l.fails("mqbctl apply routes.yaml"))
	}

	t.Run("keep", func(t *testing.T) {
		t.Parallel()
		l, in, out, advised := change(t)
		advised = advised.between(t, "if the input", "; otherwise")
		l.follow(advised)
		advised.check(t, in.costIn(out), tally{})
	})

	t.Run("earliest", func(t *testing.T) {
		t.Parallel()
		l, in, out, advised := change(t)
		advised = advised.between(t, "otherwise", "")
		l.follow(advised)
		advised.check(t, in.costIn(out), tally{twice: 200})
	})
}

func TestInputOfARunChanged(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	out := l.newTable()
	fleettest.Write(t, l.Dir, "a.jsonl", idLines(numbers(1, 10)))
	fleettest.Write(t, l.Dir, "b.jsonl", idLines(numbers(8, 20)))
	l.writeRoute("input: {file: {path: a.jsonl, format: raw}}", out.output(), "exit_on_empty: true")
	l.must("mqbctl run routes.yaml")

	l.writeRoute("input: {file: {path: b.jsonl, format: raw}}", out.output(), "exit_on_empty: true")
	advised := take(t, remedy.RouteChanged, l.fails("mqbctl run routes.yaml")).between(t, "otherwise", "")
	l.follow(advised)
	advised.check(t, compare(numbers(1, 20), out.ids()), tally{twice: 3})
}

func TestOnePartitionCannotMoveToATime(t *testing.T) {
	t.Parallel()
	l := newCluster(t)
	out := l.newTable()
	fleettest.Write(t, l.Dir, "in/old.jsonl", idLines(numbers(1, 10)))
	fleettest.Write(t, l.Dir, "in/new.jsonl", idLines(numbers(11, 15)))
	l.must("touch -d '3 days ago' in/old.jsonl && touch -d '1 hour ago' in/new.jsonl")
	l.apply(fmt.Sprintf("input: {object_store: {url: %q, format: raw}}", "file://"+filepath.Join(l.Dir, "in")+"/"), out.output())
	out.await(10, 15)

	leases, err := l.Leases(t.Context())
	fleettest.Must(t, err)
	advised := take(t, remedy.StartAtTime, l.fails(fmt.Sprintf("mqbctl checkpoint set r %q 1d --yes", leases[0].Partition)))
	l.follow(advised)

	harness.Eventually(t, patience, func() error {
		if got := out.ids(); len(got) < 20 {
			return fmt.Errorf("the output has %v", got)
		}

		return nil
	})
	advised.check(t, compare(numbers(1, 15), out.ids()), tally{twice: 5})
}

func TestPositionOfAnotherInput(t *testing.T) {
	t.Parallel()
	l := newCluster(t)
	out := l.newTable()
	input := func(folder string) string {
		return fmt.Sprintf("input: {object_store: {url: %q, format: raw}}", "file://"+filepath.Join(l.Dir, folder)+"/")
	}
	fleettest.Write(t, l.Dir, "in/a.jsonl", idLines(numbers(1, 10)))
	fleettest.Write(t, l.Dir, "moved/a.jsonl", idLines(numbers(1, 15)))
	l.apply(input("in"), out.output())
	out.await(10)
	l.writeRoute(input("moved"), out.output())
	l.must("mqbctl apply routes.yaml --position keep")

	advised := take(t, remedy.PositionUnusable, l.awaitAdvice("mqbctl checkpoint"))
	l.follow(advised)
	advised.check(t, compare(numbers(1, 15), out.await(15)), tally{twice: 10})
}

func TestDeletedRouteHasMessagesInItsOutbox(t *testing.T) {
	t.Parallel()
	l, in := newCluster(t), newTopic(t)
	database := harness.Postgres(t).NewDatabase(t)
	l.apply(in.input(), fmt.Sprintf(`output: {http: {url: "http://127.0.0.1:%d"}}`, harness.FreePort(t)),
		"delivery_mode: shared_outbox", fmt.Sprintf("outbox: {url: %q, table: mqb_outbox}", database))
	in.send(0, 7)

	waiting := func() int {
		if !harness.PostgresValue[bool](t, database, "SELECT to_regclass('mqb_outbox') IS NOT NULL") {
			return 0
		}

		return harness.PostgresValue[int](t, database, "SELECT count(*) FROM mqb_outbox")
	}
	awaitRecords(t, func() []int { return []int{waiting()} }, 7)

	said := l.fails("mqbctl delete r")
	if !strings.Contains(said, "still has 7 messages") {
		t.Errorf("the refusal doesn't count the messages: %s", said)
	}

	advised := take(t, remedy.OutboxWaits, said).between(t, "or run", "")
	l.follow(advised)
	advised.check(t, tally{deleted: 7 - waiting()}, tally{deleted: 7})
}
