//go:build !race

// These tests have one goroutine, and would take minutes under the race detector.

package pipeline

import (
	"bytes"
	"cmp"
	"context"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/null"
	"github.com/mqbridge/mqb/connectors/static"
	"github.com/mqbridge/mqb/internal/step/growth"
	"github.com/mqbridge/mqb/internal/step/joined"
	"github.com/mqbridge/mqb/internal/testkit/stepgen"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware"
	"github.com/mqbridge/mqb/route"
)

var stepRegistry = connectors.NewRegistry([]connectors.Type{static.Type(), null.Type()}, middleware.Types())

// The ways of a route with bad records. With dropsThenStops, a dropped record stops it all the same.
const (
	stopsAtBad = iota
	dropsBad
	sendsToDLQ
	dropsThenStops
	errorModes
)

// watchedStep counts the records that a step gets while it is joined, or keeps it from joining.
type watchedStep struct {
	connectors.Middleware
	rig *stepRig
}

func (s *watchedStep) GrowthMeter() *growth.Meter { return growth.MeterOf(s.Middleware) }

func (s *watchedStep) JoinedStep() joined.Step {
	if !s.rig.joins {
		return nil
	}

	return joined.StepOf(s.Middleware)
}

func (s *watchedStep) Process(ctx context.Context, batch *message.Batch) error {
	s.rig.alone += batch.Len()
	return s.Middleware.Process(ctx, batch)
}

// stepRig runs real steps, and writes down all that anybody could see of them.
type stepRig struct {
	refuser
	chain []connectors.Middleware
	joins bool
	alone int // the records that steps have processed by themselves
	seen  bytes.Buffer
	log   bytes.Buffer
}

func newStepRig(t testing.TB, steps []string, mode int, joins bool) *stepRig {
	t.Helper()
	onError := map[bool]string{true: "stop", false: "drop"}[mode == stopsAtBad]
	spec, err := route.DecodeRoute("r", "on_error: "+onError+"\ninput:\n  static: x\n  steps:\n    - "+strings.Join(steps, "\n    - "), stepRegistry)
	if err == nil {
		spec, err = connectors.WithSecrets(spec)
	}

	if err != nil {
		t.Fatal(steps, err)
	}

	rig := &stepRig{joins: joins}
	log := slog.New(slog.NewTextHandler(&rig.log, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		return map[bool]slog.Attr{true: a}[a.Key != slog.TimeKey]
	}}))
	rig.Stats, rig.takesSmallPortions, rig.entries.Counts.End = new(Stats), true, new(StepCount)
	rig.Claim = &connectors.Claim{Spec: spec, Log: log, Reject: func(_ context.Context, bad connectors.BadRecord) error {
		fmt.Fprintf(&rig.seen, "rejected %d: %v: %s\n", bad.Ordinal, bad.Err, bad.Payload)
		if mode == stopsAtBad || mode == dropsThenStops && bad.Ordinal%3 == 0 {
			return bad.Err
		}

		return nil
	}}
	if mode == sendsToDLQ {
		rig.DeadLetters = new(DeadLetters)
	}

	stages, err := stepRegistry.Stages(spec, spec.Input.Middlewares, nil, connectors.Env{})
	for i, stage := range stages {
		step, openErr := stage.Open(t.Context(), *rig.Claim)
		err = errors.Join(err, openErr)
		rig.chain, rig.entries.Middlewares = append(rig.chain, &watchedStep{step, rig}), append(rig.entries.Middlewares, strconv.Itoa(i))
		config := spec.Input.Middlewares[len(stages)-1-i].Config
		rig.entries.Counts.Middlewares = append(rig.entries.Counts.Middlewares, &StepCount{Fields: NewFieldWatch(config)})
	}

	if err != nil {
		t.Fatal(steps, err)
	}

	return rig
}

func (rig *stepRig) run(ctx context.Context, batch *message.Batch) {
	it := item{batch: batch}
	err := rig.runMiddlewares(ctx, rig.chain, &it, rig.note)
	_ = rig.note(it)

	fmt.Fprintf(&rig.seen, "error %v, returned %d\n", err, rig.Stats.Returned.Load())
	for _, count := range append(slices.Clip(rig.entries.Counts.Middlewares), rig.entries.Counts.End) {
		fmt.Fprintln(&rig.seen, "step", count.In.Load(), count.Out.Load(), count.Refused.Load(), count.Fields.Missing())
	}
}

