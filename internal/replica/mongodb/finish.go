package mongodb

import (
	"context"
	"errors"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/fault"
)

var (
	_ db.Finisher = (*source)(nil)
	_ db.Executor = (*session)(nil)
)

// FinishingSteps implements db.Finisher. A step is a command in extended JSON, with its database in $db.
func (s *source) FinishingSteps(ctx context.Context, target db.Session, tables []db.Placement) ([]string, error) {
	to, ok := target.(*session)
	if !ok {
		return nil, fault.Permanent(errors.New("mongodb: the target is another system"), "")
	}

	_, collections, err := s.listSelected(ctx)
	if err != nil || len(tables) == 0 {
		return nil, wrapError("list the collections", err)
	}

	var steps []string
	for _, found := range collections {
		placement := db.Placement{Name: db.Name{Schema: tables[0].Name.Schema, Table: found.Name}}
		if at := slices.IndexFunc(tables, func(table db.Placement) bool { return table.From.Name.Table == found.Name }); at >= 0 {
			placement = tables[at]
		} else if !found.isView() {
			continue
		}

		commands, err := to.finishingCommands(ctx, &found, placement)
		if err != nil {
			return nil, wrapError("look at "+placement.Name.String(), err)
		}

		for _, command := range commands {
			steps = append(steps, formatJSON(append(command, bson.E{Key: "$db", Value: to.collection(placement.Name).Database().Name()})))
		}
	}

	return steps, nil
}

// finishingCommands returns what the target lacks of a collection or a view. For a view, placement has only the name.
func (s *session) finishingCommands(ctx context.Context, from *collection, placement db.Placement) (commands []bson.D, err error) {
	name := placement.Name
	database, existing, err := s.find(ctx, name)
	switch {
	case err != nil, from.isView() && existing != nil:
		return nil, err
	case from.isView():
		return []bson.D{append(bson.D{{Key: "create", Value: name.Table}}, from.pick("viewOn", "pipeline", "collation")...)}, nil
	case existing == nil:
		return nil, errors.New("the target doesn't have it")
	}

	present, err := existing.listIndexes(ctx, database)
	if err != nil {
		return nil, err
	}

	for _, index := range placement.From.Indexes {
		at := slices.IndexFunc(present, func(other db.Index) bool { return other.Name == index.Name })
		if slices.ContainsFunc(present, func(other db.Index) bool { return other.Native == index.Native }) {
			continue
		} else if at >= 0 {
			commands = append(commands, dropIndex(name, index.Name))
		}

		definition, err := parseJSON(index.Native)
		if err != nil {
			return nil, err
		}

		definition = append(definition, bson.E{Key: "name", Value: index.Name})
		commands = append(commands, bson.D{{Key: "createIndexes", Value: name.Table}, {Key: "indexes", Value: bson.A{definition}}})
	}

	changed := slices.DeleteFunc(from.pick("validator", "validationLevel", "validationAction", "expireAfterSeconds", "changeStreamPreAndPostImages"),
		func(option bson.E) bool {
			return from.Options.Lookup(option.Key).Equal(existing.Options.Lookup(option.Key))
		})
	if len(changed) > 0 {
		commands = append(commands, append(bson.D{{Key: "collMod", Value: name.Table}}, changed...))
	}

	return commands, nil
}

// Execute implements db.Executor.
func (s *session) Execute(ctx context.Context, statement string) error {
	command, err := parseJSON(statement)
	if err != nil || len(command) < 2 || command[len(command)-1].Key != "$db" {
		return fault.Permanent(errors.New("mongodb: the step is not a command that ends with $db"), "")
	}

	last := len(command) - 1
	database, _ := command[last].Value.(string)
	err = s.runDDL(ctx, s.state.Database().Client().Database(database), command[:last])
	if hasCode(err, codeUnauthorized) {
		err = fault.Permanent(err, "give the user the role dbAdmin in the target")
	}

	return wrapError("finish", err)
}
