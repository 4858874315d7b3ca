package mongodb

import (
	"context"
	"errors"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/fault"
	"github.com/mqbridge/mqb/message"
)

type target struct{ server }

// NewTarget returns the target at a URL that names a database of a replica set.
func NewTarget(options db.Options) (db.Target, error) {
	if err := checkURL(options.URL); err != nil {
		return nil, err
	}

	return &target{server{options: options}}, nil
}

// Traits implements db.Target. A transaction must end within a minute and fit into the server's cache, so
// a large commit takes several.
func (*target) Traits() db.Traits { return db.Traits{System: message.SystemMongoDB} }

// find returns the database of a name, and its collection or nil.
func (t *target) find(ctx context.Context, name db.Name) (*mongo.Database, *collection, error) {
	database, err := t.connect(name.Schema)
	if err != nil {
		return nil, nil, err
	}

	found, err := findCollection(ctx, database, name.Table)
	return database, found, err
}

type session struct {
	*target
	term    uint64
	state   *mongo.Collection
	logical *mongo.Session
	// pending has the writes that the next transaction sends.
	pending transaction
}

// Connect implements db.Target.
func (t *target) Connect(ctx context.Context, term uint64) (db.Session, error) {
	database, err := t.connect("")
	if err != nil {
		return nil, wrapError("connect", err)
	}

	logical, err := database.Client().StartSession()
	if err != nil {
		return nil, wrapError("connect", err)
	}

	s := &session{target: t, state: database.Collection(db.StateTable), logical: logical}
	if term == 0 {
		return s, nil
	}

	if err := s.register(ctx, term); err != nil {
		_ = s.Close()
		return nil, wrapError("connect", err)
	}

	return s, nil
}

// Close implements db.Session.
func (s *session) Close() error {
	cleanUp(func(ctx context.Context) (err error) {
		defer s.logical.EndSession(ctx)
		if s.term > 0 {
			_, err = s.state.DeleteOne(ctx, s.ownDocument())
		}

		return err
	})

	return nil
}

func (s *session) collection(name db.Name) *mongo.Collection {
	database := s.state.Database()
	if name.Schema != "" {
		database = database.Client().Database(name.Schema, majority)
	}

	return database.Collection(name.Table)
}

// Describe implements db.Session.
func (s *session) Describe(ctx context.Context, name db.Name) (*db.Table, error) {
	database, found, err := s.find(ctx, name)
	if err != nil || found == nil {
		return nil, wrapError("look at "+name.String(), err)
	}

	table, err := found.describe(ctx, database, name)
	return table, wrapError("look at "+name.String(), err)
}

// HasRows implements db.Session.
func (s *session) HasRows(ctx context.Context, name db.Name) (bool, error) {
	count, err := s.collection(name).CountDocuments(ctx, bson.M{}, options.Count().SetLimit(1))
	return count > 0, wrapError("read "+name.String(), err)
}

// Scan implements db.Session.
func (s *session) Scan(ctx context.Context, table, _ *db.Table, keys []db.Row, each func(db.Row) error) error {
	if keys != nil {
		return new(rowMaker).readKeys(ctx, s.collection(table.Name), keys, each)
	}

	return readAll(ctx, s.collection(table.Name), options.Find(), each)
}

// readAll reads in the order of _id, since a write moves a document to the end of the natural order.
func readAll(ctx context.Context, collection *mongo.Collection, settings *options.FindOptionsBuilder, each func(db.Row) error) error {
	cursor, err := collection.Find(ctx, bson.M{}, settings.SetSort(bson.M{"_id": 1}).SetBatchSize(batchRows))
	return new(rowMaker).readRows(ctx, collection.Name(), cursor, err, each)
}

// Holds implements db.Session. All collections have the same columns.
func (*session) Holds(*db.Table, int, *db.Column) bool { return true }

// Alter implements db.Session. The source has no columns, and a renamed collection is copied again.
func (s *session) Alter(ctx context.Context, table db.Placement, change db.Alteration) error {
	if change.Kind != db.DropIndex {
		return wrapError("alter "+table.Name.String(), fault.Permanent(errors.ErrUnsupported, ""))
	}

	err := s.runDDL(ctx, s.collection(table.Name).Database(), dropIndex(table.Name, change.Name))
	if hasCode(err, codeNoIndex, codeNoNamespace) {
		return nil
	}

	return wrapError("drop the index "+change.Name, err)
}

// Explain implements db.Session.
func (*session) Explain(table db.Placement, change db.Alteration) string {
	if change.Kind != db.DropIndex {
		return ""
	}

	return "db.runCommand(" + formatJSON(dropIndex(table.Name, change.Name)) + ")"
}

func dropIndex(table db.Name, index string) bson.D {
	return bson.D{{Key: "dropIndexes", Value: table.Table}, {Key: "index", Value: index}}
}
