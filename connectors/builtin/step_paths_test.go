package builtin_test

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

var pathParts = strings.NewReplacer(
	"LIMITER", "limiter: {messages_per_second: 20}",
	"FILTER", `filter: 'region == "eu"'`,
	"HTTP", `http: {url: "http://h"}`,
	"BULK", `http_bulk: {url: "http://h", upsert: {path: /}}`,
	"TOPIC", `kafka: {url: "h:9092", topic: out}`,
	"DLQ", "dlq: {endpoint: {file: {path: /bad.jsonl}}}",
)

func decodePathRoute(t *testing.T, inputSteps, output, keys string) *route.Spec {
	t.Helper()
	text := fmt.Sprintf(`{input: {kafka: {url: "h:9092", topic: in}, steps: [%s]}, output: {%s}, %s}`, inputSteps, output, keys)
	spec, err := route.DecodeRoute("r", pathParts.Replace(text), builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	return spec
}

// openStep opens the first step of a type, wherever the route has it.
func openStep(t *testing.T, spec *route.Spec, name string, log *slog.Logger) connectors.Middleware {
	t.Helper()
	steps := slices.Clone(spec.Input.Middlewares)
	for _, leg := range spec.Outputs() {
		steps = append(steps, leg.Middlewares()...)
		for _, composed := range leg.Through {
			if requester, ok := composed.Config.(route.Requester); ok {
				steps = append(steps, requester.Request().Middlewares...)
			}
		}
	}

	at := slices.IndexFunc(steps, func(m route.Middleware) bool { return m.Type == name })
	stages, err := builtin.Registry().Stages(spec, steps[at:at+1], nil, connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	step, err := stages[0].Open(t.Context(), connectors.Claim{Log: log})
	if err != nil {
		t.Fatal(err)
	}

	return step
}

func TestALimiterLetsASecondsWorthLeaveBeforeBulkWrites(t *testing.T) {
	t.Parallel()
	const (
		even, together = 2, 20
		embeddings     = `openai_embeddings: {model: m, input: "${payload:text}"}`
		outbox         = "delivery_mode: shared_outbox"
	)

	for _, c := range []struct {
		inputSteps, output, keys string
		want                     int
	}{
		{"LIMITER", "HTTP", "", even},
		{"LIMITER", "TOPIC", "", even},
		{"LIMITER", "BULK", "", together},
		{"", "BULK, steps: [LIMITER]", "", together},
		{"LIMITER", `elasticsearch: {url: "http://h", index: i}`, "", together},
		{"LIMITER", `clickhouse: {url: "http://h", table: t}`, "", together},
		{"LIMITER", `object_store: {url: "s3://b/p", name_by: write_time}`, "", together},
		{"LIMITER", `object_store: {url: "s3://b/p", name_by: source_position}`, "", even},
		{"LIMITER", "HTTP, steps: [pack: {}]", "", together},
		{"", "HTTP, steps: [pack: {}, LIMITER]", "", even},

		{"LIMITER", "fanout: [{TOPIC}, {BULK}]", "", together},
		{"LIMITER", "switch: {when: [{if: a == 1, to: {TOPIC}}], default: {fanout: [{HTTP}, {BULK}]}}", "", together},
		{"", "fanout: [{HTTP, steps: [LIMITER]}, {BULK}]", "", even},
		{"", "fanout: [{HTTP}, {BULK, steps: [LIMITER]}]", "", together},
		{"LIMITER", "BULK", outbox, together},
		{"LIMITER", "HTTP", outbox, even},

		{"LIMITER", "request: {to: {HTTP}, forward_to: {BULK}}", "", even},
		{"LIMITER", "request: {to: {" + embeddings + "}, forward_to: {TOPIC}}", "", together},
		{"", "request: {to: {" + embeddings + ", steps: [LIMITER]}, forward_to: {TOPIC}}", "", together},
		{"", "request: {to: {HTTP}, forward_to: {BULK, steps: [LIMITER]}}", "", together},
		{"LIMITER, lookup: {from: {HTTP}, into: a}", "BULK", "", even},
		{"LIMITER, lookup: {from: {" + embeddings + "}, into: a}", "TOPIC", "", together},
		{`LIMITER, lookup: {from: {http_bulk: {url: "http://h", query: {path: /, request: "{}", per_message: true}}}, into: a}`, "TOPIC", "", even},
	} {
		limiter := openStep(t, decodePathRoute(t, c.inputSteps, c.output, c.keys), "limiter", nil)
		if got := limiter.(throttle.Pacer).Portion(); got != c.want {
			t.Errorf("portions of %d: %+v", got, c)
		}
	}
}

func tombstones(count int) *message.Batch {
	batch := message.NewBatch()
	for i := range int64(count) {
		batch.Append(nil, i, i+1)
		batch.SetKey([]byte("7"))
		batch.AddText(message.TombstoneKey, "true")
	}

	return batch
}

func TestAFilterWarnsOfItsFirstTombstone(t *testing.T) {
	t.Parallel()
	const drop = "on_error: drop"

	for _, c := range []struct {
		inputSteps, output, keys string
		passed, warnings         int
	}{
		{"FILTER", "TOPIC", drop, 2, 1},
		{"FILTER", "TOPIC, steps: [DLQ]", "", 2, 1},
		{"", "TOPIC, steps: [FILTER, DLQ]", "", 2, 1},
		{"FILTER", "TOPIC", "", 2, 0},
		{"FILTER, on_tombstone: skip", "TOPIC", drop, 2, 0},
		{"on_tombstone: keep, FILTER", "TOPIC", drop, 2, 0},
		{"FILTER", "TOPIC, steps: [on_tombstone: keep]", drop + ", delivery_mode: shared_outbox", 2, 0},
		{"FILTER", "fanout: [{TOPIC}, {HTTP, steps: [on_tombstone: skip]}]", drop, 2, 1},
		{"", "fanout: [{TOPIC}, {HTTP, steps: [FILTER, on_tombstone: skip]}]", drop, 2, 0},
		{"filter: {expression: a == 1, on_error: drop}", "TOPIC", drop, 0, 0},
		{`filter: '${message:key} == "8" and a == 1'`, "TOPIC", drop, 0, 0},
	} {
		var log strings.Builder
		filter, batch := openStep(t, decodePathRoute(t, c.inputSteps, c.output, c.keys), "filter", slog.New(slog.NewTextHandler(&log, nil))), tombstones(2)

		if err := filter.Process(t.Context(), batch); err != nil || batch.Len() != c.passed || strings.Count(log.String(), "level=WARN") != c.warnings {
			t.Errorf("%+v: %d passed (%v), and the log has %q", c, batch.Len(), err, &log)
		}
	}
}

func TestASwitchWarnsOfItsFirstTombstone(t *testing.T) {
	t.Parallel()

	for steps, want := range map[string]int{"": 1, "on_tombstone: keep": 0} {
		var log strings.Builder
		spec := decodePathRoute(t, steps, `switch: {when: [{if: 'region == "eu"', to: {TOPIC}}]}`, "on_error: drop")
		router, batch := changes.NewRouter(spec, spec.Output.Config.(route.Composed), nil, slog.New(slog.NewTextHandler(&log, nil))), tombstones(2)

		if router.Share(batch, batch, []int{-1, -1}, 0); batch.Len() != 2 || strings.Count(log.String(), "on_tombstone: skip") != want {
			t.Errorf("with %q, %d passed, and the log has %q", steps, batch.Len(), &log)
		}
	}
}
