package mqb_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/mqbridge/mqb"
)

// payments is a service whose first call for the key b fails.
type payments struct {
	failure error
	calls   []string
}

func (p *payments) plugin(options ...mqb.OnceOption) mqb.Plugin {
	return handler(func(ctx context.Context, m mqb.Message) error {
		receipt, err := mqb.Once(ctx, string(m.Payload()), p.charge, options...)
		m.SetPayload(receipt)
		return err
	})
}

func (p *payments) charge(_ context.Context, key string) ([]byte, error) {
	p.calls = append(p.calls, key)
	if err := p.failure; key == "b" && err != nil {
		p.failure = nil
		return nil, err
	}

	return []byte(strings.ToUpper(key)), nil
}

func answer(result string, happened bool) mqb.OnceOption {
	return mqb.Ask(func(context.Context, string) ([]byte, bool, error) { return []byte(result), happened, nil })
}

func TestWhatOnceDoesAfterAnErrorOfTheEffect(t *testing.T) {
	t.Parallel()
	timeout := errors.New("timeout")
	for name, test := range map[string]struct {
		failure                           error
		options                           []mqb.OnceOption
		output, calls, out, dead, problem string
	}{
		"a doubt stops":               {timeout, nil, withDLQ, "a b", "A", "", `once "b": the effect may or may not have happened: timeout`},
		"retry":                       {mqb.Retry(timeout), nil, withDLQ, "a b b c", "A B C B", "", ""},
		"a refusal stays":             {mqb.BadRecord(timeout), nil, withDLQ, "a b c", "A C", "b b", ""},
		"repeat":                      {timeout, []mqb.OnceOption{mqb.Repeat()}, withDLQ, "a b b c", "A B C B", "", ""},
		"skip into a dlq":             {timeout, []mqb.OnceOption{mqb.Skip()}, withDLQ, "a b c", "A C", "b b", ""},
		"skip without a dlq":          {timeout, []mqb.OnceOption{mqb.Skip()}, "output: collect", "a b c", "A C", "", ""},
		"the service has it":          {timeout, []mqb.OnceOption{answer("found", true)}, withDLQ, "a b c", "A found C found", "", ""},
		"the service doesn't know it": {timeout, []mqb.OnceOption{answer("", false)}, withDLQ, "a b b c", "A B C B", "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var out collector
			service := payments{failure: test.failure}
			node := startNode(t, t.TempDir(), out.plugin(), service.plugin(test.options...))

			err := finish(t, node, "input: {words: {list: [a, b, c, b]}}, handler: h, "+test.output)
			if expectError(t, err, test.problem); test.problem == "" {
				must(t, err)
			}

			must(t, node.Stop(t.Context()))
			expect(t, "effects", strings.Join(service.calls, " "), test.calls)
			expect(t, "output", out.text("out"), test.out)
			expect(t, "dlq", out.text("dead"), test.dead)
		})
	}
}

func TestOnceRemembersAcrossARestartAndANewRoute(t *testing.T) {
	t.Parallel()
	var out collector
	var service payments
	dir, plugins := t.TempDir(), []mqb.Plugin{out.plugin(), service.plugin()}

	node := startNode(t, dir, plugins...)
	must(t, finish(t, node, "input: {words: {list: [a, b]}}, handler: h, output: collect"))
	must(t, node.Delete(t.Context(), "r"))
	must(t, node.Stop(t.Context()))

	node = startNode(t, dir, plugins...)
	must(t, finish(t, node, "input: {words: {list: [a, b, c]}}, handler: h, output: collect"))
	must(t, node.Stop(t.Context()))
	expect(t, "effects", strings.Join(service.calls, " "), "a b c")
	expect(t, "output", out.text("out"), "A B A B C")
}

func TestOnceOutsideOfAHandlerRunsNothing(t *testing.T) {
	t.Parallel()
	var service payments
	_, err := mqb.Once(t.Context(), "a", service.charge)
	expectError(t, err, "needs the context of a handler")
	expect(t, "effects", strings.Join(service.calls, " "), "")
}
