//go:build servers

package advice

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/file"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// storeRoute is a paused route from a topic to a webhook, whose positions are in the folder "store".
type storeRoute struct {
	*lab
	in  *topic
	out *webhook
}

func startStoreRoute(t *testing.T) storeRoute {
	r := storeRoute{newCluster(t), newTopic(t), newWebhook(t)}
	r.in.start(r.lab, r.out, r.out.output(), "checkpoint_store: file://"+filepath.Join(r.Dir, "store"))
	r.pauseFully()
	return r
}

// sendMore lets the route write 10 more records of the first partition.
func sendMore(l *lab, in *topic, outputs ...output) {
	l.t.Helper()
	l.must("mqbctl resume r")
	in.send(0, 10)
	for _, out := range outputs {
		out.await(in.sent...)
	}

	l.pauseFully()
}

func TestStoreRestored(t *testing.T) {
	t.Parallel()
	r := startStoreRoute(t)
	r.must("cp -a store saved")
	sendMore(r.lab, r.in, r.out)
	r.must("rm -r store && mv saved store && mqbctl resume r")

	advised := take(t, remedy.StoreRestored, r.awaitAdvice("mqbctl checkpoint"))
	r.follow(advised)
	advised.check(t, r.in.costIn(r.out), tally{twice: 10})
}

func TestOutputRestoredBetweenTwoRuns(t *testing.T) {
	t.Parallel()
	l, in := newLab(t), newTopic(t)
	out := l.newTable()
	l.writeRoute(in.input(), out.output(), "exit_on_empty: true")
	in.send(0, 100)
	in.send(1, 100)
	l.must("mqbctl run routes.yaml && mkdir saved && cp out.db* saved")
	in.send(0, 10)
	l.must("mqbctl run routes.yaml && rm out.db* && cp saved/* .")

	advised := take(t, remedy.StoreRestored, lastAdvice(l.fails("mqbctl run routes.yaml")))
	l.follow(advised)
	l.must("mqbctl run routes.yaml")
	advised.check(t, compare(in.sent, out.ids()), tally{})
}

func TestStoreEmptied(t *testing.T) {
	t.Parallel()
	r := startStoreRoute(t)
	r.must("rm -r store/* && mqbctl resume r")

	var advised advice
	for _, line := range r.awaitEachAdvice(2) {
		advised = take(t, remedy.StoreEmptied, line)
		r.follow(advised)
	}

	advised.check(t, r.in.costIn(r.out), tally{twice: 200})
}

func TestStoredPositionDamaged(t *testing.T) {
	t.Parallel()
	r := startStoreRoute(t)
	r.must(fmt.Sprintf("find store -type f -path '*%s-0*' -exec truncate -s 20 {} + && mqbctl resume r", r.in.name))

	advised := take(t, remedy.RecordDamaged, r.awaitAdvice("mqbctl checkpoint"))
	r.must("rm -r " + regexp.MustCompile(`the directory (\S+):`).FindStringSubmatch(r.awaitEachAdvice(1)[0])[1])
	r.follow(advised)
	advised.check(t, r.in.costIn(r.out), tally{twice: 100})
}

func TestPositionOfAnotherCluster(t *testing.T) {
	t.Parallel()
	r := startStoreRoute(t)
	store, err := file.Open(t.Context(), "file://"+filepath.Join(r.Dir, "store"))
	fleettest.Must(t, err)
	entries, err := store.List(t.Context(), "")
	fleettest.Must(t, err)
	for _, entry := range entries {
		taken := entry.Record
		taken.ClusterUID = "another"
		_, err := checkpoint.Commit(t.Context(), store, entry.Key, entry.Record, taken)
		fleettest.Must(t, err)
	}

	r.must("mqbctl resume r")
	advised := take(t, remedy.OtherCluster, r.awaitAdvice("mqbctl checkpoint"))
	r.follow(advised)
	advised.check(t, r.in.costIn(r.out), tally{})
}

