//go:build servers

package aws_test

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

func (q *queue) name() string { return q.url[strings.LastIndexByte(q.url, '/')+1:] }

// templateKeys are those of an output whose records name their queue in the field q.
func (q *queue) templateKeys(address string) string {
	return strings.Replace(q.keys(address), "/"+q.name()+`"`, `/${payload:q}"`, 1)
}

func to(name string) string { return fmt.Sprintf(`{"q":%q}`, name) }

func TestRecordsChooseTheirQueue(t *testing.T) {
	t.Parallel()
	server := harness.SQS(t)
	a, b, c := newQueue(t, server, nil), newQueue(t, server, fifo), newQueue(t, server, nil)
	sink, p := runs.Sink(t, with(a.templateKeys(server.Addr), "max_destinations: 3")), runs.NewPartition(t)

	// While no queue has worked, the address may be wrong.
	err := p.Write(sink, to("missing"))
	if runs.WantRetry(t, err, "/missing", "(create it"); !batches.IsUndecided(err) {
		t.Errorf("the route would never send later records: %v", err)
	}

	err = p.Write(sink, to(a.name()), to("../"+c.name()), to(b.name()), to("missing"), "{}", to(c.name()), to(a.name()), to("a?b"))
	bad := connectors.ClassData
	if got := failedRows(t, err); !maps.Equal(got, map[int]connectors.Class{1: bad, 3: bad, 4: bad, 5: bad, 7: bad}) {
		t.Fatalf("%v", got)
	}

	// The missing queue no longer counts towards the limit.
	if err := p.Write(sink, to(c.name())); err != nil {
		t.Fatal(err)
	}

	for q, n := range map[*queue]int{a: 2, b: 1, c: 1} {
		if got := bodies(q.take()); !slices.Equal(got, slices.Repeat([]string{to(q.name())}, n)) {
			t.Errorf("%s has %q", q.name(), got)
		}
	}

	if _, err := a.client.DeleteQueue(t.Context(), &sqs.DeleteQueueInput{QueueUrl: &a.url}); err != nil {
		t.Fatal(err)
	}

	runs.WantRetry(t, p.Write(sink, to(a.name())), "(create it")
}

// Hazard: if a policy lists the queues, AWS denies a write to any other name, even if that queue is missing.
func TestARecordForAForbiddenQueueIsBadOnlyWhileOthersPass(t *testing.T) {
	t.Parallel()
	server := harness.SQS(t)
	allowed, front := newQueue(t, server, nil), newFaultyFront(t, server, "SendMessageBatch")
	front.begin(func(c *batchCall) {
		if strings.HasSuffix(c.body.QueueURL, allowed.name()) {
			c.reply(c.forward())
		} else {
			c.refuse(http.StatusForbidden, "AccessDeniedException")
		}
	})

	writer := runs.NewPartition(t).Writer(runs.Sink(t, allowed.templateKeys(front.address)))
	err := writer.Write(t.Context(), runs.Batch(to("-forbidden"), to(allowed.name())), 0, 2)
	if got := failedRows(t, err); !maps.Equal(got, map[int]connectors.Class{0: connectors.ClassData}) {
		t.Errorf("%v: %v", got, err)
	}

	runs.WantRetry(t, writer.Write(t.Context(), runs.Batch(to("-forbidden")), 0, 1), "allow the identity")
}

func TestARecordForTheInputOfItsRouteIsBad(t *testing.T) {
	t.Parallel()
	server := harness.SQS(t)
	input, other := newQueue(t, server, nil), newQueue(t, server, nil)
	spec := runs.Decode(t, input.keys(server.Addr), input.templateKeys(server.Addr))
	sink, err := builtin.Registry().Sink(spec, spec.Outputs()[0], connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}
	defer sink.Close()

	err = runs.NewPartition(t).Write(sink, to(input.name()), to(other.name()))
	if got := failedRows(t, err); !maps.Equal(got, map[int]connectors.Class{0: connectors.ClassData}) || input.count() != 0 {
		t.Errorf("%v: %v", got, err)
	}
}

func TestTemplatesForIDsAndAttributes(t *testing.T) {
	t.Parallel()
	server := harness.SQS(t)
	queue := newQueue(t, server, fifo)
	sink := runs.Sink(t, with(queue.keys(server.Addr), `message_deduplication_id: "e-${payload:id}", headers: {tenant: "${payload:t}"}`))

	batch := runs.Batch(`{"id":1,"t":"a"}`, `{"id":1,"t":"repeat"}`, `{"t":"no id"}`, `{"id":3}`, `{"id":2,"t":"b"}`)
	batch.AddText("tenant", "replaced")
	for i := range 12 { // more than fit
		batch.AddText(fmt.Sprint("n", i), "x")
	}

	err := runs.NewPartition(t).Writer(sink).Write(t.Context(), batch, 0, batch.Len())
	if got := failedRows(t, err); !maps.Equal(got, map[int]connectors.Class{2: connectors.ClassData, 3: connectors.ClassData}) {
		t.Errorf("%v", err)
	}

	var got []string
	for _, m := range queue.take() {
		got = append(got, m.Attributes["MessageDeduplicationId"]+" "+aws.ToString(m.MessageAttributes["tenant"].StringValue))
	}

	if !slices.Equal(got, []string{"e-1 a", "e-2 b"}) {
		t.Errorf("%q", got)
	}
}
