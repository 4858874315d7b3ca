package mongotarget

import (
	"context"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mongodb"
)

// Index implements db.Session.
func (s *session) Index(ctx context.Context, staged db.Staged) error {
	return mongodb.WrapError("create the indexes of "+staged.Name.String(), s.index(ctx, staged))
}

func (s *session) index(ctx context.Context, staged db.Staged) error {
	database, existing, err := s.Find(ctx, staged.Name)
	if err != nil || existing != nil || len(staged.From.Indexes) == 0 {
		return err
	}

	indexes, err := copiedIndexes(staged.From.Indexes)
	if err != nil {
		return err
	}

	create := func(indexes ...bson.D) error {
		return s.runDDL(ctx, database, bson.D{{Key: "createIndexes", Value: staged.Staging.Table}, {Key: "indexes", Value: indexes}})
	}

	// One command reads the documents only once.
	if err := create(indexes...); !mongodb.HasCode(err, mongodb.CodeEquivalentIndex) {
		return err
	}

	// Without its uniqueness, an index may do the same as another. The first one serves for both until the sync is finished.
	for _, index := range indexes {
		if err := create(index); err != nil && !mongodb.HasCode(err, mongodb.CodeEquivalentIndex) {
			return err
		}
	}

	return nil
}

// copiedIndexes leaves out the mongodb.DeferredOptions. Hidden indexes come last, since no query can use them.
func copiedIndexes(indexes []db.Index) ([]bson.D, error) {
	var visible, hidden []bson.D
	for _, index := range indexes {
		definition, err := mongodb.ParseJSON(index.Native)
		if err != nil {
			return nil, err
		}

		definition = slices.DeleteFunc(definition, func(option bson.E) bool { return slices.Contains(mongodb.DeferredOptions, option.Key) })
		definition = append(definition, bson.E{Key: "name", Value: index.Name})
		if slices.Contains(definition, bson.E{Key: "hidden", Value: true}) {
			hidden = append(hidden, definition)
		} else {
			visible = append(visible, definition)
		}
	}

	return append(visible, hidden...), nil
}
