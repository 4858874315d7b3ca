package checkpoint

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/resume/staleread"
)

// ClaimRequest describes a run that claims a record.
type ClaimRequest struct {
	Key        string
	ClusterUID string
	RouteUID   string
	Series     string
	Generation uint64
	Epoch      uint64
	Run        string
	// Session names the run's writer session, so that the next owner can end it; "" if
	// the run has none.
	Session string
	// Identify compares the source with the identity in the record ("" at the first
	// claim) and returns the identity to store. It is nil if the source has none.
	Identify func(ctx context.Context, recorded string) (string, error)
	// Floor is the coordinator's claimed mark, nil if there is none yet.
	Floor *Floor
}

// Floor is the lowest epoch and version that a claim accepts. A record below it went
// back.
type Floor struct {
	Store   string
	Epoch   uint64
	Version uint64
}

// Claimed is the result of a successful claim.
type Claimed struct {
	// Record is the stored record, with the epoch and run of the claim.
	Record Record
	// Resumed reports whether the record had a position before the claim.
	Resumed bool
}

// maxClaimTries bounds how often a claim retries after a conflict with the run that it
// fences. Each conflict means that the other run made progress.
const maxClaimTries = 64

// Claim reads the record and writes the request's epoch and run into it, in one step
// (invariant 1). Each claim raises the version, so a later commit of an older run
// cannot match. Errors: ErrFenced, ErrRegressed, ErrForeign, ErrMoved,
// ErrStaleGeneration, and those of Identify and of the store.
//
// Claim also ends the writer session that the record names, unless it is the caller's
// own. A frozen previous owner may hold locks on the sink's rows, or on the record
// itself. Its run is over: its epoch is lower, and the caller has acquired the
// partition.
func Claim(ctx context.Context, store Store, req ClaimRequest) (Claimed, error) {
	fail := func(err error) (Claimed, error) {
		return Claimed{}, fmt.Errorf("claim %s with epoch %d: %w", req.Key, req.Epoch, err)
	}
	var locked *LockedError
	for try := range maxClaimTries {
		// The first read may be old, since the Swap checks it.
		reading := ctx
		if try == 0 {
			reading = staleread.Allow(ctx)
		}

		old, err := store.Load(reading, req.Key)
		exists := true
		switch {
		case errors.Is(err, ErrNotFound):
			exists = false
		case errors.Is(err, ErrLocked):
			// Load waited for a pending commit. An owner that froze during the commit
			// holds the lock forever. Any other writer finishes soon.
			if ctx.Err() != nil {
				return fail(err)
			}

			if !errors.As(err, &locked) || locked.Committed.ClusterUID != req.ClusterUID {
				continue
			}

			// The pending commit cannot lower the epoch, whether it succeeds or not.
			if held := locked.Committed; FenceEnabled && fencesClaim(held, req) {
				return fail(&FencedError{Key: req.Key, Epoch: req.Epoch, Stored: held.Epoch})
			}

			if err := endSession(ctx, store, locked.Committed.Session, req.Session); err != nil {
				return fail(err)
			}

			continue
		case try == 0 && (errors.Is(err, ErrRegressed) || errors.Is(err, ErrForeign)):
			continue // a good record may have replaced it
		case err != nil:
			return fail(err)
		}

		locked = nil
		next, err := recordAfterClaim(ctx, store, req, old, exists)
		if err != nil {
			if try == 0 && !isCurrent(ctx, store, req.Key, old) {
				continue // an old record looks like one that went back
			}

			return fail(err)
		}

		// End the old session before the record names ours. Otherwise, if ending it
		// failed, no later claim would know its name, and the locks of a frozen owner
		// would remain.
		if err := endSession(ctx, store, old.Session, req.Session); err != nil {
			return fail(err)
		}

		err = store.Swap(ctx, req.Key, old.Version, next)
		switch {
		case err == nil:
		case errors.Is(err, ErrConflict):
			continue // another writer was faster: load again
		case errors.Is(err, ErrLocked):
			if err := endSession(ctx, store, old.Session, req.Session); err != nil {
				return fail(err)
			}

			continue
		case errors.Is(err, ErrTooLarge), errors.Is(err, ErrRegressed):
			return fail(err)
		default:
			// The write may have succeeded without a reply. Read the record to find out.
			stored, loadErr := store.Load(ctx, req.Key)
			if loadErr != nil || stored.Epoch != req.Epoch || stored.Run != req.Run || stored.Version != next.Version {
				return fail(err)
			}
		}

		return Claimed{Record: next, Resumed: exists && !next.Position.IsZero()}, nil
	}

	if locked != nil {
		return fail(fmt.Errorf("gave up after %d attempts: %w", maxClaimTries, locked))
	}

	return fail(fmt.Errorf("another owner keeps writing: gave up after %d attempts", maxClaimTries))
}

