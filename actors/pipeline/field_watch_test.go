package pipeline

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/null"
	"github.com/mqbridge/mqb/connectors/static"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware"
	"github.com/mqbridge/mqb/route"
)

// watchStep takes a middleware or a switch.
func watchStep(t *testing.T, step string) *StepCount {
	t.Helper()
	if !strings.HasPrefix(step, "switch") {
		step = `"null": {}, steps: [{` + step + "}]"
	}

	registry := connectors.NewRegistry([]connectors.Type{static.Type(), null.Type()}, middleware.Types())
	spec, err := route.DecodeRoute("r", "input: {static: x}\noutput: {"+step+"}", registry)
	if err != nil {
		t.Fatal(err)
	}

	if len(spec.Output.Middlewares) == 0 {
		return &StepCount{Fields: NewFieldWatch(spec.Output.Config)}
	}

	return &StepCount{Fields: NewFieldWatch(spec.Output.Middlewares[0].Config)}
}

func TestAStepMissesOnlyTheFieldsThatItNeeds(t *testing.T) {
	batch := message.NewBatch()
	for i, payload := range []string{`not JSON: gone`, `{"gone`, `{"rare": 1}`, `{"id": 1, "blank": null, "a.b": 1, "user": {"email": "gone"}, "items": [{"sku": 1}]}`} {
		batch.Append([]byte(payload), int64(i), 0)
	}

	batch.AddText("kind", "order")

	for step, want := range map[string]string{
		`filter: 'id == 1 and rare > 0 and blank == 1 and gone > 1 and gone < 5'`:    "gone",
		`filter: 'upper(user.emial) == user.phone or ID == 1'`:                       "user.emial user.email, user.phone, ID id",
		`filter: '(x ?? 0) > 1 or y != null and y.z > 1 or (w[0].a ?? false)'`:       "",
		`filter: 'total = id * 2; total > 1 and some(items, #.qty > 1)'`:             "",
		`filter: 'meta.kind == meta.tenant or meta.postgres.operation == "delete"'`:  "meta.tenant",
		`transform: {expression: '{a: $root["a.b"], b: d(gone).year(), c: $root}'}`:  "gone",
		`transform: {mapping: {a: gone, b: $.x, c: {path: y, default: 1}}}`:          "gone",
		`transform: {mapping: {a: [{b: "#${payload:gone}"}]}, expression: '{c: a}'}`: "gone",
		`mask: [user.email, a.b, items.sku, gone]`:                                   "gone",
		`drop: ["items[0]", "user.*", "$"]`:                                          "$",
		`hash: {fields: gone, on_missing: ignore}`:                                   "",
		`rename: {gone: a, $.x: b, id: c}`:                                           "gone",
		`cast: {gone: int}`:                                                          "gone",
		`set: {a: "${payload:x}", b: {expression: y + id}, c: 1}`:                    "x, y",
		`set_key: gone`: "gone",
		`switch: {when: [{if: gone > 1, to: {"null": {}}}]}`:     "gone",
		`switch: {metadata_key: gone, cases: {a: {"null": {}}}}`: "meta.gone",
	} {
		count := watchStep(t, step)
		count.enter(batch)

		names := lists.Map(count.Fields.Missing(), func(f lease.MissingField) string { return strings.TrimSpace(f.Name + " " + f.Similar) })
		if got := strings.Join(names, ", "); got != want {
			t.Errorf("%s misses %q, want %q", step, got, want)
		}

		if allocations := testing.AllocsPerRun(100, func() { count.enter(batch) }); allocations > 0 {
			t.Errorf("%s: %v allocations", step, allocations)
		}
	}
}

func TestPartialChangesDontCountAsLackingAField(t *testing.T) {
	table, batch := &message.Table{Columns: []message.Column{{Name: "id"}, {Name: "body"}}}, message.NewBatch()
	for _, op := range []message.Op{message.OpInsert, message.OpDelete, message.OpTruncate, message.OpUpdate} {
		batch.Append([]byte(`{"id": 1}`), 0, 0)
		batch.Describe(table, op)
	}

	batch.NoteUnchanged(1)
	batch.Append(nil, 0, 0)
	batch.Append([]byte(`{"id": 1}`), 0, 0)
	batch.AddText("postgres.operation", "delete")

	count := watchStep(t, "mask: body")
	if count.enter(batch); count.Fields.Missing()[0].Records != 1 {
		t.Errorf("only the insert lacks it: %+v", count.Fields.Missing())
	}
}
