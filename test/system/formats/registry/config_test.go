//go:build servers

package registry_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// unopenedStep is for routes that are only decoded.
func unopenedStep(settings string) string {
	return registryStep(&harness.RegistryServer{URL: "http://registry.invalid"}, settings)
}

// validate returns the errors and warnings of a route, like mqbctl validate.
func validate(types route.Types, routeText, step string) string {
	text := "routes:\n  r:\n    " + strings.ReplaceAll(fmt.Sprintf(routeText, step), "\n", "\n    ")
	file, err := route.Decode("routes.yaml", []byte(text), types, route.Options{})
	if err != nil {
		return err.Error()
	}

	missing, err := file.Routes[0].CheckFiles()
	return fmt.Sprint(file.Warnings, missing, err)
}

func TestMistakesShowAtValidate(t *testing.T) {
	dir := t.TempDir()
	two := writeFile(t, dir, "two.proto", `syntax="proto3"; message A {} message B {}`)
	writingTo := func(endpoint string) string { return strings.Replace(writingRoute, ordersTopic, endpoint, 1) }
	for _, c := range [][3]string{
		{readingRoute, "{schema_registry: {url: 'ftp://registry.invalid'}}", "url: is not an HTTP URL"},
		{readingRoute, unopenedStep("subject: s"), "subject: has no effect"},
		{readingRoute, unopenedStep("register: false"), "only for outputs"},
		{readingRoute, unopenedStep("key: {version: 0}"), "key.version: must be latest"},
		{readingRoute, unopenedStep("token: t, username: u"), "one kind of login"},
		{readingRoute, "{filter: id > 1}, " + unopenedStep(""), "filter can't see the fields of payloads before schema_registry"},
		{writingRoute, unopenedStep("") + ", {filter: id > 1}", "filter can't see the fields of payloads after schema_registry"},
		{writingRoute, unopenedStep("schema: {type: recrod}"), "recrod"},
		{writingRoute, unopenedStep("schema: {type: object, required: 1}"), "not a valid JSON schema"},
		{writingRoute, unopenedStep("subject_strategy: record"), "needs the name"},
		{writingRoute, unopenedStep("keys: plain, key: {fields: id}"), "no effect with keys: plain"},
		{writingRoute, unopenedStep("message: Missing, schema_file: " + two), "Missing"},
		{writingRoute, unopenedStep("message: A, schema_file: " + writeFile(t, dir, "c.proto", `import "two.proto"; message C {}`)), "imported file"},
		{writingTo("file: {path: out}"), unopenedStep(""), "subject: is required"},
		{writingTo("file: {path: out, format: csv}"), unopenedStep("subject: s"), "csv needs fields"},
		{writingTo("kafka: {url: 'broker.invalid:1', topic: t, partition_key: '${payload:id}'}"), unopenedStep(""), "partition_key: reads a field"},
		{writingTo("kafka: {url: 'broker.invalid:1', topic: t, partition_key: id}"), unopenedStep("keys: encoded"), "partition_key replaces"},
		{writingTo("fanout: [{kafka: {url: 'broker.invalid:1', topic: '${payload:id}'}}]"), "{avro: {schema: long}}", "topic: reads a field"},
		{readingRoute, "{avro: {}}", "schema_file: is required"},
		{readingRoute, "{avro: {schema: lnog}}", "lnog"},
		{readingRoute, "{avro: {schema_file: " + two + "}}", "schema_file: " + two},
		{readingRoute, "{avro: {schema_file: " + dir + "/none}}", "each node that runs the route needs it"},
		{readingRoute, "{protobuf: {schema_file: " + two + "}}", "one of A, B"},
		{readingRoute, "{protobuf: {schema_file: " + writeFile(t, dir, "bad.proto", "syntax=\"proto3\";\nmessage {") + "}}", "bad.proto:2"},
		{readingRoute, "{protobuf: {schema_file: " + writeFile(t, dir, "in/up.proto", `import "../two.proto";`) + "}}", "../two.proto"},
	} {
		if got := validate(builtin.Registry(), c[0], c[1]); !strings.Contains(got, c[2]) {
			t.Errorf("%s: %s\nwant %s", c[1], got, c[2])
		}
	}
}

