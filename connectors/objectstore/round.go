package objectstore

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/logging"
)

// round finds the unread objects of a partition, with up to two pages in memory. It lists the prefix twice. The
// survey decides what to read, and the second listing returns those objects in the order of their keys.
// A prefix with one page, or with nothing new, is listed once.
type round struct {
	reader   *reader
	progress *progress
	requests int

	// Results of the survey:
	surveyed    listing
	unread      int      // objects, with the late ones
	unreadBytes int64    // without the late ones
	late        []uint64 // objects that are old, but were not read
	// newest is the latest time that the round reads. A newer object was written during the survey, and
	// the listing may have passed the key of an object that was written just before it.
	newest int64

	page       blob.Page // its objects are those that nextObject hasn't seen yet
	isDeferred bool      // some objects must wait until the position has room for them
	isVoid     bool      // the listing had no objects, so it doesn't end a sweep
}

// survey is what a listing shows.
type survey struct {
	old    sketch
	recent []uint64 // the recent objects that still exist
	times  []int64  // of the newest objects that are not old
}

// startRound surveys the prefix. After an error, progress is unchanged.
func (r *reader) startRound(ctx context.Context) (*round, error) {
	round, found := &round{reader: r, progress: &r.progress}, survey{}

	var err error
	round.surveyed, err = r.listTogether(ctx, func(page blob.Page) bool {
		round.page = page
		for _, o := range page.Objects {
			round.surveyObject(&found, o)
		}

		return true
	})
	if err != nil {
		return nil, err
	}

	// An empty listing may be that of a mount point without its mount. If it made us forget what was read,
	// those objects would be read again when they return.
	if round.requests = round.surveyed.requests; round.surveyed.matches == 0 {
		round.page, round.isVoid = blob.Page{}, true
		return round, r.checkFolder(round.surveyed)
	}

	if err := round.findLate(&found); err != nil {
		return nil, err
	}

	if err := round.makeRoom(&found); err != nil {
		return nil, err
	}

	if round.unread == 0 && !r.progress.isSweeping() {
		round.page = blob.Page{}
	} else if round.requests > 1 {
		return round, round.collect(ctx)
	}

	return round, nil
}

// checkFolder refuses a missing folder, unless the partition is still waiting for its first object.
func (r *reader) checkFolder(listed listing) error {
	if !listed.isMissing || len(r.progress.recent) == 0 && r.progress.ceiling == 0 {
		return nil
	}

	return &connectors.Error{
		Class: connectors.ClassRetryable,
		Err:   fmt.Errorf("object_store: list %s: the folder no longer exists", r.source),
		Hint:  "mount it, or create it again",
	}
}

// collect begins the second listing together with other partitions, and keeps about a page of the objects that may
// matter. A partition with more of them continues alone.
func (r *round) collect(ctx context.Context) error {
	r.page = blob.Page{}
	_, err := r.reader.listTogether(ctx, func(page blob.Page) bool {
		for _, o := range page.Objects {
			if r.isOurs(o) && !r.isFinished(o) {
				r.page.Objects = append(r.page.Objects, o)
			}
		}

		r.page.Next = page.Next
		r.requests++
		return len(r.page.Objects) < blob.PageSize
	})

	return err
}

// isFinished reports whether an object was read, and no sweep has to make it old.
func (r *round) isFinished(o blob.Object) bool {
	if r.progress.isRecent(o.ID()) {
		return o.Modified > r.progress.ceiling
	}

	return r.progress.isOld(o) && !slices.Contains(r.late, o.ID())
}

func (r *round) listPage(ctx context.Context, token string) error {
	page, err := r.reader.store.listPage(ctx, r.reader.source.selection.listPrefix(), token, blob.PageSize)
	if err == nil {
		r.page = page
		r.requests++
	}

	return err
}

// isOurs reports whether an object is in the reader's partition, and in its range of time.
func (r *round) isOurs(o blob.Object) bool {
	claim := &r.reader.claim
	return claim.Times.Contains(time.Unix(o.Modified, 0)) && partitionOf(o.Key, r.reader.source.config.Partitions) == claim.Partition.PartNumber
}

