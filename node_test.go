package mqb_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/mqbridge/mqb"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/middleware"
)

// collector is the output "collect". It has the flushed messages by the name of each use.
type collector struct {
	mu    sync.Mutex
	lines map[string][]string
	// fail may refuse a payload.
	fail func(payload string) error
}

type collectConfig struct {
	Name string `yaml:"name" default:"out"`
}

type collectWriter struct {
	*collector
	name    string
	pending []string
}

func (c *collector) plugin(options ...mqb.Option) mqb.Plugin {
	c.lines = map[string][]string{}
	return mqb.Output("collect", func(_ context.Context, config *collectConfig) (mqb.Writer, error) {
		return &collectWriter{collector: c, name: config.Name}, nil
	}, options...)
}

func (c *collector) text(name string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return strings.Join(c.lines[name], " ")
}

func (w *collectWriter) Write(_ context.Context, m mqb.Message) error {
	line := string(m.Payload())
	if w.fail != nil && w.name == "out" {
		if err := w.fail(line); err != nil {
			return err
		}
	}

	if m.Key() != nil {
		line += "#" + string(m.Key())
	}

	for name, value := range m.AllMetadata() {
		if w.name == "out" {
			line += fmt.Sprintf(",%s=%s", name, value)
		}
	}

	w.pending = append(w.pending, line)
	return nil
}

func (w *collectWriter) Flush(context.Context) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lines[w.name], w.pending = append(w.lines[w.name], w.pending...), nil
	return nil
}

func (*collectWriter) Close() error { return nil }

var quiet = slog.New(slog.DiscardHandler)

const withDLQ = `output: {collect: {}, middlewares: [{dlq: {endpoint: {collect: {name: dead}}}}]}`

// startNode starts a node with the middlewares, the input words and the plugins.
func startNode(t *testing.T, dir string, plugins ...mqb.Plugin) *mqb.Node {
	t.Helper()
	plugins = append(plugins, words, mqb.Types(connectors.NewRegistry(nil, middleware.Types())))
	node, err := mqb.Start(t.Context(), mqb.Config{DataDir: dir, Plugins: plugins, Log: quiet})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = node.Stop(context.Background()) })
	return node
}

// finish applies the route r, and waits for its end.
func finish(t *testing.T, node *mqb.Node, route string) error {
	t.Helper()
	if _, err := node.Apply(t.Context(), "r: {exit_on_empty: true, reconnect_interval_ms: 10, "+route+"}"); err != nil {
		t.Fatal(err)
	}

	return node.Wait(t.Context(), "r")
}

func expect(t *testing.T, what, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("%s: %q, want %q", what, got, want)
	}
}

func expectError(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(fmt.Sprint(err), part) {
			t.Errorf("the error lacks %q: %v", part, err)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestAChangedInputNeedsAPosition(t *testing.T) {
	t.Parallel()
	var out collector
	node := startNode(t, t.TempDir(), out.plugin())
	must(t, finish(t, node, `input: {words: {list: [a, b]}}, output: collect`))

	const changed = `r: {exit_on_empty: true, input: {words: {list: [a, b, c]}}, output: collect}`
	applied, err := node.Apply(t.Context(), changed)
	if expectError(t, err, "route r", "position"); len(applied) > 0 {
		t.Errorf("applied: %v", applied)
	}

	applied, err = node.Apply(t.Context(), changed, mqb.KeepPosition)
	must(t, err)
	must(t, node.Wait(t.Context(), "r"))
	expect(t, "applied", fmt.Sprint(applied), "[{r changed at-least-once}]")
	expect(t, "output", out.text("out"), "a b c")
}

func TestOptionsRaiseTheGuarantee(t *testing.T) {
	t.Parallel()
	pass := func(context.Context, *struct{}, mqb.Message) error { return nil }
	node := startNode(t, t.TempDir(), new(collector).plugin(mqb.Idempotent), printLines, mqb.Handler("varies", pass), mqb.Handler("same", pass, mqb.Deterministic))

	applied, err := node.Apply(t.Context(), `
a: {enabled: false, input: {words: {list: [x]}}, handler: same, output: collect}
b: {enabled: false, input: {words: {list: [x]}}, handler: varies, output: collect}
c: {enabled: false, input: {words: {list: [x]}}, handler: same, output: print}`)
	must(t, err)
	expect(t, "guarantees", fmt.Sprint(applied), "[{a created effectively-once} {b created at-least-once} {c created at-least-once}]")
}

type checkedConfig struct {
	From int `yaml:"from"`
}

func (c *checkedConfig) Validate() error {
	if c.From < 0 {
		return fmt.Errorf("from is %d", c.From)
	}

	return nil
}

func TestMistakesInRoutesAreRefused(t *testing.T) {
	t.Parallel()
	node := startNode(t, t.TempDir(), mqb.Handler("count", func(context.Context, *checkedConfig, mqb.Message) error { return nil }))
	for route, want := range map[string]string{
		`handler: cuont`:                           `handler.cuont: unknown handler (did you mean "count"?)`,
		`handler: filter`:                          "handler.filter: unknown handler",
		`handler: [count]`:                         "must name one handler",
		`handler: {count: {from: -1}}`:             "handler.count: from is -1",
		`handler: {count: {form: 1}}`:              "handler.count.form: unknown key",
		`output: {null: {}, middlewares: [count]}`: `"count" is a handler, not a step`,
	} {
		_, err := node.Apply(t.Context(), "r: {input: {words: {list: [a]}}, "+route+"}")
		expectError(t, err, "route r", want)
	}
}

func TestMistakesInPluginsAreRefused(t *testing.T) {
	t.Parallel()
	type badDefault struct {
		Size int `yaml:"size" default:"large"`
	}

	for want, plugins := range map[string][]mqb.Plugin{
		`two inputs or outputs have the name "words"`: {words, words},
		`"switch" registered twice`:                   {mqb.Output("switch", openPrinter)},
		`output "a b": a name begins with a letter`:   {mqb.Output("a b", openPrinter)},
		`input "x": its function is nil`:              {mqb.Input[struct{}]("x", nil)},
		"an option of another kind":                   {mqb.Output("x", openPrinter, mqb.Deterministic)},
		"must be a struct, not string":                {mqb.Handler("x", func(context.Context, *string, mqb.Message) error { return nil })},
		"default of mqb_test.badDefault.size":         {mqb.Handler("x", func(context.Context, *badDefault, mqb.Message) error { return nil })},
		"one of them is empty":                        {{}},
	} {
		_, err := mqb.Start(t.Context(), mqb.Config{DataDir: t.TempDir(), Plugins: plugins})
		expectError(t, err, want)
	}
}
