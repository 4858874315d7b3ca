package doctor

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/internal/flow/partcount"
)

// writePhase is a time in which each partition of route r writes at a fixed interval.
type writePhase struct {
	lasts, every       time.Duration
	generation         uint64
	records, partBytes int64 // of each write; partBytes is 0 for other outputs
}

// watchWrites returns the rates of route r after the phases.
func watchWrites(partitions int, phases ...writePhase) wire.WriteRates {
	var watch WriteWatch
	now, activities := time.Now(), make([]actors.Activity, partitions)
	for _, phase := range phases {
		for at := writeSampleGap; at <= phase.lasts; at += writeSampleGap {
			writes := int64(at/phase.every - (at-writeSampleGap)/phase.every)
			commits, parts := writes, partcount.Count{}
			if phase.partBytes > 0 { // a part has a promise and a position
				commits, parts = 2*writes, partcount.Count{Parts: writes * int64(partitions), Bytes: writes * int64(partitions) * phase.partBytes}
			}

			for i, last := range activities {
				activities[i] = actors.Activity{
					Route: "r", Partition: fmt.Sprint(i), Generation: phase.generation, Written: last.Written + writes*phase.records, Commits: last.Commits + commits,
				}
			}

			now = now.Add(writeSampleGap)
			watch.addSample(now, activities, map[string]partcount.Count{"r": parts})
		}
	}

	return (*watch.rates.Load())["r"]
}

func TestDoctorNamesOnlyManyTinyWrites(t *testing.T) {
	t.Parallel()
	const lasts = 195 * time.Second
	quiet := writePhase{lasts: lasts, every: 10 * time.Second, records: 10, partBytes: 900}
	trickle := writePhase{lasts: lasts, every: time.Second, records: 1}

	for name, test := range map[string]struct {
		partitions     int
		phases         []writePhase
		hasTransaction bool
		want           []string
	}{
		"quiet partitions":        {300, []writePhase{quiet}, false, []string{"108000 parts an hour, of 900 B on average", "roll: {age: 10m}"}},
		"one quiet partition":     {1, []writePhase{quiet}, false, nil},
		"a dozen quiet ones":      {12, []writePhase{quiet}, false, nil},
		"large parts":             {300, []writePhase{{lasts, 10 * time.Second, 0, 9000, 1 << 20}}, false, nil},
		"one part for each file":  {5000, []writePhase{{lasts, 2 * time.Minute, 0, 1, 90}}, false, nil},
		"a route that just began": {300, []writePhase{{45 * time.Second, time.Second, 0, 1, 90}}, false, nil},
		"advice followed":         {300, []writePhase{quiet, {30 * time.Second, 10 * time.Minute, 1, 600, 54_000}}, false, nil},
		"long after that":         {5000, []writePhase{quiet, {time.Hour, 10 * time.Minute, 1, 600, 54_000}}, false, nil},
		"the input has dried up":  {300, []writePhase{quiet, {25 * time.Minute, time.Hour, 0, 0, 0}}, false, nil},
		"long after a backfill":   {300, []writePhase{{lasts, time.Second, 0, 1e6, 64 << 20}, {25 * time.Minute, 10 * time.Second, 0, 10, 900}}, false, []string{"900 B"}},

		"tiny transactions":  {300, []writePhase{trickle}, true, []string{"300 times a second, with 1 record on average", "buffer"}},
		"one busy partition": {1, []writePhase{{lasts, 20 * time.Millisecond, 0, 1, 0}}, true, nil},
		"large transactions": {300, []writePhase{{lasts, time.Second, 0, 500, 0}}, true, nil},
		"positions":          {300, []writePhase{trickle}, false, nil},
		"too many positions": {1000, []writePhase{trickle}, false, []string{"1000 times a second", "checkpoint_interval"}},
	} {
		detail, advice := judgeWrites(watchWrites(test.partitions, test.phases...), func() bool { return test.hasTransaction })
		if test.want == nil && detail != "" {
			t.Errorf("%s: warned that %s", name, detail)
		}

		for _, want := range test.want {
			if !strings.Contains(detail+advice, want) {
				t.Errorf("%s: got %q and %q, want %q", name, detail, advice, want)
			}
		}
	}
}

func TestDoctorAddsUpTheWritesOfAllNodes(t *testing.T) {
	t.Parallel()
	node := wire.Vitals{Writes: &map[string]wire.WriteRates{"r": {Parts: 2, PartBytes: 200}}}
	checks := new(Doctor).checkWriteSizes(t.Context(), map[string]wire.Vitals{"n1": node, "n2": node, "older": {}})
	if len(checks) != 1 || checks[0].Verdict != wire.VerdictWarn || checks[0].Subject != "r" || !strings.Contains(checks[0].Detail, "14400 parts") {
		t.Errorf("got %+v", checks)
	}
}

// Hazard: a partition commits at each end of its input, so the usual advice would change nothing.
func TestDoctorRecommendsNoSettingForFilesThatGrow(t *testing.T) {
	t.Parallel()
	var watch WriteWatch
	began := time.Now()
	for i := range int64(10) {
		activities := []actors.Activity{{Route: "r", Commits: 200 * i, IsDone: true}}
		watch.addSample(began.Add(time.Duration(i)*writeSampleGap), activities, map[string]partcount.Count{"r": {Parts: 100, Bytes: 1000}})
	}

	if detail, advice := judgeWrites((*watch.rates.Load())["r"], nil); !strings.Contains(advice, "grow less often") {
		t.Errorf("got %q and %q", detail, advice)
	}
}
