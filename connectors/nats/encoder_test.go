package nats

import (
	"log/slog"
	"maps"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func TestACoreCopyDropsAndCountsTheTTL(t *testing.T) {
	t.Parallel()
	config := &Config{Subject: "a", NoJetStream: true}
	compiled, errs := config.compileTemplates()
	if errs != nil {
		t.Fatal(errs)
	}

	batch := message.NewBatch()
	(&delivery.Message[int]{
		Metadata: []delivery.Pair{{Name: jetstream.MsgTTLHeader, Value: "1h"}},
		Source:   appendProperties(nil, nats.Header{jetstream.MsgTTLHeader: {"1h"}}, "", time.Time{}),
	}).AddTo(batch, 0)

	claim := connectors.Claim{Spec: &route.Spec{FaithfulCopy: true}, Dropped: new(connectors.DroppedFields), Log: slog.New(slog.DiscardHandler)}
	e := &encoder{
		config: config, subjects: compiled.subject.NewNames(claim.Identity(), nil), metadata: compiled.headers.NewMetadata(claim.Identity()),
		losses: faithful.NewLosses(claim, faithful.Expiry),
	}

	sent, err := e.encode(batch, 0)
	if dropped := claim.Dropped.Counts(); err != nil || len(sent.Header) > 0 || !maps.Equal(dropped, map[string]int64{jetstream.MsgTTLHeader: 1}) {
		t.Errorf("sent %+v, %v, and dropped %v", sent, err, dropped)
	}
}
