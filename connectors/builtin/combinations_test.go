package builtin_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/forms"
)

// inputs and outputs are the examples of all endpoints.
var (
	inputs  = examplesOf(forms.Inputs())
	outputs = examplesOf(forms.Outputs())
	letters = []struct {
		endpoint
		sameSystem, elsewhere route.Guarantee // of its leg, with an input that resumes
	}{
		{endpoint{"table", `sqlx: {url: "postgres://h/d", table: dead}`}, route.ExactlyOnce, route.EffectivelyOnce},
		{endpoint{"file", `file: {path: /out/dead.jsonl}`}, route.AtLeastOnce, route.AtLeastOnce},
		{endpoint{"topic", `kafka: {url: "b:9092", topic: dead}`}, route.AtLeastOnce, route.AtLeastOnce},
	}
	stagesOfInput = []string{
		`{filter: "a > 1"}`, `{id: "${payload:a}"}`, `{limiter: {messages_per_second: 10}}`, `{delay: {delay_ms: 5}}`, `{transform: {mapping: {a: 1}}}`,
		`{compression: {}}`, `{compression: {on_error: drop}}`, `{buffer: {}}`, `metrics`,
	}
	stagesOfOutput = []string{
		`{filter: "a > 1"}`, `{limiter: {messages_per_second: 10}}`, `{delay: {delay_ms: 5}}`, `{transform: {expression: "{a: a}"}}`,
		`{compression: {}}`, `{buffer: {}}`, `{retry: {}}`, `{timeout: {timeout_ms: 50}}`, `metrics`,
	}
)

type endpoint struct{ name, yaml string }

func examplesOf(list []forms.Form) (out []endpoint) {
	for _, form := range list {
		out = append(out, endpoint{form.Name(), form.YAML})
	}

	return out
}

// Hazard: an endpoint has no example, so nobody rates what it promises.
func TestEveryEndpointHasAnExampleOfEachSide(t *testing.T) {
	t.Parallel()
	for _, name := range builtin.Registry().EndpointNames() {
		endpoint, _ := builtin.Registry().Endpoint(name)
		if endpoint.Source != nil && endpoint.Inputs == nil || endpoint.Sink != nil && endpoint.Outputs == nil {
			t.Errorf("%s: add Inputs and Outputs to its type", name)
		}
	}
}

// refused are pairs that cannot run: a part that was promised could not be rebuilt.
func refused(in, out endpoint) bool {
	_, err := route.DecodeRoute("r", "input: {"+in.yaml+"}\noutput: {"+out.yaml+"}\n", builtin.Registry())
	return err != nil && strings.Contains(err.Error(), "cannot be used") || err != nil && strings.Contains(err.Error(), "needs an input")
}

func inferred(t *testing.T, input, output, keys string) route.Inference {
	t.Helper()
	text := "input: {" + input + "}\noutput: {" + output + "}\n" + keys + "\n"
	spec, err := route.DecodeRoute("r", text, builtin.Registry())
	if err != nil {
		t.Fatalf("%s%v", text, err)
	}

	return route.Infer(spec, builtin.Registry())
}

func with(middlewares ...string) string {
	return ", middlewares: [" + strings.Join(middlewares, ", ") + "]"
}

//tier:soak
func TestPlainMiddlewaresChangeNoGuarantee(t *testing.T) {
	t.Parallel()
	for _, in := range inputsToCombine() {
		for _, out := range outputs {
			if refused(in, out) {
				continue
			}

			got := inferred(t, in.yaml, out.yaml, "").Guarantee
			for _, s := range stagesOfInput {
				if strings.HasPrefix(s, "{id:") && (strings.Contains(out.name, "sqlx") || strings.Contains(out.yaml, "${message:id}")) {
					continue // its ids let the output recognize what a queue delivers again
				}

				if with := inferred(t, in.yaml+with(s), out.yaml, "").Guarantee; with != got {
					t.Errorf("%s with %s %s: %s, without it %s", in.name, s, out.name, with, got)
				}
			}

			for _, s := range stagesOfOutput {
				if with := inferred(t, in.yaml, out.yaml+with(s), "").Guarantee; with != got {
					t.Errorf("%s %s with %s: %s, without it %s", in.name, out.name, s, with, got)
				}
			}
		}
	}
}

