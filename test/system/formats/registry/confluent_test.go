//go:build servers

package registry_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/mqbridge/mqb/test/harness"
)

func TestValidationOfJSONCanBeSwitchedOff(t *testing.T) {
	server := harness.SchemaRegistry(t)
	record := framed(server.RegisterSchema(t, "orders-value", sr.Schema{Type: sr.TypeJSON, Schema: `{"type":"object","required":["id"]}`}), "{}")

	for routeText, records := range map[string][2]string{readingRoute: {record, "{}"}, writingRoute: {"{}", record}} {
		check(t, openStep(t, routeText, registryStep(server, "")), batchOf(records[0]), "!validate_json: false")
		check(t, openStep(t, routeText, registryStep(server, "validate_json: false")), batchOf(records[0], records[0]+"x"), records[1], "!not JSON")
	}
}

func TestADecodedMessageKeepsItsKind(t *testing.T) {
	server := harness.SchemaRegistry(t)
	id := server.RegisterSchema(t, "orders-value", sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; package shop; import "without/reference.proto";
		message Payment { int32 cents = 1; int32 fee = 2; } message Refund { int32 cents = 1 [(rules).min = 1]; }`})
	payment, refund := framed(id, "\x00\x08\x05"), framed(id, "\x02\x02\x08\x05")

	for _, test := range []struct{ mapping, settings, want string }{
		{"", "", refund},
		{"", "message: Payment", payment},
		{"cents: $.cents", "", refund},
		{"fee: $.cents", "", framed(id, "\x00\x10\x05")},
	} {
		batch := check(t, openStep(t, readingRoute, registryStep(server, "")), batchOf(refund), `{"cents":5}`)
		if test.mapping != "" {
			if err := openStep(t, readingRoute, "{transform: {mapping: {"+test.mapping+"}}}").Process(t.Context(), batch); err != nil {
				t.Fatal(err)
			}
		}

		check(t, openStep(t, writingRoute, registryStep(server, test.settings)), batch, test.want)
	}

	// A new field doesn't always change the description of a row.
	batch := check(t, openStep(t, readingRoute, registryStep(server, "")), batchOf(refund), `{"cents":5}`)
	batch.SetPayload(0, []byte(`{"cents":5,"fee":1}`))
	check(t, openStep(t, writingRoute, registryStep(server, "")), batch, payment+"\x10\x01")
}
