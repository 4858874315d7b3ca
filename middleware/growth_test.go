package middleware_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/internal/step/growth"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware"
	"github.com/mqbridge/mqb/route"
)

const mib = 1 << 20

// worstCase is a batch that makes a step grow as much as it can.
type worstCase struct {
	step  string // URL stands for a server, and PROTO for a file
	side  string // input by default
	batch func() *message.Batch
	// limit is how much the step may build: the limit that stops it, or the size of a result that it must pass.
	limit int
	// times bounds all allocated bytes, garbage included, as a multiple of the batch plus limit. The default is appendTimes.
	times int
	err   string
}

// appendTimes allows for a result and two buffers that grow by appending, which allocates five times their size.
const appendTimes = 16

func one(parts ...string) func() *message.Batch {
	return func() *message.Batch { return records(0, strings.Join(parts, "")) }
}

func many(n int, payload string) func() *message.Batch {
	return func() *message.Batch { return records(0, slices.Repeat([]string{payload}, n)...) }
}

func text(size int) string { return `"` + strings.Repeat("x", size) + `"` }

func listOf(n int, element string) string {
	return "[" + strings.Repeat(element+",", n-1) + element + "]"
}

func objectOf(fields int) string {
	object := []byte("{")
	for i := range fields {
		object = fmt.Appendf(object, `"%d":1,`, i)
	}

	return string(object[:len(object)-1]) + "}"
}

func zipped(size int) string {
	out, _ := compress.NewCompressor(compress.Gzip).Convert(nil, make([]byte, size))
	return string(out)
}

func edited(newBatch func() *message.Batch, edit func(b *message.Batch)) func() *message.Batch {
	return func() *message.Batch {
		b := newBatch()
		edit(b)

		return b
	}
}

func avroList(n int, item string) string {
	return string(binary.AppendVarint(nil, int64(n))) + strings.Repeat(item, n) + "\x00"
}

