package mongotarget

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

// stateDocument is a document of the state collection. Its _id is SYNC/term, SYNC/item/NAME or SYNC/session/ID.
//
// A transaction fences only by what it writes, and two that write the same document conflict. So each session
// has a document of its own, which all its transactions change. A claim deletes the documents of earlier terms.
type stateDocument struct {
	ID    string `bson:"_id"`
	Term  int64  `bson:"term,omitempty"`
	Value string `bson:"value,omitempty"`
	// Session is the server's id of a session.
	Session bson.Raw `bson:"session,omitempty"`
}

// stored converts a term to the integer of BSON.
func stored(term uint64) int64 { return int64(term) } // #nosec G115 -- terms are counted from 1

func (t *target) termID() string            { return t.Options.Sync + "/term" }
func (t *target) itemID(name string) string { return t.Options.Sync + "/item/" + name }

// allOf matches the ids of the items or the sessions.
func (t *target) allOf(kind string) bson.M {
	prefix := t.Options.Sync + "/" + kind
	return bson.M{"$gte": prefix + "/", "$lt": prefix + "0"}
}

func (s *session) ownDocument() bson.M {
	_, id := s.logical.ID().Lookup("id").Binary()
	return bson.M{"_id": fmt.Sprintf("%s/session/%x", s.Options.Sync, id)}
}

// register lets the session write until a later term begins. It writes before it reads, and so does a
// claim. So either the claim finds this session, or this session finds the new term.
func (s *session) register(ctx context.Context, term uint64) error {
	s.term = term
	_, err := s.state.ReplaceOne(ctx, s.ownDocument(), bson.M{"term": stored(term), "session": s.logical.ID()}, options.Replace().SetUpsert(true))
	if err != nil {
		return err
	}

	present, err := s.readTerm(ctx)
	if err == nil && present > term {
		_, err = s.state.DeleteOne(ctx, s.ownDocument())
	}

	return err
}

func (s *session) readTerm(ctx context.Context) (uint64, error) {
	var found stateDocument
	if err := s.state.FindOne(ctx, bson.M{"_id": s.termID()}).Decode(&found); err != nil && !errors.Is(err, mongo.ErrNoDocuments) {
		return 0, err
	}

	return uint64(max(found.Term, 0)), nil
}

// fence fails if the session was ended. Within a transaction, it also keeps that from happening until the commit.
func (s *session) fence(ctx context.Context) error {
	if s.term == 0 {
		return nil
	}

	result, err := s.state.UpdateOne(ctx, s.ownDocument(), bson.M{"$inc": bson.M{"writes": int64(1)}})
	if err != nil || result.MatchedCount == 1 {
		return err
	}

	if present, err := s.readTerm(ctx); err == nil && present > s.term {
		return checkpoint.ErrFenced
	}

	return fmt.Errorf("the session was ended: %w", fault.ErrSuspect)
}

// EndSessions implements db.Target.
func (t *target) EndSessions(ctx context.Context, term uint64) error {
	return mongodb.WrapError("end the sessions of earlier runs", t.endSessions(ctx, term))
}

func (t *target) endSessions(ctx context.Context, term uint64) error {
	database, err := t.Database("")
	if err != nil {
		return err
	}

	var sessions []stateDocument
	state, filter := database.Collection(db.StateTable), bson.M{"_id": t.allOf("session"), "term": bson.M{"$lte": stored(term)}}
	cursor, err := state.Find(ctx, filter)
	if err == nil {
		err = cursor.All(ctx, &sessions)
	}

	if err != nil || len(sessions) == 0 {
		return err
	}

	// Otherwise the delete would wait a minute for the transaction of a frozen owner.
	var ids bson.A
	for _, found := range sessions {
		ids = append(ids, found.Session)
	}

	if err := mongodb.KillSessions(ctx, database.Client(), ids...); err != nil {
		return err
	}

	_, err = state.DeleteMany(ctx, filter)
	return err
}

// State implements db.Session.
func (s *session) State(ctx context.Context, names ...string) (term uint64, items map[string][]byte, err error) {
	wanted := s.allOf("item")
	if len(names) > 0 {
		ids := make([]string, len(names))
		for i, name := range names {
			ids[i] = s.itemID(name)
		}

		wanted = bson.M{"$in": ids}
	}

	var documents []stateDocument
	cursor, err := s.state.Database().RunCommandCursor(ctx, bson.D{
		{Key: "find", Value: db.StateTable},
		{Key: "filter", Value: bson.M{"$or": bson.A{bson.M{"_id": s.termID()}, bson.M{"_id": wanted}}}},
		{Key: "readConcern", Value: bson.M{"level": "snapshot"}},
	})
	if mongodb.HasCode(err, mongodb.CodeNotReplicated) {
		return 0, nil, nil // no sync can have run here, and Check says why
	} else if err == nil {
		err = cursor.All(ctx, &documents)
	}

	items = map[string][]byte{}
	for _, found := range documents {
		if name, isItem := strings.CutPrefix(found.ID, s.itemID("")); isItem {
			items[name] = []byte(found.Value)
		} else {
			term = uint64(max(found.Term, 0))
		}
	}

	return term, items, mongodb.WrapError("read the state", err)
}

// Commit implements db.Session.
func (s *session) Commit(ctx context.Context, update db.Update) error {
	term := update.Term
	if update.IsClaim {
		term++
		if err := s.claim(ctx, term); err != nil {
			return mongodb.WrapError("claim the sync", err)
		}
	}

	return mongodb.WrapError("commit", s.transact(ctx, func(ctx context.Context) error { return s.storeItems(ctx, term, update.Items) }))
}

// claim uses no transaction, so a claimant that freezes holds no lock on the term.
func (s *session) claim(ctx context.Context, term uint64) error {
	if err := s.fence(ctx); err != nil {
		return err
	}

	filter, change := bson.M{"_id": s.termID(), "term": stored(term - 1)}, bson.M{"$set": bson.M{"term": stored(term)}}
	result, err := s.state.UpdateOne(ctx, filter, change, options.UpdateOne().SetUpsert(term == 1))
	switch {
	case mongodb.HasCode(err, mongodb.CodeDuplicateKey), err == nil && result.MatchedCount+result.UpsertedCount == 0:
		return checkpoint.ErrFenced
	case err != nil:
		return err
	}

	if s.term < term {
		if err := s.register(ctx, term); err != nil {
			return err
		}
	}

	return s.endSessions(ctx, term-1)
}

func (s *session) storeItems(ctx context.Context, term uint64, items map[string][]byte) error {
	if term > 0 {
		if present, err := s.readTerm(ctx); err != nil {
			return err
		} else if present != term {
			return checkpoint.ErrFenced
		}
	}

	var writes []mongo.WriteModel
	for name, value := range items {
		filter := bson.M{"_id": s.itemID(name)}
		if value == nil {
			writes = append(writes, mongo.NewDeleteOneModel().SetFilter(filter))
		} else {
			writes = append(writes, mongo.NewReplaceOneModel().SetFilter(filter).SetReplacement(bson.M{"value": string(value)}).SetUpsert(true))
		}
	}

	if len(writes) == 0 {
		return nil
	}

	_, err := s.state.BulkWrite(ctx, writes, options.BulkWrite().SetOrdered(false))
	return err
}