func (r *round) surveyObject(found *survey, o blob.Object) {
	if !r.isOurs(o) {
		return
	}

	switch id := o.ID(); {
	case r.progress.isRecent(id):
		found.recent = append(found.recent, id)
	case r.progress.isOld(o):
		found.old.add(id, 1)
		return
	default:
		r.unread++
		r.unreadBytes += o.Size
		r.newest = max(r.newest, o.Modified)
	}

	if found.times = append(found.times, o.Modified); len(found.times) > 2*maxRecent {
		slices.Sort(found.times)
		found.times = slices.Delete(found.times, 0, maxRecent)
	}
}

// findLate compares the old objects with those that were read. It forgets the deleted ones.
func (r *round) findLate(found *survey) error {
	change := found.old.since(&r.progress.old)
	before := time.Unix(r.progress.ceiling+1, 0).UTC().Format(time.RFC3339)
	switch {
	case change.hasMore:
		return remedy.Advice(remedy.ObjectsLate).Attach(fmt.Errorf(
			"%w: %s: objects with a modification time before %s have appeared, too many to tell them from those that were read: the limit is a few dozen", connectors.ErrGap, r.reader.source, before))
	case !change.isComplete:
		r.reader.claim.Log.Warn(fmt.Sprintf("%s: many objects that were read have been deleted or replaced: if an object with a modification time before %s has appeared since the last listing, it is not read",
			r.reader.source, before), logging.Surprise)
	}

	r.late = change.added
	r.unread += len(r.late)
	r.progress.old = found.old
	for _, id := range r.late {
		r.progress.old.add(id, -1)
	}

	return nil
}

// makeRoom starts a sweep if the unread objects don't fit among the recent ones.
func (r *round) makeRoom(found *survey) error {
	p, unread := r.progress, r.unread-len(r.late)
	if len(p.recent)+unread <= maxRecent {
		return nil
	}

	slices.Sort(found.recent)
	if p.recent = slices.Compact(found.recent); len(found.times) <= maxRecent || p.isSweeping() {
		return nil
	}

	if !r.surveyed.isSorted {
		return connectors.Permanent(fmt.Errorf("%s: the store doesn't list keys in order, which is needed for more than %d objects in a partition", r.reader.source, maxRecent),
			"use a general purpose bucket, or more partitions")
	}

	// Times are cut to seconds, so the last second may not be complete.
	settled := r.surveyed.now.Add(-r.reader.source.config.MaxUpload).Unix() - 1
	slices.Sort(found.times)
	p.ceiling = max(p.floor, min(settled, found.times[len(found.times)-keptRecent-1]))
	return nil
}

// nextObject returns the next object to read. The caller marks it as read before the next call. ok is
// false at the end of the round.
func (r *round) nextObject(ctx context.Context) (o blob.Object, ok bool, err error) {
	for {
		for len(r.page.Objects) > 0 {
			o, r.page.Objects = r.page.Objects[0], r.page.Objects[1:]
			if r.reader.source.reads(o) && r.isOurs(o) && r.admit(o) {
				return o, true, nil
			}
		}

		if r.page.Next == "" {
			if !r.isVoid {
				r.progress.endSweep()
			}

			return o, false, nil
		}

		if err := r.listPage(ctx, r.page.Next); err != nil {
			return o, false, err
		}
	}
}

// admit reports whether an object is read now.
func (r *round) admit(o blob.Object) bool {
	p := r.progress
	switch id := o.ID(); {
	case p.isRecent(id):
		p.markRead(o)
		return false
	case p.isOld(o):
		return slices.Contains(r.late, id)
	case o.Modified <= p.ceiling:
		return true
	case o.Modified > r.newest:
		return false
	}

	// After one object has to wait, the following ones wait too. This keeps parts in order.
	r.isDeferred = r.isDeferred || len(p.recent) >= maxRecent
	return !r.isDeferred
}
