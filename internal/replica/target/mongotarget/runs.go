package mongotarget

import (
	"context"
	"errors"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/internal/db/mongodb"
)

// HasRun implements db.RunFinder. A run that was killed leaves the documents of its sessions, so they prove nothing.
func (s *session) HasRun(ctx context.Context) (bool, error) {
	sessions, err := s.state.CountDocuments(ctx, bson.M{"_id": s.allOf("session")})
	if sessions > 0 {
		return false, errors.ErrUnsupported
	}

	return false, mongodb.WrapError("list the sessions", err)
}
