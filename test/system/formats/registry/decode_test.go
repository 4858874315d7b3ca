//go:build servers

package registry_test

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

func TestRecordsHaveTheFormOfTheirWriterOrOfTheReader(t *testing.T) {
	server := harness.SchemaRegistry(t)
	v1, v2, other := server.Register(t, "orders-value", orderV1), server.Register(t, "orders-value", orderV2), server.Register(t, "other", `"bytes"`)
	for settings, want := range map[string][]string{
		"":                   {`{"id":1}`, `{"id":2,"note":"x"}`, `"YWI="`},
		"version: latest":    {`{"id":1,"note":"none"}`, `{"id":2,"note":"x"}`, "!reader's schema"},
		"version: 1":         {`{"id":1}`, `{"id":2}`, "!reader's schema"},
		"schema: " + orderV1: {`{"id":1}`, `{"id":2}`, "!reader's schema"},
	} {
		check(t, openStep(t, readingRoute, registryStep(server, settings)), batchOf(framed(v1, "\x02"), framed(v2, "\x04\x02x"), framed(other, "ab")), want...)
	}

	_ = checkFails(t, openStep(t, readingRoute, registryStep(server, "version: 9")), batchOf(framed(v1, "\x02")), connectors.ClassPermanent, `no version 9 of subject "orders-value"`)
}

