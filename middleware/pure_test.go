package middleware_test

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/step/sparecpu"
	"github.com/mqbridge/mqb/message"
)

// generatedOrders returns batch n. Some records are bad, and only even batches have the field note.
func generatedOrders(n int) *message.Batch {
	random, batch := rand.New(rand.NewPCG(uint64(n), 0)), message.NewBatch()
	for ordinal := int64(20 * n); batch.Len() < 20; ordinal++ {
		payload := fmt.Sprintf(`{"id":"%d","amount":%d,"at":"2024-05-0%dT10:00:00Z","user":{"mail":"a%[2]d@b"},"items":[1,2]%[4]s}`,
			ordinal, random.IntN(100), 1+random.IntN(9), []string{`,"note":"x"`, ""}[n%2])
		if random.IntN(8) == 0 && ordinal > 0 {
			payload = []string{"", "{", `{"id":"x","amount":[],"at":5}`}[random.IntN(3)]
		}

		batch.Append([]byte(payload), ordinal, ordinal+1)
	}

	return batch
}

// traceOfStep returns all that a pure step makes of some batches, with its errors and its log.
func traceOfStep(t *testing.T, side, step string, changesWorkers bool) string {
	t.Helper()
	spec, registry := decoded(t, "on_error: drop\n"+fmt.Sprintf(side, step))
	listed := append(spec.Input.Middlewares, spec.Output.Middlewares...)
	stages, err := registry.Stages(spec, listed, nil, connectors.Env{})
	if err != nil || !listed[0].Capabilities().Pure {
		t.Fatalf("%s isn't a pure step: %v", step, err)
	}

	var trace strings.Builder
	claim := connectors.Claim{Spec: spec, Log: slog.New(slog.NewTextHandler(&trace, &slog.HandlerOptions{
		ReplaceAttr: func(_ []string, attr slog.Attr) slog.Attr {
			if attr.Key == slog.TimeKey {
				return slog.Attr{}
			}

			return attr
		},
	}))}

	worker, err := stages[0].Open(t.Context(), claim)
	for n := 0; n < 10 && err == nil; n++ {
		batch := generatedOrders(n)
		fmt.Fprintln(&trace, worker.Process(t.Context(), batch), batch.Filtered, batch.Dropped)
		for i := range batch.Len() {
			fmt.Fprintf(&trace, "%d %q %q\n", batch.Msg(i).Ordinal, batch.Key(i), batch.Payload(i))
			for j := range batch.MetaLen(i) {
				name, value := batch.MetaAt(i, j)
				fmt.Fprintf(&trace, "%s=%q\n", name, value)
			}
		}

		if changesWorkers {
			_ = worker.Close()
			worker, err = stages[0].Open(sparecpu.ForWorker(t.Context()), claim)
		}
	}

	if err != nil {
		t.Fatal(err)
	}

	_ = worker.Close()
	return trace.String()
}

func TestANewWorkerOfAPureStepContinuesLikeTheOldOne(t *testing.T) {
	t.Parallel()
	for side, steps := range map[string][]string{
		"input: {static: x, steps: [{%s}]}": {
			`filter: "amount > 50"`, `filter: "id == 7"`, `id: "${payload:id}"`, `transform: {mapping: {n: note, gone: typo}}`,
			`transform: {expression: "{twice: amount * 2}"}`, `drop: [note, typo]`, `rename: {note: remark}`, `cast: {id: int}`,
			`hash: {fields: [user.mail, note], key: k}`, `format_date: {fields: [at], format: "%d.%m.%Y"}`, `split: items`,
			`flatten: {}`, `set_key: id`, `on_tombstone: skip`, `unpack: {}`,
		},
		"input: {static: x}\noutput: {\"null\": {}, steps: [{%s}]}": {`pack: {max_messages: 7}`, `compression: {}`},
	} {
		for _, step := range steps {
			if got, want := traceOfStep(t, side, step, true), traceOfStep(t, side, step, false); got != want {
				t.Errorf("%s with new workers:\n%s\nwith one:\n%s", step, got, want)
			}
		}
	}
}