// A route with a dlq is as good as its weaker leg, and drops nothing that it promises.
//
//tier:all
func TestARouteWithADLQIsAsGoodAsItsWeakerLeg(t *testing.T) {
	t.Parallel()
	for _, in := range inputsToCombine() {
		for _, out := range outputs {
			if refused(in, out) {
				continue
			}

			alone := inferred(t, in.yaml, out.yaml, "").Guarantee
			for _, dlq := range letters {
				name := fmt.Sprintf("%s %s, dlq %s", in.name, out.name, dlq.name)
				got := inferred(t, in.yaml, out.yaml+with("{retry: {}}", "{dlq: {endpoint: {"+dlq.yaml+"}}}"), "")
				if len(got.Legs) != 2 {
					t.Errorf("%s: %d legs", name, len(got.Legs))
					continue
				}

				leg := dlq.elsewhere
				if strings.Contains(out.name, "PostgreSQL") {
					leg = dlq.sameSystem
				}

				if leg == route.EffectivelyOnce && forms.Source(in.yaml).Renumbers {
					leg = route.AtLeastOnce // a repeated letter has another id
				}

				if behind := inferred(t, in.yaml, `file: {path: out.jsonl}`, "").Guarantee; behind.Compare(leg) < 0 {
					leg = behind // what the input repeats or loses
				}

				if got.Legs[1].Guarantee != leg {
					t.Errorf("%s: the leg of the dlq is %s, want %s", name, got.Legs[1].Guarantee, leg)
				}

				if want := slices.MinFunc([]route.Guarantee{alone, leg}, route.Guarantee.Compare); got.Guarantee != want {
					t.Errorf("%s: %s, want %s", name, got.Guarantee, want)
				}
			}
		}
	}
}

// A dlq that can't hold letters is reported when the file is read, not at the first bad record.
func TestADLQThatCannotHoldALetterIsRefusedBeforeTheFirstBadRecord(t *testing.T) {
	t.Parallel()
	for letters, says := range map[string]string{
		`{path: dead.csv, format: csv, csv: {header: false}}`: "output.dlq.file.csv.header: cannot hold dead letters",
		`{path: parts, name_by: source_position}`:             "output.dlq.file.name_by: cannot hold",
		`{path: dead.jsonl.gz}`:                               "output.dlq.file.compression: cannot hold",
		`{path: dead.jsonl, compression: zstd}`:               "output.dlq.file.compression: cannot hold",
		`{path: ./x/../out.jsonl}`:                            "output.dlq.file.path: cannot hold dead letters: the route appends",
		`{path: dead.jsonl}`:                                  "",
		`{path: dead.jsonl, format: json}`:                    "",
		`{path: "-"}`:                                         "",
		`{path: "dead-${partition}.jsonl", fsync: "off"}`:     "",
	} {
		text := "input: {static: x}\noutput:\n  file: {path: out.jsonl}\n  middlewares: [{dlq: {endpoint: {file: " + letters + "}}}]\n"
		_, err := route.Decode("r.yaml", []byte(text), builtin.Registry(), route.Options{})
		switch {
		case says == "" && err != nil:
			t.Errorf("%s: %v", letters, err)
		case says != "" && (err == nil || !strings.Contains(err.Error(), "r.yaml:2:1: route r: "+says)):
			t.Errorf("%s: %v", letters, err)
		}
	}
}

// inputsToCombine returns all inputs, or only a few with -short.
func inputsToCombine() []endpoint {
	if testing.Short() {
		return inputs[:3]
	}

	return inputs
}
