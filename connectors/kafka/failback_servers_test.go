//go:build servers

package kafka

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/test/harness"
)

// failBack replaces a mirror, and returns the name of the new route. That has one topic and no groups, so it ignores the marks.
func (m *testMirror) failBack() string {
	m.t.Helper()
	m.pause()

	name := m.topic + "-back"
	results, err := m.Apply(m.t.Context(), fmt.Appendf(nil, `%[1]s:
  faithful_copy: true
  input: {kafka: {url: %[3]q, topic: %[2]s, group_id: %[1]s}}
  output: {kafka: {url: %[4]q, topic: %[2]s, transactions: true}}`, name, m.topic, m.to.Addr, m.from.Addr), catalog.ApplyOptions{Position: "after-copies"})
	succeed(m.t, err)
	succeed(m.t, results[0].Err)
	return name
}

func (m *testMirror) awaitValuesInSource(want []*kgo.Record) {
	m.t.Helper()
	valueOf := func(r *kgo.Record) string { return string(r.Value) }
	harness.Eventually(m.t, groupsPatience, func() error {
		if got := m.scan(m.from, 0); !slices.Equal(lists.Map(got, valueOf), lists.Map(want, valueOf)) {
			return fmt.Errorf("the source has %d records, want %d", len(got), len(want))
		}

		return nil
	})
}

func aFailBackReturnsOnlyNewRecords(t *testing.T, n *groupsNode) {
	m := n.newMirror(t, n.first, n.second, 2)
	m.write(0, 30)
	m.start(fromEarliest)
	m.pause()

	// The mirror has missed the last records. Both they and the new ones are more than the first round reads.
	m.from.ProduceN(t, m.topic, 0, 0, firstDepth+1)
	m.writeOwn(firstDepth + 1)
	want := append(m.scan(m.from, 0), m.scan(m.to, 0)[30:]...)
	m.failBack()
	m.awaitValuesInSource(want)
}

func aFailBackThatWouldSkipARecordStops(t *testing.T, n *groupsNode) {
	m := n.newMirror(t, n.first, n.second, 1)
	m.write(0, 3)
	m.start(fromEarliest)
	m.writeOwn(1)
	m.from.Produce(t, &kgo.Record{Topic: m.topic, Value: []byte(`{"keep":true,"late":true}`)})
	m.catchUp()

	before, own := m.scan(m.from, 0), m.scan(m.to, 0)[3:]
	name := m.failBack()
	harness.Eventually(t, groupsPatience, func() error {
		list, err := m.api.Leases(t.Context(), name)
		if !slices.ContainsFunc(list.Leases, func(l api.Lease) bool {
			return strings.Contains(l.Reason, fmt.Sprint("lacks the record at offset ", own[0].Offset))
		}) {
			return fmt.Errorf("%+v, %w", list, err)
		}

		return nil
	})

	_, _, err := m.Catalog().SetPosition(t.Context(), name, m.topic+"-0", fmt.Sprint(own[0].Offset), false)
	succeed(t, err)
	m.awaitValuesInSource(append(before, own...))
}