// The node starts in another directory, to which its output with a relative path was copied.
func TestPositionInAnotherStore(t *testing.T) {
	t.Parallel()
	l, in := newLab(t), newTopic(t)
	home := l.Dir
	l.Launcher = func(string) []string { return []string{"env", "-C", home} }
	fleettest.Start(t, l.Fleet, "n1")
	out := l.newTable()
	in.start(l, out, strings.Replace(out.output(), out.path, "out.db", 1))
	l.pauseFully()

	l.Terminate("n1")
	<-l.Exited("n1")
	l.must("mkdir moved && cp out.db* moved")
	home = filepath.Join(l.Dir, "moved")
	out.path = filepath.Join(home, "out.db")
	fleettest.Start(t, l.Fleet, "n1")
	l.must("mqbctl resume r")

	advised := take(t, remedy.OtherStore, l.awaitAdvice("mqbctl checkpoint"))
	l.follow(advised)
	advised.check(t, in.costIn(out), tally{})
}

func TestOneOfTwoOutputsRestored(t *testing.T) {
	t.Parallel()
	restore := func(t *testing.T) (l *lab, in *topic, restored table, other *webhook, advised advice) {
		l, in, other = newCluster(t), newTopic(t), newWebhook(t)
		restored = l.newTable()
		legs := strings.NewReplacer("output: ", "").Replace(restored.output() + ", " + other.output())
		in.start(l, restored, "output: {fanout: ["+legs+"]}")
		other.await(in.sent...)
		l.pauseFully()

		harness.SQLiteExec(t, restored.path, "CREATE TABLE saved AS SELECT * FROM mqb_checkpoints")
		in.send(1, 5)
		sendMore(l, in, restored, other)
		harness.SQLiteExec(t, restored.path, "DELETE FROM t WHERE id >= 200; DELETE FROM mqb_checkpoints; INSERT INTO mqb_checkpoints SELECT * FROM saved")
		l.must("mqbctl resume r")

		return l, in, restored, other, take(t, remedy.OutputRestored, l.awaitEachAdvice(2)[0])
	}

	t.Run("move back", func(t *testing.T) {
		t.Parallel()
		l, in, restored, other, advised := restore(t)
		for _, line := range l.awaitEachAdvice(2) {
			l.follow(newAdvice(line).between(t, "to give only", ", then"))
		}

		l.follow(advised.between(t, "only after the last", "; or"))
		newAdvice("").check(t, in.costIn(restored), tally{})
		newAdvice("").check(t, in.costIn(other), tally{})
	})

	t.Run("only adopt", func(t *testing.T) {
		t.Parallel()
		l, in, restored, other, advised := restore(t)
		if plan := l.must("mqbctl checkpoint adopt r --dry-run"); statedCost(plan) != (tally{lost: 15}) {
			t.Errorf("the plan doesn't count the records: %s", plan)
		}

		advised = advised.between(t, "run only", "")
		l.follow(advised)
		advised.check(t, in.costIn(restored), tally{lost: 15})
		newAdvice("").check(t, in.costIn(other), tally{})
	})
}

func TestOneOfTwoOutputsOfACaptureRestored(t *testing.T) {
	t.Parallel()
	l, other, database := newCluster(t), newWebhook(t), harness.Postgres(t).NewDatabase(t)
	restored := l.newTable()
	harness.PostgresExec(t, database, "CREATE TABLE t (id integer PRIMARY KEY); CREATE PUBLICATION p FOR TABLE t; INSERT INTO t SELECT generate_series(1, 10)")
	l.apply(fmt.Sprintf("input: {postgres_cdc: {url: %q, publication: p, slot_name: advice_%d, consume: capture_all}}", database, harness.FreePort(t)),
		"output: {fanout: ["+strings.ReplaceAll(restored.output()+", "+other.output(), "output: ", "")+"]}")
	t.Cleanup(func() { _, _ = l.Ctl(context.WithoutCancel(t.Context()), "delete", "r", "--purge") })
	restored.await(10)
	l.pauseFully()

	harness.SQLiteExec(t, restored.path, "CREATE TABLE saved AS SELECT * FROM mqb_checkpoints")
	harness.PostgresExec(t, database, "INSERT INTO t SELECT generate_series(11, 20)")
	l.must("mqbctl resume r")
	restored.await(20)
	l.pauseFully()
	harness.SQLiteExec(t, restored.path, "DELETE FROM t WHERE id > 10; DELETE FROM mqb_checkpoints; INSERT INTO mqb_checkpoints SELECT * FROM saved")
	l.must("mqbctl resume r")

	advised := take(t, remedy.OutputRestored, l.awaitAdvice("mqbctl checkpoint")).between(t, "to get all", "; or run only")
	l.follow(advised)
	advised.check(t, compare(numbers(1, 20), restored.await(numbers(11, 20)...)), tally{twice: 10})
}
