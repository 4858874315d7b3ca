//go:build servers

package ibmmq_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

// wantBad fails unless exactly these messages are refused as bad records, each with its text.
func wantBad(t *testing.T, err error, says map[int]string) {
	t.Helper()
	failed, ok := errors.AsType[*connectors.RowsError](err)
	if !ok || len(failed.Rows) != len(says) {
		t.Fatalf("%.500v, want %v", err, says)
	}

	for _, row := range failed.Rows {
		if want, ok := says[row.Index]; !ok || connectors.Classify(row.Err) != connectors.ClassData || !strings.Contains(row.Err.Error(), want) {
			t.Errorf("message %d: %s: %.500v, want %q", row.Index, connectors.Classify(row.Err), row.Err, want)
		}
	}
}

// Hazard: a message that the broker never takes was sent forever. Artemis has a limit for the size of properties.
func TestAMessageThatTheBrokerRefusesConcernsNoOther(t *testing.T) {
	t.Parallel()
	queue, p := newQueue(t, harness.Artemis(t)), runs.NewPartition(t)
	batch := runs.Batch("a", "poison", "b", "c")
	batch.PutMeta(1, "note", []byte(strings.Repeat("x", 600_000)))

	wantBad(t, p.Writer(runs.Sink(t, queue.keys())).Write(p.Timeout(), batch, 0, 4), map[int]string{1: "AMQ"})
	if got := bodies(queue.takeAll()); !slices.Equal(got, []string{"a", "b", "c"}) {
		t.Errorf("the queue has %q", got)
	}
}

func TestATemplateChoosesTheQueueAndAValueStaysAValue(t *testing.T) {
	t.Parallel()
	server, p := harness.Artemis(t), runs.NewPartition(t)
	first, second, third := newQueue(t, server), newQueue(t, server), newQueue(t, server)
	to := func(name string) string { return fmt.Sprintf(`{"to":%q}`, strings.TrimPrefix(name, "ORDERS.")) }
	batch := runs.Batch(to("MISSING"), to(first.name), to("*"), to("A.B"), "{}", to(second.name), to(third.name), to(first.name))

	sink := runs.Sink(t, fmt.Sprintf(`ibmmq: {url: %q, queue: "ORDERS.${payload:to}", max_destinations: 2, headers: {kind: "k${payload:to}"}}`, server.Addr))
	writer := p.Writer(sink)
	wantBad(t, writer.Write(p.Timeout(), batch, 0, 2), map[int]string{0: "write to queue ORDERS.MISSING"})
	wantBad(t, writer.Write(p.Timeout(), batch, 2, batch.Len()), map[int]string{
		2: "may have only letters", 3: "would add a level", 4: "is missing", 6: "max_destinations",
	})

	for queue, n := range map[*queue]int{first: 2, second: 1, third: 0} {
		got := queue.takeAll()
		if len(got) != n || n > 0 && (*got[0].Properties.To != queue.name || got[0].ApplicationProperties["kind"] != "k"+strings.TrimPrefix(queue.name, "ORDERS.")) {
			t.Errorf("%s has %q, want %d messages", queue.name, bodies(got), n)
		}
	}
}

func TestATemplateChoosesTheTopic(t *testing.T) {
	t.Parallel()
	server, p := harness.Artemis(t), runs.NewPartition(t)
	name := fmt.Sprint(queues.Add(1))
	server.Manage(t, "createAddress", "events/"+name, "MULTICAST")
	reader := p.Open(runs.Source(t, fmt.Sprintf("ibmmq: {url: %q, topic: events/%s}", server.Addr, name)))
	defer reader.Close()

	good := fmt.Sprintf(`{"to":%q}`, name)
	writer := p.Writer(runs.Sink(t, fmt.Sprintf(`ibmmq: {url: %q, topic: "events/${payload:to}"}`, server.Addr)))
	wantBad(t, writer.Write(p.Timeout(), runs.Batch(`{"to":"#"}`, good), 0, 2), map[int]string{0: `must not contain "#"`})
	if got, err := p.Read(reader, 1, 1); err != nil || got[0] != good {
		t.Errorf("%q, %v", got, err)
	}
}

func TestARecordThatNamesTheInputIsBad(t *testing.T) {
	t.Parallel()
	server := harness.Artemis(t)
	in, out := newQueue(t, server), newQueue(t, server)
	spec := runs.Decode(t, in.keys(), fmt.Sprintf(`ibmmq: {url: %q, queue: "${payload:to}"}`, server.Addr))
	sink, err := builtin.Registry().Sink(spec, spec.Outputs()[0], connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	defer sink.Close()
	err = runs.NewPartition(t).Write(sink, `{"to":"`+in.name+`"}`, `{"to":"`+out.name+`"}`)
	wantBad(t, err, map[int]string{0: "is read by the input of this route"})
}
