package lease

import "time"

// SinceFormat is the Route.Format of a route that starts at a time. A release without Route.Since
// refuses such a route. Otherwise it would run it from the wrong position.
const SinceFormat = 2

// StartAt makes the partitions of a new series start at a time.
func (r *Route) StartAt(since time.Time) {
	r.Since, r.Rewound, r.RewoundPartitions = since, false, nil
	r.Format = max(r.Format, SinceFormat)
}

// Rewind makes the partitions of a new series start at their beginning.
func (r *Route) Rewind() {
	r.Since, r.Rewound = time.Time{}, true
	if r.Format == SinceFormat {
		r.Format = RouteFormat
	}
}

// SinceOf returns the time at which a partition starts, or zero.
func (r *Route) SinceOf(partition string) time.Time {
	if r.IsRewound(partition) {
		return time.Time{}
	}

	return r.Since
}
