package mongodb

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/message"
)

// Check implements db.Source.
func (s *source) Check(ctx context.Context, _ string, tables []*db.Table) ([]db.Problem, error) {
	database, collections, err := s.listSelected(ctx)
	if err != nil {
		return nil, wrapError("list the collections", err)
	}

	problems, err := checkServer(ctx, database, "source")
	if err != nil {
		return nil, wrapError("check the server", err)
	}

	missing, err := checkRole(ctx, database, "read", "find", "changeStream", "listCollections", "listIndexes")
	if err != nil {
		return nil, wrapError("check the rights", err)
	}

	problems = append(problems, missing...)
	for _, found := range collections {
		at := slices.IndexFunc(tables, func(table *db.Table) bool { return table.Name.Table == found.Name })
		switch {
		case found.isView():
			problems = append(problems, deferred("the view "+found.Name))
		case at >= 0:
			problems = append(problems, s.checkCollection(&found, tables[at])...)
		}
	}

	return problems, nil
}

func (s *source) checkCollection(found *collection, table *db.Table) (problems []db.Problem) {
	if obstacle := found.obstacle(); obstacle != "" {
		return []db.Problem{{What: "the collection " + found.Name + " is " + obstacle, Fix: "-- Exclude it from the sync."}}
	}

	if !s.options.Selection.HasColumn(table.Name, "_id") {
		problems = append(problems, db.Problem{What: "the field _id of " + found.Name + " is excluded", Fix: "-- Exclude only other fields."})
	}

	for _, index := range table.Indexes {
		if index.IsUnique {
			problems = append(problems, deferred("the uniqueness of index "+index.Name+" of "+found.Name))
		}

		if expires(index) {
			problems = append(problems, deferred("the expiry of index "+index.Name+" of "+found.Name))
		}
	}

	if found.has("validator") {
		problems = append(problems, deferred("the validator of "+found.Name))
	}

	return problems
}

func deferred(what string) db.Problem {
	return db.Problem{
		What: what + " reaches the target only when the sync is finished", IsWarning: true,
		Fix: "-- Run mqbctl sync finish before applications write to the target.",
	}
}

func expires(index db.Index) bool {
	definition, _ := parseJSON(index.Native)
	return hasField(definition, "expireAfterSeconds")
}

// wireVersion6 is MongoDB 6.0, the first that can tie a drop or a rename to the id of a collection.
const wireVersion6 = 17

func checkServer(ctx context.Context, database *mongo.Database, side string) (problems []db.Problem, err error) {
	answer, err := askServer(ctx, database)
	switch {
	case err != nil:
		return nil, err
	case answer.Kind == "isdbgrid":
		problems = append(problems, db.Problem{What: "the " + side + " is a sharded cluster", Fix: "-- Use a replica set."})
	case answer.SetName == "":
		problems = append(problems, db.Problem{
			What: "the " + side + " is not in a replica set", Fix: "-- Start mongod with --replSet rs0, and run rs.initiate(). One member is enough.",
		})
	}

	if answer.WireVersion < wireVersion6 {
		problems = append(problems, db.Problem{What: "the " + side + " is older than MongoDB 6.0", Fix: "-- Upgrade the server."})
	}

	return problems, nil
}

// login is the answer to connectionStatus. It has no users if the server asks for none.
type login struct {
	Users      []struct{ User, DB string } `bson:"authenticatedUsers"`
	Privileges []struct {
		Resource struct {
			// "" stands for all.
			DB, Collection *string
			AnyResource    bool `bson:"anyResource"`
		}
		Actions []string
	} `bson:"authenticatedUserPrivileges"`
}

// may reports whether an action is allowed on all collections of a database.
func (l *login) may(action, database string) bool {
	for _, privilege := range l.Privileges {
		on := privilege.Resource
		covers := on.AnyResource || on.DB != nil && on.Collection != nil && *on.Collection == "" && (*on.DB == "" || *on.DB == database)
		if covers && (slices.Contains(privilege.Actions, action) || slices.Contains(privilege.Actions, "anyAction")) {
			return true
		}
	}

	return len(l.Users) == 0
}

