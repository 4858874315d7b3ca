package replica

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/fault"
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
		"run mqbctl sync recopy SOURCE TARGET --all, and please report this")
}