// worstCases has an entry for each step. That of a step which never sees a batch is empty.
func worstCases() map[string][]worstCase {
	const batchGrows, longName = "a batch grows by more than 256 MiB", 1000

	large := one(`{"k":1,"a":`, text(6*mib), `}`)
	longAndList := one(`{"a":`, text(100_000), `,"items":`, listOf(50_000, "{}"), `}`)
	namedFields := one(`{`, text(100_000), `:`, objectOf(50_000), `}`)
	numbers := one(`{"a":`, listOf(100_000, "1"), `}`)
	avroRecords := fmt.Sprintf(`{type: array, items: {type: record, name: r, fields: [{name: %s, type: int}]}}`, strings.Repeat("n", longName))
	avroString := string(binary.AppendVarint(nil, 6*mib)) + strings.Repeat("x", 6*mib)
	asRows := func(b *message.Batch) {
		b.DescribeAll(&message.Table{Name: "t", System: message.SystemPostgres, Key: []int{0}, Columns: []message.Column{
			{Name: "k", Type: message.TypeInt, Size: 32}, {Name: "a", Type: message.TypeText},
		}})
		b.PutMeta(0, route.VersionKey, []byte("1"))
	}

	return map[string][]worstCase{
		"buffer": {}, "dlq": {}, "metrics": {}, "otel": {}, "parallel": {}, "retry": {}, "timeout": {},

		"aggregate": {{step: `{store: "memory://growth", key: "${payload:k}", into: s, fields: {n: count}}`, batch: large}},
		"avro": {
			{step: `{schema: ` + avroRecords + `}`, batch: one(avroList(mib, "\x00")), limit: 64 * mib, times: 7, err: "67108864 bytes"},
			{step: `{schema: ` + avroRecords + `}`, batch: many(500, avroList(1000, "\x00")), limit: growth.PortionBytes},
			{step: `{schema: '"string"'}`, batch: one(avroString)},
			{step: `{schema: {type: record, name: r, fields: [{name: k, type: int}, {name: a, type: string}]}}`, side: "output", batch: large},
		},
		"cast":           {{step: `{a: string}`, batch: large}, {step: `{a: string}`, batch: one(`{"a":`, listOf(100_000, `""`), `}`)}},
		"change_columns": {{step: `{}`, batch: edited(large, asRows)}},
		"compression": {
			{step: `{algorithm: gzip}`, batch: one(zipped(64 * mib)), limit: 16 * mib, times: 7, err: "max_decompressed_bytes"},
			{step: `{algorithm: gzip}`, batch: many(500, zipped(mib)), limit: growth.PortionBytes},
			{step: `{}`, side: "output", batch: large},
		},
		"cookie_jar": {{step: `{}`, side: "output", limit: growth.PortionBytes, batch: edited(many(5000, "{}"), func(b *message.Batch) {
			b.PutMeta(0, "set-cookie", []byte("a="+text(100_000)))
		})}},
		"debezium": {
			{step: `{schemas: false}`, batch: one(`{"op":"c","after":{"a":`, text(6*mib), `}}`)},
			{step: `{}`, side: "output", batch: edited(many(50_000, `{"k":1,"a":""}`), asRows), limit: growth.PortionBytes + 50_000*128}, // with the list of the messages
			{step: `{}`, side: "output", batch: edited(large, asRows)},
		},
		"deduplication": {{step: `{store: "memory://growth", ttl_seconds: 60, key: "${payload:a}"}`, batch: large}},
		"delay":         {{step: `{delay_ms: 0}`, batch: large}},
		"drop":          {{step: `[k]`, batch: large}},
		"encryption":    {{step: `{key: ` + testKey + `}`, side: "output", batch: large}},
		"filter": {
			{step: `'upper(a) != ""'`, batch: large},
			{step: `'sum(a) > 0'`, batch: numbers, times: 200},
		},
		"flatten": {
			{step: `_`, batch: namedFields, limit: 4 * mib, err: "the new names need more than 128 MiB"},
			{step: `_`, batch: one(`{`, text(10_000), `:`, objectOf(5000), `}`), limit: 50 * mib, times: 3},
			{step: `_`, batch: many(100, `{`+text(1000)+`:`+objectOf(3000)+`}`), limit: growth.PortionBytes},
		},
		"format_date": {{step: `{fields: [a.*], format: "%A, %B %d %Y"}`, batch: one(`{"a":`, listOf(20_000, `"2020-01-01"`), `}`)}},
		"hash":        {{step: `[a.*]`, batch: numbers, limit: 7 * mib}},
		"id":          {{step: `"${payload:a}${payload:a}"`, batch: large}},
		"keep":        {{step: `[a]`, batch: large}},
		"limiter":     {{step: `{messages_per_second: 1000000}`, batch: large}},
		"lookup":      {{step: `{from: {http: {url: "URL"}}, into: b}`, batch: large, times: 20}},
		"mask":        {{step: `{fields: [a.*], with: ` + text(3000) + `}`, batch: numbers, limit: 4 * mib, err: batchGrows}},
		"on_tombstone": {{step: `{action: delete, field: k, key_type: text}`, limit: 6 * mib, batch: edited(one(), func(b *message.Batch) {
			b.AddText(message.TombstoneKey, "true")
			b.SetKey(make([]byte, mib+1))
		})}},
		"outbox": {{step: `{payload: a}`, batch: edited(large, asRows)}},
		"pack":   {{step: `{}`, side: "output", batch: large}},
		"parse": {
			{step: `{format: value, from: a, into: items.a}`, batch: longAndList, limit: 4 * mib, err: batchGrows},
			{step: `{format: value, from: a}`, batch: large},
			{step: `logfmt`, batch: one("a=", text(6*mib))},
		},
		"parse_date": {{step: `{fields: [a.*], format: unix}`, batch: numbers, limit: 3 * mib}},
		"protobuf": {
			{step: `{schema_file: PROTO, message: List}`, batch: one(strings.Repeat("\x0a\x02\x08\x01", 100_000)), limit: 64 * mib, times: 7, err: "67108864 bytes"},
			{step: `{schema_file: PROTO, message: List}`, batch: many(500, strings.Repeat("\x0a\x02\x08\x01", 1000)), limit: growth.PortionBytes},
		},
		"random_panic":    {{step: `{enabled: false}`, batch: large}},
		"remove_key":      {{step: `{}`, batch: large}},
		"remove_metadata": {{step: `[a]`, batch: large}},
		"rename":          {{step: `{a: items.a}`, batch: longAndList, limit: 4 * mib, err: batchGrows}, {step: `{a: b.c}`, batch: large}},
		"replace": {
			{step: `{fields: [a], pattern: x, with: ` + text(1000) + `}`, batch: one(`{"a":`, text(150_000), `}`), times: 4, err: "too many matches"},
			{step: `{fields: [a.*], pattern: x, with: ` + text(1000) + `}`, batch: one(`{"a":`, listOf(100, text(100)), `}`), limit: 10 * mib},
		},
		"schema_registry": {
			{step: `{url: "URL"}`, batch: one("\x00\x00\x00\x00\x01", avroList(mib, "\x00")), limit: 64 * mib, times: 7, err: "67108864 bytes"},
			{step: `{url: "URL", subject: s, schema: {type: record, name: r, fields: [{name: k, type: int}, {name: a, type: string}]}}`, side: "output", batch: large},
			{step: `{url: "URL"}`, batch: many(500, "\x00\x00\x00\x00\x01"+avroList(1000, "\x00")), limit: growth.PortionBytes},
		},
		"set": {
			{step: `{items.*.a: "${payload:a}", items.*.b: 1}`, batch: longAndList, limit: 4 * mib, err: batchGrows},
			{step: `{b: "${payload:a}${payload:a}"}`, batch: large, limit: 12 * mib},
			{step: `{b: ` + text(100_000) + `}`, batch: many(5000, "{}"), limit: growth.PortionBytes},
		},
		"script": {
			{step: `"def process(msg): return {'a': 'x' * 100000}"`, batch: many(5000, "{}"), limit: growth.PortionBytes},
			{step: `"def process(msg): return [msg.copy() for item in msg.payload['items']]"`, batch: longAndList, limit: growth.LargePortionBytes, err: "raise max_steps"},
		},
		"set_key":       {{step: `a`, batch: large}},
		"set_metadata":  {{step: `{a: "${payload:a}"}`, batch: large}, {step: `{a: ` + text(100_000) + `}`, batch: many(5000, "{}"), limit: growth.PortionBytes}},
		"set_tombstone": {{step: `{expression: 'upper(a) == ""'}`, batch: large}},
		"split": {
			{step: `items`, batch: longAndList, err: "need more than 128 MiB"},
			{step: `items`, batch: many(500, `{"a":`+text(1000)+`,"items":`+listOf(1000, "1")+`}`), limit: growth.PortionBytes},
			{step: `items`, batch: one(`{"items":[`, text(6*mib), `]}`)},
		},
		"transform": {
			{step: `{mapping: {a: a, b: a}}`, batch: large},
			{step: `{expression: '{a: replace(a, "x", a)}'}`, batch: many(500, `{"a":`+text(1000)+`}`), limit: growth.PortionBytes},
			{step: `{schema: {additionalProperties: {additionalProperties: {minimum: 0}}}}`, batch: namedFields, times: 200},
		},
		"unpack": {
			{step: `{format: benthos_binary}`, batch: many(100, "\x00\x00\x27\x10"+strings.Repeat("\x00", 40_000)), limit: 4 * growth.PortionBytes},
			{step: `{format: benthos_binary}`, batch: one("\x00\x00\x00\x01\x00\x60\x00\x00", strings.Repeat("x", 6*mib))},
		},
		"weak_join": {{step: `{group_by: g, expected_count: 1, timeout_ms: 1000}`, batch: large}},
	}
}

