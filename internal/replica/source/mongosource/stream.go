package mongosource

import (
	"context"
	"errors"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/x/bsonx/bsoncore"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/message"
)

// changeWait is how long the server waits for a change before it says that there is none.
const changeWait = 200 * time.Millisecond

// stream is the change stream of a database.
//
// No change says that it is the last one of its time. So the commit after a reply of the server has the
// position just before its last change, and only a later change or an empty reply moves past it. A restart
// may repeat that change, which is harmless with whole documents.
type stream struct {
	source  *source
	slot    string // names the stream among the operations of the server
	db      *mongo.Database
	changes *mongo.ChangeStream
	// openedAt is where changes begins. A token with this time doesn't say that the server has read anything.
	openedAt clusterTime
	// from is the position that Follow got, and reached is the position of the last commit.
	from, reached clusterTime
	// at is the time of the current change, as a view.
	at []byte
	// cursor is the ID that changes had when the history was last checked. The driver resumes by itself.
	cursor int64

	collections map[string]*streamed // nil for those that aren't selected
	// queue has the events of the current change. They are views into it.
	queue     []db.Event
	delivered int
	position  []byte
	evidence  []byte
}

type streamed struct {
	table *db.Table
	rows  *mongodb.RowMaker
}

// Follow implements db.Source. Streams don't disturb each other, so an earlier one may stay.
func (s *source) Follow(ctx context.Context, slot string, from db.Position) (db.Stream, error) {
	start, err := parseTime(string(from))
	if err != nil {
		return nil, err
	}

	db, err := s.Database("")
	if err != nil {
		return nil, mongodb.WrapError("connect", err)
	}

	opened := &stream{source: s, slot: slot, db: db, from: start, reached: start, collections: map[string]*streamed{}}
	if err := opened.open(ctx, start); err != nil {
		return nil, mongodb.WrapError("read the changes", err)
	}

	return opened, nil
}

func (s *stream) open(ctx context.Context, at clusterTime) error {
	names, err := s.db.ListCollectionNames(ctx, bson.M{})
	if err != nil {
		return err
	}

	excluded := bson.A{}
	for _, name := range names {
		if !s.source.isSelected(db.Name{Schema: s.db.Name(), Table: name}) {
			excluded = append(excluded, name)
		}
	}

	stages := []bson.M{
		{"$match": bson.M{"$or": bson.A{bson.M{"ns.coll": bson.M{"$nin": excluded}}, bson.M{"operationType": "rename"}}}},
		// With the changed fields beside the document, a change may be too large for the server to send.
		{"$unset": "updateDescription"},
	}
	settings := options.ChangeStream().SetFullDocument(options.UpdateLookup).SetStartAtOperationTime(at.timestamp()).
		SetMaxAwaitTime(changeWait).SetBatchSize(mongodb.BatchRows).SetComment(s.slot)
	changes, err := s.db.Watch(ctx, stages, settings)
	if err != nil {
		return err
	}

	_ = s.Close()
	s.changes, s.openedAt = changes, at
	return nil
}

// Next implements db.Stream.
func (s *stream) Next(ctx context.Context) (*db.Event, error) {
	for s.delivered == len(s.queue) {
		s.queue, s.delivered = s.queue[:0], 0
		if err := s.read(ctx); err != nil {
			return nil, mongodb.WrapError("read the changes", err)
		}
	}

	s.delivered++
	return &s.queue[s.delivered-1], nil
}

