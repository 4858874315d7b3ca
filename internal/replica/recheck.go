package replica

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/internal/replica/state"
	"github.com/mqbridge/mqb/message"
)

// recheckTarget finds what was done to the sync's tables since an earlier run. It follows the claim, since a frozen
// owner may have locked them. Only wrong rows stop the run: any other problem causes its own error when it matters.
func (r *run) recheckTarget(ctx context.Context) error {
	if r.state.Position == "" || r.job.IsChecked && !r.job.Yields {
		return nil
	}

	// A table that is left out now stops nothing.
	placements, err := r.sync.Placements(ctx)
	if err != nil {
		return err
	}

	var owned []db.Placement
	followed := r.state.FollowedByID()
	for _, placement := range placements {
		if table := followed[placement.From.ID]; table != nil {
			placement.Name = table.Name // the log has yet to tell of a rename
		}

		if r.state.Tables[placement.Name] != nil {
			owned = append(owned, placement)
		}
	}

	problems, err := r.sync.checkTarget(ctx, r.term.Session, r.state, owned)
	var spoiling []db.Problem
	for _, problem := range problems {
		if problem.SpoilsRows {
			spoiling = append(spoiling, problem)
		} else if !r.job.IsChecked {
			r.sync.Log.Warn(problem.What, "fix", problem.Fix)
		}
	}

	return cmp.Or(check.StopFor(spoiling), err)
}

// checkTarget adds to the target's own problems the tables that have lost their key, where updates would add rows.
// PostgreSQL refuses such writes itself, and a collection can't lose its _id.
func (s *Sync) checkTarget(ctx context.Context, session db.Session, known *state.State, placements []db.Placement) (problems db.Problems, err error) {
	if problems, err = s.Target.Check(ctx, placements); err != nil {
		return problems, err
	}

	ofComputed, err := s.checkComputed(ctx, session, known, placements)
	problems = append(problems, ofComputed...)
	if system := s.Target.Traits().System; err != nil || system == message.SystemPostgres || system == message.SystemMongoDB {
		return problems, err
	}

	for _, placement := range placements {
		table := known.Tables[placement.Name]
		if table == nil || !known.KeepsKey(table) {
			continue
		}

		existing, err := session.Describe(ctx, table.Name)
		if err != nil {
			return nil, err
		}

		fix := "-- Restore its key"
		if table.IsCreated { // a new copy doesn't rebuild a table of the user
			fix += "; or, " + remedy.SyncTableDamaged(s.Advice, remedy.Tables{Names: []string{table.Live.Name.String()}, Rows: placement.From.Rows})
		}

		problems.AddSpoiling(existing != nil && check.Key(placement, existing) != nil && check.Key(db.Placement{From: table.Live}, existing) != nil,
			fmt.Sprintf("%s of the target no longer has the key of the source (%s)", table.Name, strings.Join(check.KeyNames(table.Live), ", ")), fix+".")
	}

	return problems, nil
}
