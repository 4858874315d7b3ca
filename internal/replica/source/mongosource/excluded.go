package mongosource

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mongodb"
)

var _ db.Sampler = (*source)(nil)

func (s *source) newRowMaker(name db.Name) *mongodb.RowMaker {
	maker := &mongodb.RowMaker{}
	for _, pattern := range s.Options.Selection.FieldPatterns(name) {
		maker.Excluded = append(maker.Excluded, db.PathsOf(pattern, name)...)
	}

	return maker
}

// excludesID reports whether a pattern names the _id of a collection, or a part of it.
func (s *source) excludesID(name db.Name) bool {
	return slices.ContainsFunc(s.newRowMaker(name).Excluded, func(path string) bool { return db.MatchesName(path, "_id") || strings.HasPrefix(path, "_id.") })
}

// describeExcluded returns a text that changes with the fields that are left out. Nested paths are marked, since
// earlier releases stored such patterns without applying them.
func (s *source) describeExcluded(name db.Name) string {
	var patterns []string
	for _, pattern := range s.Options.Selection.FieldPatterns(name) {
		if paths := db.PathsOf(pattern, name); strings.Contains(strings.Join(paths, ""), ".") {
			patterns = append(patterns, "nested "+pattern)
		} else if len(paths) > 0 {
			patterns = append(patterns, pattern)
		}
	}

	slices.Sort(patterns)
	return fmt.Sprintf("%q", patterns)
}

// A sample has so many documents from each end of a collection. Asking the server for a missing field would read them all.
const sampleDocuments, sampleBatch = 500, 50

var errFound = errors.New("found")

// FindsExcluded implements db.Sampler.
func (s *source) FindsExcluded(ctx context.Context, table *db.Table, pattern string) (bool, error) {
	filter := mongodb.RowMaker{Excluded: db.PathsOf(pattern, table.Name)}
	database, err := s.Database("")
	if err != nil || len(filter.Excluded) == 0 {
		return false, mongodb.WrapError("connect", err)
	}

	for _, direction := range []int{-1, 1} {
		sample := options.Find().SetSort(bson.M{"$natural": direction}).SetLimit(sampleDocuments).SetBatchSize(sampleBatch)
		cursor, err := database.Collection(table.Name.Table).Find(ctx, bson.M{}, sample)
		err = filter.ReadRows(ctx, table.Name.Table, cursor, err, func(row db.Row) error {
			if len(row[mongodb.DocumentColumn]) < len(cursor.Current) {
				return errFound
			}

			return nil
		})
		if errors.Is(err, errFound) {
			return true, nil
		} else if err != nil {
			return false, err
		}
	}

	return false, nil
}
