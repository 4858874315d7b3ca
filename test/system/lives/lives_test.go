//go:build servers

package lives

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) {
	harness.RunAtOnce(12)
	harness.Main(m)
}

// fixedSeeds have recreated topics, a crash, a fail-back after compaction, a cluster, and a gap after a rehearsal.
var fixedSeeds = []uint64{2, 9, 17, 24, 63}

// fixedCounts must occur with fixedSeeds, however the brokers time their deletions.
var fixedCounts = []string{"event: recreate source", "event: crash", "verdict: from a cluster", "verdict: whole", "verdict: not whole"}

// longRun is the number of histories in which each event and each verdict must occur.
const longRun = 100

// Hazard: somebody switches off a cluster whose copy isn't whole, because neither the route nor verify has said so.
// MQB_LIVES=FIRST+COUNT chooses other seeds.
func TestLives(t *testing.T) {
	seeds := chooseSeeds(t)
	fleettest.Build(t, fleettest.Hooks)
	source, target := startBroker(t), startBroker(t)

	counts := &tally{counts: map[string]int{}}
	t.Cleanup(func() { counts.report(t, seeds) })

	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			counts.add("histories")
			drawn := drawHistory(seed)
			l := newLife(t, drawn, connect(t, source), connect(t, target), counts)
			t.Cleanup(func() {
				if t.Failed() {
					t.Logf("repeat this with MQB_LIVES=%d+1\ndrawn: %+v\nplayed:\n%sthe route warned:\n%s", seed, drawn, &l.journal, l.route.warnings(0))
				}
			})
			l.play()
		})
	}
}

func chooseSeeds(t *testing.T) (seeds []uint64) {
	text := os.Getenv("MQB_LIVES")
	if text == "" {
		return fixedSeeds
	}

	var first, count uint64
	if _, err := fmt.Sscanf(text, "%d+%d", &first, &count); err != nil {
		t.Fatalf("MQB_LIVES must be FIRST+COUNT: %v", err)
	}

	for i := range count {
		seeds = append(seeds, first+i)
	}

	return seeds
}

// startBroker starts a broker that deletes and compacts within a second, and whose segments are as small as Kafka allows.
func startBroker(t *testing.T) *harness.KafkaBroker {
	return harness.StartKafka(t, harness.KafkaOptions{Properties: map[string]string{
		"log.initial.task.delay.ms": "0", "log.retention.check.interval.ms": "500", "log.segment.bytes": "1048576",
		"log.cleaner.backoff.ms": "300", "log.cleaner.min.cleanable.ratio": "0", "log.index.size.max.bytes": "65536",
	}})
}

// tally counts what has really happened, since a drawn event may have no effect. Safe for concurrent use.
type tally struct {
	mu     sync.Mutex
	counts map[string]int
}

func (c *tally) add(what string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.counts[what]++
}

func (c *tally) report(t *testing.T, seeds []uint64) {
	for _, what := range slices.Sorted(maps.Keys(c.counts)) {
		t.Logf("%5d  %s", c.counts[what], what)
	}

	var expected []string
	switch played := c.counts["histories"]; { // -run may select some
	case played >= longRun:
		expected = expectedCounts()
	case played == len(seeds) && slices.Equal(seeds, fixedSeeds):
		expected = fixedCounts
	}

	for _, what := range expected {
		if c.counts[what] == 0 {
			t.Errorf("no history had this: %s", what)
		}
	}
}

func expectedCounts() []string {
	all := []string{
		"verdict: whole", "verdict: not whole", "verdict: whole while records flow", "verdict: whole after the producers moved",
		"verdict: whole after a fail-back", "verdict: from a cluster", "verdict: from a file",
		"whole: the target has older records", "whole: the target lacks expired records",
		"whole: the source is compacted", "whole: the target is compacted", "whole: both are compacted",
		"loss: unread records were deleted", "loss: the target was deleted", "loss: a rehearsal came first", "loss: a setting keeps less",
		"loss: the target has deleted what the source keeps", "fail-back: a partition has found its start",
		"wrote: aborted", "wrote: committed", "wrote: null key", "wrote: null value", "wrote: headers", "wrote: identical records",
	}

	for prefix, names := range map[string][]string{"event: ": eventKinds(), "planted: ": plantKinds, "wrote: ": codecNames} {
		for _, name := range names {
			all = append(all, prefix+name)
		}
	}

	return all
}
