package mongotarget

import (
	"context"
	"errors"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"
	"go.mongodb.org/mongo-driver/v2/x/bsonx/bsoncore"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// transaction has copies of writes, so that it can be repeated after a conflict.
type transaction struct {
	batches     []*batch
	rows, bytes int
}

// batch deletes some ids in a collection, and then inserts some documents.
//
// That is also how a document is replaced. An update would refuse fields that begin with $, and an _id that is
// equal in another spelling, such as 1.0 for 1.
type batch struct {
	name           db.Name
	ids, documents mongodb.Array
	// isNew means that the ids are most likely missing, so the first try deletes nothing.
	isNew bool
	// hasEmptyTimestamp means that the server would put the present time into a field.
	hasEmptyTimestamp bool
}

// batchWriter adds rows of one collection to the pending transaction. No key may occur twice.
type batchWriter struct {
	session *session
	name    db.Name
	isNew   bool
	open    *batch
}

// write replaces the document with the key of a row, or deletes it if document is nil.
func (w *batchWriter) write(ctx context.Context, row db.Row, document []byte) error {
	pending, size := &w.session.pending, len(row[mongodb.IDColumn])+len(document)
	if pending.rows >= mongodb.BatchRows || pending.bytes+size > mongodb.BatchBytes {
		if err := w.session.flush(ctx); err != nil {
			return mongodb.WrapError("write", err)
		}
	}

	if len(pending.batches) == 0 || pending.batches[len(pending.batches)-1] != w.open {
		w.open = &batch{name: w.name, isNew: w.isNew}
		pending.batches = append(pending.batches, w.open)
	}

	pending.rows, pending.bytes = pending.rows+1, pending.bytes+size
	if w.open.ids.AddID(row); document != nil {
		w.open.documents.Add(byte(bson.TypeEmbeddedDocument), document)
		w.open.hasEmptyTimestamp = w.open.hasEmptyTimestamp || hasEmptyTimestamp(document)
	}

	return nil
}

func hasEmptyTimestamp(document []byte) bool {
	for field := range mongodb.FieldsOf(document) {
		if bsoncore.Type(field[0]) != bsoncore.TypeTimestamp {
			continue
		}

		if seconds, counter := field.Value().Timestamp(); seconds == 0 && counter == 0 {
			return true
		}
	}

	return false
}

// Apply implements db.Session. The writes are sent when they fill a transaction, or with the commit.
func (s *session) Apply(ctx context.Context, sets []*db.Set) error {
	for _, set := range sets {
		if set.Truncate || len(set.Moves)+len(set.Patches) > 0 { // a change stream has none of them
			return mongodb.WrapError("write to "+set.Name.String(), fault.Permanent(errors.ErrUnsupported, ""))
		}

		writer := batchWriter{session: s, name: set.Name}
		for _, row := range set.Deletes {
			if err := writer.write(ctx, row, nil); err != nil {
				return err
			}
		}

		for _, rows := range [][]db.Row{set.Updates, set.Inserts} {
			for _, row := range rows {
				if err := writer.write(ctx, row, row[mongodb.DocumentColumn]); err != nil {
					return err
				}
			}
		}
	}

	return nil
}

// Rollback implements db.Session. Transactions that were full have been committed.
func (s *session) Rollback(context.Context) error {
	s.pending = transaction{}
	return nil
}

func (s *session) flush(ctx context.Context) error {
	if s.pending.rows == 0 {
		return nil
	}

	return s.transact(ctx, func(context.Context) error { return nil })
}

// conflictTries bounds how often a transaction is repeated after a conflict with another writer.
const conflictTries = 10

// transact commits the pending writes, and the writes of a function. The driver's own loop would keep waiting for a
// commit after ctx has ended.
func (s *session) transact(ctx context.Context, last func(context.Context) error) error {
	batches := s.pending.batches
	s.pending = transaction{}

	for try := 0; ; try++ {
		err := s.transactOnce(ctx, batches, last)
		labeled, hasLabels := errors.AsType[mongo.LabeledError](err)
		switch {
		case mongodb.HasCode(err, mongodb.CodeDuplicateKey) && expectExisting(batches):
		case hasLabels && labeled.HasErrorLabel("TransientTransactionError") && try < conflictTries:
			if err := wait.Sleep(ctx, time.Millisecond<<try); err != nil {
				return err
			}
		default:
			return err
		}
	}
}

// expectExisting reports whether that is news to a batch.
func expectExisting(batches []*batch) (hasChanged bool) {
	for _, b := range batches {
		hasChanged, b.isNew = hasChanged || b.isNew, false
	}

	return hasChanged
}

func (s *session) transactOnce(ctx context.Context, batches []*batch, last func(context.Context) error) (err error) {
	if err := s.logical.StartTransaction(options.Transaction().SetReadConcern(readconcern.Local())); err != nil {
		return err
	}

	defer func() {
		if err != nil {
			mongodb.CleanUp(s.logical.AbortTransaction)
		}
	}()

	ctx = mongo.NewSessionContext(ctx, s.logical)
	if err := s.fence(ctx); err != nil {
		return err
	}

	for _, b := range batches {
		if err := s.send(ctx, b); err != nil {
			return err
		}
	}

	if err := last(ctx); err != nil {
		return err
	}

	return s.logical.CommitTransaction(ctx)
}

func (s *session) send(ctx context.Context, b *batch) error {
	collection := s.collection(b.name)
	if !b.isNew {
		if _, err := collection.DeleteMany(ctx, b.ids.Filter()); err != nil {
			return err
		}
	}

	if b.documents.Count == 0 {
		return nil
	}

	insert := bson.D{{Key: "insert", Value: b.name.Table}, {Key: "documents", Value: b.documents.Value()}}
	if b.hasEmptyTimestamp { // older servers refuse the option
		insert = append(insert, bson.E{Key: "bypassEmptyTsReplacement", Value: true})
	}

	return collection.Database().RunCommand(ctx, insert).Err()
}

// runDDL runs a command that no transaction can have, so the fence is checked just before it.
func (s *session) runDDL(ctx context.Context, db *mongo.Database, command bson.D) error {
	if err := s.flush(ctx); err != nil {
		return err
	}

	if err := s.fence(ctx); err != nil {
		return err
	}

	return db.RunCommand(ctx, append(command, bson.E{Key: "writeConcern", Value: bson.M{"w": "majority"}})).Err()
}
