package pipeline

import (
	"cmp"
	"errors"
	"time"

	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/flow/bottleneck"
	"github.com/mqbridge/mqb/message"
)

var errWriteHangs = cause.Mark(errors.New("the output has not answered a write for over a minute (check that it runs, and that nothing locks or fills it)"),
	cause.Cause{Kind: cause.Waiting})

// watches notice the calls of a run that get no answer.
type watches struct {
	input, output, deadLetters, store cause.Watch
	// publish has the uploads of parts. Compared with the quick calls that stage records, each would be late.
	publish cause.Watch
}

func (w *watches) reset() {
	for _, watch := range []*cause.Watch{&w.input, &w.output, &w.deadLetters, &w.store, &w.publish} {
		watch.Reset()
	}
}

// LateCall returns which part of the route has left a call without an answer, and since when. The time is zero if
// no call is late. The input comes last, since it may wait for the others.
func (s *Stats) LateCall() (cause.Side, time.Time) {
	for _, part := range []struct {
		side  cause.Side
		watch *cause.Watch
	}{
		{cause.Output, &s.watches.output}, {cause.Output, &s.watches.publish},
		{cause.DeadLetters, &s.watches.deadLetters}, {cause.Store, &s.watches.store}, {cause.Input, &s.watches.input},
	} {
		if since := part.watch.Late(); !since.IsZero() {
			return part.side, since
		}
	}

	return "", time.Time{}
}

// Shortage explains a long wait for memory or for a connection, or returns a zero Cause.
func (s *Stats) Shortage() (why cause.Cause, since time.Time) { return s.shortages.Longest() }

// TimeWriting returns how long the output has had a call to answer, over all runs.
func (s *Stats) TimeWriting() time.Duration {
	return s.watches.output.Busy() + s.watches.publish.Busy()
}

// TimesBehind returns what the partition has waited for while it was behind, over all runs.
func (s *Stats) TimesBehind() bottleneck.Times { return s.waits.Times() }

// timeWaits measures what the run waits for, until stop is called. Without steps, both channels lead to the output.
func (r *run) timeWaits(read, ready chan item) (stop func()) {
	hasSteps := len(r.Middlewares) > 0 && len(r.Middlewares[0]) > 0

	return r.Stats.waits.Start(func() (forSteps, forOutput bool) {
		return hasSteps && len(read) > 0, len(ready) > 0 || !hasSteps && len(read) > 0
	}, r.Prompt)
}

// NoteBacklog takes the lag that the node has asked the server for. Many readers don't know theirs.
func (s *Stats) NoteBacklog(count int64) { s.backlog.Store(count) }

// hasMoreInput reports whether the input has records after a batch. If nobody knows, a full batch suggests so.
func (r *run) hasMoreInput(batch *message.Batch, lag int64) bool {
	spec := r.Claim.Spec
	switch {
	case lag == 0:
		return false
	case spec.ExitOnEmpty, batch.Read >= max(spec.BatchSize, 2):
		return true
	case spec.InputCapabilities().HoldsLog: // the lag of a database's log includes the changes of other tables
		return false
	}

	// The server also counts the records that are on their way.
	return lag > 0 || r.Stats.backlog.Load() > int64(spec.BatchSize)+countInFlight(r.Stats.Counters())
}

func (s *Stats) writeWatch() *cause.Watch { return &cmp.Or(s.route, s).watches.output }

func (s *Stats) isWriteHanging() bool {
	return isHanging(&s.watches.output) || isHanging(&s.watches.publish)
}

func isHanging(watch *cause.Watch) bool {
	since := watch.Late()
	return !since.IsZero() && time.Since(since) > cause.HangsAfter
}

// watched makes a call while a Watch looks at it.
func watched[T any](watch *cause.Watch, call func() (T, error)) (T, error) {
	watch.Begin()
	defer watch.End()
	return call()
}

// watchedCall is watched for a call without a result.
func watchedCall(watch *cause.Watch, call func() error) error {
	watch.Begin()
	defer watch.End()
	return call()
}