// read queues the events of the next change or empty reply.
func (s *stream) read(ctx context.Context) error {
	hasChange := s.changes.TryNext(ctx)
	if id := s.changes.ID(); id != s.cursor && s.changes.Err() == nil {
		if err := s.source.read.check(ctx, s.db); err != nil {
			return err
		}

		s.cursor = id
	}

	if !hasChange {
		if err := errors.Join(s.changes.Err(), ctx.Err()); err != nil {
			return err
		}

		if s.changes.ID() == 0 {
			return errors.New("the server has ended the change stream")
		}

		at, err := mongodb.TimeOfToken(s.changes.ResumeToken())
		if scanned := timeOf(at); scanned > max(s.reached, s.openedAt) {
			s.queueCommit(scanned)
		}

		return err
	}

	change := bsoncore.Document(s.changes.Current)
	seconds, counter, _ := change.Lookup("clusterTime").TimestampOK()
	at, operation := timeOf(bson.Timestamp{T: seconds, I: counter}), textOf(change.Lookup("operationType"))
	if string(operation) == "invalidate" { // the database was dropped, after each of its collections
		s.queueCommit(at)
		return s.open(ctx, at+1)
	}

	if at-1 > s.reached {
		s.queueCommit(at - 1)
	}

	if at > s.from {
		s.at = at.append(s.at[:0])
		s.source.read.advance(bson.Timestamp{T: seconds, I: counter}, bson.Timestamp{})
		if err := s.queueChange(change, operation); err != nil {
			return err
		}
	}

	// The reader must not wait for the server in the middle of a transaction.
	if s.changes.RemainingBatchLength() == 0 {
		s.queueCommit(s.reached)
	}

	return nil
}

func (s *stream) queueCommit(at clusterTime) {
	s.reached = max(s.reached, at)
	s.position = s.reached.append(s.position[:0])
	s.evidence = append(s.evidence[:0], s.at...)
	s.queue = append(s.queue, db.Event{Kind: db.EventCommit, Position: s.position, Evidence: s.evidence})
}

func (s *stream) queueChange(change bsoncore.Document, operation []byte) (err error) {
	changed := s.findCollection(change.Lookup("ns"))
	event := db.Event{Kind: db.EventChange, Op: message.OpUpdate}
	switch string(operation) {
	case "insert":
		event.Op = message.OpInsert
	case "update", "replace":
	case "delete":
		event.Op = message.OpDelete
	case "drop":
		s.queueRewrite(changed, "it was dropped")
		return nil
	case "rename":
		s.queueRewrite(changed, "it was renamed")
		s.queueRewrite(s.findCollection(change.Lookup("to")), "another collection has got its name")
		return nil
	default:
		return nil
	}

	key, _ := change.Lookup("documentKey").DocumentOK()
	document, exists := change.Lookup("fullDocument").DocumentOK()
	switch {
	case changed == nil:
		return nil
	case event.Op == message.OpDelete:
		event.Old, err = changed.rows.MakeRow(key, nil)
	case exists:
		event.New, err = changed.rows.MakeRow(key, document)
	default:
		return nil // it has been deleted since, and that change follows
	}

	event.Table = changed.table
	s.queue = append(s.queue, event)
	return err
}

func (s *stream) queueRewrite(changed *streamed, reason string) {
	if changed != nil {
		s.queue = append(s.queue, db.Event{Kind: db.EventRewritten, Table: changed.table, Reason: reason})
	}
}

// maxCollections bounds the memory for names, since $out makes a new one each time.
const maxCollections = 1 << 16

// FindCollection returns nil unless a namespace is a selected collection.
func (s *stream) findCollection(value bsoncore.Value) *streamed {
	namespace, ok := value.DocumentOK()
	if !ok || string(textOf(namespace.Lookup("db"))) != s.db.Name() {
		return nil
	}

	text := textOf(namespace.Lookup("coll"))
	found, isKnown := s.collections[string(text)]
	if isKnown {
		return found
	}

	name := db.Name{Schema: s.db.Name(), Table: string(text)}
	if s.source.isSelected(name) {
		found = &streamed{table: mongodb.NewTable(name), rows: s.source.newRowMaker(name)}
	}

	if len(s.collections) == maxCollections {
		clear(s.collections)
	}

	s.collections[name.Table] = found
	return found
}

// textOf returns a string without copying it, or nil for another type.
func textOf(value bsoncore.Value) []byte {
	if value.Type != bsoncore.TypeString || len(value.Data) < 5 {
		return nil
	}

	return value.Data[4 : len(value.Data)-1]
}

// IsIn implements db.Stream.
func (s *stream) IsIn(view db.View) bool { return string(s.at) <= string(view) }

// Confirm implements db.Stream. The server keeps no position for us.
func (*stream) Confirm(db.Position) {}

// Close implements db.Stream.
func (s *stream) Close() error {
	if s.changes != nil {
		mongodb.CleanUp(s.changes.Close)
	}

	return nil
}
