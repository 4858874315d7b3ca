//go:build servers

package mongosource

import (
	"errors"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

func TestProveNeedsTheLastChange(t *testing.T) {
	f := newFixture(t, db.Selection{})
	prover, beforeAll := f.source.(db.Prover), db.Evidence(must(f.source.Now(f.ctx)))
	f.insert("people", bson.M{})
	f.check(f.db.Drop(f.ctx))
	dropped := must(prover.Witness(f.ctx))
	f.insert("people", bson.M{})

	position, copied := must(f.source.Now(f.ctx)), must(prover.Witness(f.ctx))
	if _, learned, err := prover.Prove(f.ctx, "", db.Delivered{Position: position}); err != nil || learned != copied || learned <= dropped {
		t.Errorf("learned %s, %v, want %s", learned, err, copied)
	}

	for evidence, want := range map[db.Evidence]error{copied: nil, dropped: nil, beforeAll: fault.ErrGap} {
		if _, _, err := prover.Prove(f.ctx, "", db.Delivered{Position: position, Copied: evidence}); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", evidence, err, want)
		}
	}
}
