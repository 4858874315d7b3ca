package builtin_test

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
)

// takesTemplates has the settings that fill in a template, or whose own language may quote one. It keeps
// the tags of existing endpoints from changing by accident. A new endpoint needs no entry.
var takesTemplates = map[string]string{
	"amqp":              "exchange headers queue routing_key",
	"aws":               "headers message_deduplication_id message_group_id queue_url topic_arn",
	"clickhouse":        "columns lookup_query select_columns table",
	"elasticsearch":     "index operation",
	"grpc":              "request topic",
	"http":              "circuit_breaker.key custom_headers headers url",
	"http_bulk":         "operation query.request upsert.action upsert.document",
	"ibmmq":             "headers queue topic",
	"kafka":             "headers partition_by partition_key topic",
	"meilisearch":       "index operation",
	"mongodb":           "aggregate_query collection find id_field receive_query",
	"mqtt":              "headers topic",
	"nats":              "headers subject",
	"openai_chat":       "options prompt system",
	"openai_embeddings": "input",
	"qdrant":            "collection operation",
	"redis_keys":        "key",
	"redis_streams":     "headers stream",
	"sqlx":              "after_load before_load insert_query lookup_query select_query table",
	"static":            "body",
	"switch":            "when.if",
	"typesense":         "collection operation",
	"zeromq":            "headers topic",

	"fanout": "", "file": "", "memory": "", "mysql_cdc": "", "null": "", "object_store": "", "postgres_cdc": "",
	"reader": "", "request": "", "response": "", "sequence": "", "stream_buffer": "", "sync": "", "websocket": "",

	"aggregate":       "entries.expression entries.fields entries.key entries.output expression fields key output",
	"avro":            "schema",
	"deduplication":   "key",
	"filter":          "expression",
	"lookup":          "cache.key entries.cache.key entries.get entries.metadata entries.payload get metadata payload",
	"parse":           "from pattern",
	"replace":         "pattern with",
	"schema_registry": "key.schema key.subject schema subject",
	"script":          "code",
	"set":             "values",
	"set_key":         "expression from",
	"set_metadata":    "values",
	"set_tombstone":   "expression",
	"transform":       "expression mapping schema",
}

// templateProbes returns a struct with the settings of a config, but without its methods and other rules. So only a
// template can make it invalid. probes has YAML with a template for each setting that holds text.
func templateProbes(typ reflect.Type, path string) (bare reflect.Type, probes map[string]string) {
	const token = `"a${metadata:k}"`

	wrap := func(format string, inner map[string]string) map[string]string {
		for name, text := range inner {
			inner[name] = fmt.Sprintf(format, text)
		}

		return inner
	}

	switch typ {
	case reflect.TypeFor[route.Endpoint](), reflect.TypeFor[route.InputEndpoint]():
		return typ, nil
	case reflect.TypeFor[route.Ordered]():
		return typ, map[string]string{path: "{k: " + token + "}"}
	}

	switch typ.Kind() {
	case reflect.String, reflect.Interface:
		return typ, map[string]string{path: token}
	case reflect.Pointer:
		bare, probes = templateProbes(typ.Elem(), path)
		return reflect.PointerTo(bare), probes
	case reflect.Slice, reflect.Array:
		bare, probes = templateProbes(typ.Elem(), path)
		return reflect.SliceOf(bare), wrap("[%s]", probes)
	case reflect.Map:
		bare, probes = templateProbes(typ.Elem(), path)
		return reflect.MapOf(typ.Key(), bare), wrap("{k: %s}", probes)
	case reflect.Struct:
		var fields []reflect.StructField
		probes = map[string]string{}
		for _, field := range reflect.VisibleFields(typ) {
			if key, _, _ := strings.Cut(field.Tag.Get("yaml"), ","); key != "" && key != "-" {
				inner, found := templateProbes(field.Type, strings.TrimPrefix(path+"."+key, "."))
				tag := fmt.Sprintf("yaml:%q template:%q secret:%q", key, field.Tag.Get("template"), field.Tag.Get("secret"))
				fields = append(fields, reflect.StructField{Name: field.Name, Type: inner, Tag: reflect.StructTag(tag)})
				maps.Copy(probes, wrap("{"+key+": %s}", found))
			}
		}

		return reflect.StructOf(fields), probes
	}

	return typ, nil
}

// withProbe adds the step "probe" to the built-in types.
type withProbe struct {
	*connectors.Registry
	config   reflect.Type
	isTagged bool
}

