package replica

import (
	"context"
	"errors"

	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
)

func (s *Schema) errHasFilters() error {
	return fault.Permanent(errors.New("a sync with filters can't be finished or given the full schema, since its foreign keys may lack their rows"),
		"to end it, "+remedy.SyncInTheWay(s.Store.Advice))
}

// isMasked also counts the given masks, since the schema is prepared before the target stores them.
func (s *Schema) isMasked(known *state) bool {
	given, _ := s.Rules.Parse() // the check of the rules reports the error
	return known.rules.HasMasks() || given.HasMasks()
}

// forMaskedCopy lets the source stay in use. No application moves to a masked copy, so later changes aren't lost.
// The copy shows one commit, and can be verified only if no other follows.
func (f *finishRun) forMaskedCopy(with Finishing) Finishing {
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
