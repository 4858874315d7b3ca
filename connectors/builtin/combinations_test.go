package builtin_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
)

// inputs and outputs are the examples of all endpoints.
var (
	inputs  = examplesOf(func(t route.EndpointType) []route.Example { return t.Inputs })
	outputs = examplesOf(func(t route.EndpointType) []route.Example { return t.Outputs })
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

func examplesOf(side func(route.EndpointType) []route.Example) (out []endpoint) {
	for _, name := range builtin.Registry().EndpointNames() {
		t, _ := builtin.Registry().Endpoint(name)
		if _, composed := t.NewConfig().(route.Composed); composed {
			continue // its legs decide
		}

		for _, example := range side(t) {
			title := "`" + name + "`"
			if example.Title != "" {
				title += ", " + example.Title
			}

			out = append(out, endpoint{title, example.YAML})
		}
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

// The page's tables match what Infer returns for each pair. The middlewares tested here don't change the result.
func TestThePageOfGuaranteesPromisesNoMoreThanEachCombination(t *testing.T) {
	t.Parallel()
	page := filepath.Join("..", "..", "docs", "guarantees.md")
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}

	const begin, end = "<!-- generated from the endpoints -->\n", "<!-- end -->\n"
	before, rest, _ := strings.Cut(string(text), begin)
	got, after, found := strings.Cut(rest, end)
	if want := guaranteeTables(t); got != want {
		if *update {
			if err := os.WriteFile(page, []byte(before+begin+want+end+after), 0o644); err != nil {
				t.Fatal(err)
			}
		} else {
			t.Errorf("%s is not current: run go generate ./connectors/builtin (markers found: %v)", page, found)
		}
	}

	for _, in := range inputsToCombine() {
		for _, out := range outputs {
			if refused(in, out) {
				continue
			}

			got := inferred(t, in.yaml, out.yaml, "").Guarantee
			for _, s := range stagesOfInput {
				if strings.HasPrefix(s, "{id:") && strings.Contains(out.name, "sqlx") {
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

// guaranteeTables rates each pair of examples. Endpoints with the same ratings share a row or a
// column.
func guaranteeTables(t *testing.T) string {
	cells := func(in endpoint) (row []string) {
		for _, out := range outputs {
			cell := "refused"
			if !refused(in, out) {
				cell = string(inferred(t, in.yaml, out.yaml, "").Guarantee)
			}

			row = append(row, cell)
		}

		return row
	}

	group := func(names *[]string, list *[][]string, name string, ratings []string) {
		for i := range *list {
			if slices.Equal((*list)[i], ratings) {
				(*names)[i] += "; " + name
				return
			}
		}

		*names, *list = append(*names, name), append(*list, ratings)
	}

	var rowNames, columnNames []string
	var rows, columns [][]string
	for _, in := range inputs {
		group(&rowNames, &rows, in.name, cells(in))
	}

	for i, out := range outputs {
		column := make([]string, len(rows))
		for r := range rows {
			column[r] = rows[r][i]
		}

		group(&columnNames, &columns, out.name, column)
	}

	var b strings.Builder
	fmt.Fprintf(&b, "| Input | → %s |\n|%s\n", strings.Join(columnNames, " | → "), strings.Repeat("---|", len(columns)+1))
	for r, name := range rowNames {
		fmt.Fprintf(&b, "| %s |", name)
		for _, column := range columns {
			fmt.Fprintf(&b, " %s |", column[r])
		}

		b.WriteString("\n")
	}

	return b.String() + "\n" + endpointTables(t)
}

// endpointTables says how each endpoint resumes, and what becomes of a repeated write.
func endpointTables(t *testing.T) string {
	resumes := map[route.Resume]string{route.ResumeNever: "no", route.ResumeByRedelivery: "it delivers unsettled records again", route.ResumeAtPosition: "at its position"}
	repeats := map[route.Repeat]string{route.RepeatDuplicates: "a duplicate", route.RepeatByKey: "recognized by a key", route.RepeatByTruncation: "cut off first",
		route.RepeatByName: "recognized by its name", route.RepeatByTransaction: "never happens: one transaction with the position"}
	runsOn := map[route.Locality]string{route.Shared: "any node", route.NodeLocal: "the node that has it", route.EveryNode: "every node has its own"}
	var b strings.Builder
	b.WriteString("| Input | Resumes after a crash | Runs on |\n|---|---|---|\n")
	for _, in := range inputs {
		spec, err := route.DecodeRoute("r", "input: {"+in.yaml+"}\n", builtin.Registry())
		if err != nil {
			t.Fatal(err)
		}

		endpoint, _ := builtin.Registry().Endpoint(spec.Input.Type)
		source := endpoint.Source(spec.Input.Config)
		fmt.Fprintf(&b, "| %s | %s | %s |\n", in.name, resumes[source.Resume], runsOn[source.Locality])
	}

	b.WriteString("\n| Output | A repeated write is | Why |\n|---|---|---|\n")
	for _, out := range outputs {
		spec, err := route.DecodeRoute("r", "input: {static: x}\noutput: {"+out.yaml+"}\n", builtin.Registry())
		if err != nil {
			t.Fatal(err)
		}

		sink := route.OutputCapabilities(spec, builtin.Registry())
		repeat := repeats[sink.Repeat]
		if sink.Discards {
			repeat = "discarded"
		}

		fmt.Fprintf(&b, "| %s | %s | %s |\n", out.name, repeat, sink.Why)
	}

	return b.String()
}

// A route with a dlq is as good as its weaker leg, and drops nothing that it promises.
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

// inputsToCombine returns all inputs, or only a few for make check.
func inputsToCombine() []endpoint {
	if testing.Short() {
		return inputs[:3]
	}

	return inputs
}
