// Package mongosource is the source of a sync from MongoDB into MongoDB.
//
// A collection is a table with the columns _id and document. Both are raw BSON, so every type and the order
// of fields survive. An update carries the document as it is when the change is read, which may be later than
// the change. So the target converges, but may pass through states that the source never had.
package mongosource

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

type source struct {
	mongodb.Server
	read readMark
}

// NewSource returns the source at a URL that names a database of a replica set.
func NewSource(options db.Options) (db.Source, error) {
	if err := mongodb.CheckURL(options.URL); err != nil {
		return nil, err
	}

	return &source{Server: mongodb.Server{Options: options}}, nil
}

// Identify implements db.Source. Only administrators may read the id of a replica set. Another set with
// the same name has other collections, which Rewritten finds.
func (s *source) Identify(ctx context.Context) (identity, defaultSchema string, err error) {
	database, err := s.Database("")
	if err != nil {
		return "", "", mongodb.WrapError("connect", err)
	}

	answer, err := mongodb.AskServer(ctx, database.Client())
	return "mongodb:" + answer.SetName + "/" + database.Name(), database.Name(), mongodb.WrapError("connect", err)
}

func (s *source) isSelected(name db.Name) bool {
	return !strings.HasPrefix(name.Table, "system.") && s.Options.Selection.HasTable(name)
}

// listSelected returns the selected collections and views.
func (s *source) listSelected(ctx context.Context) (*mongo.Database, []mongodb.Collection, error) {
	database, err := s.Database("")
	if err != nil {
		return nil, nil, err
	}

	all, err := mongodb.ListCollections(ctx, database, bson.M{})
	return database, slices.DeleteFunc(all, func(c mongodb.Collection) bool { return !s.isSelected(db.Name{Schema: database.Name(), Table: c.Name}) }), err
}

// Tables implements db.Source.
func (s *source) Tables(ctx context.Context) ([]*db.Table, error) {
	return s.describe(ctx, func(string) bool { return true })
}

func (s *source) describe(ctx context.Context, isWanted func(name string) bool) (tables []*db.Table, err error) {
	database, collections, err := s.listSelected(ctx)
	if err != nil {
		return nil, mongodb.WrapError("list the collections", err)
	}

	for _, found := range collections {
		if found.IsView() || !isWanted(found.Name) {
			continue
		}

		table, err := found.Describe(ctx, database, db.Name{Schema: database.Name(), Table: found.Name})
		if err != nil {
			return nil, mongodb.WrapError("list the indexes of "+found.Name, err)
		}

		// Exclusions follow a renamed collection by the first word.
		table.Storage = fmt.Sprintf("%x %s", found.Info.UUID.Data, s.describeExcluded(table.Name))
		tables = append(tables, table)
	}

	return tables, nil
}

// Rewritten implements db.Source.
func (*source) Rewritten(before, after *db.Table) string {
	oldID, oldFields, _ := strings.Cut(before.Storage, " ")
	newID, newFields, _ := strings.Cut(after.Storage, " ")
	switch {
	case oldID != newID:
		return "another collection has got its name"
	case oldFields != newFields:
		return "other fields are excluded now"
	}

	return ""
}

// Capture implements db.Source. The oplog has all changes.
func (*source) Capture(context.Context, string, []*db.Table) error { return nil }

// Start implements db.Source. The size of the oplog decides how long the server keeps a change.
func (s *source) Start(ctx context.Context, _ string) (db.Position, error) { return s.Now(ctx) }

// Release implements db.Source.
func (*source) Release(context.Context, string) error { return nil }

// Now implements db.Source.
func (s *source) Now(ctx context.Context) (db.Position, error) {
	now, err := s.now(ctx)
	return db.Position(now.append(nil)), err
}

func (s *source) now(ctx context.Context) (clusterTime, error) {
	database, err := s.Database("")
	if err != nil {
		return 0, mongodb.WrapError("connect", err)
	}

	answer, err := mongodb.AskServer(ctx, database.Client())
	if err == nil && answer.Time.IsZero() {
		err = fault.Permanent(errors.New("the server has no changes to read"), "make it a replica set")
	}

	return timeOf(answer.Time), mongodb.WrapError("ask for the cluster time", err)
}

// HasReached implements db.Source.
func (*source) HasReached(position, goal db.Position) bool { return position >= goal }

// Lookup implements db.Source.
func (s *source) Lookup(ctx context.Context, table *db.Table, keys []db.Row, each func(db.Row) error) error {
	database, err := s.Database("")
	if err != nil {
		return mongodb.WrapError("connect", err)
	}

	return s.newRowMaker(table.Name).ReadKeys(ctx, database.Collection(table.Name.Table), keys, each)
}
