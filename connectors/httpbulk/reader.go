package httpbulk

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/recordname"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/internal/lib/limit"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

const (
	// batchBytes is how much of the memory budget one batch uses.
	batchBytes = 256 << 10
	// maxFailureWaits is how often a run pauses for a failure that an answer reports. That takes about 17 s.
	maxFailureWaits = 8
)

// record is an item of a page, a line or an event. Its payload is valid until the next one.
type record struct {
	payload  []byte
	id, name string // of an event
}

// records is an answer that is being read.
type records interface {
	// next returns io.EOF after the last record. It may return an empty one, which is skipped.
	next() (record, error)
	// isReady reports whether next would return at once.
	isReady() bool
	close()
}

var (
	errAnswerEnded = errors.New("the answer has no more records")
	errSilent      = errors.New("the stream has no more events")
	errChanged     = errors.New("the page has changed")
)

// reader is a connectors.Reader.
type reader struct {
	*source
	claim connectors.Claim
	pool  *message.Pool
	life  wait.Lifetime

	at      place            // after the last record
	told    place            // after the last batch
	end     message.Position // of told
	ordinal int64            // of the next record
	failure error            // follows the last batch

	// answer is nil between two requests. The other fields describe it.
	answer    records
	abort     context.CancelCauseFunc
	aborted   context.Context
	requested string   // cursor
	count     int      // records so far
	hidden    []string // credentials that no cursor may have

	changes               *changeTracker // nil without Since
	isResumed             bool           // no request has been answered since a stored position
	hasWarned, hasDoubted bool           // of a final end, and of one that may be a failure

	seen       map[uint64]bool // requestSum of earlier pages
	emptyPages int             // in a row
	samePages  int             // in a row, up to the open one
	isDrained  bool            // the last answer has shown that there are no more records for now
	pause      time.Duration   // before the next request, if the last call has found the end
}

// Read implements connectors.Reader.
func (r *reader) Read(ctx context.Context) (*message.Batch, error) {
	ctx, cancel := r.life.Limit(ctx)
	defer cancel()

	for r.failure == nil {
		if r.answer == nil {
			if err := r.openNext(ctx); err != nil {
				return nil, err
			}
		}

		batch, err := r.readBatch(ctx)
		if err != nil {
			r.closeAnswer()
		}

		if ctx.Err() == nil {
			r.failure = err
		}

		if batch != nil {
			return batch, nil
		}

		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}

	err := r.failure
	r.failure = nil

	return nil, err
}

// openNext requests the records after r.at, or reports the end.
func (r *reader) openNext(ctx context.Context) error {
	switch {
	case r.at.IsLoop:
		return remedy.Advice(remedy.PagesLoop).Attach(r.mistake(errors.New("the next page is one that was read before"), ""))
	case r.at.IsEnd && (r.changes != nil || r.read.Cursor.ChangesURL != ""): // the position was adopted from a route without them
		r.at = place{Cursor: r.read.start(), steps: r.at.steps}
	case r.isResumed && r.at.Pass.Began != 0 && r.at.Pass.Query != r.querySum(r.at.Pass.From):
		r.restartPass("the request has changed in the middle of the list", r.at.Pass.Restarted)
	case r.at.IsEnd:
		r.warnOfFinalEnd()
		return connectors.ErrEndOfInput
	case r.isDrained:
		r.isDrained, r.pause = false, max(r.read.PollingInterval, min(2*r.pause, r.read.MaxPollingInterval))
		return connectors.ErrEndOfInput
	}

	if err := wait.Sleep(ctx, r.pause); err != nil {
		return err
	}

	waiter := throttle.Waiter{Side: cause.Input}
	for mayRenew, waits := r.login.Token() != "", 0; ; {
		err := r.watch(ctx, r.openAnswer)
		if err == nil {
			r.isResumed = false
			return nil
		}

		r.closeAnswer()

		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, errChanged):
			r.claim.Log.Warn("the page has changed since the last run, so its first records may be repeated", "records", r.at.Taken)
			r.at.Taken, r.at.Sum = 0, 0
		case r.isResumed && r.changes != nil && errors.As(err, new(refusedCursor)) && r.at.Pass.mayRestart():
			r.restartPass("the API refuses the stored cursor", time.Now().Unix())
		case mayRenew && cause.Of(err).Kind == cause.Login: // the service has ended the token early
			mayRenew = false
		// It is often a rate limit. If the run ended, a load would begin again, and could meet the same limit forever.
		case errors.As(err, new(reportedFailure)) && waits < maxFailureWaits && waiter.Wait(ctx, throttle.Mark(err)):
			waits++
		case !waiter.Wait(ctx, err):
			return cmp.Or(ctx.Err(), err)
		}
	}
}

