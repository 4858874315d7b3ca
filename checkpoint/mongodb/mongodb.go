// Package mongodb stores checkpoint records in a MongoDB collection, one document per
// record. An update of one document compares and writes in one step.
package mongodb

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"

	"github.com/mqbridge/mqb/checkpoint"
	dial "github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/resume/staleread"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/route"
)

// DefaultCollection is the collection used if the URL names none.
const DefaultCollection = "mqb_checkpoints"

// callTimeout bounds one call.
const callTimeout = 10 * time.Second

// Store implements checkpoint.Store. Each of its own calls writes a single document, so it
// leaves no locks. An output may call Swap inside a transaction, whose session the record names (EndSession).
//
// The driver may repeat a write after a lost reply (retryWrites). The server recognizes
// the repetition.
type Store struct {
	client   *mongo.Client
	records  *mongo.Collection
	identity string
	// isShared: the client belongs to the caller of New.
	isShared bool
}

var (
	_ checkpoint.Store        = (*Store)(nil)
	_ checkpoint.SessionEnder = (*Store)(nil)
)

// document is a stored record. Epoch, run and version are copies for comparisons and
// for people.
type document struct {
	Key     string `bson:"_id"`
	Epoch   int64  `bson:"epoch"`
	Run     string `bson:"run"`
	Version int64  `bson:"version"`
	Record  string `bson:"record"`
}

// Type is the type of these stores.
func Type() checkpoint.Type {
	return checkpoint.NewType(route.StoreType{Schemes: []string{"mongodb", "mongodb+srv"}, Example: "mongodb://host/database[/collection]"}, Open)
}

// Open connects to the database of a mongodb:// URL (see dial/mongodb.Config). The
// first record creates the collection. The user needs the permissions find, insert and
// update. The caller closes the store.
func Open(ctx context.Context, url string) (*Store, error) {
	cfg, err := dial.Parse(url, access.FromContext(ctx))
	if err != nil {
		return nil, err
	}

	name := cmp.Or(cfg.Collection, DefaultCollection)

	client, err := cfg.Connect()
	if err != nil {
		return nil, err
	}

	s, err := New(ctx, client, cfg, name)
	if err != nil {
		disconnect(client)
		return nil, err
	}

	s.isShared = false
	return s, nil
}

// New returns a store that uses a client of the caller, who closes it after the store. Its
// Swap can be part of the client's transactions.
func New(ctx context.Context, client *mongo.Client, cfg *Config, name string) (*Store, error) {
	s := &Store{client: client, identity: cfg.Address() + "/" + name, isShared: true}
	probeCtx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	replicated, err := dial.IsReplicated(probeCtx, client)
	if err != nil {
		return nil, fmt.Errorf("checkpoint collection %s: %w", s.identity, err)
	}

	// With other read concerns, a primary that was replaced without noticing answers
	// with old data. A standalone server has no such problem, and no linearizable
	// reads.
	concern := readconcern.Local()
	if replicated {
		concern = readconcern.Linearizable()
	}

	s.records = client.Database(cfg.Database).Collection(name, options.Collection().SetReadConcern(concern))
	return s, nil
}

// Load implements checkpoint.Store.
func (s *Store) Load(ctx context.Context, key string) (checkpoint.Record, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var doc document
	err := s.records.FindOne(ctx, bson.D{{Key: "_id", Value: key}}).Decode(&doc)
	switch {
	case errors.Is(err, mongo.ErrNoDocuments):
		return checkpoint.Record{}, checkpoint.ErrNotFound
	case err != nil:
		return checkpoint.Record{}, fmt.Errorf("load %s: %w", key, err)
	}

	return checkpoint.Decode([]byte(doc.Record))
}

