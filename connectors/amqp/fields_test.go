package amqp

import (
	"log/slog"
	"maps"
	"math"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/connectors/faithful"
)

func TestHeadersAsText(t *testing.T) {
	for want, value := range map[string]any{
		"-3.14":   amqp091.Decimal{Scale: 2, Value: -314},
		"0.005":   amqp091.Decimal{Scale: 3, Value: 5},
		"[]":      []any(nil),
		"[NaN]":   []any{math.NaN()},
		`{"a":1}`: amqp091.Table{"a": int32(1)},
	} {
		if got := headerText(value); got != want {
			t.Errorf("%#v is %q, want %q", value, got, want)
		}
	}
}

func TestHeadersForTheServerAreDroppedAndCounted(t *testing.T) {
	for _, name := range []string{"CC", "BCC", "x-delivery-count", "x-acquired-count", "x-death"} {
		claim := connectors.Claim{Dropped: new(connectors.DroppedFields), Log: slog.New(slog.DiscardHandler)}
		e, sent := &encoder{isFaithful: true, losses: faithful.NewLosses(claim)}, amqp091.Publishing{}
		e.setMetadata(&sent, destination.Pair{Name: []byte(name), Value: []byte("text")}, nil)
		if dropped := claim.Dropped.Counts(); len(sent.Headers) > 0 || !maps.Equal(dropped, map[string]int64{name: 1}) {
			t.Errorf("%s: sent %v, and dropped %v", name, sent.Headers, dropped)
		}
	}
}

func FuzzDecodeTable(f *testing.F) {
	f.Add(encodeTable(amqp091.Table{"a": []any{nil, true, 1.5, "x", []byte{0}}, "b": amqp091.Table{"c": amqp091.Decimal{Scale: 1, Value: 2}, "d": time.Unix(5, 0)}}))
	f.Add("RgAAAAU")
	f.Fuzz(func(t *testing.T, text string) {
		table := decodeTable([]byte(text))
		if table == nil {
			return
		}

		if err := table.Validate(); err != nil {
			t.Fatal(err)
		}

		if encoded := encodeTable(table); encodeTable(decodeTable([]byte(encoded))) != encoded {
			t.Errorf("%#v changes when it is encoded and decoded", table)
		}
	})
}
