package capture

import (
	"context"
	"encoding/base64"
	"fmt"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mongodb"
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
func (s *source) Snapshot(ctx context.Context, tables []*db.Table, _ int) (db.Snapshot, error) {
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

func rangeFilter(part db.Range) (bson.M, error) {
	if part == "" {
		return bson.M{}, nil
	}

	var ids mongodb.IDRange
	encoded, err := base64.StdEncoding.DecodeString(string(part))
	if err == nil {
		err = bson.Unmarshal(encoded, &ids)
	}

	if err != nil {
		return nil, fmt.Errorf("range %.40q is not one of MongoDB: %w", part, err)
	}

	return ids.Filter(), nil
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

// Each implements db.Rows.
func (r rangeRows) Each(ctx context.Context, each func(db.Row) error) error {
	filter, err := rangeFilter(r.part)
	if err != nil {
		return mongodb.WrapError("read "+r.name.Table, err)
	}

	// The session makes the read wait until a majority has the changes of the view.
	causal, err := r.db.Client().StartSession()
	if err != nil {
		return mongodb.WrapError("read "+r.name.Table, err)
	}

	defer causal.EndSession(ctx)
	if err := causal.AdvanceOperationTime(r.at.timestamp()); err != nil {
		return mongodb.WrapError("read "+r.name.Table, err)
	}

	// In this order, a document that is deleted and inserted again doesn't come twice.
	sorted := options.Find().SetSort(bson.M{"_id": 1}).SetBatchSize(mongodb.BatchRows)
	cursor, err := r.db.Collection(r.name.Table).Find(mongo.NewSessionContext(ctx, causal), filter, sorted)
	return r.source.newRowMaker(r.name).ReadRows(ctx, r.name.Table, cursor, err, each)
}