// watch makes a call, and aborts the request if ctx ends or the timeout passes first. A stream outlasts the calls.
func (r *reader) watch(ctx context.Context, call func() error) error {
	timeout, reason := r.config.RequestTimeout, r.timeoutError()
	if r.answer == nil {
		r.aborted, r.abort = context.WithCancelCause(r.life.Context)
	} else if r.read.Stream == "sse" && r.claim.Spec.ExitOnEmpty {
		timeout, reason = r.read.PollingInterval, errSilent
	}

	abort := r.abort
	defer context.AfterFunc(ctx, func() { abort(ctx.Err()) })()

	if timeout > 0 {
		defer time.AfterFunc(timeout, func() { abort(reason) }).Stop()
	}

	return call()
}

// openAnswer sends the request, and skips the records that an earlier run has read.
func (r *reader) openAnswer() error {
	requestedAt := time.Now()

	response, err := r.request(r.aborted, r.at) //nolint:bodyclose // the page or the stream closes it
	if err != nil {
		return err
	}

	r.requested, r.count, r.hidden = r.at.Cursor, 0, r.credentials()

	switch {
	case r.read.Stream == "":
		if err := r.usePage(r.readPage(response, r.at, r.hidden)); err != nil {
			return err
		}
	case isSuccess(response.StatusCode):
		r.answer = newStream(response.Body, r.read.Stream == "sse")
	default:
		failure, _ := readAnswer(response)
		return r.statusError(failure, r.requested)
	}

	if r.changes != nil && r.at.Pass.Began == 0 && r.at.Taken == 0 && r.requested == r.read.start() {
		r.at.Pass.begin(response.Header, requestedAt, r.querySum(r.at.Pass.From))
	}

	var sum uint64
	for r.count < r.at.Taken {
		next, err := r.answer.next()
		if errors.Is(err, io.EOF) {
			return errChanged
		} else if err != nil {
			return r.readError(err)
		}

		if len(next.payload) > 0 {
			sum, r.count = checksum(sum, next.payload), r.count+1
		}
	}

	if sum != r.at.Sum {
		return errChanged
	}

	return nil
}

func (r *reader) readError(err error) error {
	if tooLarge, ok := errors.AsType[*limit.Error](err); ok {
		return r.mistake(fmt.Errorf("a record is %w", tooLarge), "check read.stream")
	}

	return r.callError(r.operation(), err)
}

func (r *reader) closeAnswer() {
	if r.answer != nil {
		r.answer.close()
	}

	r.abort(nil)
	r.answer = nil
}

// readBatch returns the next records of the answer, or nil if it has none and the position stays. An error follows the batch.
func (r *reader) readBatch(ctx context.Context) (*message.Batch, error) {
	var batch *message.Batch
	places := &batchPlaces{source: r.source, from: r.at, first: r.ordinal}

	// A quiet stream holds no memory.
	allocate := func() (err error) {
		if batch == nil {
			batch, err = r.pool.Get(ctx)
		}

		return err
	}

	var err error
	for err == nil && (batch == nil || r.answer.isReady() && !r.isFull(batch)) {
		var next record
		if next, err = r.nextRecord(ctx); err == nil && len(next.payload) > 0 {
			if err = allocate(); err == nil {
				err = r.addRecord(ctx, batch, next, places)
			}
		}
	}

	if errors.Is(err, errAnswerEnded) {
		err = nil
		r.finishAnswer()
	}

	if len(places.after) == 0 {
		if batch != nil {
			batch.Release()
		}

		// A pass that finds nothing new ends where it began, and so costs no commit.
		if r.at == r.told || r.at.Pass.Began != 0 && !r.isDrained {
			return nil, err
		}

		batch = message.NewBatch()
		r.at.steps++
	}

	batch.From, batch.End, batch.Positions = r.end, r.at.position(), places
	r.told, r.end, places.end = r.at, batch.End, batch.End

	return batch, err
}

