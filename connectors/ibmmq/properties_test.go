package ibmmq

import (
	"log/slog"
	"maps"
	"testing"

	"github.com/Azure/go-amqp"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func TestAFooterIsCountedAndAnEndlessTTLIsNone(t *testing.T) {
	t.Parallel()
	received := &amqp.Message{Value: "a", Header: &amqp.MessageHeader{TTL: unlimitedTTL}, Footer: amqp.Annotations{"x-sum": "b"}}
	batch := message.NewBatch()
	newMessage(received, nil, true).AddTo(batch, 0)

	claim := connectors.Claim{Spec: &route.Spec{FaithfulCopy: true}, Dropped: new(connectors.DroppedFields), Log: slog.New(slog.DiscardHandler)}
	faithful.NewLosses(claim, keptProperties...).Count(batch, 0)

	expiry, hasExpiry := batch.Meta(0, faithful.Expiry)
	if dropped := claim.Dropped.Counts(); hasExpiry || !maps.Equal(dropped, map[string]int64{"ibmmq.footer": 1}) {
		t.Errorf("got the expiry %q, and dropped %v", expiry, dropped)
	}
}