func (p withProbe) Middleware(string) (route.MiddlewareType, bool) {
	return route.MiddlewareType{
		Name: "probe", Output: true, TagsTemplates: p.isTagged, NewConfig: func() any { return reflect.New(p.config).Interface() },
		Capabilities: func(any) route.MiddlewareCapabilities { return route.MiddlewareCapabilities{} },
	}, true
}

func TestEachSettingTakesATemplateOrRefusesIt(t *testing.T) {
	t.Parallel()
	registry, count := builtin.Registry(), 0
	check := func(name string, config any, isTagged, isPinned bool) {
		bare, probes := templateProbes(reflect.TypeOf(config).Elem(), "")

		var accepted []string
		for _, setting := range slices.Sorted(maps.Keys(probes)) {
			count++
			text := `{input: {static: x}, output: {"null": {}, steps: [{probe: ` + probes[setting] + `}]}}`
			file, err := route.Decode("r", []byte(text), withProbe{registry, bare, isTagged}, route.Options{})
			if err == nil && !strings.Contains(fmt.Sprint(file.Warnings), "takes no template") { // secrets get a warning
				accepted = append(accepted, setting)
			} else if err != nil && !strings.Contains(err.Error(), "takes no template") {
				t.Errorf("%s.%s: %v", name, setting, err)
			}

			if _, err := route.DecodeRoute("r", text, withProbe{registry, bare, isTagged}); err != nil {
				t.Errorf("a stored route: %v", err)
			}

			if _, err := route.Decode("r", []byte(text), withProbe{registry, bare, false}, route.Options{}); err != nil {
				t.Errorf("a type without tags: %v", err)
			}
		}

		if got := strings.Join(accepted, " "); isPinned && got != takesTemplates[name] {
			t.Errorf("templates pass in %q: %q, want %q", name, got, takesTemplates[name])
		}
	}

	for _, name := range registry.EndpointNames() {
		typ, _ := registry.Endpoint(name)
		_, isPinned := takesTemplates[name]
		check(name, typ.NewConfig(), typ.TagsTemplates, isPinned)
	}

	for _, name := range registry.MiddlewareNames() {
		typ, _ := registry.Middleware(name)
		check(name, typ.NewConfig(), typ.TagsTemplates, true)
	}

	t.Logf("%d settings", count)
}

func TestTemplatesInRoutes(t *testing.T) {
	t.Parallel()
	expand := strings.NewReplacer("TOKEN", "${metadata:k}", "SQL", `sqlx: {url: "postgres://h/d"`, "MONGO", `mongodb: {url: "mongodb://h", database: d`)
	for _, c := range []struct{ input, output, want string }{
		{`static: "TOKEN"`, `SQL, table: "s.t_TOKEN", columns: auto, key: auto, password: "TOKEN"}`, ""},
		{`static: x, steps: [{filter: 'a == "TOKEN"'}, {id: "TOKEN"}, {set_key: "TOKEN"}, {set: {a: "TOKEN"}}]`, `file: {path: "$TOKEN"}`, ""},
		{`SQL, table: "TOKEN"}`, `"null": {}`, "input.sqlx.table: takes no template"},
		{`MONGO, collection: "TOKEN"}`, `"null": {}`, "collection: takes no template"},
		{`memory: "TOKEN"`, `"null": {}`, "memory: takes no template"},
		{`static: x, steps: [{rename: {"TOKEN": a}}]`, `"null": {}`, "takes no template"},
		{`static: x`, `fanout: [{file: {path: "TOKEN"}}]`, "path: takes no template"},
		{`static: x`, `SQL, table: "TOKEN"}`, "only with columns: auto"},
		{`static: x`, `SQL, table: "TOKEN", insert_query: x}`, "with a query"},
		{`static: x`, `SQL, table: "TOKEN", columns: auto, load_mode: replace}`, "load_mode: needs a fixed table"},
		{`static: x`, `SQL, table: "TOKEN.t", columns: auto}`, "for several schemas"},
		{`static: x`, `SQL, table: "pg_TOKEN", columns: auto}`, "reserved"},
		{`static: x`, `SQL, table: "information_schema.TOKEN", columns: auto}`, "system schema"},
		{`static: x`, `MONGO, collection: "TOKEN", report_outcome: true}`, "takes no template with"},
		{`static: x`, `clickhouse: {url: "http://h", table: "system.TOKEN"}`, "not in a database"},
		{`static: x`, `"null": {}, steps: [{dlq: {endpoint: {SQL, table: "TOKEN", columns: auto}}}}]`, "in a dlq"},
	} {
		text := expand.Replace("input: {" + c.input + "}\noutput: {" + c.output + "}")
		_, err := route.Decode("r", []byte(text), builtin.Registry(), route.Options{})
		if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s\nwant %q: %v", text, c.want, err)
		}
	}
}
