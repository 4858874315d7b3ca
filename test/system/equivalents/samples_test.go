package equivalents

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb"
	"github.com/mqbridge/mqb/connectors/builtin"
)

// samples are the lists of a test in a route file, without their brackets. Empty metadata must be absent.
type samples struct{ given, expect string }

const (
	ann       = `{"id":1,"name":"Ann","city":"Oslo"}`
	annMoved  = `{"id":1,"name":"Ann","city":"Rome"}`
	tombstone = `{$key: '{"id":1}', $metadata: {mqb.kafka.tombstone: "true"}}`
)

// event returns a change event of Debezium without its schema.
func event(op, before, after string) string {
	return fmt.Sprintf(`{"before":%s,"after":%s,"source":{"db":"shop","schema":"public","table":"customers","ts_ms":1},"op":%q,"ts_ms":2}`, before, after, op)
}

func keyed(payload string) string { return `{$key: '{"id":1}', $payload: ` + payload + `}` }

var (
	update       = event("u", ann, annMoved)
	updateAndEnd = keyed(update) + "," + keyed(event("d", annMoved, "null")) + "," + tombstone
)

// sampleCases are for rows that have only steps.
var sampleCases = map[string]samples{
	"Cast":                          {`{id: "42", price: "9.5", zip: 12345, ok: "true", note: x}`, `{id: 42, price: 9.5, zip: "12345", ok: true, note: x}`},
	"DropHeaders":                   {`{$payload: {}, $metadata: {secret: s, app: shop}}`, `{$payload: {}, $metadata: {secret: "", app: shop}}`},
	"ExtractField$Key":              {keyed(ann) + "," + tombstone, `{$key: "1", $payload: ` + ann + `}, {$key: "1"}`},
	"ExtractField$Value":            {`{meta: {v: 1}, data: ` + ann + `},` + tombstone, ann + "," + tombstone},
	"Filter with HasHeaderKey":      {`{$payload: [1], $metadata: {skip: x}}, {$payload: [2], $metadata: {skip: ""}}, [3]`, `[3]`},
	"Filter with RecordIsTombstone": {ann + "," + tombstone, ann},
	"Flatten": {
		`{id: 1, user: {name: Ann, address: {city: Oslo}}, tags: [a]},` + tombstone,
		`{id: 1, user_name: Ann, user_address_city: Oslo, tags: [a]},` + tombstone,
	},
	"HeaderFrom":                   {`{id: 1, tenant: acme}`, `{$payload: {id: 1}, $metadata: {tenant: acme}}`},
	"HoistField":                   {ann, `{payload: ` + ann + `}`},
	"HoistField of a string":       {`'hello "you"'`, `{line: 'hello "you"'}`},
	"InsertField":                  {`{$payload: {id: 1}, $time: 1700000000000}`, `{id: 1, source: shop, ts: 1700000000000}`},
	"InsertHeader":                 {ann, `{$payload: ` + ann + `, $metadata: {app: shop}}`},
	"MaskField":                    {`{name: Ann, ssn: 123-45-6789, salary: 5000}, {name: Bo}`, `{name: Ann, ssn: "***", salary: 0}, {name: Bo}`},
	"ReplaceField":                 {`{id: 1, fname: Ann, password: x}`, `{id: 1, first_name: Ann}`},
	"ReplaceField with include":    {ann, `{id: 1, name: Ann}`},
	"TimestampConverter to string": {`{at: 1700000000000}`, `{at: "2023-11-14 22:13:20"}`},
	"TimestampConverter to unix":   {`{at: "2023-11-14T22:13:20Z"}`, `{at: 1700000000000}`},
	"ValueToKey":                   {`{id: 7, region: eu, n: 1}`, `{$key: '{"id":7,"region":"eu"}', $payload: {id: 7, region: eu, n: 1}}`},

	"ConvertCloudEventToSaveableForm": {
		`{specversion: "1.0", id: e1, source: /shop, type: created, data: {n: 1}}`, `{id: e1, source: /shop, type: created, payload: '{"n":1}'}`,
	},
	"EnforceRecordSize": {`{body: é123456789abc}, {body: é}, {body: null}`, `{body: é123456789}, {body: é}, {body: null}`},
	"ExtractChangedRecordState": {
		update + "," + event("c", "null", ann),
		`{$payload: ` + update + `, $metadata: {Changed: city}}, {$payload: ` + event("c", "null", ann) + `, $metadata: {Changed: ""}}`,
	},
	"ExtractNewRecordState": {updateAndEnd, keyed(annMoved) + "," + tombstone},
	"ExtractNewRecordState with rewrite": {
		updateAndEnd,
		`{id: 1, name: Ann, city: Rome, __op: update, __table: customers, __deleted: false}, {id: 1, name: Ann, city: Rome, __op: delete, __table: customers, __deleted: true}`,
	},
	"Filter":          {update + "," + event("u", `{"id":2}`, `{"id":2}`) + "," + event("c", "null", `{"id":2}`), event("u", `{"id":2}`, `{"id":2}`)},
	"HeaderToValue":   {`{$payload: {id: 1}, $metadata: {trace: abc}}`, `{$payload: {id: 1, trace: abc}, $metadata: {trace: ""}}`},
	"StringifyFields": {`{after: {properties: {a: [1, 2]}}}, {after: null}`, `{after: {properties: '{"a":[1,2]}'}}, {after: null}`},
	"TimezoneConverter": {
		`{after: {created_at: "2011-01-11T16:40:30.123456789+00:00"}}`, `{after: {created_at: "2011-01-11T11:40:30.123456789-05:00"}}`,
	},
	"ExtractNewDocumentState": {`{_id: {$oid: 5f1d}, address: {city: Oslo}}`, `{_id: {$oid: 5f1d}, address_city: Oslo}`},
	"MongoToRelationalMapper": {
		`{customer: {address: {city: Oslo}}, items: [{sku: a}, {sku: b}], price: "9.50"}, {customer: Ann, items: []}`,
		`{city: Oslo, second_sku: b, price: 9.5, document: '{"customer":{"address":{"city":"Oslo"}},"items":[{"sku":"a"},{"sku":"b"}],"price":"9.50"}'},` +
			`{city: null, second_sku: null, price: null, document: '{"customer":"Ann","items":[]}'}`,
	},

	"deleted()": {
		`{doc: {type: a}}, {doc: {urls: [u]}}, {}, {doc: {urls: ["https://x.dev/"]}}, {doc: {type: bar}}, {$payload: {}, $metadata: {topic: foo}}`,
		`{doc: {type: a}}, {doc: {urls: [u]}}, {}`,
	},
	"mapping with null fields": {
		`{key: D-1, fields: {assignee: null}}, {key: D-2, fields: {assignee: {displayName: Jo}}}`, `{key: D-1, assignee: Unassigned}, {key: D-2, assignee: Jo}`,
	},
	"unarchive": {
		`{tag_name: v1.2, assets: [{name: linux, download_count: 5}, {name: checksums, download_count: 1}, {name: mac, download_count: 2}]}`,
		`{version: "1.2", dist: linux, downloads: 5}, {version: "1.2", dist: mac, downloads: 2}`,
	},
	// The tests of delay show how long a younger record waits.
	"sleep in a retry queue": {`{$payload: {id: 1}, $time: 1700000000000}`, `{id: 1}`},
}

func TestStepsOnSamples(t *testing.T) {
	t.Parallel()
	runCases(t, sampleCases, func(t *testing.T, r row, c samples) {
		if r.input != "" || r.output != "" || r.schedule != "" {
			t.Fatal("samples can test only steps")
		}

		tests := strings.NewReplacer("GIVEN", c.given, "EXPECT", c.expect).Replace("tests:\n  - given: [GIVEN]\n    expect: [EXPECT]\n")
		must(t, mqb.Test(t.Context(), r.route(`kafka: {url: "127.0.0.1:1", topic: in}`, `kafka: {url: "127.0.0.1:1", topic: out}`)+tests, mqb.Types(builtin.Registry())))
	})
}
