package builtin_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
)

// storedRoute decodes a file, and then its first route as a cluster stores it.
func storedRoute(t *testing.T, text string, overrides ...route.Override) *route.Spec {
	t.Helper()
	file, err := route.Decode("r.yaml", []byte(text), builtin.Registry(), route.Options{Overrides: overrides})
	if err != nil {
		t.Fatal(err)
	}

	spec, err := route.DecodeRoute("r", file.Routes[0].Normalized(), builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	return spec
}

func runningOrder(spec *route.Spec) string {
	return strings.Join(route.Infer(spec, builtin.Registry()).Steps, " ")
}

func TestStepsAndMiddlewaresMixInReferences(t *testing.T) {
	t.Parallel()
	for _, shared := range []string{"steps: [{filter: a}, compression]", "middlewares: [compression, {filter: a}]"} {
		for _, own := range []string{"steps: [{transform: {expression: a}}, {delay: {delay_ms: 1}}]", "middlewares: {1: {transform: {expression: a}}, 0: {delay: {delay_ms: 1}}}"} {
			spec := storedRoute(t, fmt.Sprintf("publishers: {i: {static: x, %s}, o: {null: {}, %[1]s}}\nr: {input: {ref: i, %s}, output: {ref: o, %[2]s}}", shared, own))
			if got := runningOrder(spec); got != "static filter compression transform delay transform delay filter compression null" {
				t.Errorf("%s and %s: %s", shared, own, got)
			}
		}
	}
}

func TestTheStepsOfACopyRunFromLeftToRight(t *testing.T) {
	t.Parallel()
	spec, err := route.Copy{Name: "r", Source: "a|compression|unpack", Destination: "b|pack|compression", Filter: "a"}.Spec(builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	for _, text := range []string{spec.Masked(), spec.Normalized()} {
		if got := runningOrder(storedRoute(t, text)); got != "file compression unpack filter pack compression file" || !strings.Contains(text, "middlewares:") {
			t.Errorf("%s of\n%s", got, text)
		}
	}
}

func TestErrorsNameTheStepAsItIsWritten(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"input: {static: x, steps: [{filter: a}, {filter: b}, {filter: a >}]}":                 "input.steps[2].filter: ",
		"input: {static: x, steps: [], middlewares: []}":                                       "input.middlewares: cannot be used together with steps",
		"input: {static: x, step: []}":                                                         `did you mean "steps"`,
		"input: {static: x}\noutput: {reader: {static: x, steps: [{filter: a}]}}":              "output.reader.steps: cannot be used on an input inside",
		"input: {static: x}\noutput: {fanout: [{null: {}, steps: [retry, {dlq: {}}]}]}":        "output.fanout[0].steps[1].dlq",
		"publishers: {i: {static: x, middlewares: [], steps: []}}\ninput: {ref: i, steps: []}": "input.steps: cannot be used together with middlewares",
	} {
		if _, err := route.Decode("r.yaml", []byte(text), builtin.Registry(), route.Options{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestRetryAndDLQWorkInAnyOrderAndTimeoutLimitsWhatFollows(t *testing.T) {
	t.Parallel()
	for steps, perAttempt := range map[string]time.Duration{"retry, timeout, {dlq: {endpoint: null}}": time.Second, "{dlq: {endpoint: null}}, timeout, retry": 0} {
		spec := storedRoute(t, "input: {static: x}\noutput: {null: {}, steps: ["+steps+"]}", route.Override{Name: "MQB__R__OUTPUT__STEPS__1__TIMEOUT__TIMEOUT_MS", Value: "1000"})
		policy := builtin.Registry().WritePolicy(spec, spec.Outputs()[0])
		if policy.Retry == nil || policy.DeadLetters == nil || policy.AttemptTimeout != perAttempt || policy.Timeout != time.Second-perAttempt {
			t.Errorf("%s: %+v", steps, policy)
		}
	}
}

func TestADiffComparesStepsInTheirRunningOrder(t *testing.T) {
	t.Parallel()
	old := storedRoute(t, "input: {static: x, middlewares: [{otel: {headers: {a: sesame}}}, {filter: b}, {filter: a}]}")
	next := storedRoute(t, "input: {static: x, steps: [{filter: a}, {filter: b}, {otel: {headers: {a: simsim}}}]}", route.Override{Name: "MQB__R__INPUT__STEPS__0__FILTER", Value: "c"})

	if got := fmt.Sprint(route.Diff(old, next)); got != `[{input middlewares steps} {input.steps[0].filter a c} {input.steps[2].otel.headers "***" "***"}]` {
		t.Error(got)
	}
}

func TestStoredHashesDoNotDependOnTheKeyOfTheList(t *testing.T) {
	t.Parallel()
	hashes := func(first, second string) (text string) {
		spec := storedRoute(t, fmt.Sprintf("input: {file: {path: in}, %s}\noutput: {switch: {metadata_key: k, cases: {a: {file: {path: out}, %[1]s}, b: {file: {path: out}, %s}}}}", first, second))
		for _, leg := range spec.Outputs() {
			text += fmt.Sprintln(leg.Name, spec.Output.Fingerprint(), leg.Endpoint.ContentFingerprint(), leg.Conditions(spec, builtin.Registry()))
		}

		return text
	}

	const steps, middlewares = "steps: [{transform: {expression: a}}, compression]", "middlewares: [compression, {transform: {expression: a}}]"
	if old, next := hashes(middlewares, middlewares), hashes(steps, middlewares); old != next {
		t.Errorf("%s became %s", old, next)
	}
}
