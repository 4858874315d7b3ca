package middleware_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func countingStage(t *testing.T) (stage connectors.Stage, stored func(query string) int) {
	path := filepath.Join(t.TempDir(), "state.db")
	stage = stageOf(t, `aggregate: {store: "sqlite://`+path+`", key: "${payload:k}", into: s, fields: {n: count}}`, "stop")
	return stage, func(query string) int { return harness.SQLiteValue[int](t, path, query) }
}

func counted(n int) string { return fmt.Sprintf(`{"k":1,"s":{"n":%d}}`, n) }

func settle(t *testing.T, m connectors.Settler, position int64) {
	t.Helper()
	if err := m.Settle(t.Context(), after(position)); err != nil {
		t.Fatal(err)
	}
}

func TestAKeyFromManyPartitionsCountsEachMessageOnce(t *testing.T) {
	t.Parallel()
	const partitions = 70
	stage, _ := countingStage(t)
	for epoch := range uint64(2) {
		for i := range partitions {
			p := &partition{stage: stage, id: fmt.Sprint(i), epoch: epoch}
			pass(t, p.open(t, 0), records(0, `{"k":1}`), counted(i+1))
		}
	}
}

func TestFinishedPartitionsLeaveTheStateOfAKey(t *testing.T) {
	t.Parallel()
	const partitions = 140
	stage, stored := countingStage(t)
	for i := range partitions {
		m := (&partition{stage: stage, id: fmt.Sprint(i)}).run(t, 0)
		pass(t, m, records(0, `{"k":1}`), counted(i+1))
		settle(t, m, 1)
	}

	if readers := stored(`SELECT count(*) FROM mqb_aggregate_r, json_each(data, '$.read') WHERE mqb_aggregate_r.id = 's:1'`); readers == 0 || readers > 64 {
		t.Errorf("the state names %d partitions", readers)
	}

	if pages := stored(`SELECT count(*) FROM mqb_aggregate_r WHERE data LIKE '%"results"%'`); pages != 0 {
		t.Errorf("%d pages of results are left", pages)
	}

	// The first partition is set back. It still knows its message.
	pass(t, (&partition{stage: stage, id: "0", epoch: 1}).open(t, 0), records(0, `{"k":1}`, `{"k":1}`), counted(partitions)+" "+counted(partitions+1))
}

func TestTwoRunsOfAPartitionAgreeOnTheResults(t *testing.T) {
	t.Parallel()
	stage, _ := countingStage(t)
	p, other := &partition{stage: stage, id: "p"}, &partition{stage: stage, id: "q"}
	frozen, successor := p.open(t, 0), p.open(t, 0)

	pass(t, frozen, records(0, `{"k":1}`), counted(1))
	pass(t, other.open(t, 0), records(0, `{"k":1}`), counted(2))
	pass(t, successor, records(0, `{"k":1}`, `{"k":1}`), counted(1)+" "+counted(3))

	if err := frozen.Process(t.Context(), records(1, `{"k":1}`, `{"k":1}`)); !errors.Is(err, connectors.ErrSuspect) {
		t.Errorf("the older run continues: %v", err)
	}
}

// A filter with rand may pass a record only when it is read again. A switch then stores a choice for its result.
func TestARecordThatArrivesAfterALaterOneKeepsItsResult(t *testing.T) {
	t.Parallel()
	stage, _ := countingStage(t)
	p, other := &partition{stage: stage, id: "p"}, &partition{stage: stage, id: "q"}

	pass(t, p.open(t, 0), records(1, `{"k":1}`), counted(1))
	pass(t, p.open(t, 0), records(0, `{"k":1}`), counted(1))
	pass(t, other.open(t, 0), records(0, `{"k":1}`), counted(2))
	pass(t, p.open(t, 0), records(0, `{"k":1}`, `{"k":1}`, `{"k":1}`), counted(1)+" "+counted(1)+" "+counted(3))
}

