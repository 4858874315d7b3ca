package mongotarget

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/message"
)

// Check implements db.Target.
func (t *target) Check(ctx context.Context, tables []db.Placement) ([]db.Problem, error) {
	database, err := t.Database("")
	if err != nil {
		return nil, mongodb.WrapError("connect", err)
	}

	problems, err := mongodb.CheckServer(ctx, database, "target")
	if err != nil {
		return nil, mongodb.WrapError("check the server", err)
	}

	databases := []string{database.Name()}
	for _, placement := range tables {
		if name := placement.Name.Schema; name != "" && !slices.Contains(databases, name) {
			databases = append(databases, name)
		}
	}

	for _, name := range databases {
		missing, err := mongodb.CheckRole(ctx, database.Client().Database(name), "readWrite", "find", "insert", "update", "remove", "listCollections", "listIndexes",
			"createCollection", "dropCollection", "renameCollectionSameDB", "createIndex", "dropIndex")
		if err != nil {
			return nil, mongodb.WrapError("check the rights", err)
		}

		problems = append(problems, missing...)
	}

	// After the first run, another collation may be a change that the engine is going to follow.
	terms, err := database.Collection(db.StateTable).CountDocuments(ctx, bson.M{"_id": t.termID()})
	if err != nil && !mongodb.IsRefused(err) && !mongodb.HasCode(err, mongodb.CodeNotReplicated) {
		return nil, mongodb.WrapError("read the state", err)
	}

	for _, placement := range tables {
		found, err := t.checkExisting(ctx, placement, terms == 0)
		if mongodb.IsRefused(err) {
			found = []db.Problem{{What: placement.Name.String() + " of the target was not checked, because the user may not look at it", Fix: "-- Grant the role readWrite on its database.", IsWarning: true}}
		} else if err != nil {
			return nil, mongodb.WrapError("check "+placement.Name.String(), err)
		}

		problems = append(problems, found...)
	}

	return problems, nil
}

// checkExisting returns what keeps a collection of the target from getting each document.
func (t *target) checkExisting(ctx context.Context, placement db.Placement, keepsCollation bool) (problems []db.Problem, err error) {
	name := placement.Name
	if placement.From.System != message.SystemMongoDB {
		return []db.Problem{{What: name.String() + " is not a collection of MongoDB", Fix: "-- Use a route with a mongodb output."}}, nil
	}

	database, found, err := t.Find(ctx, name)
	if err != nil || found == nil {
		return nil, err
	}

	if obstacle := found.Obstacle(); obstacle != "" {
		return []db.Problem{{What: name.String() + " of the target is " + obstacle, Fix: "-- Drop it in the target, or exclude it from the sync.", SpoilsRows: true}}, nil
	}

	existing, err := found.Describe(ctx, database, name)
	if err != nil {
		return nil, err
	}

	if !hasSameCollation(&placement.From.Columns[mongodb.IDColumn], &existing.Columns[mongodb.IDColumn]) {
		problem := db.Problem{What: name.String() + " of the target has another collation, which would tell ids apart differently", Fix: moveAside(database.Collection(name.Table)) + ";"}
		if !keepsCollation {
			restore := remedy.SyncTableDamaged(t.Options.Advice, remedy.Tables{Names: []string{placement.From.Name.String()}})
			problem.IsWarning, problem.Fix = true, "-- Unless it has just changed in the source, rename the target's collection; "+restore+"."
		}

		problems = append(problems, problem)
	}

	if found.Has("expireAfterSeconds") {
		problems = append(problems, db.Problem{
			What: name.String() + " of the target deletes its old documents", IsWarning: true,
			Fix: fmt.Sprintf(`db.getSiblingDB(%q).runCommand({collMod: %q, expireAfterSeconds: "off"});`, database.Name(), name.Table),
		})
	}

	for _, index := range existing.Indexes {
		drop := inShell(database.Collection(name.Table)) + ".dropIndex(" + strconv.Quote(index.Name) + ");"
		if index.IsUnique {
			problems = append(problems, db.Problem{What: fmt.Sprintf("the unique index %s of %s would refuse documents that arrive in another order", index.Name, name), Fix: drop, MayBeUndone: true})
		} else if mongodb.Expires(index) {
			problems = append(problems, db.Problem{What: fmt.Sprintf("the index %s of %s deletes documents in the target", index.Name, name), Fix: drop, IsWarning: true})
		}
	}

	return problems, nil
}

func hasSameCollation(a, b *db.Column) bool {
	return fieldOf(a.Details, "collation") == fieldOf(b.Details, "collation")
}

// fieldOf returns one field of a result of FormatJSON, in a form that can be compared.
func fieldOf(text, name string) string {
	document, _ := mongodb.ParseJSON(text)
	return mongodb.FormatJSON(slices.DeleteFunc(document, func(field bson.E) bool { return field.Key != name }))
}

// refuseExisting returns the first problem of checkExisting as an error.
func (s *session) refuseExisting(ctx context.Context, placement db.Placement, keepsCollation bool) error {
	problems, err := s.checkExisting(ctx, placement, keepsCollation)
	if err != nil {
		return err
	}

	for _, problem := range problems {
		if !problem.IsWarning {
			return fault.Permanent(errors.New(problem.What), strings.TrimPrefix(problem.Fix, "-- "))
		}
	}

	return nil
}

// inShell returns the expression of mongosh for a collection.
func inShell(collection *mongo.Collection) string {
	return fmt.Sprintf("db.getSiblingDB(%q).getCollection(%q)", collection.Database().Name(), collection.Name())
}

// moveAside returns a statement after which the sync creates a collection itself.
func moveAside(collection *mongo.Collection) string {
	return inShell(collection) + ".renameCollection(" + strconv.Quote(collection.Name()+"_old") + ")"
}
