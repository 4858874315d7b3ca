package connectors_test

import (
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Hazard: after an upgrade, a broker takes a repeated write for a new message.
func TestRepeatKeysNeverChange(t *testing.T) {
	t.Parallel()
	batch := message.NewBatch()
	batch.Append(nil, 7, 8)
	batch.Append(nil, 8, 9)
	batch.AddText(route.MessageIDKey, "order-1")
	batch.AddText(route.IDKey, "letter-1")

	for leg, want := range map[string]string{
		connectors.LegOut:         "38a09998b642d97ba804c9ece8c242a2 0a0b206e816ce931dd1259e2ea4a5fae",
		connectors.LegDeadLetters: "38a09998b642d97ba804c9ece8c242a2 b00494ca83f278d11e00e14ae345dfd0",
	} {
		claim := connectors.Claim{RouteUID: "uid", Series: "s", Leg: leg, Partition: connectors.Partition{ID: "p"}, Spec: &route.Spec{}}
		if got := claim.RepeatKeys().Of(batch, 0) + " " + claim.RepeatKeys().Of(batch, 1); got != want {
			t.Errorf("%s: got %s", leg, got)
		}
	}
}