// Swap implements checkpoint.Store.
func (s *Store) Swap(ctx context.Context, key string, expected uint64, rec checkpoint.Record) error {
	body, err := checkpoint.EncodeSwap(key, expected, rec)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	doc := document{Key: key, Epoch: int64(rec.Epoch), Run: rec.Run, Version: int64(rec.Version), Record: string(body)}
	if expected == 0 {
		return s.insertRecord(ctx, doc)
	}

	filter := bson.D{{Key: "_id", Value: key}}
	if checkpoint.FenceEnabled {
		// The comparison is part of the write (invariant 1).
		filter = append(filter, bson.E{Key: "version", Value: int64(expected)})
	}

	err = s.records.FindOneAndUpdate(ctx, filter, bson.D{{Key: "$set", Value: bson.D{
		{Key: "epoch", Value: doc.Epoch}, {Key: "run", Value: doc.Run}, {Key: "version", Value: doc.Version}, {Key: "record", Value: doc.Record},
	}}}, options.FindOneAndUpdate().SetProjection(bson.D{{Key: "version", Value: 1}})).Err()
	if !errors.Is(err, mongo.ErrNoDocuments) {
		return wrapError("swap", key, err)
	}

	// A transaction may read from a deposed primary, so its caller has to find the reason with Load.
	if mongo.SessionFromContext(ctx) != nil {
		return checkpoint.ErrConflict
	}

	// No call deletes a record, so a missing one means that the database went back.
	err = s.records.FindOne(ctx, filter[:1], options.FindOne().SetProjection(bson.D{{Key: "version", Value: 1}})).Err()
	if errors.Is(err, mongo.ErrNoDocuments) {
		return fmt.Errorf("swap %s: %w: the record is gone", key, checkpoint.ErrRegressed)
	}

	return checkpoint.ErrConflict
}

func (s *Store) insertRecord(ctx context.Context, doc document) error {
	_, err := s.records.InsertOne(ctx, doc)
	if mongo.IsDuplicateKeyError(err) {
		return checkpoint.ErrConflict
	}

	return wrapError("create", doc.Key, err)
}

// List implements checkpoint.Store.
func (s *Store) List(ctx context.Context, prefix string) ([]checkpoint.Entry, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	// After a linearizable read, the server has a write confirmed by a majority. So each record is current, though
	// they aren't from a single point in time.
	records := s.records
	if staleread.IsAllowed(ctx) {
		records = records.Clone(options.Collection().SetReadConcern(readconcern.Majority()))
	} else if err := s.refuseSecondary(ctx); err != nil {
		return nil, wrapError("list", prefix, err)
	}

	filter := bson.D{{Key: "_id", Value: bson.D{{Key: "$gte", Value: prefix}, {Key: "$lt", Value: prefix + highestRune}}}}
	cursor, err := records.Find(ctx, filter, options.Find().SetSort(bson.D{{Key: "_id", Value: 1}}))
	if err != nil {
		return nil, wrapError("list", prefix, err)
	}

	var docs []document
	if err := cursor.All(ctx, &docs); err != nil {
		return nil, wrapError("list", prefix, err)
	}

	entries := make([]checkpoint.Entry, len(docs))
	for i, doc := range docs {
		entries[i].Key = doc.Key
		entries[i].Record, entries[i].Err = checkpoint.Decode([]byte(doc.Record))
	}

	return entries, nil
}

var errSecondary = cause.Mark(errors.New("the server is a secondary (use the address of the primary, or of the replica set)"), cause.Cause{Kind: cause.ReadOnly})

// refuseSecondary fails at once if the URL leads to a secondary. The driver would repeat a linearizable read until its
// timeout, and then hide the reason.
func (s *Store) refuseSecondary(ctx context.Context) error {
	answer, err := dial.AskServer(ctx, s.client)
	if err == nil && answer.IsSecondary {
		return errSecondary
	}

	return err
}

// highestRune is the highest Unicode character, which no key contains.
const highestRune = "\U0010FFFF"

// Identity implements checkpoint.Store. It names hosts, database and collection.
func (s *Store) Identity() string { return s.identity }

// EndSession implements checkpoint.SessionEnder. It ends the transaction of a frozen client,
// which would otherwise keep its locks for a minute. If Atlas forbids that, a claim has to wait that long.
func (s *Store) EndSession(ctx context.Context, session string) error {
	id, err := hex.DecodeString(session)
	if err != nil {
		return fmt.Errorf("end session: %w", err)
	}

	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	lsid := bson.D{{Key: "id", Value: bson.Binary{Subtype: bson.TypeBinaryUUID, Data: id}}}
	return dial.KillSessions(ctx, s.client, lsid)
}

// SessionName returns the name of a session for a record.
func SessionName(session *mongo.Session) string {
	_, id := session.ID().Lookup("id").Binary()
	return hex.EncodeToString(id)
}

// Close closes the connections.
func (s *Store) Close() error {
	if s.isShared {
		return nil
	}

	return disconnect(s.client)
}

func disconnect(client *mongo.Client) error {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	return client.Disconnect(ctx)
}

func wrapError(op, key string, err error) error {
	if err == nil {
		return nil
	}

	return fmt.Errorf("%s %s: %w", op, key, err)
}
