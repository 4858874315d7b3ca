package replica

import (
	"context"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/check"
)

// findUnprotected returns the tables and staging tables of a move that show rows which the source hides. names has them by
// the ID of their source.
func (r *run) findUnprotected(ctx context.Context, versions []*db.Table, names map[string][]db.Name) ([]db.Name, error) {
	var protected []db.Name
	for _, version := range versions {
		if version.IsProtected {
			protected = append(protected, names[version.ID]...)
		}
	}

	protector, ok := r.term.Session.(db.Protector)
	if !ok || !r.sync.Choices.IsFull() || len(protected) == 0 {
		return nil, nil
	}

	return protector.FindUnprotected(ctx, protected)
}

// protectTables commits each table by itself, so that it holds no lock while it waits for another.
func (r *run) protectTables(ctx context.Context, versions []*db.Table) error {
	names := map[string][]db.Name{}
	for _, table := range r.state.Tables {
		if table.Live != nil {
			names[table.Live.ID] = append(names[table.Live.ID], table.Name)
		}

		if table.Copy != nil {
			names[table.Copy.Table.ID] = append(names[table.Copy.Table.ID], table.Name, table.StagingName())
		}
	}

	unprotected, err := r.findUnprotected(ctx, versions, names)
	for _, name := range unprotected {
		if err := r.term.Session.(db.Protector).Protect(ctx, name); err != nil {
			return err
		}

		if err := r.term.Commit(ctx, 0); err != nil {
			return err
		}
	}

	return err
}

// checkSurvey runs a survey. It ends the round if a table has begun to keep rows elsewhere, or needs protectTables before
// it gets more rows.
func (f *follower) checkSurvey(ctx context.Context, survey func(context.Context) error) error {
	stamp := f.survey.stamp
	if err := survey(ctx); err != nil || f.survey.stamp == stamp {
		return err
	}

	names := map[string][]db.Name{}
	for _, to := range f.destinations {
		if names[to.From.ID] = append(names[to.From.ID], to.table.Name); to.isStaging {
			names[to.From.ID] = append(names[to.From.ID], to.table.StagingName())
		}
	}

	var written []*db.Table
	for _, version := range f.survey.tables {
		if names[version.ID] != nil && !f.state.IsRefused(f.run.place(version)) {
			written = append(written, version)
		}
	}

	if err := RequireAllRows(written...); err != nil {
		return err
	}

	unprotected, err := f.run.findUnprotected(ctx, written, names)
	if len(unprotected) > 0 {
		return errReplan
	}

	return err
}

// RequireAllRows returns an error if the source shows rows in some tables that a sync doesn't get.
func RequireAllRows(versions ...*db.Table) error {
	var problems []db.Problem
	for _, version := range versions {
		if version.MissedRows != nil {
			problems = append(problems, *version.MissedRows)
		}
	}

	return check.StopFor(problems)
}
