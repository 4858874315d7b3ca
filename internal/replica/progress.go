package replica

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
)

// maxRepeats is how often the same round may begin. A few repeats are normal if they race with a migration.
const maxRepeats = 10

// noteProgress is called when the target has come closer to the source.
func (r *run) noteProgress() { clear(r.repeats) }

// checkProgress returns an error if rounds keep beginning with the same tables in the same phases.
func (r *run) checkProgress(placements []db.Placement) error {
	var waiting []string
	for _, table := range r.sorted(func(table *tableState) bool { return table.NeedsCopy || hasCopy(table) }) {
		status := table.status()
		waiting = append(waiting, strings.TrimSuffix(fmt.Sprintf("%s is %s: %s", table.Name, status.Phase, status.Reason), ": "))
	}

	round := xxh3.Hash(encode([]any{placements, waiting, r.Request}))
	if r.repeats[round]++; r.repeats[round] <= maxRepeats {
		return nil
	}

	cause := cmp.Or(strings.Join(waiting[:min(len(waiting), 3)], "; "), r.lastRefusal, "it doesn't get past "+string(r.Position))
	return fault.Permanent(fmt.Errorf("the sync has repeated the same steps %d times without progress: %s", maxRepeats, cause),
		"please report this; "+remedy.SyncStuck(r.Advice, remedy.Tables{}))
}

// setbackPatience lets a long series of migrations outdate any number of quick copies.
const setbackPatience = 30 * time.Minute

type setback struct {
	count int
	since time.Time
}

// noteSetback returns an error if the source keeps rewriting a table faster than it can be copied.
func (r *run) noteSetback(table *tableState, reason string) error {
	known := r.setbacks[table.Name]
	if known.count++; known.count == 1 {
		known.since = time.Now()
	}

	if r.setbacks[table.Name] = known; known.count <= maxRepeats || time.Since(known.since) < setbackPatience {
		return nil
	}

	return fault.Permanent(fmt.Errorf("%d copies of %s in a row were outdated before they ended: %s", known.count, table.Name, reason),
		"pause the job that does this, or leave the table out")
}

// takeInterruption begins a copy again if the source couldn't finish it. Such rounds count as setbacks, not as repeats.
func (r *run) takeInterruption(table *tableState) error {
	reason, isInterrupted := r.interruptions.LoadAndDelete(table.Name)
	if !isInterrupted {
		return nil
	}

	r.Log.Warn("the copy of a table starts again", "table", table.Name.String(), "reason", reason)
	table.NeedsCopy = true
	r.saveTable(table)
	r.noteProgress()
	return r.noteSetback(table, fmt.Sprint(reason))
}