func TestAccessRulesCoverAddressesAndFiles(t *testing.T) {
	allowed, other := t.TempDir(), t.TempDir()
	types := builtin.Registry().WithAccess(must(route.NewAccess(route.AccessOptions{FileRoots: []string{allowed}, Egress: []string{"broker.invalid", "registry.invalid"}})))
	for step, field := range map[string]string{
		"{schema_registry: {url: 'http://registry.invalid,http://other.invalid'}}":    "schema_registry.url: ",
		unopenedStep("oauth2: {client_id: c, token_url: 'http://other.invalid'}"):     "oauth2.token_url: ",
		unopenedStep("key: {schema_file: " + other + "/a}"):                           "key.schema_file: ",
		"{protobuf: {schema_file: " + allowed + "/a, import_paths: [" + other + "]}}": "protobuf.import_paths: ",
	} {
		if got := validate(types, readingRoute, step); !strings.Contains(got, field) {
			t.Errorf("%s: %s", step, got)
		}
	}
}

func TestDecodedPartsStayExactlyOnce(t *testing.T) {
	for _, step := range []string{unopenedStep("token: hunter2"), unopenedStep("version: latest"), "{avro: {schema: long}}", "{protobuf: {schema_file: a.proto}}"} {
		spec := must(route.DecodeRoute("r", fmt.Sprintf(readingRoute, step)+"output: {object_store: {url: 's3://lake/orders'}}", builtin.Registry()))
		if got := route.Infer(spec, builtin.Registry()).Guarantee; got != route.ExactlyOnce || spec.Output.SinkCapabilities().Repeat != route.RepeatByName || strings.Contains(spec.Masked(), "hunter2") {
			t.Errorf("%s:\n%s", got, spec.Masked())
		}
	}
}

func TestAvroWithoutARegistry(t *testing.T) {
	step := "{avro: {schema_file: " + writeFile(t, t.TempDir(), "order.avsc", "\ufeff"+orderV1) + "}}"
	check(t, openStep(t, writingRoute, step), batchOf(`k => {"id":1}`, tombstone, `{}`), "k => \x02", tombstone, "!id")
	if batch := check(t, openStep(t, readingRoute, step), batchOf("\x02", tombstone, framed(1, "\x02")), `{"id":1}`, "!schema_registry"); batch.Row(0).Table == nil {
		t.Error("the row has no table")
	}

	const single = "\xc3\x01\x8f\x5c\x39\x3f\x1a\xd5\x75\x72\x02"
	check(t, openStep(t, writingRoute, "{avro: {schema: int, single_object: true}}"), batchOf("1"), single)
	check(t, openStep(t, readingRoute, "{avro: {schema: int}}"), batchOf(single, "\xc3\x01", "\xc3\x0112345678\x02"), "1", "-98", "!another schema")
}

func TestProtobufWithoutARegistry(t *testing.T) {
	imports := t.TempDir()
	writeFile(t, imports, "shop/item.proto", `syntax="proto3"; message Item {int32 n=1;}`)
	file := writeFile(t, t.TempDir(), "order.proto", `syntax="proto3"; import "shop/item.proto"; message A {} message Order {Item item=1;}`)
	step := "{protobuf: {message: Order, schema_file: " + file + ", import_paths: " + imports

	const encoded, decoded = "\x0a\x02\x08\x07", `{"item":{"n":7}}`
	check(t, openStep(t, writingRoute, step+"}}"), batchOf(decoded), encoded)
	check(t, openStep(t, readingRoute, step+"}}"), batchOf(encoded, encoded+"\x10\x01"), decoded, "!unknown_fields: skip")

	claim := connectors.Claim{Dropped: new(connectors.DroppedFields)}
	check(t, must(openStage(t, readingRoute, step+", unknown_fields: skip}}").Open(t.Context(), claim)), batchOf(encoded+"\x10\x01"), decoded)
	if counts := claim.Dropped.Counts(); counts["Order.2"] != 1 {
		t.Errorf("dropped: %v", counts)
	}
}
