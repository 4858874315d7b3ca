package middleware_test

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware"
	"github.com/mqbridge/mqb/route"
)

const (
	binaryKey  = "\xff\x00k"
	recordTime = 1709201472000
)

// keyed makes a batch of texts such as `k={"a":1}`. A text without = is the key of a tombstone.
func keyed(records ...string) *message.Batch {
	b := message.NewBatch()
	for i, record := range records {
		key, payload, hasValue := strings.Cut(record, "=")
		b.Append([]byte(payload), int64(i), int64(i+1))
		b.SetKey([]byte(key))
		b.SetTime(recordTime)
		if b.Read++; !hasValue {
			b.AddText(message.TombstoneKey, "true")
		}
	}

	return b
}

// spell is the reverse of keyed. A bad record has an exclamation mark.
func spell(t *testing.T, b *message.Batch, err error) string {
	t.Helper()
	refused, isRefusal := errors.AsType[*connectors.RowsError](err)
	if err != nil && !isRefusal {
		t.Fatal(err)
	}

	records := make([]string, b.Len())
	for i := range records {
		if records[i] = string(b.Key(i)); !b.IsTombstone(i) {
			records[i] += "=" + string(b.Payload(i))
		}

		if isRefusal && slices.ContainsFunc(refused.Rows, func(row connectors.RowError) bool { return row.Index == i }) {
			records[i] += "!"
		}
	}

	return strings.Join(records, " ")
}

// stepOutcomes says what each step makes of a tombstone, of an empty value, and of a record with a binary key. A
// step that only controls writes has no outcomes. An entry that begins with "output" is on that side.
var stepOutcomes = map[string]string{
	`aggregate: {consistency: single_writer, key: "${payload:a}", into: n, fields: {n: count}, on_error: fail}`: "same bad edited",
	`aggregate: {consistency: single_writer, key: "${payload:a}", into: n, fields: {n: count}}`:                 "gone gone edited",
	`avro: {schema: AVRO}`:                  "gone bad bad",
	`output avro: {schema: AVRO}`:           "same bad edited",
	`output buffer: {}`:                     "",
	`cast: {a: string}`:                     "same bad edited",
	`output change_columns: {}`:             "bad bad bad",
	`compression: {algorithm: gzip}`:        "same bad bad",
	`output compression: {algorithm: gzip}`: "same edited edited",
	`cookie_jar: {}`:                        "same same same",
	`debezium: {}`:                          "gone gone bad",
	`output debezium: {}`:                   "bad bad bad",
	`deduplication: {store: STORE, ttl_seconds: 60, key: "${payload:a}"}`:   "same bad same",
	`deduplication: {store: STORE, ttl_seconds: 60, key: "${message:key}"}`: "same same same",
	`delay: {delay_ms: 1}`:                         "same same same",
	`output dlq: {endpoint: {"null": {}}}`:         "",
	`drop: [a]`:                                    "same bad edited",
	`encryption: {key: SECRET}`:                    "same gone gone",
	`output encryption: {key: SECRET}`:             "same edited edited",
	`filter: a == 1`:                               "same bad same",
	`filter: {expression: a == 1, on_error: drop}`: "gone gone same",
	`filter: '${message:key} != "k"'`:              "gone gone same",
	`filter: '${message:time} > 5'`:                "same same same",
	`filter: '${message:key} != "k" and a == 1'`:   "gone bad same",
	`filter: '${message:key} == "k" and a == 1'`:   "same bad gone",
	`flatten: {}`:                                  "same bad same",
	`format_date: {fields: [at], format: unix}`:    "same bad edited",
	`hash: [a]`:                              "same bad edited",
	`id: "${message:key}"`:                   "same same same",
	`keep: [a]`:                              "same bad edited",
	`limiter: {messages_per_second: 1000}`:   "same same same",
	`lookup: {from: {static: "1"}, into: b}`: "same bad edited",
	`lookup: {from: {static: "1"}, into: $}`: "edited edited edited",
	`mask: [at]`:                             "same bad edited",
	`metrics: {}`:                            "",
	`on_tombstone: keep`:                     "same same same",
	`on_tombstone: skip`:                     "gone same same",
	`otel: {}`:                               "",
	`outbox: {}`:                             "fails fails fails",
	`output pack: {}`:                        "rekeyed rekeyed rekeyed",
	`parallel: {}`:                           "",
	`parse: value`:                           "same edited edited",
	`parse: {from: at, pattern: "(?<year>....)"}`:                               "same bad edited",
	`parse_date: {fields: [at], format: "%Y-%d-%m"}`:                            "same bad edited",
	`protobuf: {schema_file: PROTO}`:                                            "gone edited bad",
	`output protobuf: {schema_file: PROTO}`:                                     "same bad edited",
	`random_panic: {trigger_on_message: 9}`:                                     "same same same",
	`remove_key: {}`:                                                            "rekeyed rekeyed rekeyed",
	`remove_metadata: [x-*]`:                                                    "same same same",
	`rename: {a: b}`:                                                            "same bad edited",
	`replace: {fields: [at], pattern: "-"}`:                                     "same bad edited",
	`output retry: {}`:                                                          "",
	`schema_registry: {url: URL, tombstones: keep}`:                             "same bad bad",
	`output schema_registry: {url: URL, subject: s, schema: AVRO, keys: plain}`: "same bad edited",
	`set: {b: 1}`:                                                               "same bad edited",
	`set: {b: "${message:key}"}`:                                                "same bad bad",
	`set: {b: "${message:key | base64}"}`:                                       "same bad edited",
	`script: "def process(msg): return {'b': msg.payload['a']}"`:                "same bad edited",
	`set_key: a`:                                                    "same bad rekeyed",
	`set_metadata: {k: "${message:key}"}`:                           "same same same",
	`set_tombstone: a == 1`:                                         "same bad tombstone",
	`split: list`:                                                   "same bad edited",
	`output timeout: {timeout_ms: 1000}`:                            "",
	`transform: {mapping: {b: a}}`:                                  "same bad edited",
	`transform: {expression: "{b: a}"}`:                             "same bad edited",
	`transform: {schema: {type: object}}`:                           "same bad same",
	`transform: {mapping: {b: "${message:key}"}}`:                   "edited edited bad",
	`transform: {mapping: {b: a}, on_error: pass_through}`:          "same same edited",
	`unpack: {}`:                                                    "same bad bad",
	`weak_join: {group_by: g, expected_count: 1, timeout_ms: 1000}`: "edited edited edited",
}

