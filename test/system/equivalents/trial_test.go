package equivalents

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/test/harness"
)

// trial runs a row on a node. Each {ref: NAME} is a file, and each host under .example is the test's own service.
// Without an output, the row writes to {ref: out}.
type trial struct {
	*testing.T
	row row
	dir string
	// fill has pairs of a text of the route and its replacement.
	fill []string

	mu sync.Mutex
	// requests has the bodies by their path, which begins with the host's first word, and ends with a login if there is one.
	requests map[string][]string
}

const patience = 2 * time.Minute

var (
	refPattern  = regexp.MustCompile(`ref: (\w+)`)
	hostPattern = regexp.MustCompile(`https://(\w+)\.example`)
)

func newTrial(t *testing.T, r row) *trial {
	return &trial{T: t, row: r, dir: t.TempDir(), requests: map[string][]string{}, fill: []string{"${JIRA_TOKEN}", "pw", "${HOOK_TOKEN}", "token"}}
}

func (t *trial) start(input string) *mqb.Node {
	t.Helper()
	service := httptest.NewServer(t)
	t.Cleanup(service.Close)

	text := strings.NewReplacer(t.fill...).Replace(t.row.route(input, "ref: out"))
	text = hostPattern.ReplaceAllString(text, service.URL+"/$1")
	for i, match := range refPattern.FindAllStringSubmatch(text, -1) {
		if i == 0 {
			text += "publishers:\n"
		}

		text += fmt.Sprintf("  %s: {file: {path: %q, format: raw}}\n", match[1], filepath.Join(t.dir, match[1]))
	}

	node, err := mqb.Start(t.Context(), mqb.Config{DataDir: t.TempDir(), Plugins: []mqb.Plugin{mqb.Types(builtin.Registry())}, Log: slog.New(slog.DiscardHandler)})
	must(t.T, err)
	t.Cleanup(func() { must(t.T, node.Stop(context.Background())) })

	if _, err := node.Apply(t.Context(), text); err != nil {
		t.Fatalf("%v\n%s", err, text)
	}

	return node
}

// run runs the route to the end of its input.
func (t *trial) run(input string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()

	must(t.T, t.start(input).Wait(ctx, "r"))
}

func (t *trial) runOn(records ...string) {
	t.Helper()
	path := filepath.Join(t.dir, "in.jsonl")
	must(t.T, os.WriteFile(path, []byte(strings.Join(records, "\n")+"\n"), 0o600))
	t.run(fmt.Sprintf("file: {path: %q, format: raw}", path))
}

// expectRuns lets a schedule run each second, and checks the records of its first two runs.
func (t *trial) expectRuns(interval string, want ...string) {
	t.Helper()
	t.fill = append(t.fill, interval, "@every 1s", "ref: out", `http: {url: "https://out.example/records"}`)
	t.start("")

	var got []string
	harness.Eventually(t, patience, func() error {
		if got = t.written("/out/records"); len(got) < 2*len(want) {
			return fmt.Errorf("only %s has arrived", got)
		}

		return nil
	})
	t.equal("two runs", got[:2*len(want)], slices.Repeat(want, 2)...)
}

// answers are those of the services, by path and query.
var answers = map[string]string{
	"/nlp/claims":      `{"claims":["dogs"]}`,
	"/nlp/fake":        `{"fake_news_rank":0.8}`,
	"/nlp/hyperbole":   `[{"hyperbole_rank":0.7},{"hyperbole_rank":0.1}]`,
	"/cms/articles/a1": `{"title":"T"}`,
	"/brew/formula":    `{"downloads":789}`,

	"/jira/search?startAt=0&maxResults=50": `{"issues":[{"key":"D-1"},{"key":"D-2"}]}`,
	"/jira/search?startAt=2&maxResults=50": `{"issues":[{"key":"D-3"}]}`,
	"/jira/search?startAt=3&maxResults=50": `{"issues":[]}`,
}

// ServeHTTP lets a record such as {"first":400} choose the status of the host first.example.
func (t *trial) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	name := strings.TrimSpace(r.URL.Path + " " + r.Header.Get("Authorization"))

	t.mu.Lock()
	t.requests[name] = append(t.requests[name], string(body))
	t.mu.Unlock()

	var fields map[string]any
	_ = json.Unmarshal(body, &fields) // some bodies are lists
	w.Header().Set("Content-Type", "application/json")

	switch status, isChosen := fields[strings.Split(r.URL.Path, "/")[1]].(float64); {
	case isChosen:
		w.WriteHeader(int(status))
	case strings.HasSuffix(r.URL.Path, "/embeddings"):
		_, _ = io.WriteString(w, `{"data":[{"index":0,"embedding":[0.5,1]}]}`)
	default:
		_, _ = io.WriteString(w, answers[r.URL.RequestURI()])
	}
}

// written returns the records of a ref, or the bodies of the requests for a path.
func (t *trial) written(name string) []string {
	if strings.HasPrefix(name, "/") {
		t.mu.Lock()
		defer t.mu.Unlock()

		return slices.Clone(t.requests[name])
	}

	text, err := os.ReadFile(filepath.Join(t.dir, name))
	if !os.IsNotExist(err) {
		must(t.T, err)
	}

	return strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' })
}

func (t *trial) expect(name string, want ...string) {
	t.Helper()
	t.equal(name, t.written(name), want...)
}

// equal ignores the order of records, and that of the fields of JSON.
func (t *trial) equal(what string, got []string, want ...string) {
	t.Helper()
	normalize := func(text string) string {
		var value any
		if json.Unmarshal([]byte(text), &value) != nil {
			return text
		}

		sorted, _ := json.Marshal(value)

		return string(sorted)
	}

	got, want = lists.Map(got, normalize), lists.Map(want, normalize)
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		t.Errorf("%s:\n got %s\nwant %s", what, got, want)
	}
}
