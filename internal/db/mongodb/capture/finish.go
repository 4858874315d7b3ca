package capture

import (
	"context"
	"errors"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/fault"
)

var _ db.Finisher = (*source)(nil)

// finder is a session of a target in MongoDB.
type finder interface {
	Find(ctx context.Context, name db.Name) (*mongo.Database, *mongodb.Collection, error)
}

// finishingStatements implements db.Finisher. A step is a command in extended JSON, with its database in $db.
func (s *source) finishingStatements(ctx context.Context, target db.Session, tables []db.Placement) ([]string, error) {
	to, ok := target.(finder)
	if !ok {
		return nil, fault.Permanent(errors.New("mongodb: the target is another system"), "")
	}

	_, collections, err := s.listSelected(ctx)
	if err != nil || len(tables) == 0 {
		return nil, mongodb.WrapError("list the collections", err)
	}

	var steps []string
	for _, found := range collections {
		placement := db.Placement{Name: db.Name{Schema: tables[0].Name.Schema, Table: found.Name}}
		if at := slices.IndexFunc(tables, func(table db.Placement) bool { return table.From.Name.Table == found.Name }); at >= 0 {
			placement = tables[at]
		} else if !found.IsView() {
			continue
		}

		database, existing, err := to.Find(ctx, placement.Name)
		if err != nil {
			return nil, mongodb.WrapError("look at "+placement.Name.String(), err)
		}

		commands, err := finishingCommands(ctx, database, &found, existing, placement)
		if err != nil {
			return nil, mongodb.WrapError("look at "+placement.Name.String(), err)
		}

		for _, command := range commands {
			steps = append(steps, mongodb.FormatJSON(append(command, bson.E{Key: "$db", Value: database.Name()})))
		}
	}

	return steps, nil
}

// finishingCommands returns what the target lacks of a collection or a view. For a view, placement has only the name.
func finishingCommands(ctx context.Context, database *mongo.Database, from, existing *mongodb.Collection, placement db.Placement) (commands []bson.D, err error) {
	name := placement.Name
	switch {
	case from.IsView() && existing != nil:
		return nil, nil
	case from.IsView():
		return []bson.D{append(bson.D{{Key: "create", Value: name.Table}}, from.Pick("viewOn", "pipeline", "collation")...)}, nil
	case existing == nil:
		return nil, errors.New("the target doesn't have it")
	}

	present, err := existing.ListIndexes(ctx, database)
	if err != nil {
		return nil, err
	}

	for _, index := range placement.From.Indexes {
		at := slices.IndexFunc(present, func(other db.Index) bool { return other.Name == index.Name })
		if slices.ContainsFunc(present, func(other db.Index) bool { return other.Native == index.Native }) {
			continue
		} else if at >= 0 {
			commands = append(commands, mongodb.DropIndex(name, index.Name))
		}

		definition, err := mongodb.ParseJSON(index.Native)
		if err != nil {
			return nil, err
		}

		definition = append(definition, bson.E{Key: "name", Value: index.Name})
		commands = append(commands, bson.D{{Key: "createIndexes", Value: name.Table}, {Key: "indexes", Value: bson.A{definition}}})
	}

	changed := slices.DeleteFunc(from.Pick("validator", "validationLevel", "validationAction", "expireAfterSeconds", "changeStreamPreAndPostImages"),
		func(option bson.E) bool {
			return from.Options.Lookup(option.Key).Equal(existing.Options.Lookup(option.Key))
		})
	if len(changed) > 0 {
		commands = append(commands, append(bson.D{{Key: "collMod", Value: name.Table}}, changed...))
	}

	return commands, nil
}

// FinishingSteps implements db.Finisher.
func (s *source) FinishingSteps(ctx context.Context, target db.Session, handover db.Handover) ([]db.Step, error) {
	statements, err := s.finishingStatements(ctx, target, handover.Tables)
	return db.StepsOf(statements...), err
}

// CompareSchemas implements db.Finisher.
func (*source) CompareSchemas(context.Context, db.Session, db.Handover) ([]db.Mismatch, error) {
	return []db.Mismatch{{Object: "the schema", What: "was not compared"}}, nil
}