// isCurrent reports whether the store still has a record, or still has none if that is the zero record.
func isCurrent(ctx context.Context, store Store, key string, record Record) bool {
	current, err := store.Load(ctx, key)
	return (err == nil || errors.Is(err, ErrNotFound)) && current.Version == record.Version
}

// recordAfterClaim returns the record that a claim writes, or the reason why req may
// not claim old.
func recordAfterClaim(ctx context.Context, store Store, req ClaimRequest, old Record, exists bool) (Record, error) {
	if err := checkFloor(store, req, old, exists); err != nil {
		return Record{}, err
	}

	next := Record{}
	if exists {
		switch {
		case old.ClusterUID != req.ClusterUID:
			err := fmt.Errorf("%w cluster (%s): two clusters use this store, or the coordinator was restored", ErrForeign, old.ClusterUID)
			return Record{}, &fault.RecordError{Err: err, State: fault.RecordOfOtherCluster}
		case old.RouteUID != req.RouteUID:
			return Record{}, fmt.Errorf("%w route (%s)", ErrForeign, old.RouteUID)
		case old.MovedTo != "":
			return Record{}, fmt.Errorf("%w: %s", ErrMoved, old.MovedTo)
		case FenceEnabled && fencesClaim(old, req):
			return Record{}, &FencedError{Key: req.Key, Epoch: req.Epoch, Stored: old.Epoch}
		case old.Generation > req.Generation:
			return Record{}, fmt.Errorf("%w (%d, ours is %d)", ErrStaleGeneration, old.Generation, req.Generation)
		case old.Series != req.Series && old.Generation == req.Generation && !old.Tombstone:
			return Record{}, fmt.Errorf("%w series (%s)", ErrForeign, old.Series)
		}

		// After a tombstone, or when a reset began a new series, the record starts
		// empty. Only the version continues, since it fences the previous run.
		if !old.Tombstone && old.Series == req.Series {
			next = old
		}
	}

	source := next.Source
	if req.Identify != nil {
		id, err := req.Identify(ctx, source)
		if err != nil {
			return Record{}, err
		}

		source = id
	}

	next.V = recordVersion
	next.ClusterUID, next.RouteUID, next.Series = req.ClusterUID, req.RouteUID, req.Series
	next.Epoch, next.Run, next.Session = req.Epoch, req.Run, req.Session
	next.Version = old.Version + 1
	next.Source = source
	// An announced part must be finished by the generation that announced it, so the
	// generation changes only when no intent is left.
	if len(next.Intents) == 0 {
		next.Generation = req.Generation
	}

	return next, nil
}

// fencesClaim reports whether the run that holds the record fences the claim.
func fencesClaim(held Record, req ClaimRequest) bool {
	return held.Epoch > req.Epoch || held.Epoch == req.Epoch && held.Run != req.Run
}

// markRegressed says how far a record went back.
func markRegressed(err error, key string, old Record) error {
	switch {
	case old.Position.IsZero():
		return &fault.RecordError{Err: err, State: fault.RecordIsEmpty}
	case !strings.HasSuffix(key, "/out"):
		number, isNumbered := old.Position.Number()
		return fault.OlderLeg(err, number, isNumbered)
	}

	return &fault.RecordError{Err: err, State: fault.RecordIsOlder}
}

