package replica

import (
	"cmp"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/replica/cascade"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// findings is what a round leaves for the plan of the next one. Unlike the state, it outlasts a rollback.
type findings struct {
	// formerNames has columns under names that only the log has shown. See followLoggedNames.
	formerNames []*db.Table
	// staleTables has what the last round found out, by the ID of the table.
	staleTables map[string]string
	// doubts has the tables among them that a cascade has outdated.
	doubts cascade.Doubts
	// interruptions has an error for each table that the last copier has given up, by its name.
	interruptions sync.Map
	// lastRefusal is the text of the last error for which a round was repeated.
	lastRefusal     string
	suspectsIndexes bool
	// repeats counts the equal rounds since the last progress.
	repeats map[uint64]int
	// setbacks has the tables whose copies were outdated before they could be published.
	setbacks map[db.Name]setback
}

func newFindings() *findings {
	return &findings{
		staleTables: map[string]string{}, repeats: map[uint64]int{}, setbacks: map[db.Name]setback{},
		doubts: cascade.Doubts{IsDoubted: map[db.Name]bool{}, NeedsOneSnapshot: map[db.Name]bool{}},
	}
}

// maxRepeats is how often the same round may begin. A few repeats are normal if they race with a migration.
const maxRepeats = 10

// noteProgress is called when the target has come closer to the source.
func (f *findings) noteProgress() { clear(f.repeats) }

// checkProgress returns an error if rounds keep beginning with the same tables in the same phases.
func (r *run) checkProgress(placements []db.Placement) error {
	var waiting []string
	for _, table := range r.state.Sorted(func(table *state.Table) bool { return table.NeedsCopy || state.HasCopy(table) }) {
		status := statusOf(table)
		waiting = append(waiting, strings.TrimSuffix(fmt.Sprintf("%s is %s: %s", table.Name, status.Phase, status.Reason), ": "))
	}

	round := xxh3.Hash(state.Encode([]any{placements, waiting, r.state.Request}))
	if r.findings.repeats[round]++; r.findings.repeats[round] <= maxRepeats {
		return nil
	}

	cause := cmp.Or(strings.Join(waiting[:min(len(waiting), 3)], "; "), r.findings.lastRefusal, "it doesn't get past "+string(r.state.Position))
	return fault.Permanent(fmt.Errorf("the sync has repeated the same steps %d times without progress: %s", maxRepeats, cause),
		"please report this; "+remedy.SyncStuck(r.sync.Advice, remedy.Tables{}))
}

// setbackPatience lets a long series of migrations outdate any number of quick copies.
const setbackPatience = 30 * time.Minute

type setback struct {
	count int
	since time.Time
}

// noteSetback returns an error if the source keeps rewriting a table faster than it can be copied.
func (f *findings) noteSetback(table *state.Table, reason string) error {
	known := f.setbacks[table.Name]
	if known.count++; known.count == 1 {
		known.since = time.Now()
	}

	if f.setbacks[table.Name] = known; known.count <= maxRepeats || time.Since(known.since) < setbackPatience {
		return nil
	}

	return fault.Permanent(fmt.Errorf("%d copies of %s in a row were outdated before they ended: %s", known.count, table.Name, reason),
		"pause the job that does this, or leave the table out")
}

// takeInterruption begins a copy again if the source couldn't finish it. Such rounds count as setbacks, not as repeats.
func (r *run) takeInterruption(table *state.Table) error {
	reason, isInterrupted := r.findings.interruptions.LoadAndDelete(table.Name)
	if !isInterrupted {
		return nil
	}

	r.sync.Log.Warn("the copy of a table starts again", "table", table.Name.String(), "reason", reason)
	table.NeedsCopy = true
	r.state.SaveTable(table)
	r.findings.noteProgress()
	return r.findings.noteSetback(table, fmt.Sprint(reason))
}
