package kafka

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	ckpt "github.com/mqbridge/mqb/checkpoint/kafka"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

// A round takes no further requests beyond these limits, since the client needs twice the memory of its messages
// outside of the budget.
const (
	roundBytes = 4 << 20
	roundRows  = 16384
)

// commitRequest is one transaction of a member. The session uses its writer and its messages until done is closed.
type commitRequest struct {
	partition string
	writer    *writer // nil if there is only a position
	messages  *message.Batch
	swap      connectors.Swap
	position  kgo.Record

	// isAbandoned means that the member no longer waits. Its records are then left out, if that is still possible.
	isAbandoned atomic.Bool
	err         error
	done        chan struct{}
}

// submit queues a request. One without messages comes first, since a hand-off waits for it.
func (s *session) submit(request *commitRequest) {
	s.owner.sessions.mu.Lock()
	isOver := s.ended != nil
	switch {
	case isOver:
	case request.writer == nil:
		s.queue = slices.Insert(s.queue, 0, request)
	default:
		s.queue = append(s.queue, request)
	}

	s.owner.sessions.mu.Unlock()
	if isOver {
		request.answer(s.neighborError())
	}

	wait.Wake(s.wake)
}

func (s *session) nextRound() []*commitRequest {
	s.owner.sessions.mu.Lock()
	defer s.owner.sessions.mu.Unlock()

	count := 0
	for bytes, rows := 0, 0; count < len(s.queue) && bytes < roundBytes && rows < roundRows; count++ {
		if messages := s.queue[count].messages; messages != nil {
			bytes, rows = bytes+messages.Bytes(), rows+messages.Len()
		}
	}

	round := slices.Clone(s.queue[:count])
	s.queue = slices.Delete(s.queue, 0, count)
	return round
}

// finish answers the request, and frees its records. Only the goroutine of the session may call it.
func (r *commitRequest) finish(err error) {
	if r.writer != nil {
		r.writer.releaseBatch()
	}

	r.answer(err)
}

func (r *commitRequest) answer(err error) {
	r.err = err
	close(r.done)
}

func (r *commitRequest) isFinished() bool { return wait.IsClosed(r.done) }

// check returns an error if the member may not write.
func (r *commitRequest) check() error {
	switch {
	case r.isAbandoned.Load():
		return context.Canceled
	case r.writer == nil:
		return nil // the end of the session fences it, and it changes no position
	}

	return r.writer.commitGate()
}

// prepare makes the records. A bad one fails only this request.
func (r *commitRequest) prepare(ctx context.Context) error {
	if err := r.check(); err != nil || r.writer == nil {
		return err
	}

	if err := r.writer.prepareRecords(ctx, r.messages, 0, r.messages.Len()); err != nil {
		return err
	}

	if err := r.writer.classifyFailures(r.writer.records, 0); err != nil || r.writer.origin == nil {
		return err
	}

	position, err := r.writer.origin.extend(ctx, r.swap, r.writer.records)
	if err == nil {
		r.position = *position
	}

	return err
}

// recordsOf yields the records of the requests, each followed by its position.
func recordsOf(requests ...*commitRequest) iter.Seq[*kgo.Record] {
	return func(yield func(*kgo.Record) bool) {
		for _, request := range requests {
			for k := 0; request.writer != nil && k < len(request.writer.records); k++ {
				if !yield(&request.writer.records[k]) {
					return
				}
			}

			if !yield(&request.position) {
				return
			}
		}
	}
}

// commitRound finishes all requests.
func (s *session) commitRound(round []*commitRequest) {
	var bug error
	defer func() {
		for _, request := range round {
			if !request.isFinished() {
				request.answer(cmp.Or(bug, s.neighborError()))
			}
		}
	}()

	defer panics.Recover(func(err error) {
		bug = err
		s.end(bug)
		s.abandonClient()
	})

	if s.life.Err() == nil {
		s.commitTogether(finishFailed(round, func(request *commitRequest) error { return request.prepare(s.life) }))
	}
}

// finishFailed finishes the requests for which check fails, and returns the others.
func finishFailed(requests []*commitRequest, check func(*commitRequest) error) []*commitRequest {
	return slices.DeleteFunc(slices.Clone(requests), func(request *commitRequest) bool {
		err := check(request)
		if err != nil {
			request.finish(err)
		}

		return err != nil
	})
}

// commitTogether commits the requests in one transaction. Records are only sent again after a confirmed abort. Any
// other failure ends the session, since its outcome is unknown.
func (s *session) commitTogether(requests []*commitRequest) {
	for len(requests) > 0 && s.life.Err() == nil {
		limit := s.sendLimit.Load()
		if err := s.sendAll(requests); err != nil {
			s.fail(requests, err)
			return
		}

		if len(s.failed) > 0 {
			requests = s.sortOutFailures(requests, limit)
			continue
		}

		hook.At("tx.rows-sent")
		if slices.ContainsFunc(requests, func(request *commitRequest) bool { return request.check() != nil }) {
			err := s.endTransaction(kgo.TryAbort)
			if requests = finishFailed(requests, (*commitRequest).check); err != nil {
				s.fail(requests, err)
				return
			}

			continue
		}

		hook.At("tx.before-fence")
		if err := s.endTransaction(kgo.TryCommit); err != nil {
			s.fail(requests, err)
			return
		}

		hook.At("tx.committed")
		for _, request := range requests {
			s.owner.noteStuck(request.partition, false)
			if request.writer != nil {
				s.records.note(request.swap.Key, request.swap.Record.Run, request.position.Value)
			}

			request.finish(nil)
		}

		return
	}
}

