// Package lagtrail estimates how long records have waited in an input without timestamps.
//
// Each measurement notes where the input ends. A record that is before such a mark existed when the
// mark was noted. So the oldest mark that a route has not reached tells how long it has been behind.
// The estimate is never too high. It starts anew with each Trail, for example on another node.
package lagtrail

import (
	"slices"
	"sort"
	"time"
)

// maxMarks bounds a Trail (invariant 8). After a long stop, the estimate is too low by about 1 % at most.
const maxMarks = 256

// Trail has the earlier ends of one partition, as values of M. The zero value is ready for use. It is
// not safe for concurrent use.
type Trail[M comparable] struct{ marks []mark[M] }

type mark[M comparable] struct {
	end  M
	seen time.Time
}

// Since notes the present end of a partition that has records waiting, and returns when the oldest of them
// was first seen. isWaiting reports whether a record up to an earlier end still waits.
func (t *Trail[M]) Since(end M, isWaiting func(end M) (bool, error)) (since time.Time, err error) {
	if len(t.marks) == 0 || t.marks[len(t.marks)-1].end != end {
		t.thin()
		t.marks = append(t.marks, mark[M]{end, time.Now()})
	}

	oldest := sort.Search(len(t.marks)-1, func(i int) (waits bool) {
		if err == nil {
			waits, err = isWaiting(t.marks[i].end)
		}

		return waits
	})
	if err != nil {
		return time.Time{}, err
	}

	t.marks = slices.Delete(t.marks, 0, oldest)
	return t.marks[0].seen, nil
}

// thin makes room in a full trail. It removes the mark whose neighbours are closest in time.
func (t *Trail[M]) thin() {
	if len(t.marks) < maxMarks {
		return
	}

	gap := func(i int) time.Duration { return t.marks[i+1].seen.Sub(t.marks[i-1].seen) }
	closest := 1
	for i := 2; i < len(t.marks)-1; i++ {
		if gap(i) < gap(closest) {
			closest = i
		}
	}

	t.marks = slices.Delete(t.marks, closest, closest+1)
}

// Set has the trails of a source's partitions, by id. The zero value is ready for use.
type Set[M comparable] struct{ trails map[string]*Trail[M] }

// Of returns the trail of a partition.
func (s *Set[M]) Of(partition string) *Trail[M] {
	if s.trails == nil {
		s.trails = map[string]*Trail[M]{}
	}

	if s.trails[partition] == nil {
		s.trails[partition] = &Trail[M]{}
	}

	return s.trails[partition]
}

// Forget removes the trail of a partition that has caught up.
func (s *Set[M]) Forget(partition string) { delete(s.trails, partition) }

// SinceOffset is Trail.Since for a log whose places are numbers. It is zero if nothing waits.
func SinceOffset(s *Set[int64], partition string, position, end int64) time.Time {
	if position >= end {
		s.Forget(partition)
		return time.Time{}
	}

	since, _ := s.Of(partition).Since(end, func(earlier int64) (bool, error) { return position < earlier, nil })
	return since
}