func TestEachStepHasOutcomes(t *testing.T) {
	t.Parallel()
	entries := slices.Collect(maps.Keys(stepOutcomes))
	for _, step := range middleware.Types() {
		if !slices.ContainsFunc(entries, func(entry string) bool { return strings.HasPrefix(strings.TrimPrefix(entry, "output "), step.Name+":") }) {
			t.Errorf("%s has no entry in stepOutcomes: decide what it does with a tombstone, an empty value and a binary key", step.Name)
		}
	}
}

func TestTombstoneEmptyValueAndBinaryKeyInEachStep(t *testing.T) {
	t.Parallel()
	const avro = `{"type":"record","name":"R","fields":[{"name":"a","type":"int"},{"name":"at","type":"string"},{"name":"list","type":{"type":"array","items":"int"}}]}`
	proto := filepath.Join(t.TempDir(), "r.proto")
	if err := os.WriteFile(proto, []byte(`syntax = "proto3"; message R { int32 a = 1; string at = 2; repeated int32 list = 3; }`), 0o600); err != nil {
		t.Fatal(err)
	}

	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = fmt.Fprint(w, `{"id":1,"version":1}`) }))
	defer registry.Close()

	fill := strings.NewReplacer("AVRO", "'"+avro+"'", "PROTO", proto, "URL", `"`+registry.URL+`"`, "SECRET", strings.Repeat("A", 43)+"=")
	for entry, want := range stepOutcomes {
		t.Run(entry, func(t *testing.T) {
			side := "input"
			text, isOutput := strings.CutPrefix(fill.Replace(entry), "output ")
			if isOutput {
				side = "output"
			}

			if want == "" {
				name, _, _ := strings.Cut(text, ":")
				if slices.ContainsFunc(middleware.Types(), func(step connectors.MiddlewareType) bool { return step.Name == name && step.New != nil }) {
					t.Fatal("it processes messages, so it needs outcomes")
				}

				return
			}

			var got []string
			for _, record := range []string{"k", "k=", binaryKey + `={"a":1,"at":"2024-02-03","list":[1]}`} {
				got = append(got, outcomeOf(t, buildOn(t, side, strings.Replace(text, "STORE", `"memory://`+rand.Text()+`"`, 1), "drop"), record))
			}

			if got := strings.Join(got, " "); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

func outcomeOf(t *testing.T, step connectors.Middleware, record string) string {
	t.Helper()
	before, b := keyed(record), keyed(record)
	err := step.Process(t.Context(), b)
	if _, isRefusal := errors.AsType[*connectors.RowsError](err); err != nil && !isRefusal {
		return "fails"
	}

	if b.Len() == 0 {
		return "gone"
	}

	if millis, _ := b.Time(0); millis != recordTime {
		t.Errorf("%q has lost its time", record)
	}

	switch got := spell(t, b, err); {
	case got == record:
		return "same"
	case got == record+"!":
		return "bad"
	case !bytes.Equal(b.Key(0), before.Key(0)):
		return "rekeyed"
	case b.IsTombstone(0):
		return "tombstone"
	}

	return "edited"
}

func TestTombstonesKeepTheirPlacesAroundAStep(t *testing.T) {
	t.Parallel()
	records := []string{"a", `b={"n":1}`, "c", "d", "e=bad", `f={"n":2}`, "g"}
	for _, c := range []struct{ step, onError, want string }{
		{"transform: {mapping: {m: n}}", "drop", `a b={"m":1} c d e=bad! f={"m":2} g`},
		{"transform: {mapping: {m: n}}", "stop", `a b={"m":1} c d e=bad! f={"n":2} g`},
		{"compression: {algorithm: gzip, on_error: drop}", "stop", "a c d g"},
		{"filter: n == 2", "drop", `a c d e=bad! f={"n":2} g`},
	} {
		b := keyed(records...)
		err := build(t, c.step, c.onError).Process(t.Context(), b)
		if got := spell(t, b, err); got != c.want || b.Len() != b.Read-b.Filtered-b.Dropped {
			t.Errorf("%s: %s, with %d filtered and %d dropped", c.step, got, b.Filtered, b.Dropped)
		}
	}

	packed := batch("1", "2")
	if err := buildOn(t, "output", "pack: {}", "stop").Process(t.Context(), packed); err != nil {
		t.Fatal(err)
	}

	b := keyed("a", "b="+string(packed.Payload(0)), "c", "d=bad")
	if got := spell(t, b, build(t, "unpack: {}", "drop").Process(t.Context(), b)); got != "a =1 =2 c d=bad!" {
		t.Errorf("unpack: %s", got)
	}

	// The parts of one record have the same number. The step drops the first one.
	zipped := batch("x")
	_ = buildOn(t, "output", "compression: {algorithm: gzip}", "stop").Process(t.Context(), zipped)
	b = keyed("a=bad", "a", "a="+string(zipped.Payload(0)), "b")
	for i := range b.Len() {
		b.Msg(i).Ordinal = 7
		b.PutMeta(i, route.PartKey, []byte{'0' + byte(i)})
	}

	if got := spell(t, b, build(t, "compression: {algorithm: gzip, on_error: drop}", "stop").Process(t.Context(), b)); got != "a a=x b" {
		t.Errorf("parts: %s", got)
	}
}

func TestStepAroundWhichTombstonesGoStillSettles(t *testing.T) {
	t.Parallel()
	if _, ok := build(t, `aggregate: {consistency: single_writer, key: "${payload:a}", into: n, fields: {n: count}, on_error: fail}`, "stop").(connectors.Settler); !ok {
		t.Error("aggregate no longer learns what is durable")
	}
}

func TestKeyAndTimeBecomeFields(t *testing.T) {
	t.Parallel()
	for _, step := range []string{
		`set: {k: "${message:key}", at: "${message:time}"}`,
		`transform: {mapping: {k: "${message:key}", at: "${message:time}"}}`,
		`transform: {expression: "{k: ${message:key}, at: ${message:time}}"}`,
	} {
		b := keyed("7={}")
		if got := spell(t, b, build(t, step, "stop").Process(t.Context(), b)); got != `7={"k":"7","at":1709201472000}` {
			t.Errorf("%s: %s", step, got)
		}
	}
}

func TestKeyOfAnOutputIsTracedThroughSetKey(t *testing.T) {
	t.Parallel()
	for steps, isStable := range map[string]bool{"{set_key: id}": true, "{set_key: {expression: rand(9)}}": false} {
		spec := newModelRoute(t, steps, "db: {table: out}").spec
		if obstacle := spec.Outputs()[0].KeyObstacle(spec, modelTypes, []route.KeyPart{route.MessageKey()}); (obstacle == "") != isStable {
			t.Errorf("%s: %q", steps, obstacle)
		}
	}
}

func TestTombstoneDeletesTheRowWithItsKey(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ steps, id, key, problem string }{
		{"{on_tombstone: delete}", "7", "7", ""},
		{"{on_tombstone: delete}", `"a"`, `"a"`, ""},
		{"{on_tombstone: delete}", "7", ` {"id": 7}`, ""},
		{"{on_tombstone: {action: delete, key_type: text}}", `"7"`, "7", ""},
		{"{on_tombstone: {action: delete, key_type: binary_int}}", "-2", "\xff\xff\xff\xfe", ""},
		{"{on_tombstone: {action: delete, key_type: binary_int}}", "258", "\x00\x00\x00\x00\x00\x00\x01\x02", ""},
		{"{on_tombstone: {action: delete, field: id}}", `{"a":1}`, `{"a":1}`, ""},
		{"{filter: n == 1}, {transform: {mapping: {id: id}}}, {on_tombstone: delete}", "7", "7", ""},
		{"{on_tombstone: delete}, {filter: n == 1}", "7", "7", ""},
		{"{on_tombstone: delete}", `"a"`, "a", "set key_type"},
		{"{on_tombstone: delete}", "7", "null", "has no value for the key"},
		{"{on_tombstone: {action: delete, key_type: text}}", "7", binaryKey, "not UTF-8"},
		{"{on_tombstone: {action: delete, key_type: binary_int}}", "7", "7", "4 or 8 bytes"},
	} {
		r := newModelRoute(t, c.steps, "db: {table: out, key: id}")
		err := r.send(keyed(`x={"id":`+c.id+`,"n":1}`, `y={"id":0,"n":1}`, c.key))
		if _, hasOther := r.tables["out"]["0"]; c.problem == "" && (err != nil || len(r.tables["out"]) != 1 || !hasOther) {
			t.Errorf("%s, key %q: %v, %v", c.steps, c.key, r.tables, err)
		}

		if c.problem != "" && !strings.Contains(fmt.Sprint(err), c.problem) {
			t.Errorf("%s, key %q: %v, want %q", c.steps, c.key, err, c.problem)
		}
	}
}

func TestDeleteIsRefusedWhereItWouldBecomeARow(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ step, output, want string }{
		{"", "db: {table: out}", "delete by key"},
		{"", "db: {table: out, key: id, on_delete: ignore}", "delete by key"},
		{"", "fanout: [{db: {table: a, key: id}}, {db: {table: b}}]", "delete by key"},
		{"{action: delete, key_type: text}", "db: {table: out, key: [a, b]}", "set field"},
	} {
		_, err := route.DecodeRoute("r", fmt.Sprintf("input: {db: {table: in}, steps: [{on_tombstone: %s}]}\noutput: {%s}", cmp.Or(c.step, "delete"), c.output), modelTypes)
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: %v", c.output, err)
		}
	}

	for _, step := range []string{"on_tombstone: pass", "on_tombstone: {action: keep, field: id}", "on_tombstone: {action: skip, field: id}", "on_tombstone: {}", "set_tombstone: {}", "set_tombstone: a =="} {
		refused(t, "input", step)
	}

	b := batch(`{"a":1}`)
	if got := spell(t, b, build(t, "set_tombstone: a == 1", "stop").Process(t.Context(), b)); got != `={"a":1}!` {
		t.Errorf("without a key: %s", got)
	}
}

