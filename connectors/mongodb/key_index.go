package mongodb

import (
	"context"
	"errors"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/x/bsonx/bsoncore"

	"github.com/mqbridge/mqb/connectors"
	dial "github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// Only the unique index of key keeps a key from getting a second document. After a collection is dropped, the next
// write creates it again without that index, and the server's answer doesn't say so. So each write looks for the index.

// indexedKey returns the fields of key, or nil if they need no index of their own.
func (c *Config) indexedKey() []string {
	if c.Key == nil || slices.Contains(*c.Key, "_id") {
		return nil
	}

	return *c.Key
}

func hasKeyIndex(ctx context.Context, coll *mongo.Collection, key []string) (bool, error) {
	indexes, err := dial.ReadIndexes(ctx, coll)

	return slices.ContainsFunc(indexes, func(index bson.Raw) bool {
		fields := slices.Collect(dial.FieldsOf(index.Lookup("key").Value))
		hasOther := slices.ContainsFunc(fields, func(field bsoncore.Element) bool { return !slices.Contains(key, field.Key()) })
		return dial.IsTrue(index.Lookup("unique")) && index.Lookup("partialFilterExpression").IsZero() && len(fields) == len(key) && !hasOther
	}), err
}

// createKeyIndex creates a unique index on the fields of key, unless there is one.
func (s *sink) createKeyIndex(ctx context.Context, coll *mongo.Collection, key []string) error {
	switch exists, err := hasKeyIndex(ctx, coll, key); {
	case err != nil:
		return s.wrapError("look for the index of key on "+coll.Name(), err)
	case exists:
		return nil
	}

	fields := lists.Map(key, func(field string) bson.E { return bson.E{Key: field, Value: 1} })
	_, err := coll.Indexes().CreateOne(ctx, mongo.IndexModel{Keys: bson.D(fields), Options: options.Index().SetUnique(true)})
	if dial.HasCode(err, dial.CodeDuplicateKey) {
		err = connectors.Permanent(err, "documents share a key or lack it; remove them, or choose another key")
	} else if dial.HasCode(err, codeIndexDiffers, codeIndexNameTaken) {
		err = connectors.Permanent(err, "make the existing index on these fields unique")
	}

	if err != nil {
		return s.wrapError("create the unique index of key on "+coll.Name(), err)
	}

	return nil
}

var errNoKeyIndex = errors.New("the unique index of key is gone")

// checkKeyIndex returns errNoKeyIndex if the index is gone. ctx must have no transaction. A route continues
// if its user has lost the right to list indexes.
func (t *target) checkKeyIndex(ctx context.Context) error {
	key := t.sink.config.indexedKey()
	if key == nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()

	switch exists, err := hasKeyIndex(ctx, t.coll, key); {
	case exists || dial.IsRefused(err):
		return nil
	case err != nil:
		return err
	}

	return errNoKeyIndex
}

// restoreKeyIndex creates the index again if it is gone.
func (t *target) restoreKeyIndex(ctx context.Context) error {
	switch err := t.checkKeyIndex(ctx); {
	case err == nil:
		return nil
	case !errors.Is(err, errNoKeyIndex):
		return t.sink.wrapError("look for the index of key on "+t.coll.Name(), err)
	}

	t.log.Warn("the collection or the unique index of its key was dropped, so mqb creates it again", "collection", t.coll.Name())
	return t.sink.createCollection(ctx, t.coll)
}
