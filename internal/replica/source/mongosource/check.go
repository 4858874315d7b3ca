package mongosource

import (
	"context"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mongodb"
)

// Check implements db.Source.
func (s *source) Check(ctx context.Context, _ string, tables []*db.Table) ([]db.Problem, error) {
	database, collections, err := s.listSelected(ctx)
	if err != nil {
		return nil, mongodb.WrapError("list the collections", err)
	}

	problems, err := mongodb.CheckServer(ctx, database, "source")
	if err != nil {
		return nil, mongodb.WrapError("check the server", err)
	}

	missing, err := mongodb.CheckRole(ctx, database, "read", "find", "changeStream", "listCollections", "listIndexes")
	if err != nil {
		return nil, mongodb.WrapError("check the rights", err)
	}

	problems = append(problems, missing...)
	for _, found := range collections {
		at := slices.IndexFunc(tables, func(table *db.Table) bool { return table.Name.Table == found.Name })
		switch {
		case found.IsView():
			problems = append(problems, deferred("the view "+found.Name))
		case at >= 0:
			problems = append(problems, s.checkCollection(&found, tables[at])...)
		}
	}

	return problems, nil
}

func (s *source) checkCollection(found *mongodb.Collection, table *db.Table) (problems []db.Problem) {
	if obstacle := found.Obstacle(); obstacle != "" {
		return []db.Problem{{What: "the collection " + found.Name + " is " + obstacle, Fix: "-- Exclude it from the sync."}}
	}

	if s.excludesID(table.Name) {
		problems = append(problems, db.Problem{What: "the field _id of " + found.Name + " is excluded", Fix: "-- Exclude only other fields."})
	}

	for _, index := range table.Indexes {
		if index.IsUnique {
			problems = append(problems, deferred("the uniqueness of index "+index.Name+" of "+found.Name))
		}

		if mongodb.Expires(index) {
			problems = append(problems, deferred("the expiry of index "+index.Name+" of "+found.Name))
		}
	}

	if found.Has("validator") {
		problem := deferred("the validator of " + found.Name)
		problem.Fix += " Its user in the target needs the role dbAdmin for that."
		problems = append(problems, problem)
	}

	return problems
}

func deferred(what string) db.Problem {
	return db.Problem{
		What: what + " reaches the target only when the sync is finished", IsWarning: true,
		Fix: "-- Run mqbctl sync finish before applications write to the target.",
	}
}
