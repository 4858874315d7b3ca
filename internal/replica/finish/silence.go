package finish

import (
	"context"
	"errors"
	"fmt"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/replica/state"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// ErrStillWritten means that the source got changes while the sync was being finished.
var ErrStillWritten = errors.New("the source is still being written")

func stillWritten(what string) error {
	return fault.Permanent(fmt.Errorf("%w: %s changed just now", ErrStillWritten, what), "stop the applications that write to it, and run the command again")
}

func (f Options) requireSilence(ctx context.Context) error {
	rows, err := f.Drain(ctx)
	if err == nil && rows > 0 && !f.allowsWrites {
		return stillWritten(wording.Count(rows, "row"))
	}

	return err
}

// requireSilentLog is requireSilence after the final steps, when the target can't take changes. It only reads the log.
func (f *Finisher) requireSilentLog(ctx context.Context, term *state.Term, with Options) error {
	goal, err := f.Source.Now(ctx)
	if err != nil || with.allowsWrites || f.Source.HasReached(term.State.Position, goal) {
		return err
	}

	stream, err := f.Source.Follow(ctx, term.State.Slot, term.State.Position)
	if err != nil {
		return err
	}
	defer stream.Close()

	followed := term.State.FollowedByID()
	for {
		switch event, err := stream.Next(ctx); {
		case err != nil:
			return err
		case event.Kind == db.EventCommit:
			if f.Source.HasReached(db.Position(event.Position), goal) {
				return nil
			}
		case event.Kind != db.EventAltered && followed[event.Table.ID] != nil:
			return stillWritten(followed[event.Table.ID].Live.Name.String())
		}
	}
}

func (s *Schema) FiltersError() error {
	return fault.Permanent(errors.New("a sync with filters can't be finished or given the full schema, since its foreign keys may lack their rows"),
		"to end it, "+remedy.SyncInTheWay(s.Store.Advice))
}

// isMasked also counts the given masks, since the schema is prepared before the target stores them.
func (s *Schema) isMasked(known *state.State) bool {
	given, _ := s.Rules.Parse() // the check of the rules reports the error
	return known.Rules.HasMasks() || given.HasMasks()
}

// forMaskedCopy lets the source stay in use. No application moves to a masked copy, so later changes aren't lost.
// The copy shows one commit, and can be verified only if no other follows.
func (f *Finisher) forMaskedCopy(with Options) Options {
	verify := with.Verify
	with.allowsWrites = true
	with.Verify = func(ctx context.Context) error {
		rows, err := with.Drain(ctx)
		if err != nil {
			return err
		}

		if rows == 0 {
			differences := verify(ctx)
			if differences == nil || with.IsDifference == nil || !with.IsDifference(differences) {
				return differences
			}

			if rows, err = with.Drain(ctx); err != nil || rows == 0 {
				return errors.Join(differences, err)
			}
		}

		f.Log.Warn("the masked copy is not verified, since its source is still written to")
		return nil
	}

	return with
}
