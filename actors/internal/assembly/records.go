package assembly

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"reflect"
	"strconv"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

// Partitioning is the version of the scheme that splits inputs into partitions. It is part
// of the checkpoint key, so that a new scheme starts with new records.
const Partitioning = "1"

// NewRunID returns a random ID.
func NewRunID() string {
	var b [8]byte
	_, _ = rand.Read(b[:])
	return hex.EncodeToString(b[:])
}

// CommitRecord replaces the record of a claim, if next differs from it.
func CommitRecord(ctx context.Context, store checkpoint.Store, claim *connectors.Claim, next checkpoint.Record) (err error) {
	if !reflect.DeepEqual(next, claim.Record) {
		claim.Record, err = checkpoint.Commit(ctx, store, claim.Key, claim.Record, next)
	}

	return err
}

// WithOwnCalls returns the claim of a part of a run that works beside the others, such as one leg.
func WithOwnCalls(claim connectors.Claim) connectors.Claim {
	if claim.Unfenced != nil {
		claim.Unfenced = claim.Unfenced.Fork()
		claim.Gate = claim.Unfenced.Gate
	}

	return claim
}

// PositionText formats a position for people.
func PositionText(position message.Position) string {
	if n, ok := position.Number(); ok {
		return strconv.FormatInt(n, 10)
	}

	return position.Sort
}
