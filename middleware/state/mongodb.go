package state

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/internal/db/mongodb"
)

// mongoStore is a collection. Each value is a document.
type mongoStore struct {
	client *mongo.Client
	values *mongo.Collection
	ahead  time.Duration // how far the server's clock is ahead of ours
}

type mongoValue struct {
	Key     string     `bson:"_id"`
	Data    string     `bson:"data"`
	Version int64      `bson:"version"`
	Expires *time.Time `bson:"expires_at"`
}

func openMongoDB(ctx context.Context, rawURL string, opt Options) (Store, error) {
	cfg, err := mongodb.Parse(rawURL, opt.Access)
	if err != nil {
		return nil, err
	}

	client, err := cfg.Connect()
	if err != nil {
		return nil, err
	}

	name := cmp.Or(cfg.Collection, opt.Table)
	s := &mongoStore{client: client, values: client.Database(cfg.Database).Collection(name)}
	// Nodes must agree on when a value expires, so the server's clock decides.
	s.ahead, err = mongodb.ClockOffset(ctx, client)
	if err == nil {
		_, err = s.values.Indexes().CreateOne(ctx, mongo.IndexModel{Keys: bson.D{{Key: "expires_at", Value: 1}}, Options: options.Index().SetExpireAfterSeconds(0)})
	}

	if err != nil {
		_ = s.Close()
		return nil, fmt.Errorf("open the state in %s: %w", cfg.Address(), err)
	}

	return s, nil
}

// Load implements Store.
func (s *mongoStore) Load(ctx context.Context, keys []string) (map[string]Value, error) {
	if len(keys) == 0 {
		return map[string]Value{}, nil // the server refuses $in with null
	}

	cursor, err := s.values.Find(ctx, bson.D{{Key: "_id", Value: bson.D{{Key: "$in", Value: keys}}}})
	if err != nil {
		return nil, fmt.Errorf("load the state: %w", err)
	}

	var documents []mongoValue
	if err := cursor.All(ctx, &documents); err != nil {
		return nil, fmt.Errorf("load the state: %w", err)
	}

	out, now := make(map[string]Value, len(documents)), time.Now().Add(s.ahead)
	for _, d := range documents {
		value := Value{Version: d.Version}
		if d.Expires == nil || now.Before(*d.Expires) {
			value.Data = []byte(d.Data)
		}

		out[d.Key] = value
	}

	return out, nil
}

// Save implements Store. If the version differs, the upsert tries to create the document, and
// fails because it exists.
func (s *mongoStore) Save(ctx context.Context, values map[string]Value, ttl time.Duration) error {
	if len(values) == 0 {
		return nil
	}

	var expires *time.Time
	if ttl > 0 {
		expires = new(time.Now().Add(s.ahead + ttl))
	}

	writes := make([]mongo.WriteModel, 0, len(values))
	for key, value := range values {
		writes = append(writes, mongo.NewUpdateOneModel().SetUpsert(true).
			SetFilter(bson.D{{Key: "_id", Value: key}, {Key: "version", Value: value.Version}}).
			SetUpdate(bson.D{{Key: "$set", Value: bson.D{{Key: "data", Value: string(value.Data)}, {Key: "version", Value: value.Version + 1}, {Key: "expires_at", Value: expires}}}}))
	}

	_, err := s.values.BulkWrite(ctx, writes, options.BulkWrite().SetOrdered(false))
	switch {
	case mongo.IsDuplicateKeyError(err):
		return ErrConflict
	case err != nil:
		return fmt.Errorf("save the state: %w", err)
	}

	return nil
}

// Close implements Store.
func (s *mongoStore) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), lockTimeout)
	defer cancel()
	return s.client.Disconnect(ctx)
}
