package objectstore

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// reader reads the objects of one partition, one after another, and numbers their records.
type reader struct {
	source  *source
	store   objectStore
	claim   connectors.Claim
	decoder *records.ObjectDecoder
	lag     atomic.Int64
	life    wait.Lifetime

	mu       sync.Mutex // held by Read, so that Close can wait for it
	progress progress
	position message.Position // the end of the last batch
	number   int64            // of the next record
	current  *openObject      // nil between objects
	round    *round           // nil between rounds
	due      time.Time        // of the next round
	restore  *restore         // replaces rounds with faithful_copy

	isLastRound  bool // exit_on_empty ends after it
	warnedOfCSV  bool
	warnedOfWait bool
}

// Open implements connectors.Source.
func (s *source) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	_, isLog := claim.Partition.Attributes[attrLog]
	if isLog != s.config.isFaithful || !isLog && claim.Partition.ID != s.partitionID(claim.Partition.PartNumber) {
		return nil, fmt.Errorf("%s has no partition %s any more", s, claim.Partition.ID) // discovery removes it soon
	}

	store, err := s.store.Get(ctx)
	if err != nil {
		return nil, err
	}

	r := &reader{source: s, store: store, claim: claim, position: claim.Record.Position}
	if isLog {
		r.restore = &restore{staleAt: time.Now(), skipsToSince: r.position.IsZero() && !claim.Times.Since.IsZero()}
	}

	if r.position.IsZero() {
		r.position = token{}.toPosition(0)
	}

	var stored token
	if stored, r.progress, r.number, err = parsePosition(r.position); err != nil {
		return nil, remedy.Advice(remedy.PositionUnusable).Attach(connectors.Permanent(fmt.Errorf("%s: partition %s: %w", s, claim.Partition.ID, err), ""))
	}

	if storesNumbers(claim.Spec) {
		first, _, err := message.RunNumbers(claim.Epoch)
		if err != nil {
			return nil, connectors.Permanent(err, "")
		}

		r.number = max(r.number, first)
	}

	if stored.Key != "" {
		r.current = r.resumedObject(stored)
	}

	claim.Reject = r.rejectRecord
	if r.decoder, err = records.NewObjectDecoder(s.config.fileConfig(), claim); err != nil {
		return nil, fmt.Errorf("object_store: %w", err)
	}

	r.life = wait.NewLifetime()
	r.lag.Store(-1)
	return r, nil
}

// storesNumbers reports whether a route names uncommitted records by their numbers, in dead letters,
// verdicts or the choices of a switch. A new object may come first after a crash, and its records must
// not inherit those. So each run then uses numbers of its own.
func storesNumbers(spec *route.Spec) bool {
	_, isComposed := spec.Output.Config.(route.Composed)
	return isComposed || spec.DeadLetters() != nil
}

// Read implements connectors.Reader. After the end of the input, it waits for the next listing.
func (r *reader) Read(ctx context.Context) (*message.Batch, error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	ctx, cancel := r.life.Limit(ctx)
	defer cancel()

	for r.life.Err() == nil && ctx.Err() == nil {
		var batch *message.Batch
		var err error
		switch {
		case r.restore != nil && r.current != nil:
			batch, err = r.readLog(ctx)
		case r.restore != nil:
			err = r.continueLog(ctx)
		case r.current != nil:
			batch, err = r.readObject(ctx)
		case r.round != nil:
			err = r.continueRound(ctx)
		default:
			err = r.awaitRound(ctx)
		}

		if batch != nil || err != nil {
			return batch, err
		}
	}

	<-ctx.Done()
	return nil, ctx.Err()
}

func (r *reader) awaitRound(ctx context.Context) error {
	if err := wait.Sleep(ctx, time.Until(r.due)); err != nil {
		return err
	}

	round, err := r.startRound(ctx)
	if err != nil {
		return err
	}

	if round.surveyed.matches == 0 && r.claim.Spec.ExitOnEmpty && r.claim.Partition.PartNumber == 0 && r.due.IsZero() {
		r.claim.Log.Warn(fmt.Sprintf("no object matches %s (check the prefix)", r.source), logging.Surprise)
	}

	r.round = round
	r.lag.Store(round.unreadBytes)
	return nil
}

// continueRound takes the next object, or ends the round.
func (r *reader) continueRound(ctx context.Context) error {
	round := r.round
	next, ok, err := round.nextObject(ctx)
	if err != nil {
		return err
	}

	if ok {
		r.current = r.newObject(next)
		return nil
	}

	polling := cmp.Or(r.source.config.PollingInterval, defaultPolling)
	due := round.surveyed.began.Add(time.Duration(round.requests) * polling)
	r.round, r.due = nil, r.source.sharedDue(due, time.Duration(round.surveyed.requests)*polling)
	switch {
	case round.isDeferred:
		r.warnOfWait()
		return nil
	case r.claim.Spec.ExitOnEmpty && round.unread > 0 && !r.isLastRound:
		// Reading took time. Look once more, but don't chase a writer that never stops.
		r.isLastRound, r.due = true, round.surveyed.began
		return nil
	}

	r.lag.Store(0)
	return connectors.ErrEndOfInput
}

func (r *reader) warnOfWait() {
	if !r.warnedOfWait {
		r.warnedOfWait = true
		r.claim.Log.Warn(fmt.Sprintf("%s: a partition has more than %d new objects, so some wait until they are %s old (this age is max_upload_ms)",
			r.source, maxRecent, r.source.config.MaxUpload), logging.Stall)
	}
}

// Settle implements connectors.Reader. Objects stay where they are.
func (*reader) Settle(context.Context, message.Position) error { return nil }

// Lag implements connectors.Reader, in bytes as of the last listing.
func (r *reader) Lag() int64 { return r.lag.Load() }

// Close implements connectors.Reader.
func (r *reader) Close() error {
	r.life.End()
	r.mu.Lock()
	defer r.mu.Unlock()

	r.closeCurrent()
	return nil
}

func (r *reader) closeCurrent() {
	if r.current != nil {
		r.current.closeRecords()
	}

	r.returnTurn()
}
