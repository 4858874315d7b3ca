package mongodb

import (
	"context"
	"errors"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/message"
)

type target struct{ server }

// NewTarget returns the target at a URL that names a database of a replica set.
func NewTarget(options replica.Options) (replica.Target, error) {
	if err := checkURL(options.URL); err != nil {
		return nil, err
	}

	return &target{server{options: options}}, nil
}

// Traits implements replica.Target. A transaction must end within a minute and fit into the server's cache, so
// a large commit takes several.
func (*target) Traits() replica.Traits { return replica.Traits{System: message.SystemMongoDB} }

// find returns the database of a name, and its collection or nil.
func (t *target) find(ctx context.Context, name replica.Name) (*mongo.Database, *collection, error) {
	db, err := t.connect(name.Schema)
	if err != nil {
		return nil, nil, err
	}

	found, err := findCollection(ctx, db, name.Table)
	return db, found, err
}

type session struct {
	*target
	term    uint64
	state   *mongo.Collection
	logical *mongo.Session
	// pending has the writes that the next transaction sends.
	pending transaction
}

// Connect implements replica.Target.
func (t *target) Connect(ctx context.Context, term uint64) (replica.Session, error) {
	db, err := t.connect("")
	if err != nil {
		return nil, wrapError("connect", err)
	}

	logical, err := db.Client().StartSession()
	if err != nil {
		return nil, wrapError("connect", err)
	}

	s := &session{target: t, state: db.Collection(replica.StateTable), logical: logical}
	if term == 0 {
		return s, nil
	}

	if err := s.register(ctx, term); err != nil {
		_ = s.Close()
		return nil, wrapError("connect", err)
	}

	return s, nil
}

// Close implements replica.Session.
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

func (s *session) collection(name replica.Name) *mongo.Collection {
	db := s.state.Database()
	if name.Schema != "" {
		db = db.Client().Database(name.Schema, majority)
	}

	return db.Collection(name.Table)
}

// Describe implements replica.Session.
func (s *session) Describe(ctx context.Context, name replica.Name) (*replica.Table, error) {
	db, found, err := s.find(ctx, name)
	if err != nil || found == nil {
		return nil, wrapError("look at "+name.String(), err)
	}

	table, err := found.describe(ctx, db, name)
	return table, wrapError("look at "+name.String(), err)
}

// HasRows implements replica.Session.
func (s *session) HasRows(ctx context.Context, name replica.Name) (bool, error) {
	count, err := s.collection(name).CountDocuments(ctx, bson.M{}, options.Count().SetLimit(1))
	return count > 0, wrapError("read "+name.String(), err)
}

// Scan implements replica.Session.
func (s *session) Scan(ctx context.Context, table, _ *replica.Table, keys []replica.Row, each func(replica.Row) error) error {
	if keys != nil {
		return new(rowMaker).readKeys(ctx, s.collection(table.Name), keys, each)
	}

	return readAll(ctx, s.collection(table.Name), options.Find(), each)
}

// readAll reads in the order of _id, since a write moves a document to the end of the natural order.
func readAll(ctx context.Context, collection *mongo.Collection, settings *options.FindOptionsBuilder, each func(replica.Row) error) error {
	cursor, err := collection.Find(ctx, bson.M{}, settings.SetSort(bson.M{"_id": 1}).SetBatchSize(batchRows))
	return new(rowMaker).readRows(ctx, collection.Name(), cursor, err, each)
}

// Holds implements replica.Session. All collections have the same columns.
func (*session) Holds(*replica.Table, int, *replica.Column) bool { return true }

// Alter implements replica.Session. The source has no columns, and a renamed collection is copied again.
func (s *session) Alter(ctx context.Context, table replica.Placement, change replica.Alteration) error {
	if change.Kind != replica.DropIndex {
		return wrapError("alter "+table.Name.String(), connectors.Permanent(errors.ErrUnsupported, ""))
	}

	err := s.runDDL(ctx, s.collection(table.Name).Database(), dropIndex(table.Name, change.Name))
	if hasCode(err, codeNoIndex, codeNoNamespace) {
		return nil
	}

	return wrapError("drop the index "+change.Name, err)
}

// Explain implements replica.Session.
func (*session) Explain(table replica.Placement, change replica.Alteration) string {
	if change.Kind != replica.DropIndex {
		return ""
	}

	return "db.runCommand(" + formatJSON(dropIndex(table.Name, change.Name)) + ")"
}

func dropIndex(table replica.Name, index string) bson.D {
	return bson.D{{Key: "dropIndexes", Value: table.Table}, {Key: "index", Value: index}}
}
