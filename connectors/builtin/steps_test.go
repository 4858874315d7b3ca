package builtin_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
)

// In a list of middlewares, the last one runs first. On a command line, the first one does.
func TestStepsAreShownInTheOrderInWhichTheyRun(t *testing.T) {
	t.Parallel()
	f, err := route.Decode("r.yaml", []byte(`
input: {file: {path: in}, middlewares: [{id: "${payload:id}"}, {filter: a > 1}]}
output: {file: {path: out}, middlewares: [{retry: {}}, {delay: {delay_ms: 1}}, {transform: {mapping: {a: a}}}]}
`), builtin.Registry(), route.Options{})
	if err != nil {
		t.Fatal(err)
	}

	const want = "file → filter → id → transform → delay → file (retry)"
	if got := strings.Join(route.Infer(f.Routes[0], builtin.Registry()).Steps, " → "); got != want {
		t.Errorf("got %s", got)
	}

	spec, err := route.Copy{Name: "c", Source: "in|filter?a > 1|id?${payload:id}", Destination: "out|transform?mapping={\"a\":\"a\"}|delay?delay_ms=1|retry"}.Spec(builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	if got := strings.Join(route.Infer(spec, builtin.Registry()).Steps, " → "); got != want {
		t.Errorf("of a copy: %s", got)
	}
}

// Hazard: an archive turns out to be unreadable only when it is needed.
func TestBinaryPayloadsInRawFilesGetAWarning(t *testing.T) {
	t.Parallel()
	for _, step := range []string{"compression: {}", "pack: {}", "encryption: {key: " + strings.Repeat("A", 43) + "=}"} {
		for _, format := range []string{"raw", "normal"} {
			text := "r: {input: {static: x}, output: {file: {path: out, format: " + format + "}, middlewares: [{" + step + "}]}}"
			file, err := route.Decode("r.yaml", []byte(text), builtin.Registry(), route.Options{})
			if err != nil {
				t.Fatal(err)
			}

			if strings.Contains(strings.Join(file.Warnings, ""), "unreadable") != (format == "raw") {
				t.Errorf("%s into %s: warnings %q", step, format, file.Warnings)
			}
		}
	}
}
