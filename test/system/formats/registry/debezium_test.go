//go:build servers

package registry_test

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/tidwall/gjson"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/internal/typed/avro"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// avroType translates a schema of Kafka Connect in the way of Confluent's AvroConverter.
func avroType(schema gjson.Result, path string) string {
	base := schema.Get("type").Str
	text := fmt.Sprintf(`"type":%q`, cmp.Or(map[string]string{"int32": "int", "int64": "long"}[base], base))
	switch base {
	case "int8", "int16":
		text = fmt.Sprintf(`"type":"int","connect.type":%q`, base)
	case "array":
		text += `,"items":` + avroType(schema.Get("items"), path)
	case "struct":
		var fields []string
		for _, field := range schema.Get("fields").Array() {
			name := field.Get("field").Str
			fields = append(fields, fmt.Sprintf(`{"name":%q,"type":%s,"default":%s}`, name, avroType(field, path+"_"+name), cmp.Or(field.Get("default").Raw, "null")))
		}

		text = fmt.Sprintf(`"type":"record","name":%q,"fields":[%s]`, path, strings.Join(fields, ","))
	}

	for _, key := range []string{"name", "parameters"} {
		if value := schema.Get(key); value.Exists() {
			text += fmt.Sprintf(`,"connect.%s":%s`, key, value.Raw)
		}
	}

	if scale := schema.Get("parameters.scale"); scale.Exists() {
		text += `,"logicalType":"decimal","precision":64,"scale":` + scale.Str
	}

	if schema.Get("optional").Bool() {
		return `["null",{` + text + `}]`
	}

	return "{" + text + "}"
}

var annotations = regexp.MustCompile(`,"(connect.name|logicalType)":"[^"]*"`)

// asAvro converts a key or a value of the JsonConverter.
func (w *workplace) asAvro(subject, text string) []byte {
	if text == "" {
		return nil
	}

	schema := avroType(gjson.Get(text, "schema"), "R")
	plain := must(avro.Parse(annotations.ReplaceAllString(schema, ""))).NewCodec()

	return must(plain.Encode(harness.SchemaPrefix(w.registry.Register(w.t, subject, schema)), []byte(gjson.Get(text, "payload").Raw), message.Row{}))
}

//tier:soak
func TestDebeziumsEventsGiveTheSameRowsInAvroAsInJSON(t *testing.T) {
	t.Parallel()
	w := newWorkplace(t)
	inJSON, inAvro, database := w.topicWith(), w.topicWith(), filepath.Join(w.dir, "a.db")
	events := strings.Split(strings.TrimSpace(string(must(os.ReadFile("../../../../middleware/internal/debezium/testdata/events.tsv")))), "\n")
	produce := func(events []string) {
		for _, event := range events {
			key, value, _ := strings.Cut(event, "\t")
			w.kafka.Produce(t, &kgo.Record{Topic: inJSON, Key: []byte(key), Value: []byte(value)})
			w.kafka.Produce(t, &kgo.Record{Topic: inAvro, Key: w.asAvro(inAvro+"-key", key), Value: w.asAvro(inAvro+"-value", value)})
		}
	}

	source := w.uri(inAvro) + w.step
	apply := func(events []string, query, want string) {
		produce(events)
		w.run("copy", "--drain", source+"|debezium", "sqlite://"+database+"?mode=rwc&table=t&columns=auto&key=id&auto_create_table=true")
		if got := harness.SQLiteValue[string](t, database, query); got != want {
			t.Errorf("%s: got %s, want %s", query, got, want)
		}
	}

	// A heartbeat and an insert; then a delete and its tombstone.
	apply(events[:2], `SELECT concat_ws('|', n, vn, quote("by"), b10, ts, iv) FROM t`, "1.00|1|X'61'|1000000011|2020-01-01 00:00:00|24:00:00")
	apply(events[2:4], "SELECT count(*) FROM t", "0")

	produce(events[4:])
	w.run("copy", "--drain", source+"|debezium", "avro.jsonl")
	w.run("copy", "--drain", w.uri(inJSON)+"|debezium", "json.jsonl")
	if got, want := w.read("avro.jsonl"), w.read("json.jsonl"); got != want || strings.Count(got, "\n") != 5 {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}

	unnamed := w.topicWith(framed(w.registry.Register(t, "s", orderV1), "\x02"))
	for from, want := range map[string]string{
		source + "|drop?fields=transaction|debezium?schemas=false": "directly after schema_registry",
		source + "&version=1|debezium":                             "remove version",
		source + "&tombstones=delete|debezium":                     "remove tombstones",
		w.uri(unnamed) + w.step + "|debezium":                      "connect.meta.data",
	} {
		if out, err := w.command(w.mqbctl, "copy", "--drain", from, "-").CombinedOutput(); err == nil || !strings.Contains(string(out), want) {
			t.Errorf("%s: %v, want %q:\n%s", from, err, want, out)
		}
	}
}
