//go:build servers

package registry_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// rowsOf returns rows whose columns are integers. The first one is the key.
func rowsOf(columns string, records ...string) *message.Batch {
	table := &message.Table{Name: "order items", Key: []int{0}}
	for name := range strings.FieldsSeq(columns) {
		table.Columns = append(table.Columns, message.Column{Name: name, Type: message.TypeInt, Size: 64})
	}

	batch := batchOf(records...)
	batch.DescribeAll(table)

	return batch
}

func TestSubjectsAreNamedAsConfigured(t *testing.T) {
	for settings, subject := range map[string]string{
		"": "orders-value", "subject_strategy: record": "shop.Order", "subject_strategy: topic_record": "orders-shop.Order",
		"subject: 'a/b?c #%'": "a/b?c #%", "subject: '..'": "..", "subject: 'kind-${payload:id}'": "kind-1",
	} {
		server := harness.SchemaRegistry(t)
		check(t, openStep(t, writingRoute, registryStep(server, "schema: '"+orderV1+"', "+settings)), batchOf(`k => {"id":1}`), "k => "+framed(1, "\x02"))
		if !server.Store.SubjectExists(subject) {
			t.Errorf("%s: no subject %s", settings, subject)
		}
	}
}

func TestEachTopicOfATemplateHasItsSubjects(t *testing.T) {
	server := harness.SchemaRegistry(t)
	a, b, key := server.Register(t, "to-a-value", orderV1), server.Register(t, "to-b-value", orderV2), server.Register(t, "to-b-key", `"long"`)
	batch := batchOf(`3 => {"id":1}`, `3 => {"id":1}`, `3 => {"id":1}`)
	batch.PutMeta(0, "kind", []byte("a"))
	batch.PutMeta(1, "kind", []byte("b"))

	step := openStep(t, strings.Replace(writingRoute, "orders", "'to-${metadata:kind}'", 1), registryStep(server, ""))
	check(t, step, batch, "3 => "+framed(a, "\x02"), framed(key, "\x06")+" => "+framed(b, "\x02\x08none"), "!kind")
}

func TestATemplateRegistersABoundedNumberOfSubjects(t *testing.T) {
	server, batch := harness.SchemaRegistry(t), batchOf()
	for n := range int64(2001) {
		batch.Append(fmt.Appendf(nil, `{"id":%d}`, n), n, n+1)
	}

	step := openStep(t, writingRoute, registryStep(server, "subject: 's${payload:id}', schema: "+orderV1))
	_ = checkFails(t, step, batch, connectors.ClassPermanent, `"s2000" is new`)
}

func TestANewVersionIsFoundBeforeARecordIsRefused(t *testing.T) {
	server := harness.SchemaRegistry(t)
	v1 := server.Register(t, "orders-value", orderV1)
	latest, pinned := openStep(t, writingRoute, registryStep(server, "")), openStep(t, writingRoute, registryStep(server, "version: 1"))
	const wider = `{"id":1,"note":"x"}`
	check(t, latest, batchOf(`{"id":1}`, wider), framed(v1, "\x02"), "!note")

	v2 := server.Register(t, "orders-value", orderV2)
	server.Stop()
	_ = checkFails(t, latest, batchOf(wider), connectors.ClassConnection, "unreachable")

	server.Restart(t)
	check(t, latest, batchOf(wider), framed(v2, "\x02\x02x"))
	check(t, pinned, batchOf(wider), "!note")
	// The subject is somebody else's, so a new column doesn't change it.
	check(t, latest, rowsOf("id extra", `{"id":1,"extra":2}`), "!extra")
}

func TestADerivedSchemaFollowsItsTable(t *testing.T) {
	server := harness.SchemaRegistry(t)
	step := openStep(t, writingRoute, registryStep(server, ""))
	_ = checkFails(t, step, batchOf(`{"id":1}`), connectors.ClassPermanent, "set schema_file")
	_ = checkFails(t, step, rowsOf("id", `{"id":1,"made":2}`), connectors.ClassPermanent, `field "made"`)

	check(t, step, rowsOf("id", `{"id":1}`, `{"id":"x"}`), framed(1, "\x02\x02"), "!id")
	check(t, step, rowsOf("id n", `{"id":1,"n":2}`), framed(2, "\x02\x02\x02\x04"))
}