func (rig *stepRig) note(it item) error {
	b := it.batch
	fmt.Fprintln(&rig.seen, "batch", b.Read, b.Dropped, b.Filtered, b.From, b.End)
	rig.noteMessages(b)

	for _, letter := range it.letters {
		fmt.Fprintln(&rig.seen, "letter", letter.entry, letter.cause, letter.Verdict)
		rig.noteMessages(letter.record)
	}

	return nil
}

func (rig *stepRig) noteMessages(b *message.Batch) {
	var table *message.Table
	for i := range b.Len() {
		fmt.Fprintf(&rig.seen, "%d %s key %s", b.Msg(i).Ordinal, b.Payload(i), b.Key(i))
		for k := range b.MetaLen(i) {
			name, value := b.MetaAt(i, k)
			fmt.Fprintf(&rig.seen, " %s=%s", name, value)
		}

		if row := b.Row(i); row.Table != table {
			table = row.Table
			described, _ := json.Marshal(table)
			rig.seen.Write(described)
		}

		if rig.seen.WriteByte('\n'); b.Lines(i, i+1) != nil && string(b.Lines(i, i+1)) != string(b.Payload(i))+"\n" {
			rig.seen.WriteString("wrongly framed\n")
		}
	}
}

// batchOfPayloads gives some records a key and metadata.
func batchOfPayloads(first int64, table *message.Table, payloads [][]byte) *message.Batch {
	b := message.NewBatch()
	b.DescribeAll(table)
	b.From, b.End, b.Read, b.Positions = pos(first), pos(first+int64(len(payloads))), len(payloads), positioner{}

	for i, payload := range payloads {
		if b.Append(payload, first+int64(i), first+int64(i)+1); i%7 == 6 {
			b.SetKey(payload[:len(payload)/2])
			b.AddText("tag", "DE")
		}
	}

	return b
}

// compareWithAlone returns how many records have entered a step, and how many of them were joined there.
func compareWithAlone(t *testing.T, steps []string, mode int, table *message.Table, batches [][][]byte) (entered, together int) {
	t.Helper()
	got, want := newStepRig(t, steps, mode, true), newStepRig(t, steps, mode, false)

	var first int64
	for _, payloads := range batches {
		got.run(t.Context(), batchOfPayloads(first, table, payloads))
		want.run(t.Context(), batchOfPayloads(first, table, payloads))
		first += int64(len(payloads))
	}

	if mode == dropsThenStops { // see TestJoinedStepsWarnOfARecordAfterTheOneThatStopsTheRoute
		got.log.Reset()
		want.log.Reset()
	}

	// Joined steps meet the causes of their warnings in another order.
	lines := func(rig *stepRig) []string {
		return slices.Concat(strings.Split(rig.seen.String(), "\n"), slices.Sorted(strings.Lines(rig.log.String())), []string{"end"})
	}

	wanted := lines(want)
	for i, line := range lines(got) {
		if line != wanted[i] {
			t.Fatalf("mode %d, steps\n%s\n  joined: %.2000s\n   alone: %.2000s", mode, strings.Join(steps, "\n"), line, wanted[i])
		}
	}

	return want.alone, want.alone - got.alone
}

// asRows turns lines of CSV into records with cells, as a file input does.
func asRows(header string, batches [][][]byte) *message.Table {
	table := new(message.Table)
	names, _ := csv.NewReader(strings.NewReader(header)).Read()
	for _, name := range names {
		table.Columns = append(table.Columns, message.Column{Name: name, Type: message.TypeText, Spelling: message.SpellingCell})
	}

	for _, lines := range batches {
		for i, line := range lines {
			cells, _ := csv.NewReader(bytes.NewReader(line)).Read()

			var object []byte
			for k, cell := range cells[:min(len(cells), len(names))] {
				object = jsontext.AppendString(append(jsontext.AppendString(append(object, ','), []byte(names[k])), ':'), []byte(cell))
			}

			lines[i] = jsontext.CloseObject(object, 0)
		}
	}

	return table
}

// addLineEnds indents some records, as a broker may deliver them.
func addLineEnds(batches [][][]byte) {
	for _, payloads := range batches {
		for i, payload := range payloads {
			var indented bytes.Buffer
			if i%3 == 0 && json.Indent(&indented, payload, "\r", " ") == nil {
				payloads[i] = indented.Bytes()
			} else if i%3 == 1 {
				payloads[i] = slices.Concat([]byte(" "), payload, []byte("\n"))
			}
		}
	}
}