func TestTombstoneGoesToEachCaseThatItsValueMayHaveTaken(t *testing.T) {
	t.Parallel()
	const table = "{db: {table: %s, key: id}, steps: [{on_tombstone: delete}]}"
	r := newModelRoute(t, "", fmt.Sprintf(`switch: {when: [{if: '${message:key} == "1"', to: `+table+`}, {if: '${message:key} == "2" and n == 1', to: `+table+
		`}, {if: n == 2, to: `+table+`}], default: `+table+`}`, "a", "b", "c", "d"))

	if router := changes.NewRouter(r.spec, r.spec.Output.Config.(route.Composed), nil, nil); !router.Concerns(keyed("1")) || router.Concerns(keyed("1={}")) {
		t.Error("only a batch with a tombstone needs the router")
	}

	for key, want := range map[string]string{"1": "a", "2": "bcd", "3": "cd"} {
		for _, name := range "abcd" {
			r.tables[string(name)] = map[string]modelRow{key: {}}
		}

		err, got := r.send(keyed(key)), ""
		for _, name := range "abcd" {
			if len(r.tables[string(name)]) == 0 {
				got += string(name)
			}
		}

		if got != want || err != nil {
			t.Errorf("key %s was deleted in %q, want %q: %v", key, got, want, err)
		}
	}
}

func TestDecodersKeepTombstonesForALaterDelete(t *testing.T) {
	t.Parallel()
	for _, decoder := range []string{`{avro: {schema: '"int"'}}`, `{schema_registry: {url: "http://127.0.0.1:1"}}`} {
		r := newModelRoute(t, decoder+", {on_tombstone: delete}", "db: {table: out, key: id}")
		r.tables["out"] = map[string]modelRow{"7": {}}
		if err := r.send(keyed("7")); err != nil || len(r.tables["out"]) > 0 {
			t.Errorf("%s: %v, %v", decoder, r.tables, err)
		}
	}
}
