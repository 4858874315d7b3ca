// Package equivalents tests docs/reference/equivalents.md. Each row with a configuration has a case with the row's
// name. The case runs that configuration, and expects the result that the other tool documents.
package equivalents

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// row is the configuration in a row of the page. input and output are the content of their mappings, or "".
type row struct {
	input, output string
	schedule      string // with its key
	steps         []string
}

// route returns a route file, with the given endpoints where the row has none.
func (r row) route(input, output string) string {
	text := fmt.Sprintf("routes:\n  r:\n    %s\n    output: {%s}\n    input:\n      %s\n",
		cmp.Or(r.schedule, "exit_on_empty: true"), cmp.Or(r.output, output), cmp.Or(r.input, input))
	if r.steps != nil {
		text += "      steps:\n        - " + strings.Join(r.steps, "\n        - ") + "\n"
	}

	return text
}

var (
	settingPattern  = regexp.MustCompile("`[^` ]+: [^`]*`")
	codeCellPattern = regexp.MustCompile("\\| `[^|]*` \\|\n$")
	endpointPattern = regexp.MustCompile(`^(input|output): \{(.*)\}$`)
)

// parsePage returns the rows with a configuration by their first cell, without backticks.
func parsePage(page string) (map[string]row, error) {
	rows := map[string]row{}
	for line := range strings.Lines(page) {
		if !strings.HasPrefix(line, "|") || !settingPattern.MatchString(line) && !codeCellPattern.MatchString(line) {
			continue
		}

		cells := strings.Split(strings.Trim(line, "| \n"), " | ")
		name := strings.ReplaceAll(cells[0], "`", "")
		if _, isRepeat := rows[name]; isRepeat {
			return nil, fmt.Errorf("two rows have the name %s", name)
		}

		var r row
		for span := range strings.SplitSeq(cells[len(cells)-1], "<br>") {
			text := strings.Trim(span, "`")
			switch match := endpointPattern.FindStringSubmatch(text); {
			case span != "`"+text+"`" || strings.Contains(text, "`"):
				return nil, fmt.Errorf("%s: a configuration must be alone in the last cell", name)
			case strings.HasPrefix(text, "schedule: "):
				r.schedule = text
			case match == nil:
				r.steps = append(r.steps, text)
			case match[1] == "input":
				r.input = match[2]
			default:
				r.output = match[2]
			}
		}

		rows[name] = r
	}

	return rows, nil
}

func readPage(t *testing.T) map[string]row {
	t.Helper()
	page, err := os.ReadFile("../../../docs/reference/equivalents.md")
	must(t, err)

	rows, err := parsePage(string(page))
	must(t, err)

	return rows
}

// runCases runs each case with the row that has its name.
func runCases[C any](t *testing.T, cases map[string]C, run func(t *testing.T, r row, c C)) {
	rows := readPage(t)
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, ok := rows[name]
			if !ok {
				t.Fatal("the page has no such row with a configuration")
			}

			run(t, r, c)
		})
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestEachConfigurationHasACase(t *testing.T) {
	t.Parallel()
	withServers, err := os.ReadFile("servers_test.go") // its cases aren't compiled without their tag
	must(t, err)

	for name := range readPage(t) {
		_, hasSamples := sampleCases[name]
		_, hasRun := runningCases[name]
		if !hasSamples && !hasRun && !strings.Contains(string(withServers), "\n\t"+strconv.Quote(name)+": ") {
			t.Errorf("the row %s has a configuration, but no case", name)
		}
	}
}

func TestNoConfigurationHidesInAnotherCell(t *testing.T) {
	t.Parallel()
	for _, page := range []string{"| a | b | Write `drop: x` first |\n", "| a | `drop: x` | c |\n", "| a | b | `drop: x` |\n| `a` | b | `flatten` |\n"} {
		if rows, err := parsePage(page); err == nil {
			t.Errorf("%q gives %v", page, rows)
		}
	}
}
