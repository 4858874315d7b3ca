package resume

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/lease"
)

// Holder returns the store that a mark names. It is nil if there is no mark, or if stores lacks that store.
func Holder(mark *lease.Claimed, stores []checkpoint.Store) checkpoint.Store {
	at := slices.IndexFunc(stores, func(store checkpoint.Store) bool { return mark != nil && store.Identity() == mark.Store })
	if at < 0 {
		return nil
	}

	return stores[at]
}

// UnclaimedError is an error of the store that a record should leave.
type UnclaimedError struct{ error }

// Unwrap returns the error of the claim.
func (e UnclaimedError) Unwrap() error { return e.error }

// MoveRecord claims the record in the store that mark names, and copies it to another one. It returns the new
// mark, which the caller must store. A record that is missing or older than mark is checkpoint.ErrRegressed.
//
// A single transactional output keeps the record itself, and several outputs share one in the route's store.
// A move leaves the old copy behind. The claimed mark says which copy counts, so it changes last.
func MoveRecord(ctx context.Context, from, to checkpoint.Store, mark lease.Claimed, req checkpoint.ClaimRequest) (lease.Claimed, error) {
	req.Floor = &checkpoint.Floor{Store: mark.Store, Epoch: mark.Epoch, Version: mark.Version}
	claimed, err := checkpoint.Claim(ctx, from, req)
	if err != nil {
		return mark, UnclaimedError{err}
	}

	claimed.Record.SinkState = nil // it describes the previous output
	moved, err := copyRecord(ctx, to, req.Key, claimed.Record, mark.Epoch)
	if err != nil {
		return mark, fmt.Errorf("move %s to %s: %w", req.Key, to.Identity(), err)
	}

	return lease.Claimed{Store: to.Identity(), Series: req.Series, Epoch: moved.Epoch, Version: moved.Version}, nil
}

// maxTries bounds how often a copy is written again because another writer was faster.
const maxTries = 8

// isBehind reports whether a copy has less progress than a record, although no operator has set it back.
// A claim raises the epoch of a copy that no run uses afterwards, so the epoch alone doesn't tell.
func isBehind(there, record checkpoint.Record) bool {
	if there.Epoch > record.Epoch || there.Series != record.Series || there.WasSet || there.Tombstone {
		return false
	}

	order := there.Position.Compare(record.Position)
	return order < 0 || order == 0 && there.Legs == nil && record.Legs != nil // the legs may be further
}

// copyRecord writes the record with one swap, unless the store has one of an epoch after markedEpoch that isn't behind.
// Then the mark was old: somebody has moved the record since, and a run may have committed there.
func copyRecord(ctx context.Context, to checkpoint.Store, key string, record checkpoint.Record, markedEpoch uint64) (_ checkpoint.Record, err error) {
	for range maxTries {
		var there checkpoint.Record
		there, err = to.Load(ctx, key)
		if locked, ok := errors.AsType[*checkpoint.LockedError](err); ok {
			there, err = locked.Committed, nil
		}

		switch {
		case errors.Is(err, checkpoint.ErrNotFound):
			there = checkpoint.Record{}
		case err != nil:
			return record, err
		case there.ClusterUID != record.ClusterUID:
			return record, fmt.Errorf("%w cluster (%s)", checkpoint.ErrForeign, there.ClusterUID)
		case there.Epoch > markedEpoch && !isBehind(there, record):
			return there, nil
		}

		// A frozen run may still hold a lock on an old copy.
		if ender, ok := to.(checkpoint.SessionEnder); ok && there.Session != "" {
			if err := ender.EndSession(ctx, there.Session); err != nil {
				return record, err
			}
		}

		record.Version = there.Version + 1
		if err = to.Swap(ctx, key, there.Version, record); !errors.Is(err, checkpoint.ErrConflict) && !errors.Is(err, checkpoint.ErrLocked) {
			break
		}
	}

	return record, err
}