func checkFloor(store Store, req ClaimRequest, old Record, exists bool) error {
	floor := req.Floor
	if floor == nil {
		return nil
	}

	switch {
	case floor.Store != store.Identity():
		err := fmt.Errorf("%w: the active store of this partition is %s, not %s", ErrForeign, floor.Store, store.Identity())
		return &fault.RecordError{Err: err, State: fault.RecordInOtherStore}
	case !exists:
		return markRegressed(fmt.Errorf("%w: no record, but version %d of epoch %d was claimed", ErrRegressed, floor.Version, floor.Epoch), req.Key, old)
	case old.Version < floor.Version || old.Epoch < floor.Epoch:
		return markRegressed(fmt.Errorf("%w: found version %d of epoch %d, but version %d of epoch %d was claimed",
			ErrRegressed, old.Version, old.Epoch, floor.Version, floor.Epoch), req.Key, old)
	}

	return nil
}

func endSession(ctx context.Context, store Store, session, own string) error {
	if session == "" || session == own {
		return nil
	}

	ender, ok := store.(SessionEnder)
	if !ok {
		return nil
	}

	if err := ender.EndSession(ctx, session); err != nil {
		return fmt.Errorf("end session %s of the previous owner: %w", session, err)
	}

	return nil
}

// Commit replaces held, the record as this run knows it, by next, and returns the
// stored record. It sets the epoch, run and version of next. It never creates a record.
//
// Errors: ErrFenced, ErrRegressed (missing or older) and ErrTooLarge. After any other
// error next may not have been written. The caller may then call Commit again with the
// record that was returned as held.
func Commit(ctx context.Context, store Store, key string, held, next Record) (Record, error) {
	next.V = recordVersion
	next.Epoch, next.Run = held.Epoch, held.Run
	for range maxCommitTries {
		next.Version = held.Version + 1
		err := store.Swap(ctx, key, held.Version, next)
		if err == nil {
			return next, nil
		}

		if errors.Is(err, ErrTooLarge) {
			return held, fmt.Errorf("commit %s: %w", key, err)
		}

		stored, cause := loadOutcome(ctx, store, key, held)
		if errors.Is(cause, errNotWritten) {
			return held, fmt.Errorf("commit %s at epoch %d: %w", key, held.Epoch, err)
		}

		if cause != nil {
			return held, fmt.Errorf("commit %s at epoch %d: %w", key, held.Epoch, cause)
		}

		if equalRecords(stored, next) {
			return next, nil // only the reply was lost
		}

		// An earlier write of this run, which was given up, arrived late. It is older
		// than next, so next replaces it.
		held = stored
	}

	return held, fmt.Errorf("commit %s at epoch %d: earlier writes of this run kept arriving: gave up after %d attempts", key, held.Epoch, maxCommitTries)
}

// maxCommitTries bounds how many late writes of its own run a commit replaces.
const maxCommitTries = 8

var errNotWritten = errors.New("not written")

// Resolve reads the record to find out how a Swap that replaces held ended, after a conflict or a lost
// reply. It returns nil if this run wrote the record, ErrFenced or ErrRegressed. Any other error means
// that nothing was written or that the store did not answer.
func Resolve(ctx context.Context, store Store, key string, held Record) error {
	_, err := loadOutcome(ctx, store, key, held)
	return err
}

func loadOutcome(ctx context.Context, store Store, key string, held Record) (stored Record, err error) {
	stored, err = store.Load(ctx, key)
	switch {
	case errors.Is(err, ErrNotFound):
		return stored, fmt.Errorf("%w: the record is gone", ErrRegressed)
	case errors.Is(err, ErrRegressed):
		return stored, err
	case err != nil:
		return stored, errNotWritten
	case FenceEnabled && (stored.Epoch != held.Epoch || stored.Run != held.Run):
		if stored.Epoch < held.Epoch {
			return stored, fmt.Errorf("%w: epoch %d is stored, ours is %d", ErrRegressed, stored.Epoch, held.Epoch)
		}

		return stored, &FencedError{Key: key, Epoch: held.Epoch, Stored: stored.Epoch}
	case stored.Version == held.Version+1:
		return stored, nil
	case stored.Version == held.Version:
		return stored, errNotWritten
	case stored.Version < held.Version:
		return stored, fmt.Errorf("%w: version %d is stored, ours is %d", ErrRegressed, stored.Version, held.Version)
	}

	return stored, &FencedError{Key: key, Epoch: held.Epoch, Stored: stored.Epoch}
}

// equalRecords reports whether two records have the same encoding.
func equalRecords(a, b Record) bool {
	x, errA := Encode(a)
	y, errB := Encode(b)
	return errA == nil && errB == nil && bytes.Equal(x, y)
}
