// Package routetest runs the tests of a configuration file. Samples pass the same steps and switches as in
// a preview, and no input or output is opened.
package routetest

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cluster/preview"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/step/codestep"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// stepTimeout limits one step for all samples of a test.
const stepTimeout = time.Minute

// Report has the results of a file. Its JSON is the output of mqbctl test.
type Report struct {
	Tests  []Result `json:"tests"`
	Failed int      `json:"failed"`
	// Untested names the routes without a test.
	Untested []string `json:"untested,omitempty"`
	Warnings []string `json:"-"`
}

// Result is the result of one test.
type Result struct {
	Route  string `json:"route"`
	Name   string `json:"name"`
	Where  string `json:"where"`
	Passed bool   `json:"passed"`
	// Diff has the lines that say why it failed.
	Diff []string `json:"diff,omitempty"`
	// Notes say how the test differs from a run.
	Notes []string `json:"notes,omitempty"`
}

// Lines returns the result for people.
func (r Result) Lines() []string {
	lines := []string{fmt.Sprintf("ok    %s: %s", r.Route, r.Name)}
	if !r.Passed {
		lines[0] = fmt.Sprintf("FAIL  %s: %s (%s)", r.Route, r.Name, r.Where)
	}

	for _, line := range r.Diff {
		lines = append(lines, "      "+line)
	}

	for _, note := range r.Notes {
		lines = append(lines, "      note: "+note)
	}

	return lines
}

// Run runs the tests of a file. If its routes or tests are invalid, the error is a *catalog.Invalid.
func Run(ctx context.Context, registry *connectors.Registry, file string, text []byte, overrides []route.Override) (Report, error) {
	routes, warnings, err := catalog.Explain(registry, text, file, codestep.FolderOf(ctx).LookupEnv, overrides)
	if err != nil {
		return Report{}, err
	}

	tests, err := route.DecodeTests(file, text)
	if err != nil {
		return Report{}, catalog.AsInvalid(err)
	}

	specs := slices.DeleteFunc(lists.Map(routes, func(e catalog.Explanation) *route.Spec { return e.Spec }), (*route.Spec).IsDrainer)
	report := Report{Untested: routeNames(specs), Warnings: warnings}
	for i, test := range tests {
		spec, err := findRoute(specs, test)
		if err != nil {
			return Report{}, catalog.AsInvalid(fmt.Errorf("%s: %w", test.Where, err))
		}

		result := Result{Route: spec.Name, Name: cmp.Or(test.Name, fmt.Sprint("test ", i+1)), Where: test.Where}
		result.Diff, result.Notes = runTest(ctx, registry, spec, test)
		if result.Passed = len(result.Diff) == 0; !result.Passed {
			report.Failed++
		}

		report.Tests = append(report.Tests, result)
		report.Untested = slices.DeleteFunc(report.Untested, func(name string) bool { return name == spec.Name })
	}

	return report, ctx.Err()
}

func routeNames(specs []*route.Spec) []string {
	return lists.Map(specs, func(spec *route.Spec) string { return spec.Name })
}

// findRoute returns the route of a test, and checks that it has the outputs and steps which the test names.
func findRoute(specs []*route.Spec, test route.Test) (*route.Spec, error) {
	at := slices.IndexFunc(specs, func(spec *route.Spec) bool { return spec.Name == test.Route || test.Route == "" && len(specs) == 1 })
	if at < 0 {
		return nil, fmt.Errorf("route: must name a route of the file (one of %s)", strings.Join(routeNames(specs), ", "))
	}

	spec, outputs := specs[at], outputNames(specs[at])
	for _, name := range slices.Sorted(maps.Keys(test.Expect)) {
		switch {
		case slices.Contains(outputs, name), name == "" && len(test.Expect[name]) == 0:
		case outputs[0] == "":
			return nil, fmt.Errorf("route %s: expect: must be a list of records, because the route has one output", spec.Name)
		default:
			return nil, fmt.Errorf("route %s: expect: must list the records under the names of their outputs (%s)", spec.Name, strings.Join(outputs, ", "))
		}
	}

	for _, step := range test.Skip {
		if !hasStep(spec, step) {
			return nil, fmt.Errorf("route %s: skip: the route has no step %q", spec.Name, step)
		}
	}

	return spec, nil
}

func outputsOf(spec *route.Spec) []route.OutputLeg {
	if spec.Outbox != nil {
		return spec.Outbox.Drainer.Outputs()
	}

	return spec.Outputs()
}

// outputNames returns the values of preview.Result.Output.
func outputNames(spec *route.Spec) []string {
	if legs := outputsOf(spec); len(legs) > 0 && legs[0].Through != nil {
		return lists.Map(legs, func(leg route.OutputLeg) string { return leg.Name })
	}

	return []string{""}
}

func hasStep(spec *route.Spec, step string) bool {
	has := func(e *route.Endpoint) bool {
		return slices.ContainsFunc(e.Middlewares, func(m route.Middleware) bool { return m.Type == step })
	}

	return has(&spec.Input) || slices.ContainsFunc(outputsOf(spec), func(leg route.OutputLeg) bool {
		return has(leg.Endpoint) || slices.ContainsFunc(leg.Through, has)
	})
}

func runTest(ctx context.Context, registry *connectors.Registry, spec *route.Spec, test route.Test) (diff, notes []string) {
	report, err := preview.RunSamples(ctx, spec, newBatch(spec, test.Given), test.Skip, preview.Options{
		Registry: registry, Env: connectors.Env{Node: "test", Budget: message.NewBudget(message.DefaultBudget)},
		Log: slog.New(slog.DiscardHandler), Timeout: stepTimeout,
	})
	if err != nil {
		return []string{spec.MaskText(err.Error())}, report.Notes
	}

	return lists.Map(compare(test, outputNames(spec), report.Records), func(line string) string { return spec.MaskSecrets(line) }), report.Notes
}
