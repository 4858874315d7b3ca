// Package mongotarget is the target of a sync from MongoDB into MongoDB.
package mongotarget

import (
	"context"
	"errors"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/message"
)

type target struct{ mongodb.Server }

// New returns the target at a URL that names a database of a replica set.
func New(options db.Options) (db.Target, error) {
	if err := mongodb.CheckURL(options.URL); err != nil {
		return nil, err
	}

	return &target{mongodb.Server{Options: options}}, nil
}

// Traits implements db.Target. A transaction must end within a minute and fit into the server's cache, so
// a large commit takes several.
func (*target) Traits() db.Traits { return db.Traits{System: message.SystemMongoDB} }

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
	database, err := t.Database("")
	if err != nil {
		return nil, mongodb.WrapError("connect", err)
	}

	logical, err := database.Client().StartSession()
	if err != nil {
		return nil, mongodb.WrapError("connect", err)
	}

	s := &session{target: t, state: database.Collection(db.StateTable), logical: logical}
	if term == 0 {
		return s, nil
	}

	if err := s.register(ctx, term); err != nil {
		_ = s.Close()
		return nil, mongodb.WrapError("connect", err)
	}

	return s, nil
}

// Close implements db.Session.
func (s *session) Close() error {
	mongodb.CleanUp(func(ctx context.Context) (err error) {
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
		database = database.Client().Database(name.Schema, mongodb.Majority)
	}

	return database.Collection(name.Table)
}

// Describe implements db.Session.
func (s *session) Describe(ctx context.Context, name db.Name) (*db.Table, error) {
	database, found, err := s.Find(ctx, name)
	if err != nil || found == nil {
		return nil, mongodb.WrapError("look at "+name.String(), err)
	}

	table, err := found.Describe(ctx, database, name)
	return table, mongodb.WrapError("look at "+name.String(), err)
}

// HasRows implements db.Session.
func (s *session) HasRows(ctx context.Context, name db.Name) (bool, error) {
	count, err := s.collection(name).CountDocuments(ctx, bson.M{}, options.Count().SetLimit(1))
	return count > 0, mongodb.WrapError("read "+name.String(), err)
}

// Scan implements db.Session.
func (s *session) Scan(ctx context.Context, table, _ *db.Table, keys []db.Row, each func(db.Row) error) error {
	if keys != nil {
		return new(mongodb.RowMaker).ReadKeys(ctx, s.collection(table.Name), keys, each)
	}

	return readAll(ctx, s.collection(table.Name), options.Find(), each)
}

// readAll reads in the order of _id, since a write moves a document to the end of the natural order.
func readAll(ctx context.Context, collection *mongo.Collection, settings *options.FindOptionsBuilder, each func(db.Row) error) error {
	cursor, err := collection.Find(ctx, bson.M{}, settings.SetSort(bson.M{"_id": 1}).SetBatchSize(mongodb.BatchRows))
	return new(mongodb.RowMaker).ReadRows(ctx, collection.Name(), cursor, err, each)
}

// Holds implements db.Session. All collections have the same columns.
func (*session) Holds(*db.Table, int, *db.Column) bool { return true }

// Alter implements db.Session. The source has no columns, and a renamed collection is copied again.
func (s *session) Alter(ctx context.Context, table db.Placement, change db.Alteration) error {
	if change.Kind != db.DropIndex {
		return mongodb.WrapError("alter "+table.Name.String(), fault.Permanent(errors.ErrUnsupported, ""))
	}

	err := s.runDDL(ctx, s.collection(table.Name).Database(), mongodb.DropIndex(table.Name, change.Name))
	if mongodb.HasCode(err, mongodb.CodeNoIndex, mongodb.CodeNoNamespace) {
		return nil
	}

	return mongodb.WrapError("drop the index "+change.Name, err)
}

// Explain implements db.Session.
func (*session) Explain(table db.Placement, change db.Alteration) string {
	if change.Kind != db.DropIndex {
		return ""
	}

	return "db.runCommand(" + mongodb.FormatJSON(mongodb.DropIndex(table.Name, change.Name)) + ")"
}

var _ db.Executor = (*session)(nil)

// Execute implements db.Executor.
func (s *session) Execute(ctx context.Context, statement string) error {
	command, err := mongodb.ParseJSON(statement)
	if err != nil || len(command) < 2 || command[len(command)-1].Key != "$db" {
		return fault.Permanent(errors.New("mongodb: the step is not a command that ends with $db"), "")
	}

	last := len(command) - 1
	database, _ := command[last].Value.(string)
	err = s.runDDL(ctx, s.state.Database().Client().Database(database), command[:last])
	if mongodb.HasCode(err, mongodb.CodeNoIndex, mongodb.CodeNoNamespace) { // an Undo may find nothing to remove
		return nil
	}

	if mongodb.HasCode(err, mongodb.CodeUnauthorized) {
		err = fault.Permanent(err, "give the user the role dbAdmin in the target")
	}

	return mongodb.WrapError("finish", err)
}
