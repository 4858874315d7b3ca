//go:build servers

package advice

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// MongoDB names a document after its partition and offset. A reset of one partition would give the new records the names of old ones.
func TestNewTopicDoesNotGetTheIDsOfTheOldOne(t *testing.T) {
	t.Parallel()
	l, in := newCluster(t), newTopic(t)
	out := newMongoCollection(t, harness.Mongo(t))
	l.apply(in.input(), out.output(""))
	awaitRecords(t, out.ids, in.send(0, 10), in.send(1, 10))

	l.pauseFully()
	in.broker.DeleteTopic(t, in.name)
	in.broker.CreateTopic(t, in.name, 2)
	l.must("mqbctl resume r")
	last := []int{in.send(0, 15), in.send(1, 15)}

	advised := take(t, remedy.InputReplaced, l.awaitAdvice("mqbctl checkpoint"))
	if question := l.fails("mqbctl checkpoint reset r --partition " + in.name + "-0"); !strings.Contains(question, "takes new records for repeats") {
		t.Errorf("a reset of one partition doesn't warn: %s", question)
	}

	for _, command := range advised.commands {
		l.must(command + " --yes")
	}

	got := awaitRecords(t, out.ids, last...)
	advised.check(t, compare(in.sent, got), tally{})
}

// The next file of a drop folder would get the numbers of one that the lost position had covered.
func TestNextFileDoesNotGetTheIDsOfALoadedOne(t *testing.T) {
	t.Parallel()
	loseStore := func(t *testing.T, restore string) (l *lab, out mongoCollection, said string) {
		server := harness.Mongo(t)
		l, out = newLab(t), newMongoCollection(t, server)
		withoutTransactions := strings.Replace(out.output(""), server.URL(""), "mongodb://"+server.Addr+"/?directConnection=true", 1)
		l.writeRoute("input: {file: {path: 'in/*.jsonl', format: raw, delete: true, complete_files: true}}", withoutTransactions,
			"checkpoint_store: file://"+filepath.Join(l.Dir, "store"))
		fleettest.Write(t, l.Dir, "in/stock.jsonl", idLines(numbers(1, 5)))
		l.must("mqbctl run routes.yaml && cp -a store saved")
		fleettest.Write(t, l.Dir, "in/stock.jsonl", idLines(numbers(6, 10)))
		l.must("mqbctl run routes.yaml && rm -r store && " + restore)
		fleettest.Write(t, l.Dir, "in/stock.jsonl", idLines(numbers(11, 20)))
		return l, out, lastAdvice(l.fails("mqbctl run routes.yaml"))
	}
	follow := func(t *testing.T, l *lab, out mongoCollection, advised advice) {
		l.follow(advised)
		l.must("mqbctl run routes.yaml")
		advised.check(t, compare(numbers(1, 20), out.ids()), tally{})
	}

	t.Run("restored", func(t *testing.T) {
		t.Parallel()
		l, out, said := loseStore(t, "mv saved store")
		follow(t, l, out, take(t, remedy.DropFolderRestored, said))
	})

	t.Run("emptied", func(t *testing.T) {
		t.Parallel()
		l, out, said := loseStore(t, "true")
		follow(t, l, out, take(t, remedy.StoreEmptied, said))
	})
}

func TestLostPositionOfNewChangesSkipsThem(t *testing.T) {
	t.Parallel()
	l, in, out := newCluster(t), newMongoCollection(t, harness.Mongo(t)), newWebhook(t)
	l.apply("input: {"+fmt.Sprintf(in.endpoint, "consume: capture_new, format: raw")+"}", out.output(), "checkpoint_store: file://"+filepath.Join(l.Dir, "store"))
	awaitStart := func() {
		fleettest.Must(t, l.Until(t.Context(), patience, "a start", func(all fleet.Leases) bool { return len(all) == 1 && all[0].State == "running" }))
	}
	awaitStart()
	in.write(numbers(1, 5))
	out.await(numbers(1, 5)...)

	l.pauseFully()
	in.write(numbers(6, 9))
	l.must("rm -r store/* && mqbctl resume r")
	advised := take(t, remedy.StoreEmptied, l.awaitAdvice("mqbctl checkpoint"))
	l.follow(advised)

	awaitStart()
	in.write([]int{10})
	advised.check(t, compare(numbers(1, 10), out.await(10)), tally{lost: 4})
}
