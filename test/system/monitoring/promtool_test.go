//go:build servers

package monitoring

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func deployed(t *testing.T, name string) (path string, content []byte) {
	t.Helper()
	path, err := filepath.Abs(filepath.Join("..", "..", "..", "deploy", "monitoring", name))
	fleettest.Must(t, err)
	content, err = os.ReadFile(path)
	fleettest.Must(t, err)
	return path, content
}

func promtool(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), harness.Promtool(t), args...).CombinedOutput(); err != nil {
		t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

func writeJSON(t *testing.T, v any) (path string) {
	t.Helper()
	text, err := json.Marshal(v)
	fleettest.Must(t, err)
	return fleettest.Write(t, t.TempDir(), "file.yml", string(text))
}

type object = map[string]any

func TestTheRulesPassTheirOwnTests(t *testing.T) {
	t.Parallel()
	path, _ := deployed(t, "alerts_test.yml")
	promtool(t, "test", "rules", path)
}

// dashboardQueries returns the queries of all panels, with values in place of Grafana's variables.
func dashboardQueries(t *testing.T) (queries []string) {
	t.Helper()
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	_, content := deployed(t, "dashboard.json")
	fleettest.Must(t, json.Unmarshal(content, &dashboard))

	variables := strings.NewReplacer("$job", "mqb", "$route", ".*", "$__rate_interval", "5m")
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			queries = append(queries, variables.Replace(target.Expr))
		}
	}

	if len(queries) == 0 {
		t.Fatal("the dashboard has no queries")
	}

	return queries
}

// faultMinute is when a timeline changes from its first scrape to its second.
const faultMinute = 5

// timeline returns the input series of promtool for a node that exports one scrape at first, and then
// another for two hours. Only a slot continues to grow: each minute by what it has between the two.
func timeline(before, after scrape) []object {
	number := func(value float64) string { return strconv.FormatFloat(value, 'f', -1, 64) }
	input := []object{{"series": `up{job="mqb",instance="n1"}`, "values": "1+0x125"}}
	all := maps.Clone(before)
	maps.Copy(all, after)
	for series := range all {
		name, labels, _ := strings.Cut(strings.TrimSuffix(series, "}"), "{")
		if strings.HasPrefix(name, "go_") {
			continue
		}

		head, tail := strings.Repeat("_ ", faultMinute), "stale"
		if value, ok := before[series]; ok {
			head = strings.Repeat(number(value)+" ", faultMinute)
		}

		if value, ok := after[series]; ok {
			var step float64
			if name == "mqb_retained_log_bytes" {
				step = max(0, value-before[series])
			}

			tail = fmt.Sprintf("%s+%sx120", number(value), number(step))
		}

		input = append(input, object{"series": fmt.Sprintf(`%s{job="mqb",instance="n1",%s}`, name, labels), "values": head + tail})
	}

	return input
}

// evaluate lets promtool compare the results of queries over a timeline with those that are expected.
func evaluate(t *testing.T, before, after scrape, tests ...object) {
	t.Helper()
	rules, _ := deployed(t, "alerts.yml")
	promtool(t, "test", "rules", writeJSON(t, object{
		"rule_files": []string{rules},
		"tests":      []object{{"interval": "1m", "input_series": timeline(before, after), "promql_expr_test": tests}},
	}))
}

// firing expects exactly these alerts some minutes after the fault. An alert is a name, and perhaps a route.
func firing(minutes int, alerts ...string) object {
	samples := []object{}
	for _, alert := range alerts {
		labels := fmt.Sprintf("{alertname=%q}", alert)
		if name, route, ok := strings.Cut(alert, " "); ok {
			labels = fmt.Sprintf("{alertname=%q,route=%q}", name, route)
		}

		samples = append(samples, object{"labels": labels, "value": 1})
	}

	return object{"expr": `max by (alertname, route) (ALERTS{alertstate="firing"})`, "eval_time": fmt.Sprintf("%dm", faultMinute+minutes), "exp_samples": samples}
}

// hasData expects that a query has a result after the fault.
func hasData(query string) object {
	return object{"expr": "count(" + query + ") > bool 0", "eval_time": fmt.Sprintf("%dm", faultMinute+2), "exp_samples": []object{{"labels": "{}", "value": 1}}}
}

// expectMetricsExist checks that the node exports each metric that the rules and the dashboard name.
func expectMetricsExist(t *testing.T, samples scrape) {
	t.Helper()
	for _, file := range []string{"alerts.yml", "dashboard.json"} {
		_, content := deployed(t, file)
		names := regexp.MustCompile(`\b(mqb|process|go)_\w+`).FindAllString(string(content), -1)
		if len(names) == 0 {
			t.Errorf("%s names no metric", file)
		}

		for _, name := range names {
			if len(samples.values(name)) == 0 {
				t.Errorf("%s uses %s, which the node does not export", file, name)
			}
		}
	}
}

// expectRealInput checks that the node exports the input series of some tests in alerts_test.yml.
func expectRealInput(t *testing.T, samples scrape, names ...string) {
	t.Helper()
	var file struct {
		Tests []struct {
			Name  string
			Input []struct{ Series string } `yaml:"input_series"`
		}
	}
	_, content := deployed(t, "alerts_test.yml")
	fleettest.Must(t, yaml.Unmarshal(content, &file))

	// The values of the other labels differ between runs.
	stableLabel := regexp.MustCompile(`\b(route|result|alarm)="[^"]*"`)
	for _, name := range names {
		var checked int
		for _, test := range file.Tests {
			for _, input := range test.Input {
				metric, labels, _ := strings.Cut(input.Series, "{")
				if test.Name != name || metric == "up" {
					continue
				}

				checked++
				if len(samples.values(metric, stableLabel.FindAllString(labels, -1)...)) == 0 {
					t.Errorf("the test %q has %s, which the node does not export", name, input.Series)
				}
			}
		}

		if checked == 0 {
			t.Errorf("alerts_test.yml has no test %q", name)
		}
	}
}