func compareGenerated(t *testing.T, seed uint64) (entered, together int) {
	t.Helper()
	generated := stepgen.New(seed, []stepgen.Format{stepgen.JSON, stepgen.JSON, stepgen.CSV}[seed%3], 8, 25)

	var table *message.Table
	if generated.Header != "" {
		table = asRows(generated.Header, generated.Batches)
	} else if seed%5 == 0 {
		addLineEnds(generated.Batches)
	}

	return compareWithAlone(t, generated.Steps, int(seed%errorModes), table, generated.Batches)
}

// The 600 chains get 120,000 records.
func TestJoinedStepsDoWhatEachDoesAlone(t *testing.T) {
	var entered, together int
	for seed := range uint64(600) {
		all, joined := compareGenerated(t, seed)
		entered, together = entered+all, together+joined
	}

	if together < entered/2 {
		t.Errorf("only %d of %d records were joined at a step", together, entered)
	}
}

var oddSteps = []string{
	`drop: ["*"]`, `drop: [a]`, `drop: [b, c]`, `keep: [b.x, c]`, `keep: [none]`, `hash: ["*"]`, `mask: ["$..x"]`, `hash: [/b/x]`, `drop: [b.*.x]`,
	`rename: {a: b, b: a}`, `rename: {a: 'q"'}`, `rename: {b.x: b.y}`, `rename: {b.x: a}`, `cast: {a: json}`, `cast: {b: string}`,
	`set: {a: 1, d: [1]}`, `set: {'q"': 1}`, `set: {b.y: "${payload:b}"}`, `set: {"*": 0}`, `set: {d: "${payload:$.a}"}`, `set: {d: "<${payload:b | base64}>"}`,
	`set: {d: "${message:payload}"}`, `set: {d: "${payload}"}`, `set: {d: "${message:after}"}`, `set: {d: "${message:id}${message:key}"}`,
	`set: {d: {expression: $root}}`, `set: {d: {expression: '[b]'}}`, `set: {d: {expression: 'a ?? b'}}`, `set: {d: {expression: '${message:after}'}}`,
	`filter: a != 2`, `filter: b.x == 1`, `filter: meta.tag != "DE"`, `filter: 'len(keys($root)) > 2'`, `filter: '${message:after} != null'`,
}

func oddPayloads() (payloads [][]byte) {
	deep := func(levels int) string { return strings.Repeat("[", levels) + strings.Repeat("]", levels) }
	for _, payload := range []string{
		`{"a":1,"b":{"x":1},"c":3,"none":0}`, ` { "a" : 1 , "b" : { "x" : 1 } , "c" : 3 } `, `{"c":1 ,"a":1 ,"b":2,"a":2 }`, `{}`, `{ }`, `{"a":1}`,
		"{\"a\":1,\r\n\"b\":{\n\"x\":1}\n}", `{"a":"[1,\n2]","b":[{"x":1},{"x":2}]}`, `{"\u0061":1,"b":null}`, `[{"a":1},2]`, `7`, `{"a":1,}`, `{"a":1} x`, `{,"a":1}`,
		"\u00a0{\"a\":1}", "{\"a\":\"\xff\"}", `{"":1,"a":"\ud800"}`, `{"a":1e999,"b":-0.0}`, `{"b":` + deep(jsontext.MaxDepth-1) + `}`, `{"b":` + deep(jsontext.MaxDepth) + `}`,
		`{"a":"` + deep(jsontext.MaxDepth) + `"}`,
	} {
		payloads = append(payloads, []byte(payload))
	}

	return payloads
}

func TestJoinedStepsDoWhatEachDoesAloneWithOddRecords(t *testing.T) {
	payloads := oddPayloads()
	table := &message.Table{System: message.SystemPostgres, Key: []int{1}, Columns: []message.Column{{Name: "a", Type: message.TypeInt}, {Name: "c", Type: message.TypeInt}}}

	for i, first := range oddSteps {
		for k, second := range oddSteps {
			steps := []string{first, second, oddSteps[(i+k)%len(oddSteps)]}
			compareWithAlone(t, steps, sendsToDLQ, []*message.Table{nil, table}[(i+k)%2], [][][]byte{payloads[:1], payloads})
		}
	}
}