// open returns the step. Its server is a schema registry, and answers other requests with their bodies.
func (c worstCase) open(t *testing.T, name string) connectors.Middleware {
	t.Helper()
	field := strings.Repeat("n", 900)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if strings.HasPrefix(r.URL.Path, "/subjects") {
			body = []byte(`{"id":2}`)
		} else if r.Method == http.MethodGet {
			body = fmt.Appendf(nil, `{"schema":%q}`, `{"type":"array","items":{"type":"record","name":"r","fields":[{"name":"`+field+`","type":"int"}]}}`)
		}

		_, _ = w.Write(body)
	}))
	t.Cleanup(server.Close)

	proto := filepath.Join(t.TempDir(), "list.proto")
	if err := os.WriteFile(proto, []byte(`syntax = "proto3"; message List { repeated Item a = 1; } message Item { int32 `+field+` = 1; }`), 0o600); err != nil {
		t.Fatal(err)
	}

	config := strings.NewReplacer("URL", server.URL, "PROTO", proto).Replace(c.step)
	switch {
	case name == "lookup":
		spec, err := decodeLookup(config)
		if err != nil {
			t.Fatal(err)
		}

		return lookupWorkers(t, httpRegistry, spec)()
	case name == "on_tombstone":
		r := newModelRoute(t, "{on_tombstone: "+config+"}", "db: {table: out, key: k}")
		if err := r.runSteps(&r.spec.Input, batch()); err != nil {
			t.Fatal(err)
		}

		return r.steps[&r.spec.Input][0]
	case c.side == "output":
		return buildOn(t, c.side, name+": "+config, "drop")
	}

	return (&partition{stage: stageOf(t, name+": "+config, "drop"), id: "p"}).open(t, 0)
}

