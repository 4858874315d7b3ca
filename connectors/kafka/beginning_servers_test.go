//go:build servers

package kafka

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/objectstore"
	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func TestACopyThatLacksItsBeginningSaysSo(t *testing.T) {
	t.Parallel()
	const rehearsed, damaged = "such as a rehearsal (if no group or producer has moved to it, replace the copy", "deleted or emptied, or the output has changed"
	startAfresh := func(m *steppedCopy) { m.to, m.position = m.to+".real", message.Position{} }
	recreate := func(m *steppedCopy) {
		m.broker.DeleteTopic(m, m.to)
		m.broker.CreateTopic(m, m.to, 1)
	}
	filter := func(m *steppedCopy) { // as one of several outputs, it may get only some records
		m.output = []option{func(_ *Config, spec *route.Spec) { spec.Output.Config = nil }}
	}

	// Each change comes after five records were copied. A running route notices those that are live.
	for name, c := range map[string]struct {
		change func(*steppedCopy)
		isLive bool
		want   []string
	}{
		"nothing":         {func(*steppedCopy) {}, true, nil},
		"a lost position": {func(m *steppedCopy) { m.position = message.Position{} }, false, nil},
		"a rehearsal":     {startAfresh, false, []string{rehearsed}},
		"a filtered one":  {func(m *steppedCopy) { startAfresh(m); filter(m) }, false, []string{rehearsed}},
		"a reset":         {func(m *steppedCopy) { startAfresh(m); m.claim = func(c *connectors.Claim) { c.Rewound = true } }, false, nil},
		"a start time": {func(m *steppedCopy) {
			startAfresh(m)
			m.claim = func(c *connectors.Claim) { c.Times.Since = time.Now() }
		}, false, nil},
		"a set position": {func(m *steppedCopy) {
			startAfresh(m)
			m.position, _ = m.reader.source.Seek(m.Context(), m.reader.claim.Partition, "3")
		}, false, nil},
		"a new output":      {func(m *steppedCopy) { m.to += ".new" }, false, []string{damaged}},
		"a wider output":    {func(m *steppedCopy) { m.to = m.broker.Topic(m, 2) }, false, []string{damaged}},
		"a used output":     {func(m *steppedCopy) { m.to = m.broker.Topic(m, 1); m.broker.ProduceN(m, m.to, 0, 100, 2) }, false, []string{damaged}},
		"a deleted copy":    {func(m *steppedCopy) { m.broker.DeleteTopic(m, m.to) }, true, []string{damaged}},
		"a recreated copy":  {recreate, true, []string{damaged}},
		"an emptied copy":   {func(m *steppedCopy) { m.broker.DeleteRecords(m, m.to, 0, 5) }, true, []string{damaged}},
		"a shortened copy":  {func(m *steppedCopy) { m.broker.DeleteRecords(m, m.to, 0, 2) }, true, []string{damaged}},
		"a filter's result": {func(m *steppedCopy) { filter(m); m.to = m.broker.Topic(m, 1) }, false, nil},
		"equal deletions": {func(m *steppedCopy) {
			m.broker.DeleteRecords(m, m.from, 0, 3)
			m.broker.DeleteRecords(m, m.to, 0, 2)
		}, true, nil},
		"a limit in bytes": {func(m *steppedCopy) {
			m.alter(m.from, kafkatopic.RetentionBytes, "5000000")
			m.alter(m.to, kafkatopic.RetentionBytes, "5000000")
			m.broker.DeleteRecords(m, m.to, 0, 2)
		}, true, []string{"retention.bytes"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newSteppedCopy(t)
			m.input = []option{func(c *Config, _ *route.Spec) { c.GroupID = m.from }}
			m.broker.ProduceN(t, m.from, 0, 0, 5)
			m.start()
			m.copy(5)
			m.wantWarnings()

			if c.change(m); c.isLive {
				m.sink.watcher.round()
				m.sink.watcher.round()
				m.wantWarnings(c.want...)
			}

			m.start()
			m.wantWarnings(c.want...)
		})
	}
}

func TestACheckThatFailsAtTheStartIsMadeLater(t *testing.T) {
	t.Parallel()
	m := newSteppedCopy(t)
	m.broker.ProduceN(t, m.from, 0, 0, 5)
	m.start()
	m.copy(5)

	// The later record hides that the new topic was empty.
	target := m.broker.Topic(t, 1)
	claim := m.reader.claim
	claim.Record.Position = m.position
	m.broker.Produce(t, &kgo.Record{Topic: m.from, Value: []byte("later"), Timestamp: time.Now().Truncate(time.Millisecond)})
	m.copy(1)
	last := consume(t, m.broker, m.from)[5]
	m.broker.Produce(t, &kgo.Record{Topic: target, Value: last.Value, Timestamp: last.Timestamp})

	m.sink.watcher.targets.Clear()
	copied := newCopiedPartition(m.sink, claim)
	copied.target = target
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	copied.checkBeginning(canceled, false)
	copied.next.Store(6)
	m.wantWarnings()

	m.sink.watcher.checkBeginnings(t.Context(), []*copiedPartition{copied})
	m.wantWarnings("deleted or emptied")
}

