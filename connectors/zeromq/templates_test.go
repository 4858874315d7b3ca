//go:build servers

package zeromq_test

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

// wantBad fails unless exactly these messages are refused as bad records.
func wantBad(t *testing.T, err error, indexes ...int) {
	t.Helper()
	failed, ok := errors.AsType[*connectors.RowsError](err)
	if !ok || !slices.EqualFunc(failed.Rows, indexes, func(row connectors.RowError, index int) bool {
		return row.Index == index && connectors.Classify(row.Err) == connectors.ClassData
	}) {
		t.Errorf("%v, want the bad records %v", err, indexes)
	}
}

func TestATemplateChoosesTheSubscribersOfEachMessage(t *testing.T) {
	t.Parallel()
	url := freeURL(t)
	subscriber := newPeer(t, "SUB", "connect", url, "orders.eu")
	writer := openWriter(t, newSink(t, `url: %q, socket_type: pub, bind: true, topic: "orders.${payload:to}", max_destinations: 2, format: raw`, url))

	// What is published before the subscription arrives reaches nobody.
	const probe = `{"to":"eu"}`
	harness.Eventually(t, patience, func() error {
		write(t, writer, probe)
		return wantArrived(subscriber)
	})

	batch := newBatch(`{"to":"us"}`, `{"to":"eu","n":1}`, `{}`, `{"to":"eu","n":2}`, `{"to":"us"}`, `{"to":"eu2"}`, `{"to":"eu","n":3}`)
	wantBad(t, writer.Write(testContext(t), batch, 0, batch.Len()), 2, 5)

	first := subscriber.next()
	for first[1] == probe {
		first = subscriber.next()
	}

	if want := []string{"orders.eu", `{"to":"eu","n":1}`}; !slices.Equal(first, want) {
		t.Errorf("got %q, want %q", first, want)
	}

	subscriber.want("orders.eu", `{"to":"eu","n":2}`)
	subscriber.want("orders.eu", `{"to":"eu","n":3}`)
}

func TestHeadersAreAddedAndWhatIsLeftOutIsCounted(t *testing.T) {
	t.Parallel()
	const payload = `{"n":1}`
	for _, c := range []struct {
		keys    string
		want    []string
		dropped map[string]int64
	}{
		{
			`headers: {kind: "k${payload:n}"}`, []string{`{"mqb.id":"id1","` + route.MessageIDKey + `":"ff","kind":"k1"}`, payload},
			map[string]int64{"retries": 1, "priority": 1},
		},
		{
			`headers: {kind: "k${payload:n}"}, format: json`,
			[]string{`[{"message_id":"id1","payload":"{\"n\":1}","metadata":{"` + route.MessageIDKey + `":"ff","kind":"k1"}}]`},
			map[string]int64{"retries": 1, "priority": 1},
		},
		{"format: raw", []string{payload}, map[string]int64{"retries": 1, "priority": 1, "kind": 1, "mqb.id": 1, route.MessageIDKey: 1}},
	} {
		url, claim := freeURL(t), newClaim(t)
		claim.Spec.FaithfulCopy, claim.Dropped = true, new(connectors.DroppedFields)
		puller := newPeer(t, "PULL", "connect", url)
		writer := openWriterFor(t, newSink(t, "url: %q, bind: true, %s", url, c.keys), claim)

		batch := newBatch("{}", payload)
		batch.AddText("retries", "\xff")
		batch.AddText(route.MessageIDKey, "\xff")
		batch.AddText(faithful.Priority, "5")
		if strings.Contains(c.keys, "headers") {
			wantBad(t, writer.Write(testContext(t), batch, 0, 2), 0) // It lacks the field of the header.
		} else if err := writer.Write(testContext(t), batch, 1, 2); err != nil {
			t.Fatal(err)
		}

		puller.want(c.want...)
		if got := claim.Dropped.Counts(); !maps.Equal(got, c.dropped) {
			t.Errorf("%s: dropped %v, want %v", c.keys, got, c.dropped)
		}
	}
}

func TestAFaithfulCopyCountsRepeatedNames(t *testing.T) {
	t.Parallel()
	url, claim := freeURL(t), newClaim(t)
	claim.Spec.FaithfulCopy, claim.Dropped = true, new(connectors.DroppedFields)
	puller := newPeer(t, "PULL", "connect", url)
	batch := runs.Batch("a")
	batch.AddText("hop", "first")
	batch.AddText("hop", "last")
	if err := openWriterFor(t, newSink(t, "url: %q, bind: true", url), claim).Write(testContext(t), batch, 0, 1); err != nil {
		t.Fatal(err)
	}

	puller.want(`{"hop":"last"}`, "a")
	if got := claim.Dropped.Counts(); !maps.Equal(got, map[string]int64{"hop": 1}) {
		t.Errorf("dropped %v", got)
	}
}
