package lease

import (
	"cmp"
	"slices"
	"time"

	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// HistoryLength is the maximum length of a History.
const HistoryLength = 20

// History lists the last runs of a partition, oldest first. It is for people; only
// SettleDefaults depends on it. It leaves out retries that fail like an earlier run, so that they
// neither push out the first error nor fill the coordinator.
type History []Tenure

// Tenure describes the run of one epoch.
type Tenure struct {
	Epoch    uint64 `json:"epoch"`
	Node     string `json:"node"`
	Instance string `json:"instance"`
	// From and Until are times of the node's clock, for display only (invariant 7).
	From  time.Time `json:"from"`
	Until time.Time `json:"until,omitzero"`
	// End says why the run ended; "" if it has not ended or nobody knows.
	End string `json:"end,omitempty"`
	// Cause is the outline of the failure that ended the run, for those who may not see End.
	Cause cause.Cause `json:"cause,omitzero"`
}

// EndLost is the End of a run that did not report why it ended.
const EndLost = "lease ended: the process was killed, frozen or cut off"

// maxFailures is how many runs of one series of failures the history lists, if their errors differ.
const maxFailures = 5

// addRun returns the history with another run.
func (h History) addRun(run Tenure) History {
	return append(slices.Clone(h[max(0, len(h)-HistoryLength+1):]), run)
}

// isOpen reports whether the last run has no end yet.
func (h History) isOpen() bool { return len(h) > 0 && h[len(h)-1].End == "" }

// endBefore gives the last run an end, if it has none: why, if it was a run of the same process as
// next, else EndLost.
func (h History) endBefore(next Tenure, why string) History {
	if !h.isOpen() {
		return h
	}

	h = slices.Clone(h)
	last := &h[len(h)-1]
	last.Until, last.End = next.From, EndLost
	if last.Node == next.Node && last.Instance == next.Instance {
		last.End = cmp.Or(why, "ended")
	}

	return h
}

// isRepeat reports whether a retry would add nothing to the history: the partition still fails, and the
// retry has not ended, or has ended like an earlier run of this series of failures.
func (h History) isRepeat(totals Totals, end string) bool {
	if totals.FailingSince.IsZero() {
		return false
	}

	failures := slices.DeleteFunc(slices.Clone(h), func(run Tenure) bool { return run.Epoch < totals.FailingEpoch })
	gist := wording.Gist(end)
	return end == "" || len(failures) >= maxFailures ||
		slices.ContainsFunc(failures, func(run Tenure) bool { return wording.Gist(run.End) == gist })
}
