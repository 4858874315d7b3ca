package mongosource

import (
	"context"
	"errors"
	"sync"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

var _ db.Prover = (*source)(nil)

// readMark is the last change that a run has read, in a stream or through a copy.
type readMark struct {
	mu   sync.Mutex
	mark bson.Timestamp
	// searched is the time up to which no later change has to be looked for.
	searched bson.Timestamp
}

func (r *readMark) advance(mark, searched bson.Timestamp) (latest, searchedUntil bson.Timestamp) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mark, r.searched = mongodb.Later(r.mark, mark), mongodb.Later(r.searched, searched)
	return r.mark, r.searched
}

func (r *readMark) load() (mark, searched bson.Timestamp) {
	return r.advance(bson.Timestamp{}, bson.Timestamp{})
}

// check asks for a new run if the server has lost the change. Only Prove knows whether the target has got it.
func (r *readMark) check(ctx context.Context, database *mongo.Database) error {
	mark, _ := r.load()
	err := mongodb.CheckMark(ctx, database, mark)
	if errors.Is(err, fault.ErrGap) {
		return errors.New("the server was replaced")
	}

	return err
}

// Prove implements db.Prover. Evidence is a mark of the database, spelled like a position.
func (s *source) Prove(ctx context.Context, _ string, delivered db.Delivered) (db.Position, db.Evidence, error) {
	position, err := parseTime(string(delivered.Position))
	if err != nil {
		return "", "", err
	}

	mark, err := s.provenMark(ctx, max(delivered.Evidence, delivered.Copied), position)
	if err != nil {
		return "", "", mongodb.WrapError("read the changes", err)
	}

	s.read.mu.Lock()
	defer s.read.mu.Unlock()
	s.read.mark, s.read.searched = mark, *position.timestamp()
	return delivered.Position, db.Evidence(timeOf(mark).append(nil)), nil
}

func (s *source) provenMark(ctx context.Context, evidence db.Evidence, position clusterTime) (bson.Timestamp, error) {
	database, err := s.Database("")
	if err != nil {
		return bson.Timestamp{}, err
	}

	if evidence == "" {
		return mongodb.FindMark(ctx, database, bson.Timestamp{}, *position.timestamp())
	}

	mark, err := parseTime(string(evidence))
	if err != nil {
		return bson.Timestamp{}, err
	}

	return *mark.timestamp(), mongodb.CheckMark(ctx, database, *mark.timestamp())
}

// Witness implements db.Prover.
func (s *source) Witness(ctx context.Context) (db.Evidence, error) {
	database, err := s.Database("")
	if err != nil {
		return "", mongodb.WrapError("connect", err)
	}

	now, err := s.now(ctx)
	if err != nil {
		return "", err
	}

	known, searched := s.read.load()
	found, err := mongodb.FindMark(ctx, database, searched, *now.timestamp())
	if err == nil && found.After(known) { // it stands for the known one only if the server still has both
		err = s.read.check(ctx, database)
	}

	if err != nil {
		return "", mongodb.WrapError("read the changes", err)
	}

	latest, _ := s.read.advance(found, *now.timestamp())
	return db.Evidence(timeOf(latest).append(nil)), nil
}
