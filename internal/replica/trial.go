package replica

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// Try lets the target try the definitions of the tables that the sync has yet to create or alter, and counts those that
// it has accepted. It follows a Check without problems, and changes nothing.
func (s *Sync) Try(ctx context.Context) (accepted int, problems db.Problems, err error) {
	// The tables may need types that only Prepare creates.
	if isPrepared, err := s.Schema().IsPrepared(ctx); err != nil || !isPrepared {
		return 0, nil, err
	}

	session, err := s.Target.Connect(ctx, 0)
	if err != nil {
		return 0, nil, err
	}
	defer session.Close()

	trier, ok := session.(db.Trier)
	if !ok {
		return 0, nil, nil
	}

	pending, err := s.listUndefined(ctx, session)
	if err != nil {
		return 0, nil, err
	}

	staging := db.OwnPrefix + "trial_" + strings.ToLower(rand.Text())
	for _, table := range pending {
		err := trier.Try(ctx, db.Staged{Placement: table, Staging: db.Name{Schema: table.Name.Schema, Table: staging}})
		err = nameTable(err, table.Name)
		switch hinted, hasHint := errors.AsType[*fault.Error](err); {
		case err == nil:
			accepted++
		case hasHint && errors.Is(err, errors.ErrUnsupported):
			problems.Warn(true, "the definitions of the tables were not tried, because the target's user lacks a right", hinted.Hint)
			return accepted, problems, nil
		case ctx.Err() != nil || fault.Classify(err) == fault.ClassConnection:
			return accepted, problems, err
		case fault.Classify(err) == fault.ClassPermanent:
			problems.Add(true, fmt.Sprintf("the target refuses the definition of %s: %v", table.Name, err), "-- Fix this in the target, or leave the table out.")
		default:
			problems.Warn(true, fmt.Sprintf("the definition of %s was not tried: %v", table.Name, err), "")
		}
	}

	return accepted, problems, nil
}

// listUndefined leaves out the tables that the sync has in their present form, and those that wait for a problem.
func (s *Sync) listUndefined(ctx context.Context, session db.Session) ([]db.Placement, error) {
	known, err := state.Load(ctx, session)
	if err != nil {
		return nil, err
	}

	set, err := s.applyExclusions(known.Rules).With(s.Rules)
	if err != nil {
		return nil, err
	}

	placements, err := s.Placements(ctx)
	for i, placement := range placements {
		placements[i].From = set.Bind(placement.From).MaskFills(s.Rules.Key)
	}

	return slices.DeleteFunc(placements, func(placement db.Placement) bool {
		table := known.Tables[placement.Name]
		if table == nil {
			return known.IsRefused(placement.Name)
		}

		return table.Newest() != nil && db.HasSameColumns(table.Newest(), placement.From)
	}), err
}
