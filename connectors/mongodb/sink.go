package mongodb

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/tables"
	dial "github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/rows/deleteguard"
	"github.com/mqbridge/mqb/internal/rows/displaced"
	"github.com/mqbridge/mqb/message"
)

// sink is an output without transactions.
type sink struct {
	client
	template *collectionTemplate // nil if the collection is fixed
	versions *versionTest        // nil without the key version
}

// Check implements connectors.Sink.
func (s *sink) Check(ctx context.Context) error {
	_, err := s.check(ctx)
	return err
}

// Prepare implements connectors.Sink.
func (s *sink) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	coll, err := s.check(ctx)
	return connectors.OpenFunc(func(ctx context.Context, claim connectors.Claim) (connectors.Writer, error) {
		return s.openWriter(ctx, coll, claim)
	}), err
}

func (s *sink) openWriter(ctx context.Context, coll *mongo.Collection, claim connectors.Claim) (connectors.Writer, error) {
	if s.config.answers() {
		return s.newFinder(coll, claim)
	}

	if s.template != nil {
		return tables.NewWriter(newTargets(s, coll.Database(), claim, func(to *target) connectors.PlainWriter { return to.newWriter(claim) })), nil
	}

	to, err := s.openTarget(ctx, coll, claim)
	if err != nil {
		return nil, err
	}

	if s.config.ReportOutcome && !to.encoder.isLetters {
		return &reportingWriter{to.newWriter(claim)}, nil
	}

	return to.newWriter(claim), nil
}

func (t *target) newWriter(claim connectors.Claim) *writer {
	return &writer{target: t, gate: claim.Gate, displaced: deleteguard.Displaced(claim.Removals).Of(claim.Leg), life: wait.NewLifetime()}
}

// createCollection creates what key, ttl_seconds and capped_size_bytes ask for. The first insert
// creates any other collection.
func (s *sink) createCollection(ctx context.Context, coll *mongo.Collection) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	if size := s.config.CappedSize; size > 0 {
		err := coll.Database().CreateCollection(ctx, coll.Name(), options.CreateCollection().SetCapped(true).SetSizeInBytes(size))
		if err != nil && !dial.HasCode(err, codeNamespaceExists) {
			return s.wrapError("create capped collection "+coll.Name(), err)
		}
	}

	if ttl := s.config.TTL; ttl > 0 {
		index := mongo.IndexModel{Keys: bson.D{{Key: fieldCreated, Value: 1}}, Options: options.Index().SetExpireAfterSeconds(int32(ttl.Seconds()))}
		if _, err := coll.Indexes().CreateOne(ctx, index); err != nil {
			return s.wrapError("create the index of ttl_seconds on "+coll.Name(), err)
		}
	}

	if key := s.config.indexedKey(); key != nil {
		return s.createKeyIndex(ctx, coll, key)
	}

	return nil
}

// writer is a connectors.PlainWriter and a connectors.ConcurrentWriter.
type writer struct {
	*target
	gate      func() error
	spare     sync.Pool // of *workspace
	displaced *displaced.Rows
	rivals    sync.Map // of the write that is being attempted

	life wait.Lifetime
}

// workspace is what one write needs for itself.
type workspace struct {
	documents
	encoder *encoder
}

func (w *writer) takeWorkspace() *workspace {
	docs, _ := w.spare.Get().(*workspace)
	if docs == nil {
		docs = &workspace{encoder: w.encoder.clone()}
	}

	docs.reset()
	return docs
}

// Close implements connectors.Writer.
func (w *writer) Close() error { return w.life.Close() }

// WritesConcurrently implements connectors.ConcurrentWriter.
func (w *writer) WritesConcurrently() {}

// Write implements connectors.PlainWriter.
func (w *writer) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	docs := w.takeWorkspace()
	defer w.spare.Put(docs)
	_, err := w.writeDocuments(ctx, docs, batch, i, j)
	return err
}

// writeDocuments encodes and applies messages. It returns the rows of docs whose _id existed.
func (w *writer) writeDocuments(ctx context.Context, docs *workspace, batch *message.Batch, i, j int) (existed []int, err error) {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	defer context.AfterFunc(w.life, cancel)()

	if err := w.restoreKeyIndex(ctx); err != nil {
		return nil, err
	}

	if err := w.gate(); err != nil {
		return nil, err
	}

	refused, err := docs.encoder.add(ctx, &docs.documents, batch, i, j)
	if err != nil {
		return nil, w.sink.wrapError("read ids of "+w.coll.Name(), err)
	}

	hook.At("keyed.before-send")
	a := applier{sink: w.sink, coll: w.coll, docs: &docs.documents, displaced: w.displaced, rivals: &w.rivals, warnOfPart: w.encoder.warnOfPart}
	restoreDisplaced := w.displaced.Save()
	err = a.apply(ctx, docs.all())
	hook.At("keyed.answered")
	if err != nil {
		restoreDisplaced() // the next attempt begins with the same message
		return nil, w.sink.wrapError("write to "+w.coll.Name(), err)
	}

	w.rivals.Range(func(key, _ any) bool {
		w.rivals.Delete(key) // Clear would allocate for each write
		return true
	})

	for _, row := range a.refused.Rows {
		refused.Add(docs.rows[row.Index].message, row.Err)
	}

	return a.existed, refused.AsError()
}

