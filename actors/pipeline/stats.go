package pipeline

import (
	"cmp"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/flow/bottleneck"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
)

// Stats are the counters of one partition on this node, over all its runs (invariant 4).
// The loops of a run write them; any goroutine may read them.
type Stats struct {
	Read, Written, Covered, Filtered, DeadLettered, Dropped, Returned atomic.Int64
	// Deduplicated counts the messages that repeat the key of an earlier one.
	Deduplicated atomic.Int64
	// Unmatched counts the messages that no case of a switch took.
	Unmatched atomic.Int64
	// Bytes counts the payload bytes of durable messages.
	Bytes atomic.Int64
	// FenceWait is the time in nanoseconds that a writer loop waited for a claim or for
	// a commit of only the record. RunTime is the total duration of the runs that have ended.
	FenceWait, RunTime atomic.Int64
	// Commits counts commits of the record.
	Commits atomic.Int64
	// Unresumable is set while the next run would have to start a copy again.
	Unresumable atomic.Bool
	// DroppedFields counts fields that connectors left out of records.
	DroppedFields connectors.DroppedFields
	// Input and Output measure single calls, if the route has the middleware metrics.
	Input, Output CallStats
	Lag           atomic.Int64
	backlog       atomic.Int64 // see NoteBacklog
	position      atomic.Pointer[message.Position]
	record        atomic.Pointer[checkpoint.Record]

	writes, settlements failureStreak
	hasSeenEncoded      atomic.Bool // see warnEncoded
	watches             watches
	shortages           cause.Shortages
	waits               bottleneck.Clock
	runClock            runClock
	throttle            throttle.Gauge
	// route is set for the counts of a branch, which nobody reads. It notices the late requests of the branch.
	route *Stats
}

// failureStreak remembers calls that fail in a row.
type failureStreak struct{ current atomic.Pointer[failure] }

type failure struct {
	since, until time.Time
	last         error
}

const (
	// failureGrace is how long calls may fail before they are reported. A retry often succeeds.
	failureGrace = 2 * time.Second
	// failureMemory is how long failures are reported after the last one, if no record waits.
	failureMemory = 10 * time.Second
)

// note records the result of a call. A success ends the streak.
func (f *failureStreak) note(err error) {
	if err == nil {
		f.current.Store(nil)
		return
	}

	now := time.Now()
	next := &failure{since: now.Add(expectedWait(err)), until: now, last: err}
	if earlier := f.current.Load(); earlier != nil {
		next.since = earlier.since
	}

	f.current.Store(next)
}

// lastError returns the last error of a streak that has outlasted failureGrace, or nil. If no record
// waits, the streak ends at its last failure.
func (f *failureStreak) lastError(isWaiting bool) error {
	current := f.current.Load()
	switch {
	case current == nil:
		return nil
	case isWaiting && time.Since(current.since) >= failureGrace,
		current.until.Sub(current.since) >= failureGrace && time.Since(current.until) < failureMemory:
		return current.last
	}

	return nil
}

// startWrite notes a call of the output. Its result is for finishWrite.
func (s *Stats) startWrite() time.Time {
	s.writeWatch().Begin()
	return s.Output.startCall()
}

// finishWrite ends the call of startWrite.
func (s *Stats) finishWrite(began time.Time, rows int, err error, whole bool) {
	s.writeWatch().End()
	s.noteWritten(began, rows, err, whole)
}

// notePublish is startWrite and finishWrite around the call that publishes a part.
func (s *Stats) notePublish(rows int, publish func() error) error {
	began := s.Output.startCall()
	err := watchedCall(&s.watches.publish, publish)
	s.noteWritten(began, rows, err, true)
	return err
}

// noteWritten notes the result of a write. An output that refuses only bad records works.
func (s *Stats) noteWritten(began time.Time, rows int, err error, whole bool) {
	s.Output.finishCall(began, rows, err, whole)
	if refused, ok := errors.AsType[*connectors.RowsError](err); ok {
		err = nil
		if i := slices.IndexFunc(refused.Rows, func(row connectors.RowError) bool { return isRetryable(row.Err) }); i >= 0 {
			err = refused.Rows[i].Err
		}

		if throttle.IsBusy(err) && len(refused.Rows) < rows {
			s.writes.note(nil) // it is slow, but it works
		}
	}

	if class := connectors.Classify(err); err == nil || class == connectors.ClassConnection || class == connectors.ClassRetryable {
		s.writes.note(err)
	}
}

