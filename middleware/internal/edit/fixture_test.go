package edit_test

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/null"
	"github.com/mqbridge/mqb/connectors/static"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware/internal/edit"
	"github.com/mqbridge/mqb/route"
)

var registry = connectors.NewRegistry([]connectors.Type{static.Type(), null.Type()}, edit.Types())

// decode takes the steps of a route with "; " between them.
func decode(steps string) (*route.Spec, error) {
	return route.DecodeRoute("r", "on_error: drop\ninput:\n  static: x\n  steps:\n    - "+strings.ReplaceAll(steps, "; ", "\n    - "), registry)
}

type chain struct {
	t     testing.TB
	steps []connectors.Middleware
	log   strings.Builder
}

func open(t testing.TB, steps string) *chain {
	t.Helper()
	spec, err := decode(steps)
	must(t, err)

	spec, err = connectors.WithSecrets(spec)
	must(t, err)

	stages, err := registry.Stages(spec, spec.Input.Middlewares, nil, connectors.Env{})
	must(t, err)

	c := &chain{t: t}
	for _, stage := range stages {
		step, err := stage.Open(t.Context(), connectors.Claim{Log: slog.New(slog.NewTextHandler(&c.log, nil))})
		must(t, err)

		c.steps = append(c.steps, step)
	}

	return c
}

// run stops at the first step that refuses a message.
func (c *chain) run(b *message.Batch) []connectors.RowError {
	for _, step := range c.steps {
		if err := step.Process(c.t.Context(), b); err != nil {
			rows, ok := errors.AsType[*connectors.RowsError](err)
			if !ok {
				c.t.Fatal(err)
			}

			return rows.Rows
		}
	}

	return nil
}

// result returns the payloads, or the first error after "bad: ".
func (c *chain) result(b *message.Batch) string {
	if bad := c.run(b); bad != nil {
		return "bad: " + bad[0].Err.Error()
	}

	return payloads(b)
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func equal[T comparable](t testing.TB, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s:\n got %v\nwant %v", what, got, want)
	}
}

func batchOf(payloads ...string) *message.Batch {
	b := message.NewBatch()
	for i, payload := range payloads {
		b.Append([]byte(payload), int64(i), int64(i+1))
	}

	return b
}

func payloads(b *message.Batch) string {
	var all []string
	for i := range b.Len() {
		all = append(all, string(b.Payload(i)))
	}

	return strings.Join(all, " ")
}

// labels returns the key and the metadata of message i.
func labels(b *message.Batch, i int) string {
	var all []string
	if key := b.Key(i); key != nil {
		all = append(all, "key="+string(key))
	}

	for j := range b.MetaLen(i) {
		name, value := b.MetaAt(i, j)
		all = append(all, string(name)+"="+string(value))
	}

	return strings.Join(all, " ")
}

// example has a result, or "bad: " and a part of the error.
type example struct{ steps, in, want string }

func check(t *testing.T, table *message.Table, examples []example) {
	t.Helper()
	for _, e := range examples {
		b := batchOf(e.in)
		b.DescribeAll(table)

		got := open(t, e.steps).result(b)
		if problem, isBad := strings.CutPrefix(e.want, "bad: "); isBad && strings.HasPrefix(got, "bad: ") && strings.Contains(got, problem) {
			equal(t, e.steps+": the bad record", payloads(b), e.in)
			equal(t, got+" shows the value", strings.Contains(got, "s3cret"), false)

			continue
		}

		equal(t, e.steps+" on "+e.in, got, e.want)
	}
}
