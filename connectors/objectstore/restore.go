package objectstore

import (
	"context"
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

const (
	// attrLog is the attribute of a partition that names its log. See backupListing.
	attrLog = "log"
	// maxDownloads is how many objects a restore has open on a node. Their buffers are outside of the budget.
	maxDownloads = 16
	// maxEmptyBytes is more than a compressed object without records has, and less than any envelope.
	maxEmptyBytes = 32
)

// partRange finds the first and last record of a part, and the mark of one that is in a set.
var partRange = regexp.MustCompile(`^part-.*?-(\d{20})-(\d{20})\.(s[0-9a-f]{16})?`)

// ChooseFaithful is called by the decoder in a route with faithful_copy. It returns the setting that
// prevents the objects from being a backup, or nil.
func (c *Config) ChooseFaithful(side route.Side) *route.ConfigError {
	if c.Partitions > 1 {
		return &route.ConfigError{Field: "partitions", Msg: "has no effect with faithful_copy, which reads each partition of the backup separately", Hint: "remove it"}
	}

	files := c.fileConfig()
	files.Folders = c.Folders
	obstacle := files.ChooseFaithful(side)
	c.isFaithful = obstacle == nil
	return obstacle
}

// restore is the state of a reader of a log. The cursor of its progress is the last object that it has read.
type restore struct {
	// staleAt is the time after which a listing must have begun to show the end of the log.
	staleAt time.Time
	due     time.Time // of the next listing, once the end is reached
	log     string    // see chooseLog
	opened  string    // the key of the last object
	hasTurn bool      // one of source.downloads

	skipsToSince, isPastUntil bool
}

// continueLog takes the next object of the log, or returns ErrEndOfInput.
func (r *reader) continueLog(ctx context.Context) error {
	if err := wait.Sleep(ctx, time.Until(r.restore.due)); err != nil {
		return err
	}

	if r.restore.isPastUntil {
		r.restore.due = time.Now().Add(defaultPolling)
		return connectors.ErrEndOfInput
	}

	listed, err := r.listLog(ctx, time.Time{})
	if err == nil && !r.hasNextObject(listed) {
		listed, err = r.listLog(ctx, r.restore.staleAt)
	}

	if err != nil {
		return err
	}

	empty, rest := r.unreadObjects(listed)
	if len(rest) == 0 {
		r.restore.staleAt, r.restore.due = listed.began, listed.due
		r.lag.Store(0)
		return connectors.ErrEndOfInput
	}

	if err := r.checkSuccessor(empty, rest[0]); err != nil {
		return err
	}

	for _, part := range append(empty[:len(empty):len(empty)], rest[0]) {
		if err := r.checkPlainPart(ctx, part); err != nil && !errors.Is(err, blob.ErrChanged) { // the download notices a change too
			return err
		}
	}

	if r.lag.Load() <= 0 { // countRead lowers it
		var size int64
		for _, o := range rest {
			size += o.Size
		}

		r.lag.Store(size)
	}

	r.current, r.restore.opened = r.newObject(rest[0]), rest[0].Key
	return nil
}

// listLog returns a listing that began after a time, and finds the reader's log in it.
func (r *reader) listLog(ctx context.Context, after time.Time) (*backupListing, error) {
	listed, err := r.source.listBackup(ctx, after)
	if err != nil {
		return nil, err
	}

	return listed, r.chooseLog(listed)
}

// hasNextObject reports whether a listing is good enough to continue. It isn't if the next object was just
// found to be deleted or replaced.
func (r *reader) hasNextObject(listed *backupListing) bool {
	empty, rest := r.unreadObjects(listed)
	if len(rest) > 0 && rest[0].Key == r.restore.opened {
		r.restore.staleAt = time.Now()
		return false
	}

	return len(rest) > 0 && r.checkSuccessor(empty, rest[0]) == nil
}

// unreadObjects returns the objects after the cursor: the empty ones at their start, and the rest.
func (r *reader) unreadObjects(listed *backupListing) (empty, rest []blob.Object) {
	log := r.restore.log
	rest = objectsAfter(listed.logs[log], r.progress.cursor)
	next := slices.IndexFunc(rest, func(o blob.Object) bool { return o.Size > maxEmptyBytes })
	if next < 0 {
		return nil, nil
	}

	// Several partitions write such objects, so one with an earlier name may still be on its way.
	if log == byTime && !r.claim.Spec.ExitOnEmpty && rest[next].Modified > listed.now.Add(-r.source.config.MaxUpload).Unix() {
		return nil, nil
	}

	return rest[:next], rest[next:]
}

// rangeOf returns the records of a part. Parts in sets have holes, where a range had no records.
func rangeOf(key string) (span connectors.Range, isInSet, ok bool) {
	found := partRange.FindStringSubmatch(path.Base(key))
	if found == nil {
		return span, false, false
	}

	span.First, _ = strconv.ParseInt(found[1], 10, 64)
	span.Last, _ = strconv.ParseInt(found[2], 10, 64)
	return span, found[3] != "", true
}

// checkSuccessor refuses a part that doesn't begin where the last one has ended. Empty parts may fill the hole.
func (r *reader) checkSuccessor(empty []blob.Object, next blob.Object) error {
	last := r.progress.cursor
	before, wasInSet, hasLast := rangeOf(last)
	span, isInSet, _ := rangeOf(next.Key)
	if !hasLast {
		return nil
	}

	if span.First <= before.Last {
		return connectors.Permanent(fmt.Errorf("%s and %s have the same positions, so they are not from one backup", r.source.selection.urlOf(last), next.Key), foreignAdvice)
	}

	hole := connectors.Range{First: filledUntil(before.Last, empty) + 1, Last: span.First - 1}
	if hole.First > hole.Last || isInSet || wasInSet {
		return nil
	}

	return &connectors.Error{
		Class: connectors.ClassGap,
		Err:   fmt.Errorf("%w: the backup lacks the positions %d to %d, which follow %s", connectors.ErrGap, hole.First, hole.Last, r.source.selection.urlOf(last)),
		Hint:  missingAdvice(r.source.logOf(last), hole),
	}
}

// filledUntil returns the last position that empty parts cover without a hole after the position last.
func filledUntil(last int64, empty []blob.Object) int64 {
	for _, o := range empty {
		if filler, _, _ := rangeOf(o.Key); filler.First <= last+1 {
			last = max(last, filler.Last)
		}
	}

	return last
}

const foreignAdvice = "move the parts of the other backup out of the prefix"

func missingAdvice(log string, hole connectors.Range) string {
	return remedy.PartMissing(fillerName(log, hole), countOf(hole))
}

func countOf(span connectors.Range) remedy.Count { return remedy.Count(span.Last - span.First + 1) }

func fillerName(log string, hole connectors.Range) string {
	return fmt.Sprintf("part-%s-%s-%s.jsonl", log, message.SortKey(hole.First), message.SortKey(hole.Last))
}

// readLog is readObject for a restore. It applies Claim.Times to the times of the records.
func (r *reader) readLog(ctx context.Context) (*message.Batch, error) {
	if !r.restore.hasTurn {
		select {
		case r.source.downloads <- struct{}{}:
			r.restore.hasTurn = true
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}

	batch, err := r.readObject(ctx)
	if r.current == nil {
		r.returnTurn()
	}

	if batch == nil || r.claim.Times.IsZero() {
		return batch, err
	}

	if err = r.keepTimes(batch); err == nil && batch.Read > 0 {
		return batch, nil
	}

	r.position = batch.From // a stored position would end the search for Since
	batch.Release()
	return nil, err
}

// keepTimes removes the records before the first one at or after Since, and from the first one at or after Until.
func (r *reader) keepTimes(batch *message.Batch) error {
	times, skipped := r.claim.Times, 0
	for i := 0; i < batch.Len() && (r.restore.skipsToSince || !times.Until.IsZero()); i++ {
		millis, ok := faithful.Number(batch, i, faithful.Timestamp)
		switch at := time.UnixMilli(millis); {
		case !ok:
			return connectors.RefuseTime("a record of "+r.claim.Partition.ID+" in the backup has no time", "restore all records")
		case !times.Until.IsZero() && !at.Before(times.Until):
			batch.CutBefore(i)
			r.closeCurrent()
			r.current, r.restore.isPastUntil = nil, true
		case r.restore.skipsToSince && at.Before(times.Since):
			skipped++
		default:
			r.restore.skipsToSince = false
		}
	}

	batch.Keep(func(i int) bool { return i >= skipped })
	batch.Read, batch.Filtered = batch.Read-skipped, batch.Filtered-skipped
	return nil
}

func (r *reader) returnTurn() {
	if r.restore != nil && r.restore.hasTurn {
		r.restore.hasTurn = false
		<-r.source.downloads
	}
}