func TestAProtobufReaderChoosesTheFields(t *testing.T) {
	server := harness.SchemaRegistry(t)
	id := server.RegisterSchema(t, "s", sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax="proto3"; message A {} message B {int32 id=1; int32 n=2;}`})
	step := openStep(t, readingRoute, registryStep(server, `message: B, schema: 'syntax="proto3"; message B {int32 id=1;}'`))
	check(t, step, batchOf(framed(id, "\x02\x02\x08\x01\x10\x02"), framed(id, "\x00"), framed(id, "\x02\x08"), framed(id, "")), `{"id":1}`, "!is A, not B", "!schema 1", "!indexes")
}

func TestPartitionsShareOneRequestAndOneTable(t *testing.T) {
	server := harness.SchemaRegistry(t)
	id, stage := server.Register(t, "s", orderV1), openStage(t, readingRoute, registryStep(server, ""))
	tables := map[*message.Table]bool{}
	for range 5 {
		tables[check(t, must(stage.Open(t.Context(), connectors.Claim{})), batchOf(framed(id, "\x02")), `{"id":1}`).Row(0).Table] = true
	}

	if len(tables) != 1 || tables[nil] || server.Requests() != 1 {
		t.Errorf("tables %v, %d requests", tables, server.Requests())
	}
}

func TestAnUnknownIDIsAskedForOncePerBatch(t *testing.T) {
	server := harness.SchemaRegistry(t)
	step := openStep(t, readingRoute, registryStep(server, ""))
	garbage := batchOf(slices.Repeat([]string{framed(1, "\x02"), framed(0, ""), framed(1<<31, ""), "{}"}, 50)...)
	check(t, step, garbage, slices.Repeat([]string{"!schema 1: not found", "!schema id", "!schema id", "!schema id"}, 50)...)
	if server.Requests() != 1 {
		t.Errorf("%d requests", server.Requests())
	}

	// The id that was garbage a moment ago is valid now.
	server.Register(t, "s", orderV1)
	check(t, step, batchOf(framed(1, "\x02")), `{"id":1}`)
}

func TestKeysAreDecodedOnlyIfTheyHaveASchema(t *testing.T) {
	server := harness.SchemaRegistry(t)
	value, decoded := " => "+framed(server.Register(t, "orders-value", orderV1), "\x02"), ` => {"id":1}`
	text, record := server.Register(t, "a", `"string"`), framed(server.Register(t, "b", orderKey), "\x04")
	number := framed(text, "\x04ab") // also the 64-bit number 33,841,506
	keys := func() *message.Batch {
		return batchOf("plain"+value, framed(text, "\x06a\"b")+value, record+value, number+value, framed(77, "")+value, record+" => damaged")
	}

	check(t, openStep(t, readingRoute, registryStep(server, "")), keys(),
		"plain"+decoded, `a"b`+decoded, `{"id":2}`+decoded, number+decoded, framed(77, "")+decoded, "!value")
	check(t, openStep(t, readingRoute, registryStep(server, "keys: encoded")), keys(),
		"!key", `a"b`+decoded, `{"id":2}`+decoded, "ab"+decoded, "!key: schema 77", "!value")
	check(t, openStep(t, readingRoute, registryStep(server, "keys: plain")), batchOf(record+value), record+decoded)

	server.Register(t, "orders-key", `"string"`)
	check(t, openStep(t, readingRoute, registryStep(server, "")), batchOf(number+value), "ab"+decoded)
}

func TestTombstonesFollowTheOutput(t *testing.T) {
	server := harness.SchemaRegistry(t)
	key := framed(server.Register(t, "orders-key", orderKey), "\x04")
	const table = "output: {sqlx: {url: 'postgres://db.invalid/d', table: t, columns: auto, key: id}}\n"
	for _, c := range []struct {
		output, settings string
		want             []string
	}{
		{"output: {file: {path: out.jsonl}}\n", "", []string{"!schema id"}},
		{"on_error: stop\n", "", []string{"!schema id", "7 => " + tombstone}},
		{"output: {kafka: {url: 'broker.invalid:9092', topic: b}}\n", "", []string{`{"id":2} => ` + tombstone, "!schema id", "7 => " + tombstone}},
		{table, "", []string{"!tombstones: delete", "!schema id", "!tombstones: delete"}},
		{table, "tombstones: delete", []string{`{"id":2} => {"id":2}`, "!schema id", "!key.fields"}},
		{table, "tombstones: delete, key: {fields: id}", []string{`{"id":2} => {"id":2}`, "!schema id", `7 => {"id":"7"}`}},
	} {
		check(t, openStep(t, readingRoute+c.output, registryStep(server, c.settings)), batchOf(key+" => "+tombstone, "bad", "7 => "+tombstone), c.want...)
	}
}

func TestAvroAndProtobufAllocateNothingPerMessage(t *testing.T) {
	for _, schema := range []sr.Schema{{Schema: orderV2}, {Type: sr.TypeProtobuf, Schema: `syntax="proto3"; message A {int64 id=1; string note=2;}`}} {
		server := harness.SchemaRegistry(t)
		server.RegisterSchema(t, "orders-value", schema)
		server.Register(t, "orders-key", `"long"`)
		steps := []connectors.Middleware{openStep(t, writingRoute, registryStep(server, "key: {fields: id}")), openStep(t, readingRoute, registryStep(server, ""))}

		const record = `7 => {"id":7,"note":"x"}`
		batch := batchOf(slices.Repeat([]string{record}, 1000)...)
		allocations := testing.AllocsPerRun(20, func() {
			for _, step := range steps {
				if err := step.Process(t.Context(), batch); err != nil {
					t.Fatal(err)
				}
			}
		})
		if allocations > 100 || recordOf(batch, 999) != record {
			t.Errorf("%v: %v allocations for 1,000 messages such as %q", schema.Type, allocations, recordOf(batch, 999))
		}
	}
}

func BenchmarkDecodeAvro(b *testing.B) {
	server := harness.SchemaRegistry(b)
	server.Register(b, "orders-value", `{"type":"record","name":"Order","fields":[{"name":"id","type":"long"},{"name":"name","type":"string"},
		{"name":"email","type":["null","string"]},{"name":"ratio","type":"double"},{"name":"at","type":{"type":"long","logicalType":"timestamp-micros"}},
		{"name":"total","type":{"type":"bytes","logicalType":"decimal","precision":12,"scale":2}}]}`)

	const record = `k => {"id":123456,"name":"Ada Lovelace","email":"ada@example.com","ratio":123.37,"at":"2026-01-02T03:04:05.123456Z","total":"1234.25"}`
	encoded, batch := batchOf(slices.Repeat([]string{record}, 1000)...), batchOf()
	err := openStep(b, writingRoute, registryStep(server, "")).Process(b.Context(), encoded)

	step := openStep(b, readingRoute, registryStep(server, ""))
	for err == nil && b.Loop() {
		batch.Clear()
		batch.AppendAll(encoded)
		err = step.Process(b.Context(), batch)
	}

	if err != nil {
		b.Fatal(err)
	}
}
