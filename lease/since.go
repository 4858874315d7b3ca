package lease

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"
)

// sinceKey begins the stored spec of a route that has a Since. The first release ignores unknown fields of
// a Route, including Format, and drops them when it writes. It would run the route from the wrong
// position. But it refuses a spec with an unknown key, and keeps its text.
const sinceKey = "mqb_start_time: "

// afterCopiesLine does the same for AfterCopies.
const afterCopiesLine = "mqb_start: after-copies\n"

// MarshalJSON stores Since or AfterCopies as the first line of Spec.
func (r Route) MarshalJSON() ([]byte, error) {
	type fields Route
	if !r.Since.IsZero() {
		r.Spec = sinceKey + r.Since.UTC().Format(time.RFC3339Nano) + "\n" + r.Spec
	} else if r.AfterCopies {
		r.Spec = afterCopiesLine + r.Spec
	}

	return json.Marshal(fields(r))
}

// takeSince moves the start from a stored spec into Since or AfterCopies.
func (r *Route) takeSince() (err error) {
	r.Spec, r.AfterCopies = strings.CutPrefix(r.Spec, afterCopiesLine)
	line, spec, _ := strings.Cut(r.Spec, "\n")
	text, ok := strings.CutPrefix(line, sinceKey)
	if !ok {
		return nil
	}

	if r.Since, err = time.Parse(time.RFC3339Nano, text); err != nil {
		return fmt.Errorf("start time: %w", err)
	}

	r.Spec = spec
	return nil
}

// StartAt makes the partitions of a new series start at a time.
func (r *Route) StartAt(since time.Time) {
	r.Since, r.AfterCopies, r.Rewound, r.RewoundPartitions, r.ListedSince = since, false, false, nil, r.Change.Generation
}

// Rewind makes the partitions of a new series start at their beginning.
func (r *Route) Rewind() {
	r.Since, r.AfterCopies, r.Rewound, r.ListedSince = time.Time{}, false, true, r.Change.Generation
}

// SinceOf returns the time at which a partition starts, or zero.
func (r *Route) SinceOf(partition string) time.Time {
	if r.IsRewound(partition) {
		return time.Time{}
	}

	return r.Since
}