func TestLargeResultsAreReadAgainFromSeveralPages(t *testing.T) {
	t.Parallel()
	stage := stageOf(t, `aggregate: {store: "sled://`+t.TempDir()+`", key: "${payload:k}", into: s, expression: "(state ?? '') + text"}`, "stop")
	p, payload := &partition{stage: stage, id: "p"}, `{"k":1,"text":"`+strings.Repeat("<", 300_000)+`"}`

	first := records(0, payload, payload, payload, payload)
	if err := p.open(t, 0).Process(t.Context(), first); err != nil {
		t.Fatal(err)
	}

	again := records(0, payload, payload, payload, payload)
	if err := p.open(t, 0).Process(t.Context(), again); err != nil || payloads(again) != payloads(first) {
		t.Errorf("the results differ: %v", err)
	}
}

func TestTheMessagesOfARecordCountAlthoughOneOfThemStopsTheRoute(t *testing.T) {
	t.Parallel()
	p := &partition{stage: stageOf(t, `aggregate: {store: "sled://`+t.TempDir()+`", key: "${payload:k}", into: s, fields: {n: count}, on_error: fail}`, "stop"), id: "p"}
	record := func(payloads ...string) *message.Batch {
		b := records(0)
		for part, payload := range payloads {
			b.Append([]byte(payload), 0, 1)
			b.AddText(route.PartKey, fmt.Sprint(part))
		}

		return b
	}

	if err := p.open(t, 0).Process(t.Context(), record(`{"k":1}`, `{}`, `{"k":1}`)); err == nil {
		t.Fatal("no message was refused")
	}

	pass(t, p.open(t, 0), records(1, `{"k":1}`), counted(3))
}

func TestReplacedDataCountsAfterAResetOfItsPartition(t *testing.T) {
	t.Parallel()
	type run struct {
		source   string
		start    int64
		wasReset bool
		want     int // the count of the record at start
	}

	// A first run has counted three records of the source "a", or of an unknown one, and two are durable.
	for name, test := range map[string]struct {
		first string
		runs  []run
	}{
		"replaced, with crashes":   {"a", []run{{"b", 0, true, 4}, {"b", 0, true, 4}, {"b", 1, true, 5}, {"b", 1, true, 5}}},
		"replaced twice":           {"a", []run{{"b", 0, true, 4}, {"b", 1, true, 5}, {"c", 0, true, 6}, {"c", 0, true, 6}}},
		"reset, and then set":      {"a", []run{{"b", 1, true, 4}}},
		"the same data":            {"a", []run{{"a", 0, true, 3}}},
		"a file that has grown":    {"a", []run{{"ab", 2, true, 3}}},
		"a grown log, reset":       {"v1:1:2:4096~eyJh:f0", []run{{"v1:1:2:4096~eyJi:f0", 0, true, 3}}},
		"another log, reset":       {"v1:1:2:4096~eyJh:f0", []run{{"v1:1:2:4096~eyJi:e1", 0, true, 4}}},
		"a grown file, set back":   {"a", []run{{"ab", 0, false, 3}}},
		"upgraded during a reread": {"", []run{{"a", 1, true, 3}}},
		"reset before upgrading":   {"", []run{{"a", 0, true, 3}}},
	} {
		for _, leg := range []string{connectors.LegOut, "copy"} {
			t.Run(name+"/"+leg, func(t *testing.T) {
				t.Parallel()
				stage, _ := countingStage(t)
				claim := connectors.Claim{RouteUID: "uid", Leg: leg, Partition: connectors.Partition{ID: "p"}}
				open := func(r run) connectors.Middleware {
					claim.Epoch++
					claim.Rewound, claim.Record = r.wasReset, checkpoint.Record{}
					claim.RecordOf = func(context.Context, string) (checkpoint.Record, error) {
						return checkpoint.Record{Source: r.source}, nil
					}

					if leg == connectors.LegOut {
						claim.Record.Source = r.source
					}

					if r.start > 0 {
						claim.Record.Position = after(r.start)
					}

					m, err := stage.Open(t.Context(), claim)
					if err != nil {
						t.Fatal(err)
					}

					if r.start > 0 {
						settle(t, m.(connectors.Settler), r.start)
					}

					return m
				}

				m := open(run{source: test.first})
				pass(t, m, records(0, `{"k":1}`, `{"k":1}`), counted(1)+" "+counted(2))
				pass(t, m, records(2, `{"k":1}`), counted(3))
				settle(t, m.(connectors.Settler), 2)

				for _, r := range test.runs {
					pass(t, open(r), records(r.start, `{"k":1}`), counted(r.want))
				}
			})
		}
	}
}
