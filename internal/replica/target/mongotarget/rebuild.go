package mongotarget

import (
	"context"
	"errors"
	"fmt"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

var _ db.Rebuilder = (*session)(nil)

// Rebuild implements db.Rebuilder. The type of a collection is its collation, which only a new one can change.
func (s *session) Rebuild(ctx context.Context, staged db.Staged) error {
	return mongodb.WrapError("rebuild "+staged.Name.String(), s.rebuild(ctx, staged))
}

func (s *session) rebuild(ctx context.Context, staged db.Staged) error {
	database, existing, err := s.Find(ctx, staged.Name)
	if err != nil {
		return err
	}

	staging, err := mongodb.FindCollection(ctx, database, staged.Staging.Table)
	if err != nil {
		return err
	} else if existing == nil || staging == nil {
		return errors.New("it or its copy was dropped")
	}

	if options := existing.Pick("validator", "expireAfterSeconds", "changeStreamPreAndPostImages"); len(options) > 0 {
		return fault.Permanent(fmt.Errorf("it would lose its option %s", options[0].Key), "remove the option in the target")
	}

	indexes, err := existing.ListIndexes(ctx, database)
	if err != nil {
		return err
	}

	for _, index := range indexes {
		definition, err := mongodb.ParseJSON(index.Native)
		if err != nil {
			return err
		}

		if definition = append(definition, bson.E{Key: "name", Value: index.Name}); !mongodb.HasField(definition, "collation") {
			definition = append(definition, bson.E{Key: "collation", Value: bson.M{"locale": "simple"}})
		}

		if err := s.runDDL(ctx, database, bson.D{{Key: "createIndexes", Value: staging.Name}, {Key: "indexes", Value: bson.A{definition}}}); err != nil {
			return fmt.Errorf("keep the index %s: %w", index.Name, err)
		}
	}

	return s.rename(ctx, database, staging, existing.Name, true)
}

// ExplainRebuild implements db.Rebuilder.
func (s *session) ExplainRebuild(_ context.Context, table db.Placement, _ []int, _ bool) ([]string, error) {
	return []string{moveAside(s.collection(table.Name))}, nil
}
