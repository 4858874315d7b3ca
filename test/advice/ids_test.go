//go:build servers

package advice

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/remedy"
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