// checkRole finds the actions that the user lacks. The role has them all.
func checkRole(ctx context.Context, database *mongo.Database, role string, actions ...string) ([]db.Problem, error) {
	var status struct {
		Login login `bson:"authInfo"`
	}
	if err := database.RunCommand(ctx, bson.D{{Key: "connectionStatus", Value: 1}, {Key: "showPrivileges", Value: true}}).Decode(&status); err != nil {
		return nil, err
	}

	missing := slices.DeleteFunc(actions, func(action string) bool { return status.Login.may(action, database.Name()) })
	if len(missing) == 0 {
		return nil, nil
	}

	user := status.Login.Users[0]
	return []db.Problem{{
		What: fmt.Sprintf("the user %s lacks %s on the database %s", user.User, strings.Join(missing, ", "), database.Name()),
		Fix:  fmt.Sprintf("db.getSiblingDB(%q).grantRolesToUser(%q, [{role: %q, db: %q}]);", user.DB, user.User, role, database.Name()),
	}}, nil
}

// Check implements db.Target.
func (t *target) Check(ctx context.Context, tables []db.Placement) ([]db.Problem, error) {
	database, err := t.connect("")
	if err != nil {
		return nil, wrapError("connect", err)
	}

	problems, err := checkServer(ctx, database, "target")
	if err != nil {
		return nil, wrapError("check the server", err)
	}

	databases := []string{database.Name()}
	for _, placement := range tables {
		if name := placement.Name.Schema; name != "" && !slices.Contains(databases, name) {
			databases = append(databases, name)
		}
	}

	for _, name := range databases {
		missing, err := checkRole(ctx, database.Client().Database(name), "readWrite", "find", "insert", "update", "remove", "listCollections", "listIndexes",
			"createCollection", "dropCollection", "renameCollectionSameDB", "createIndex", "dropIndex")
		if err != nil {
			return nil, wrapError("check the rights", err)
		}

		problems = append(problems, missing...)
	}

	for _, placement := range tables {
		found, err := t.checkExisting(ctx, placement)
		if err != nil && !hasCode(err, codeUnauthorized) {
			return nil, wrapError("check "+placement.Name.String(), err)
		}

		problems = append(problems, found...)
	}

	return problems, nil
}

// checkExisting returns what keeps a collection of the target from getting each document.
func (t *target) checkExisting(ctx context.Context, placement db.Placement) (problems []db.Problem, err error) {
	name := placement.Name
	if placement.From.System != message.SystemMongoDB {
		return []db.Problem{{What: name.String() + " is not a collection of MongoDB", Fix: "-- Use a route with a mongodb output."}}, nil
	}

	database, found, err := t.find(ctx, name)
	if err != nil || found == nil {
		return nil, err
	}

	shell := fmt.Sprintf("db.getSiblingDB(%q).getCollection(%q)", database.Name(), name.Table)
	moveAside := shell + ".renameCollection(" + strconv.Quote(name.Table+"_old") + ");"
	if obstacle := found.obstacle(); obstacle != "" {
		return []db.Problem{{What: name.String() + " of the target is " + obstacle, Fix: "-- Drop it in the target, or exclude it from the sync."}}, nil
	}

	existing, err := found.describe(ctx, database, name)
	if err != nil {
		return nil, err
	}

	if !hasSameCollation(&placement.From.Columns[idColumn], &existing.Columns[idColumn]) {
		problems = append(problems, db.Problem{What: name.String() + " of the target has another collation, which would tell ids apart differently", Fix: moveAside})
	}

	for _, index := range existing.Indexes {
		drop := shell + ".dropIndex(" + strconv.Quote(index.Name) + ");"
		if index.IsUnique {
			problems = append(problems, db.Problem{What: fmt.Sprintf("the unique index %s of %s would refuse documents that arrive in another order", index.Name, name), Fix: drop})
		} else if expires(index) {
			problems = append(problems, db.Problem{What: fmt.Sprintf("the index %s of %s deletes documents in the target", index.Name, name), Fix: drop, IsWarning: true})
		}
	}

	return problems, nil
}

func hasSameCollation(a, b *db.Column) bool {
	return fieldOf(a.Details, "collation") == fieldOf(b.Details, "collation")
}
