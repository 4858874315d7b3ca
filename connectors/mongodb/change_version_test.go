//go:build servers

package mongodb_test

import (
	"context"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/test/runs"
)

// The changes of a transaction share their cluster time.
func TestVersionsRiseWithEachChange(t *testing.T) {
	t.Parallel()
	from := newOrigin(t)
	from.do(from.coll.InsertOne(t.Context(), bson.M{"_id": 1, "v": 0}))
	session, err := from.coll.Database().Client().StartSession()
	must(t, err)
	defer session.EndSession(t.Context())

	update := func(ctx context.Context) {
		from.do(from.coll.UpdateByID(ctx, 1, bson.M{"$inc": bson.M{"v": 1}}))
	}

	runs.NewPartition(t).CheckVersions(from.source("consume: capture_all"), func() int {
		update(t.Context())
		from.do(session.WithTransaction(t.Context(), func(ctx context.Context) (any, error) {
			for range 4 {
				update(ctx)
			}

			return true, nil
		}))
		return 5
	})
}