func TestChangesBecomeRecordsAndTombstones(t *testing.T) {
	server := harness.SchemaRegistry(t)
	batch := rowsOf("id n", `[1] => {"id":1,"n":2}`, `[1] => {"id":1}`, `{}`, `[1] => {"id":1}`)
	for i, op := range []message.Op{message.OpInsert, message.OpDelete, message.OpTruncate, message.OpUpdate} {
		batch.SetRow(i, message.Row{Table: batch.Row(i).Table, Op: op})
	}

	batch.NoteUnchanged(1)
	key := framed(1, "\x02\x02") + " => "
	step := openStep(t, writingRoute, registryStep(server, "keys: encoded"))
	check(t, step, batch, key+framed(2, "\x02\x02\x02\x04"), key+tombstone, "!truncate", "!REPLICA IDENTITY")
	check(t, step, batchOf(`{"id":1} => `+tombstone, `{"id":1,"n":2}`), key+tombstone, "!key.fields")
}

func TestWritingNeedsNoRightToRegisterAKnownSchema(t *testing.T) {
	server := harness.SchemaRegistry(t)
	id := server.Register(t, "orders-value", orderV1)
	server.Answer(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/versions") {
			t.Error("the step has tried to register")
		}

		server.Store.Handler().ServeHTTP(w, r)
	})

	check(t, openStep(t, writingRoute, registryStep(server, "schema: '"+orderV1+"'")), batchOf(`{"id":1}`), framed(id, "\x02"))
	_ = checkFails(t, openStep(t, writingRoute, registryStep(server, "register: false, schema: "+orderV2)), batchOf(`{"id":1}`), connectors.ClassPermanent, "register: false")
}

func TestASchemaThatCannotBeWrittenStopsTheRoute(t *testing.T) {
	server := harness.SchemaRegistry(t)
	rules := &sr.SchemaRuleSet{DomainRules: []sr.SchemaRule{{Name: "hide", Type: "ENCRYPT", Mode: sr.SchemaRuleModeWriteRead}}}
	server.RegisterSchema(t, "orders-value", sr.Schema{Schema: orderV1, SchemaRuleSet: rules})
	_ = checkFails(t, openStep(t, writingRoute, registryStep(server, "")), batchOf(`{"id":1}`), connectors.ClassPermanent, `rule "hide"`)

	server.Answer(answerWith(http.StatusConflict, `{"error_code":409,"message":"incompatible with an earlier schema"}`))
	_ = checkFails(t, openStep(t, writingRoute, registryStep(server, "keys: plain, schema: "+orderV2)), batchOf(`{"id":1}`), connectors.ClassPermanent, "incompatible")
}

func TestGivenSchemasAreRegisteredWithTheirReferences(t *testing.T) {
	server, dir := harness.SchemaRegistry(t), t.TempDir()
	server.Register(t, "avro-part", orderV1)
	server.RegisterSchema(t, "json-part", sr.Schema{Type: sr.TypeJSON, Schema: `{"properties":{"id":{"type":"integer"}}}`})
	writeFile(t, dir, "shop/base.proto", `syntax="proto3"; message Order {int32 id=1;}`)
	writeFile(t, dir, "shop/all.proto", `syntax="proto3"; import public "shop/base.proto"; import "google/protobuf/empty.proto";`)

	for _, settings := range []string{
		"subject: a, schema: {type: record, name: Box, fields: [{name: o, type: shop.Order}]}, references: [{name: shop.Order, subject: avro-part, version: 1}]",
		"subject: j, schema: {type: object, properties: {o: {$ref: order.json}}}, references: [{name: order.json, subject: json-part, version: 1}]",
		"subject: p, message: Box, schema_file: " + writeFile(t, dir, "box.proto", `syntax="proto3"; import "shop/all.proto"; message A {} message Box {Order o=1;}`),
	} {
		const record = `{"o":{"id":1}}`
		writer, batch := openStep(t, writingRoute, registryStep(server, settings)), batchOf(record)
		check(t, writer, batchOf(`{"o":{"id":"x"}}`), "!o.id")
		if err := writer.Process(t.Context(), batch); err != nil {
			t.Fatal(err)
		}

		check(t, openStep(t, readingRoute, registryStep(server, "")), batch, record)
	}
}