func TestAStartThatWasChosenStaysSilent(t *testing.T) {
	t.Parallel()
	m := newSteppedCopy(t)
	m.input = []option{func(c *Config, _ *route.Spec) { c.ConsumerOptions = [][2]string{{"auto.offset.reset", "latest"}} }}
	m.claim = func(c *connectors.Claim) { c.Late = false }
	m.broker.ProduceN(t, m.from, 0, 0, 5)
	m.start()
	m.broker.ProduceN(t, m.from, 0, 5, 2)
	m.copy(2)
	m.start()
	m.wantWarnings()

	m.input, m.to, m.position = nil, m.to+".new", message.Position{}
	m.start()
	m.wantWarnings("has no group_id")
}

func TestABackupWarnsOfTheOffsetsOfItsGroup(t *testing.T) {
	t.Parallel()
	m := newSteppedCopy(t)
	m.input = []option{func(c *Config, _ *route.Spec) { c.GroupID = m.from }}
	m.broker.ProduceN(t, m.from, 0, 0, 5)
	m.start()
	m.copy(5)

	claim := m.reader.claim
	claim.Spec = &route.Spec{FaithfulCopy: true, Output: route.Endpoint{Config: storedInput{}}}
	openClaim(t, m.reader.source, claim)
	m.wantWarnings("a new group_id")
}

// aMissedTombstoneIsNamed shares the broker that compacts soon.
func aMissedTombstoneIsNamed(t *testing.T, n *groupsNode) {
	m := newSteppedCopyIn(t, n.second, kafkatopic.CleanupPolicy, "compact", kafkatopic.TombstoneTime, "0", "segment.ms", "50", "min.cleanable.dirty.ratio", "0.001")
	put := func(key string, value []byte) {
		m.broker.Produce(t, &kgo.Record{Topic: m.from, Key: []byte(key), Value: value})
	}

	put("deleted", []byte("a"))
	m.start()
	m.copy(1)
	put("kept", []byte("b"))
	m.start()
	m.wantWarnings()

	put("deleted", nil)
	harness.Eventually(t, groupsPatience, func() error {
		put("other", []byte("c"))
		if slices.ContainsFunc(committedPayloads(t, m.broker, m.from), func(value []byte) bool { return value == nil }) {
			return errors.New("the tombstone is still there")
		}

		return nil
	})
	m.start()
	m.wantWarnings("may keep keys that its source")

	// For a clock that is an hour back, the last record is from the future.
	source, err := m.writer.copied.findSource(t.Context())
	succeed(t, err)
	if copied := *source; !m.sink.mirror.input.mayHaveMissedTombstone(t.Context(), source, 1, &copied, time.Now().Add(-time.Hour)) {
		t.Error("a time in the future hides the hole")
	}

	m.startBackup(t.TempDir())
	m.wantWarnings("the backup may keep keys")
}

// startBackup opens only the reader of a backup into a folder.
func (m *steppedCopy) startBackup(dir string) {
	m.Helper()
	source := newTestSource(m, m.broker, m.from, append(m.input, faithfully, func(_ *Config, spec *route.Spec) {
		spec.Output.Config, spec.ExitOnEmpty = &objectstore.Config{URL: "file://" + dir + "/"}, true
	})...)
	harness.Eventually(m, time.Minute, func() error { return source.refuseLiveGroup(m.Context()) })

	claim := source.testClaim(m, 0, m.position)
	claim.Dropped, claim.Log = &connectors.DroppedFields{}, slog.New(slog.NewTextHandler(m.log, nil))
	openClaim(m, source, claim)
}

func TestRecordsWithOldTimesAreMissedAfterARehearsal(t *testing.T) {
	t.Parallel()
	m := newSteppedCopy(t)
	m.input = []option{func(c *Config, _ *route.Spec) { c.GroupID = m.from }}
	m.broker.Produce(t, &kgo.Record{Topic: m.from, Value: []byte("old"), Timestamp: time.Now().AddDate(0, -1, 0)})
	m.start()
	m.copy(1)
	m.broker.ProduceN(t, m.from, 0, 0, 1)

	m.to, m.position = m.to+".real", message.Position{}
	m.start()
	m.wantWarnings("such as a rehearsal")

	// A nightly job continues at its group, and its backup has the earlier records.
	dir := t.TempDir()
	m.startBackup(filepath.Join(dir, "missing"))
	m.wantWarnings("skips the first records")
	succeed(t, os.WriteFile(filepath.Join(dir, "part.jsonl"), []byte("{}\n"), 0o600))
	m.startBackup(dir)
	m.wantWarnings()
}