func memory() (allocated, live int) {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // the first one only ages what is in pools
	runtime.ReadMemStats(&stats)

	return int(stats.TotalAlloc), int(stats.HeapAlloc)
}

func betweenRecords(b *message.Batch, end int) bool {
	return b.Msg(end).Ordinal != b.Msg(end-1).Ordinal
}

// firstPortion runs a step as a route does, until it has something to pass on.
func firstPortion(t *testing.T, step connectors.Middleware, b *message.Batch) (*growth.Cut, error) {
	t.Helper()
	meter := growth.MeterOf(step)
	meter.Start(b, growth.PortionBytes, betweenRecords)
	err := step.Process(t.Context(), b)

	return meter.Finish(), err
}

// It isn't parallel, because it reads the memory of the process.
func TestEachStepBoundsItsWorstBatch(t *testing.T) {
	cases := worstCases()
	for _, typ := range middleware.Types() {
		list, ok := cases[typ.Name]
		if !ok || len(list) == 0 && typ.ConfigureWrites == nil && !slices.Contains([]string{"buffer", "dlq", "metrics", "parallel"}, typ.Name) {
			t.Errorf("%s has no worst case (add the batch that makes it grow most)", typ.Name)
		}

		for _, c := range list {
			t.Run(typ.Name, func(t *testing.T) { c.check(t, c.open(t, typ.Name)) })
		}
	}
}

func (c worstCase) check(t *testing.T, step connectors.Middleware) {
	_, liveBefore := memory()
	b := c.batch()
	size := b.Bytes()

	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	_, err := firstPortion(t, step, b)
	if (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) {
		t.Errorf("got %.300v, want %q", err, c.err)
	}

	allocated, live := memory()
	if c.times == 0 {
		c.times = appendTimes
	}

	if allocated -= int(stats.TotalAlloc); allocated > c.times*(size+c.limit)+raceGarbage() {
		t.Errorf("it allocated %d KiB for %d KiB, more than %d times that and %d KiB", allocated>>10, size>>10, c.times, c.limit>>10)
	}

	if kept := live - liveBefore; kept > growth.MaxSpareBytes {
		t.Errorf("it keeps %d KiB after the batch", kept>>10)
	}

	runtime.KeepAlive(step)
}

// appendMessages appends all parts of the messages of the records up to last, and whether err refuses them.
func appendMessages(dst []byte, b *message.Batch, last int64, err error) []byte {
	refused, _ := errors.AsType[*connectors.RowsError](err)
	for i := 0; i < b.Len() && b.Msg(i).Ordinal <= last; i++ {
		isBad := refused != nil && slices.ContainsFunc(refused.Rows, func(row connectors.RowError) bool { return row.Index == i })
		dst = append(append(strconv.AppendBool(append(dst, byte(b.Msg(i).Ordinal)), isBad), b.Key(i)...), b.Payload(i)...)
		for j := range b.MetaLen(i) {
			name, value := b.MetaAt(i, j)
			dst = append(append(dst, name...), value...)
		}
	}

	return dst
}