// dataError marks an error of a message that can't be stored.
func (c *client) dataError(err error) error {
	return &connectors.Error{Class: connectors.ClassData, Err: err}
}

// passing lists the codes of transient errors that say nothing about a document, such as the loss of
// the primary in the middle of a write.
var passing = []int{
	6, 7, 24, 50, 89, 91, 112, 189, 262, 9001, 10107, 11600, 11601, 11602, 13435, 13436,
	13, 371, 8000, 12501, 14031, // no right, writes are blocked, a quota of Atlas or of the server, a full disk
	46, 146, 365, 462, 16500, // overload
	63, 70, 82, 133, 150, 202, 249, 384, 13388, // a shard is away, or its chunks move
}

// rowError is the error of a document that the server refused.
func (c *client) rowError(fault mongo.WriteError) error {
	if slices.Contains(passing, fault.Code) {
		return connectors.Connection(fault)
	}

	return c.dataError(fault)
}

// isRepeatedID reports whether a document was refused because its _id exists.
func isRepeatedID(fault mongo.WriteError) bool {
	if fault.Code != dial.CodeDuplicateKey {
		return false
	}

	if pattern, ok := fault.Raw.Lookup("keyPattern").DocumentOK(); ok {
		fields, _ := pattern.Elements()
		return len(fields) == 1 && fields[0].Key() == "_id"
	}

	return strings.Contains(fault.Message, "index: _id_ ") // servers before 4.4
}

// all lists the rows.
func (d *documents) all() []int {
	rows := make([]int, len(d.rows))
	for i := range rows {
		rows[i] = i
	}

	return rows
}

// reportingWriter is a connectors.ReplyWriter. It answers with the message and its outcome.
type reportingWriter struct{ *writer }

const metaOutcome = "mongodb.outcome"

// WriteReply implements connectors.ReplyWriter.
func (w *reportingWriter) WriteReply(ctx context.Context, batch *message.Batch, i, j int, replies *message.Batch) error {
	docs := w.takeWorkspace()
	defer w.spare.Put(docs)
	existed, err := w.writeDocuments(ctx, docs, batch, i, j)
	var refused *connectors.RowsError
	if err != nil && !errors.As(err, &refused) {
		return err
	}

	foreign, findErr := w.findForeign(ctx, &docs.documents, batch, existed)
	if findErr != nil {
		return findErr
	}

	for row, doc := range docs.rows {
		if refused != nil && slices.ContainsFunc(refused.Rows, func(r connectors.RowError) bool { return r.Index == doc.message }) {
			continue
		}

		outcome := "inserted"
		if slices.Contains(foreign, row) {
			outcome = "existed"
		}

		replies.AppendFrom(batch, doc.message)
		replies.PutMeta(replies.Len()-1, metaOutcome, []byte(outcome))
	}

	return err
}

// findForeign returns those of the existing rows that another record wrote. The others were
// inserted before a crash, or before the reply was lost.
func (w *reportingWriter) findForeign(ctx context.Context, docs *documents, batch *message.Batch, existed []int) (foreign []int, err error) {
	if len(existed) == 0 {
		return nil, nil
	}

	record := func(row int) bson.Binary {
		id := w.encoder.recordID(batch, docs.rows[row].message)
		return bson.Binary{Subtype: bson.TypeBinaryUUID, Data: id[:]}
	}
	var ids, records bson.A
	for _, row := range existed {
		ids, records = append(ids, idOf(docs.at(row))), append(records, record(row))
	}

	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	defer context.AfterFunc(w.life, cancel)()

	filter := bson.D{{Key: "_id", Value: bson.D{{Key: "$in", Value: ids}}}, {Key: fieldRecord, Value: bson.D{{Key: "$in", Value: records}}}}
	cursor, err := w.coll.Find(ctx, filter, options.Find().SetProjection(bson.D{{Key: fieldRecord, Value: 1}}))
	var own []struct{ Record bson.Binary }
	if err == nil {
		err = cursor.All(ctx, &own)
	}

	if err != nil {
		return nil, w.sink.wrapError("compare with "+w.coll.Name(), err)
	}

	for _, row := range existed {
		name := record(row)
		subtype, id, isBinary := idOf(docs.at(row)).BinaryOK()
		isOwn := isBinary && subtype == name.Subtype && bytes.Equal(id, name.Data)
		for _, doc := range own {
			isOwn = isOwn || bytes.Equal(doc.Record.Data, name.Data)
		}

		if !isOwn {
			foreign = append(foreign, row)
		}
	}

	return foreign, nil
}
