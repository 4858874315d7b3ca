package pgrestore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/replica/schema/pgschema"
)

// Restorer implements db.Finisher and db.Preparer for db.Handover.IsFull.
type Restorer struct {
	pgschema.Source
	// Side is the source's side.
	Side  *postgres.Side
	Cache *Cache
}

// Cache keeps slow work out of the second plan of a handover, for which applications wait.
type Cache struct {
	// dumps has the entries of the last dump, by the fingerprint of its schema.
	dumps sync.Map
	// refreshed has the keys of materialized views.
	refreshed sync.Map
}

// CompareSchemas runs no other program.
func (r Restorer) CompareSchemas(ctx context.Context, target db.Session, handover db.Handover) (mismatches []db.Mismatch, err error) {
	p, err := r.newPlan(ctx, target, handover, isContent)
	if err != nil {
		return nil, err
	}

	for _, difference := range p.differences {
		mismatch := difference.Mismatch()
		problems := p.unplanned[difference]
		if mismatch.IsPlanned = problems == nil; !mismatch.IsPlanned && problems[0].Fix != "" {
			mismatch.Fix = problems[0].Fix
		}

		mismatches = append(mismatches, mismatch)
	}

	return mismatches, nil
}

// FinishingSteps needs a target that has caught up with the source's migrations.
func (r Restorer) FinishingSteps(ctx context.Context, target db.Session, handover db.Handover) ([]db.Step, error) {
	if problems := r.checkScope(handover); len(problems) > 0 {
		return nil, fault.Permanent(errors.New(problems[0].What), "")
	}

	p, err := r.newPlan(ctx, target, handover, isExtensionContent)
	if err != nil {
		return nil, err
	}

	if err := p.requireSyncedColumns(); err != nil {
		return nil, err
	}

	if p.dump, err = r.readDump(ctx, p.Comparison); err != nil {
		return nil, err
	}

	sequences, err := p.sequenceSteps(ctx)
	if err != nil {
		return nil, err
	}

	// Rows come first among the final steps, so that no trigger sees them.
	lend := p.lendSchemas()
	return slices.Concat(p.originSteps(), p.rowSteps(), sequences, p.dropSteps(), p.buildSteps(lend), p.sweepSteps(), p.refreshSteps()), nil
}

// requireSyncedColumns leaves a new or renamed table or column to the sync, since only that has the values.
func (p *plan) requireSyncedColumns() error {
	for _, difference := range p.differences {
		wanted := difference.Source
		if difference.Target == nil && (isSynced(wanted) || hasValues(wanted) && isSynced(wanted.Parent)) {
			return fault.Permanent(fmt.Errorf("the sync has not created %s yet", wanted.Key()), "let it catch up, and run the command again; sync status says why a table waits")
		}
	}

	return nil
}
