//go:build servers

package mongosource

import (
	"context"
	"errors"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/relay"
)

func (f *fixture) rowsOfNumbers(count int) db.Rows {
	documents := make([]any, count)
	for i := range documents {
		documents[i] = bson.M{"_id": i}
	}

	f.insert("numbers", documents...)
	taken := must(f.source.Snapshot(f.ctx, must(f.source.Tables(f.ctx))))
	return taken.Rows(taken.Tables()[0], "")
}

func TestCopyOutlivesItsCursor(t *testing.T) {
	f, count := newFixture(t, db.Selection{}), 0
	f.check(f.rowsOfNumbers(300).Each(t.Context(), func(db.Row) error {
		if count++; count > 1 {
			return nil
		}

		var idle []bson.Raw
		pipeline := []bson.M{{"$currentOp": bson.M{"idleCursors": true}}, {"$match": bson.M{"type": "idleCursor", "ns": f.db.Name() + ".numbers"}}}
		f.check(must(f.db.Client().Database("admin").Aggregate(f.ctx, pipeline)).All(f.ctx, &idle))
		if command := idle[0].Lookup("cursor", "originatingCommand").Document(); command.Lookup("maxTimeMS").IsZero() {
			t.Errorf("defaultMaxTimeMS applies to %s", command)
		}

		return f.db.RunCommand(f.ctx, bson.D{{Key: "killCursors", Value: "numbers"}, {Key: "cursors", Value: bson.A{idle[0].Lookup("cursor", "cursorId")}}}).Err()
	}))

	if count != 300 {
		t.Errorf("%d documents", count)
	}
}

func TestThrottleHoldsTheCopyBack(t *testing.T) {
	rows := newFixture(t, db.Selection{}).rowsOfNumbers(300)
	ctx, cancel := context.WithCancel(relay.WithThrottle(t.Context(), relay.NewThrottle(1)))
	defer time.AfterFunc(time.Second, cancel).Stop()

	if err := rows.Each(ctx, func(db.Row) error { return nil }); !errors.Is(err, context.Canceled) {
		t.Errorf("at a byte per second: %v", err)
	}
}