func (s *session) sendAll(requests []*commitRequest) error {
	clear(s.failed)
	if err := s.client.BeginTransaction(); err != nil {
		return s.sink.wrapError("begin a transaction", err)
	}

	return s.sendRecords(s.life, recordsOf(requests...))
}

// fail ends the session. Only the members whose records have failed get the cause itself.
func (s *session) fail(requests []*commitRequest, cause error) {
	s.end(cause)
	hasFailures, wasEnded := len(s.failed) > 0, ckpt.IsFenced(cause) || errors.Is(cause, context.Canceled)
	for _, request := range requests {
		isConcerned := !hasFailures || s.hasFailed(request)
		if hasFailures && !wasEnded {
			s.owner.noteStuck(request.partition, isConcerned)
		}

		if isConcerned && !errors.Is(cause, context.Canceled) {
			request.finish(cause)
		} else {
			request.finish(s.neighborError())
		}
	}
}

func (s *session) hasFailed(request *commitRequest) bool {
	for record := range recordsOf(request) {
		if s.failed[record] != nil {
			return true
		}
	}

	return false
}

// sortOutFailures aborts a transaction in which brokers have refused records. It returns the requests to try again.
// Brokers refuse whole batches, so each request that had a record in one is then tried alone.
func (s *session) sortOutFailures(requests []*commitRequest, limitBefore int64) (again []*commitRequest) {
	if err := s.findTrouble(requests); err != nil {
		if !ckpt.IsFenced(err) {
			_ = s.endTransaction(kgo.TryAbort) // or readers would wait for the next claim
		}

		s.fail(requests, err)
		return nil
	}

	if err := s.endTransaction(kgo.TryAbort); err != nil {
		s.fail(requests, err)
		return nil
	}

	if len(requests) == 1 {
		return s.findRefused(requests[0], limitBefore)
	}

	var refused []*commitRequest
	for _, request := range requests {
		if s.hasFailed(request) {
			refused = append(refused, request)
		} else {
			again = append(again, request)
		}
	}

	for _, request := range refused {
		s.commitTogether([]*commitRequest{request})
	}

	return again
}

// findTrouble returns the first failure that isn't about the content of a record.
func (s *session) findTrouble(requests []*commitRequest) error {
	for _, request := range requests {
		for record := range recordsOf(request) {
			cause := s.failed[record]
			if cause == nil || errors.Is(cause, kerr.CorruptMessage) {
				continue
			}

			// A position also fails if it wasn't sent because of a row before it.
			err := s.sink.wrapError("write the position", cause)
			isAboutRow := len(s.failed) > 1 && (connectors.Classify(err) == connectors.ClassData || errors.Is(cause, kerr.InvalidTimestamp))
			if record != &request.position {
				err = request.writer.explainFailure(record, cause)
				isAboutRow = connectors.Classify(err) == connectors.ClassData
			}

			if !isAboutRow {
				return err
			}
		}
	}

	return nil
}

var errNoBadRow = errors.New("the brokers refused a batch, and then took its records in smaller ones")

// findRefused finishes a request with the error for its rows. It sends the failed records in smaller batches, in a
// transaction that it aborts. It returns the request if that may pass with smaller batches.
func (s *session) findRefused(request *commitRequest, limitBefore int64) (again []*commitRequest) {
	w, alone := request.writer, []*commitRequest{request}
	delete(s.failed, &request.position)
	if err := s.client.BeginTransaction(); err != nil || w == nil {
		s.fail(alone, s.sink.wrapError("begin a transaction", cmp.Or(err, errNoBadRow)))
		return nil
	}

	refused := w.deliver(s.life, 0, failedRecords)
	rows, isAboutRows := errors.AsType[*connectors.RowsError](refused)
	if isAboutRows {
		// The route would take a row whose partition is unavailable for bad.
		if k := slices.IndexFunc(rows.Rows, connectors.RowError.IsRetryable); k >= 0 {
			refused, isAboutRows = rows.Rows[k].Err, false
		}
	}

	if refused != nil && !isAboutRows {
		s.fail(alone, refused)
		return nil
	}

	if err := s.endTransaction(kgo.TryAbort); err != nil {
		s.fail(alone, err)
		return nil
	}

	if refused == nil && s.sendLimit.Load() != limitBefore {
		return alone
	}

	request.finish(cmp.Or(refused, s.sink.wrapError("produce", errNoBadRow)))
	return nil
}

func (s *session) endTransaction(how kgo.TransactionEndTry) error {
	ctx, cancel := context.WithTimeout(s.life, s.sink.settings.delivery)
	defer cancel()

	err := s.client.EndTransaction(ctx, how)
	switch {
	case err == nil:
		return nil
	case how == kgo.TryAbort:
		return s.sink.wrapError("abort", err)
	}

	return s.sink.wrapError("commit", err)
}
