package replica

import (
	"context"
	"errors"

	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
)

func (s *Sync) errHasFilters() error {
	return fault.Permanent(errors.New("a sync with filters can't be finished or given the full schema, since its foreign keys may lack their rows"),
		"to end it, "+remedy.SyncInTheWay(s.Advice))
}

func (s *Sync) errHasRules() error {
	return fault.Permanent(errors.New("a sync with filters or masks can't be switched, since its target lacks data of the source"),
		"if it has only masks, end it with mqbctl sync finish; otherwise "+remedy.SyncInTheWay(s.Advice))
}

// isMasked also counts the given masks, since the schema is prepared before the target stores them.
func (s *Sync) isMasked(known *state) bool {
	given, _ := s.Rules.Parse() // the check of the rules reports the error
	return known.rules.HasMasks() || given.HasMasks()
}

// forMaskedCopy lets the source stay in use. No application moves to a masked copy, so later changes aren't lost.
// The copy is that of one commit, and can be verified only if no other follows.
func (s *Sync) forMaskedCopy(with Finishing) Finishing {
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

		s.Log.Warn("the masked copy is not verified, since its source is still written to")
		return nil
	}

	return with
}
