// Package timeline tells how long ago a coordinator reached a revision, by the clock of this process.
//
// All changes share one sequence of revisions. So any answer of the coordinator dates all changes up to its
// revision, also changes of keys that the process doesn't watch.
package timeline

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// Keeper is a coordinator that keeps a Timeline of its answers.
type Keeper interface {
	// RevisionAge is Timeline.Age.
	RevisionAge(revision int64) time.Duration
}

const (
	// precision means that an age may be too low by one part in that many, so that a timeline stays small.
	precision = 100
	// spareMarks is how many marks are added, at least, before some are removed again.
	spareMarks = 256
)

// Timeline has the times at which revisions were first seen. The zero value is empty. Safe for concurrent use.
type Timeline struct {
	mu    sync.Mutex
	marks []mark // by revision
}

type mark struct {
	revision int64
	at       time.Time
}

// Note records that the coordinator has reached a revision. It ignores one that isn't new.
func (t *Timeline) Note(revision int64) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if len(t.marks) > 0 && revision <= t.marks[len(t.marks)-1].revision {
		return
	}

	now := time.Now()
	if len(t.marks) == cap(t.marks) {
		t.marks = slices.Grow(thin(t.marks, now), spareMarks)
	}

	t.marks = append(t.marks, mark{revision, now})
}

// thin removes each mark whose neighbors are close together for their age. The next mark then dates its revisions.
func thin(marks []mark, now time.Time) []mark {
	kept := marks[:0]
	for i, current := range marks {
		if i == 0 || i == len(marks)-1 || marks[i+1].at.Sub(kept[len(kept)-1].at) > now.Sub(marks[i+1].at)/precision {
			kept = append(kept, current)
		}
	}

	return kept
}

// Rewind forgets all revisions after one. A coordinator that was restored uses them again.
func (t *Timeline) Rewind(revision int64) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.marks = t.marks[:t.search(revision+1)]
}

// Age returns the time since a revision or a later one was first seen, or 0 if none was. The true age is never lower.
func (t *Timeline) Age(revision int64) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()

	if i := t.search(revision); i < len(t.marks) {
		return time.Since(t.marks[i].at)
	}

	return 0
}

// search returns the index of the first mark at or after a revision. It needs t.mu.
func (t *Timeline) search(revision int64) int {
	i, _ := slices.BinarySearchFunc(t.marks, revision, func(m mark, revision int64) int { return cmp.Compare(m.revision, revision) })
	return i
}
