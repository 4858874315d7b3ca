package mongosource

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/db/relay"
)

// snapshot reads documents as they are at its time or later. The server would keep a real snapshot for
// five minutes only. Each later change follows in the stream, with a whole document.
type snapshot struct {
	source *source
	db     *mongo.Database
	at     clusterTime
	tables []*db.Table
}

// Snapshot implements db.Source.
func (s *source) Snapshot(ctx context.Context, tables []*db.Table) (db.Snapshot, error) {
	db, err := s.Database("")
	if err != nil {
		return nil, mongodb.WrapError("connect", err)
	}

	taken := &snapshot{source: s, db: db}
	if taken.at, err = s.now(ctx); err != nil {
		return nil, err
	}

	isWanted := map[string]bool{}
	for _, table := range tables {
		isWanted[table.Name.Table] = true
	}

	if taken.tables, err = s.describe(ctx, func(name string) bool { return isWanted[name] }); err != nil {
		return nil, err
	}

	for _, table := range taken.tables {
		if table.Rows, err = db.Collection(table.Name.Table).EstimatedDocumentCount(ctx); err != nil {
			return nil, mongodb.WrapError("count "+table.Name.Table, err)
		}
	}

	return taken, nil
}

// Tables implements db.Snapshot.
func (s *snapshot) Tables() []*db.Table { return s.tables }

// View implements db.Snapshot.
func (s *snapshot) View() db.View { return db.View(s.at.append(nil)) }

// Close implements db.Snapshot.
func (*snapshot) Close() error { return nil }

const (
	// samplesPerRange evens out the sizes of ranges.
	samplesPerRange = 10
	maxRanges       = 2000
)

// Split implements db.Snapshot.
func (s *snapshot) Split(ctx context.Context, table *db.Table, rows int64) ([]db.Range, error) {
	count := min((table.Rows+rows-1)/max(rows, 1), maxRanges)
	settings, _ := mongodb.ParseJSON(table.Columns[mongodb.IDColumn].Details)
	if count < 2 || mongodb.HasField(settings, "clusteredIndex") { // it has no index on _id, so an older server may read everything for each range
		return []db.Range{""}, nil
	}

	sample, err := mongodb.SampleIDs(ctx, s.db.Collection(table.Name.Table), count*samplesPerRange)
	if err != nil {
		return nil, mongodb.WrapError("split "+table.Name.Table, err)
	}

	var ranges []db.Range
	var from bson.RawValue
	step := max(len(sample)/int(count), 1)
	for i := step; i < len(sample); i += step {
		ranges, from = append(ranges, encodeRange(mongodb.IDRange{From: from, Before: sample[i]})), sample[i]
	}

	return append(ranges, encodeRange(mongodb.IDRange{From: from})), nil
}

func encodeRange(ids mongodb.IDRange) db.Range {
	encoded, _ := bson.Marshal(ids) // its values come from the server
	return db.Range(base64.StdEncoding.EncodeToString(encoded))
}

func decodeRange(part db.Range) (ids mongodb.IDRange, err error) {
	if part == "" {
		return ids, nil
	}

	encoded, err := base64.StdEncoding.DecodeString(string(part))
	if err == nil {
		err = bson.Unmarshal(encoded, &ids)
	}

	if err != nil {
		return ids, fmt.Errorf("range %.40q is not one of MongoDB: %w", part, err)
	}

	return ids, nil
}

// Rows implements db.Snapshot.
func (s *snapshot) Rows(table *db.Table, part db.Range) db.Rows {
	return rangeRows{s, table.Name, part}
}

type rangeRows struct {
	*snapshot
	name db.Name
	part db.Range
}

// Errors of the server for a cursor that it has ended.
const (
	codeCursorNotFound = 43
	codePlanKilled     = 175 // the collection was dropped or renamed
	codeCursorKilled   = 237
)

// Each implements db.Rows. Between two batches, a cursor holds no lock and no snapshot. The server ends one that is idle for
// ten minutes, and another then resumes at the last document.
func (r rangeRows) Each(ctx context.Context, each func(db.Row) error) error {
	ids, err := decodeRange(r.part)
	if err != nil {
		return mongodb.WrapError("read "+r.name.Table, err)
	}

	var lastID []byte
	for {
		cursor, err := r.find(ctx, ids)
		pace := pacer{cursor: cursor, throttle: relay.ThrottleOf(ctx)}
		err = r.source.newRowMaker(r.name).ReadRows(ctx, r.name.Table, cursor, err, func(row db.Row) error {
			if bytes.Equal(row[mongodb.IDColumn], lastID) {
				return nil
			}

			lastID = append(lastID[:0], row[mongodb.IDColumn]...)
			if err := each(row); err != nil {
				return err
			}

			return pace.afterDocument(ctx)
		})

		switch {
		case cursor == nil || lastID == nil:
			return err
		case mongodb.HasCode(cursor.Err(), codePlanKilled):
			return fmt.Errorf("mongodb: read %s: %w: %w", r.name.Table, db.ErrInterrupted, cursor.Err())
		case !mongodb.HasCode(cursor.Err(), codeCursorNotFound, codeCursorKilled):
			return err
		}

		ids.From = bson.RawValue{Type: bson.Type(lastID[0]), Value: lastID[1:]}
	}
}

// find waits until a majority has the changes of the view. In the order of the ids, a document that is deleted and
// inserted again doesn't come twice.
func (r rangeRows) find(ctx context.Context, ids mongodb.IDRange) (*mongo.Cursor, error) {
	return mongodb.OpenLongCursor(ctx, r.db, bson.D{
		{Key: "find", Value: r.name.Table}, {Key: "filter", Value: ids.Filter()}, {Key: "sort", Value: bson.M{"_id": 1}},
		{Key: "readConcern", Value: bson.M{"level": "majority", "afterClusterTime": r.at.timestamp()}},
	})
}

// pacer gives the batches of a cursor the size of a chunk, and pauses between them.
type pacer struct {
	cursor           *mongo.Cursor
	throttle         *relay.Throttle
	documents, bytes int64 // of the batch
}

func (p *pacer) afterDocument(ctx context.Context) error {
	p.documents, p.bytes = p.documents+1, p.bytes+int64(len(p.cursor.Current))
	if p.cursor.RemainingBatchLength() > 0 {
		return nil
	}

	size := p.bytes
	p.cursor.SetBatchSize(int32(min(p.documents*p.throttle.ChunkBytes()/size+1, mongodb.BatchRows)))
	p.documents, p.bytes = 0, 0
	return p.throttle.Wait(ctx, size)
}
