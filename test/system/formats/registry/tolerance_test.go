//go:build servers

package registry_test

import (
	"fmt"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

const (
	longFraction = `{"id":0.50000001}`
	halfAsFloat  = "\x00\x00\x00\x3f"
)

func TestAValueIsRoundedUnlessItIsAKeyOrANewVersionHoldsIt(t *testing.T) {
	const schema = `{"type":"record","name":"R","fields":[{"name":"id","type":%q}]}`
	float, text := fmt.Sprintf(schema, "float"), fmt.Sprintf(schema, "string")
	server := harness.SchemaRegistry(t)
	v1 := server.Register(t, "orders-value", float)
	step := openStep(t, writingRoute, registryStep(server, "keys: plain"))
	check(t, step, batchOf(longFraction), framed(v1, halfAsFloat))

	v2 := server.Register(t, "orders-value", text)
	check(t, step, batchOf(longFraction), framed(v2, "\x140.50000001"))

	server.Register(t, "orders-key", float)
	check(t, openStep(t, writingRoute, registryStep(server, "key: {fields: [id]}")), batchOf(longFraction), "!can't hold exactly")
}

func TestProtobufRoundsAFractionToAFloat(t *testing.T) {
	file := writeFile(t, t.TempDir(), "r.proto", `syntax = "proto3"; message R { float id = 1; }`)
	step := openStep(t, writingRoute, fmt.Sprintf("protobuf: {schema_file: %q}", file))
	check(t, step, batchOf(longFraction, `{"id":16777217}`), "\x0d"+halfAsFloat, "!can't hold exactly")
}