// Hazard: a step changes a message that it has postponed, and then changes it again.
func TestPortionsHaveTheResultsOfTheWholeBatch(t *testing.T) {
	t.Parallel()
	wide := `{type: array, items: {type: record, name: r, fields: [{name: ` + strings.Repeat("n", 1000) + `, type: int}]}}`
	object := `{"a":` + text(1000) + `,"items":` + listOf(1000, "{}") + `}`

	for step, payload := range map[string]string{
		`set: {items.*.a: "${payload:a}"}`:                      object,
		`split: items`:                                          object,
		`transform: {expression: '{a: replace(a, "x", a)}'}`:    object,
		`set_metadata: {a: {expression: 'replace(a, "x", a)'}}`: object,
		`id: "` + strings.Repeat("${payload:a}", 1000) + `"`:    object,
		`compression: {algorithm: gzip, on_error: drop}`:        zipped(mib),
		`avro: {schema: ` + wide + `}`:                          avroList(1000, "\x00"),
		`unpack: {format: benthos_binary}`:                      "\x00\x00\x4e\x20" + strings.Repeat("\x00", 80_000),
	} {
		newBatch := edited(many(25, payload), func(b *message.Batch) {
			for _, i := range []int{2, 22} {
				b.SetPayload(i, []byte("bad"))
				b.SetPayload(i+1, nil)
				b.PutMeta(i+1, message.TombstoneKey, []byte("true"))
			}
		})

		whole := newBatch()
		want := appendMessages(nil, whole, 30, build(t, step, "drop").Process(t.Context(), whole))

		first, worker := newBatch(), build(t, step, "drop")
		cut, err := firstPortion(t, worker, first)
		if cut == nil {
			t.Errorf("%.40s didn't stop: %v", step, err)
			continue
		}

		rest := message.NewBatch()
		for i := range first.Len() {
			if first.Msg(i).Ordinal > cut.LastOrdinal {
				rest.AppendFrom(first, i)
			}
		}

		got := appendMessages(appendMessages(nil, first, cut.LastOrdinal, err), rest, 30, worker.Process(t.Context(), rest))
		if !slices.Equal(got, want) || first.Filtered+rest.Filtered != whole.Filtered || first.Dropped+rest.Dropped != whole.Dropped {
			t.Errorf("%.40s: the portions have other results than the whole batch", step)
		}
	}
}

// A result of more than 4 MiB is measured before it is built.
func TestAMeasuredResultIsComplete(t *testing.T) {
	t.Parallel()
	long := text(10_000)
	with := func(element string) string { return `{"a":{"v":` + long + `},"items":` + listOf(1000, element) + `}` }

	for _, c := range []struct{ step, payload, want string }{
		{`set: {items.*.a: "${payload:a.v}", items.*.b: 1}`, with("{}"), with(`{"a":` + long + `,"b":1}`)},
		{`set: {items.*.a: "${payload:a}", items.a.w: 1}`, with("{}"), with(`{"a":{"v":` + long + `,"w":1}}`)}, // it writes into the first value
		{`set: {items.*.a: "${payload:a}", items.a: 1}`, with("{}"), with(`{"a":1}`)},
		{`mask: {fields: [items.*], with: ` + long + `}`, with("1"), with(long)},
		{`flatten: _`, `{` + long + `:` + objectOf(1000) + `}`, strings.ReplaceAll(strings.Replace(objectOf(1000), `{"`, `{`+long[:10_001]+"_", 1), `,"`, `,`+long[:10_001]+"_")},
	} {
		b := batch(c.payload)
		if err := build(t, c.step, "drop").Process(t.Context(), b); err != nil || payloads(b) != c.want {
			t.Errorf("%.60s: got %d bytes, want %d: %v", c.step, len(payloads(b)), len(c.want), err)
		}
	}
}

func TestABadRecordStopsNoPartitionHoweverLargeItsResult(t *testing.T) {
	t.Parallel()
	for step, payload := range map[string]string{
		`set: {items.*.a: "${payload:a}"}`:                                     `{"a":` + text(100_000) + `,"items":[` + strings.Repeat("{},", 50_000) + `1]}`,
		`mask: {fields: [a.*, b], on_missing: fail, with: ` + text(3000) + `}`: `{"a":` + listOf(100_000, "1") + `}`,
		`flatten: _`: `{` + text(10_000) + `:` + objectOf(1000) + `,` + text(10_000) + `:{"999":1}}`,
	} {
		err := build(t, step, "drop").Process(t.Context(), batch(payload))
		if _, isBad := errors.AsType[*connectors.RowsError](err); !isBad {
			t.Errorf("%.40s: got %v", step, err)
		}
	}
}

// raceGarbage allows for the race detector. It makes sync.Pool drop what it gets, which regexp then allocates again,
// and it makes slices.Grow allocate twice.
func raceGarbage() int {
	info, _ := debug.ReadBuildInfo()
	for _, setting := range info.Settings {
		if setting.Key == "-race" {
			return 512 * mib
		}
	}

	return 0
}