// Obstacle returns the error that keeps a running partition from making progress, or nil. It is that of
// a write, which may belong to an earlier run, or that of an acknowledgement.
func (s *Stats) Obstacle() error {
	isWaiting := countInFlight(s.Counters()) > 0
	err := s.writes.lastError(isWaiting)
	if err == nil && isWaiting && s.isWriteHanging() {
		err = errWriteHangs
	}

	return cmp.Or(cause.At(cause.Output, err), cause.Mark(s.settlements.lastError(true), cause.Cause{Kind: cause.Unacknowledged, Side: cause.Input}))
}

// Counters returns a snapshot for a status report.
func (s *Stats) Counters() lease.Counters {
	return lease.Counters{
		Read: s.Read.Load(), Written: s.Written.Load(), Covered: s.Covered.Load(),
		Filtered: s.Filtered.Load(), DeadLettered: s.DeadLettered.Load(), Dropped: s.Dropped.Load(), Returned: s.Returned.Load(),
		Deduplicated: s.Deduplicated.Load(), Unmatched: s.Unmatched.Load(),
	}
}

// Position returns the durable position. It is zero before the first claim.
func (s *Stats) Position() message.Position {
	if p := s.position.Load(); p != nil {
		return *p
	}

	return message.Position{}
}

// Record returns the checkpoint record as last seen in the store, or nil before the
// first claim.
func (s *Stats) Record() *checkpoint.Record { return s.record.Load() }

// Stored sets the record after a claim or a commit.
func (s *Stats) Stored(rec checkpoint.Record) {
	s.record.Store(&rec)
	s.position.Store(&rec.Position)
}

// AddFenceWait adds the time since t to FenceWait.
func (s *Stats) AddFenceWait(started time.Time) { s.FenceWait.Add(int64(time.Since(started))) }

// tally counts source records on their way through a committer, until they are durable
// or returned. read == rows + filtered + deduplicated + deadLettered + dropped + covered.
type tally struct {
	read, rows, filtered, deduplicated, deadLettered, dropped, covered, bytes int64
}

func (t *tally) add(other tally) {
	t.read += other.read
	t.rows += other.rows
	t.filtered += other.filtered
	t.deduplicated += other.deduplicated
	t.deadLettered += other.deadLettered
	t.dropped += other.dropped
	t.covered += other.covered
	t.bytes += other.bytes
}

// countDurable adds a tally to the counters.
func (s *Stats) countDurable(counts tally) {
	if counts.read > 0 {
		s.writes.note(nil) // also if on_error took the records that the output refused
	}

	s.Written.Add(counts.rows)
	s.Filtered.Add(counts.filtered)
	s.Deduplicated.Add(counts.deduplicated)
	s.DeadLettered.Add(counts.deadLettered)
	s.Dropped.Add(counts.dropped)
	s.Covered.Add(counts.covered)
	s.Bytes.Add(counts.bytes)
}

// countReturned counts the records of a tally as returned: they will be read again.
func (s *Stats) countReturned(counts tally) { s.Returned.Add(counts.read) }

// returnBatch releases a batch, and counts its records as returned. batch may be nil.
func (s *Stats) returnBatch(batch *message.Batch) {
	if batch == nil {
		return
	}

	s.countReturned(batchTally(batch))
	batch.Release()
}

// countLost counts the records that a panic lost as returned. These are the records that were read
// since the given snapshot, and that appear in no other counter.
func (s *Stats) countLost(before lease.Counters) {
	s.Returned.Add(countInFlight(s.Counters()) - countInFlight(before))
}

// countInFlight returns how many records were read, and appear in no other counter.
func countInFlight(c lease.Counters) int64 {
	return c.Read - c.Written - c.Covered - c.Filtered - c.Deduplicated - c.DeadLettered - c.Dropped - c.Returned
}

// withDeadLetters counts n of the dropped records as dead letters.
func (t tally) withDeadLetters(n int) tally {
	t.deadLettered += int64(n)
	t.dropped -= int64(n)
	return t
}

// batchTally counts all records of a packed message.
func batchTally(batch *message.Batch) tally {
	return tally{read: int64(batch.Read), rows: int64(batch.Read - batch.Filtered - batch.Dropped),
		filtered: int64(batch.Filtered - batch.Deduplicated), deduplicated: int64(batch.Deduplicated), dropped: int64(batch.Dropped)}
}