func FuzzJoinedSteps(f *testing.F) {
	for i, payload := range oddPayloads() {
		f.Add(payload, uint8(i), uint8(2*i), uint8(3*i), uint64(i))
	}

	f.Fuzz(func(t *testing.T, payload []byte, first, second, third uint8, seed uint64) {
		steps := []string{oddSteps[int(first)%len(oddSteps)], oddSteps[int(second)%len(oddSteps)], oddSteps[int(third)%len(oddSteps)]}
		compareWithAlone(t, steps, int(seed%errorModes), nil, [][][]byte{oddPayloads()[:1], {payload}})
	})
}

func TestJoinedStepsLeaveGrowthToEachStep(t *testing.T) {
	long := `{"a":"` + strings.Repeat("x", 100_000) + `","b":[` + strings.Repeat(`{"x":1},`, 60) + `{}]}`
	for steps, count := range map[string]int{
		`set: {c: "${payload:a}", d: "${payload:a}"}; hash: [c]`: 20, // the batch grows
		`set: {b.x: "${payload:a}"}; drop: [b]`:                  2,  // a record grows, and shrinks again
		`mask: {fields: [b.x], with: ` + long[6:90_000] + `}`:    2,
	} {
		batches := [][][]byte{{[]byte(long)}, slices.Repeat([][]byte{[]byte(long)}, count)}
		compareWithAlone(t, strings.Split(steps, "; "), dropsBad, nil, batches)
	}
}

const salesInBatch = 1000

// runFiveSteps returns a function that takes a batch of sales through five ordinary steps. It has run once.
func runFiveSteps(t testing.TB, joins bool) (rig *stepRig, run func()) {
	rig = newStepRig(t, []string{
		`filter: price >= 5 && country != "CA"`, `hash: [email]`, `set: {total: {expression: price * qty}, last_name: {expression: upper(last_name)}}`,
		`format_date: {fields: [created_at], format: "%d.%m.%Y %H:%M"}`, `drop: [phone]`,
	}, stopsAtBad, joins)

	payload := []byte(`{"id":17,"first_name":"Jonas","last_name":"Meier","email":"jonas17@example.com","phone":"+49301000613",` +
		`"country":"US","sku":"SKU-04729","price":80.19,"qty":5,"created_at":"2020-01-01T00:00:56Z"}`)
	pool := message.NewPool(message.NewBudget(16<<20), 1<<20)

	run = func() {
		batch, err := pool.Get(t.Context())
		for i := 0; err == nil && i < salesInBatch; i++ {
			batch.Append(payload, int64(i), int64(i+1))
			batch.Read++
		}

		if err = cmp.Or(err, rig.runMiddlewares(t.Context(), rig.chain, &item{batch: batch}, nil)); err != nil {
			t.Fatal(err)
		}

		batch.Release()
	}
	run()

	return rig, run
}

func TestJoinedStepsAllocateNothingForARecord(t *testing.T) {
	rig, run := runFiveSteps(t, true)
	rig.alone = 0

	if allocations := testing.AllocsPerRun(5, run); allocations > salesInBatch/20 || rig.alone > 0 {
		t.Errorf("%v allocations for %d records, and %d were processed by a step alone", allocations, salesInBatch, rig.alone)
	}
}

func BenchmarkFiveSteps(b *testing.B) {
	for _, way := range []string{"joined", "alone"} {
		b.Run(way, func(b *testing.B) {
			_, run := runFiveSteps(b, way == "joined")
			for b.Loop() {
				run()
			}

			b.ReportMetric(float64(b.Elapsed())/float64(b.N*salesInBatch), "ns/record")
		})
	}
}

func TestJoinedStepsWarnOfARecordAfterTheOneThatStopsTheRoute(t *testing.T) {
	t.Parallel()
	steps := []string{`{cast: {a: int}}`, `{filter: 'b in [1]'}`}
	for _, joins := range []bool{true, false} {
		rig := newStepRig(t, steps, dropsThenStops, joins)
		rig.run(t.Context(), batchOfPayloads(1, nil, [][]byte{[]byte(`{"a":1,"b":1}`)}))
		rig.run(t.Context(), batchOfPayloads(2, nil, [][]byte{[]byte(`{"a":1,"b":1}`), []byte(`{"a":"x","b":1}`), []byte(`{"a":1,"b":"1"}`)}))
		if (rig.log.Len() > 0) != joins {
			t.Errorf("joined: %t, and the log is %q", joins, &rig.log)
		}
	}
}