// isFull is false at the end of a page, so that its last record has the position of the next page.
func (r *reader) isFull(batch *message.Batch) bool {
	if p, ok := r.answer.(*page); ok && !p.items.More() {
		return false
	}

	return batch.Read >= r.claim.Spec.BatchSize || batch.Bytes() >= batchBytes
}

func (r *reader) nextRecord(ctx context.Context) (next record, err error) {
	if r.answer.isReady() {
		next, err = r.answer.next()
	} else {
		err = r.watch(ctx, func() (err error) {
			next, err = r.answer.next()
			return err
		})
	}

	switch {
	case err == nil:
		return next, nil
	case errors.Is(err, io.EOF), errors.Is(context.Cause(r.aborted), errSilent):
		return next, errAnswerEnded
	}

	return next, r.readError(err)
}

// addRecord adds a record to the batch, and moves r.at past it.
func (r *reader) addRecord(ctx context.Context, batch *message.Batch, next record, places *batchPlaces) error {
	after, err := r.placeAfter(next)
	if err != nil {
		return err
	}

	if r.changes != nil {
		isRepeat, err := r.changes.track(&after.Pass, next.payload)
		if err != nil {
			return r.mistake(err, "check its path")
		}

		if isRepeat || r.samePages > 0 {
			after.steps--
			r.at, r.count, r.emptyPages = after, r.count+1, 0

			return nil
		}
	}

	if size, most := int64(len(next.payload)), r.claim.Spec.MaxRecordBytes; size > most {
		bad := connectors.BadRecord{
			Ordinal: r.ordinal, Place: cmp.Or(places.nameRecord(len(places.after), after), recordname.InRun(r.claim.Partition.ID, r.claim.Epoch, r.ordinal)),
			Payload: next.payload, Err: fmt.Errorf("record of %d bytes is larger than max_record_bytes %d", size, most),
		}
		if err := r.claim.Reject(ctx, bad); err != nil {
			return err
		}

		batch.Dropped++
	} else {
		batch.Append(next.payload, r.ordinal, r.ordinal+1)
		if next.id != "" {
			batch.AddText("sse_id", next.id)
		}

		if next.name != "" {
			batch.AddText("sse_event", next.name)
		}
	}

	batch.Read++
	r.at, r.ordinal, r.count, r.pause, r.emptyPages = after, r.ordinal+1, r.count+1, 0, 0
	places.after = append(places.after, after)

	return nil
}

// placeAfter returns the place after the next record. Unless that has a cursor of its own, the next run has to
// request the same page again.
func (r *reader) placeAfter(next record) (place, error) {
	after := r.at
	after.steps++

	switch {
	case r.paging == byItem:
		value := at(gjson.ParseBytes(next.payload), r.read.Cursor.Item)
		if value.Type == gjson.Null {
			return after, r.mistake(fmt.Errorf("a record has no read.cursor.item %q", r.read.Cursor.Item), "")
		}

		if after.Cursor = value.Raw; after.Cursor == r.requested {
			return after, r.mistake(errors.New("the API has sent the record at the cursor again"), "ask for the records after {cursor}, and use a unique field")
		}
	case r.paging != byEventID:
		after.Taken, after.Sum = after.Taken+1, checksum(after.Sum, next.payload)
		return after, nil
	case next.id != "":
		quoted, _ := json.Marshal(next.id)
		after.Cursor = string(quoted)
	}

	return after, r.checkCursor(after.Cursor, r.hidden)
}

// batchPlaces has the place after each record of a batch.
type batchPlaces struct {
	source *source
	from   place // before the first record
	first  int64
	after  []place
	end    message.Position // after the last record, and what the reader has passed since
}

// After implements message.Positioner.
func (b *batchPlaces) After(m *message.Message) message.Position {
	if i := int(m.Next - 1 - b.first); i < len(b.after)-1 {
		return b.after[i].position()
	}

	return b.end
}

// Settle has nothing to do: the service keeps no position for us.
func (*reader) Settle(context.Context, message.Position) error { return nil }

// Lag implements connectors.Reader. Few APIs tell.
func (*reader) Lag() int64 { return -1 }

// Close implements connectors.Reader.
func (r *reader) Close() error { return r.life.Close() }
