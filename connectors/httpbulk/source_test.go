package httpbulk_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/sourcetest"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func decodeInput(config string) (*route.Spec, error) {
	return route.DecodeRoute("r", "batch_size: 2\nexit_on_empty: true\ninput: {http_bulk: {"+config+"}}\noutput: {file: {path: out}}", builtin.Registry())
}

func newTestSource(t *testing.T, config string) (connectors.Source, *route.Spec) {
	t.Helper()
	spec, err := decodeInput(config)
	if err != nil {
		t.Fatal(err)
	}

	source, err := builtin.Registry().Source(spec, connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = source.Close() })

	return source, spec
}

func serveAPI(t *testing.T, handler http.HandlerFunc) string {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)

	return server.URL
}

// servePages answers "PATH?QUERY BODY" with its page. A page may begin with a line for the header Link.
func servePages(t *testing.T, pages map[string]string) string {
	t.Helper()

	return serveAPI(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		request := strings.TrimSpace(r.URL.RequestURI() + " " + string(body) + r.Header.Get("Last-Event-ID"))

		page, ok := pages[request]
		if !ok {
			http.Error(w, "no page for "+request, http.StatusNotFound)
			return
		}

		page = strings.ReplaceAll(page, "HOST", r.Host)
		if link, rest, _ := strings.Cut(page, "\n"); strings.HasPrefix(link, "<") {
			w.Header().Set("Link", link)
			page = rest
		}

		_, _ = io.WriteString(w, page)
	})
}

// reading is what one run has read.
type reading struct {
	records []string
	after   []message.Position // each record
	end     message.Position
	err     error // nil at the end of the input
}

func (r reading) String() string { return strings.Join(r.records, " ") }

func readAll(ctx context.Context, t *testing.T, config string, from message.Position) reading {
	t.Helper()
	source, spec := newTestSource(t, config)

	reader, err := source.Open(ctx, connectors.Claim{
		Spec: spec, Epoch: 1, Budget: message.NewBudget(1 << 20), Record: checkpoint.Record{Position: from}, Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()

	got := reading{end: from}
	for len(got.records) < 1000 {
		batch, err := reader.Read(ctx)
		if errors.Is(err, connectors.ErrEndOfInput) {
			return got
		} else if got.err = err; err != nil {
			return got
		}

		if batch.From.Compare(got.end) != 0 || batch.End.Compare(got.end) <= 0 {
			t.Fatalf("a batch from %q to %q follows %q", batch.From.Sort, batch.End.Sort, got.end.Sort)
		}

		for i := range batch.Len() {
			got.records, got.after = append(got.records, string(batch.Payload(i))), append(got.after, batch.PositionAfter(i))
		}

		got.end = batch.End
		batch.Release()
	}

	t.Fatal("the input has no end")

	return got
}

func TestInputConforms(t *testing.T) {
	t.Parallel()

	for name, read := range map[string]string{
		"offset":   `path: "/l?from={cursor}&limit={limit}", items: /items`,
		"response": `path: "/l?from={cursor}&limit=7", items: /items, cursor: {response: /next}`,
		"item":     `path: "/l?after={cursor}&limit=7", items: /items, cursor: {item: /n}`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			sourcetest.Run(t, sourcetest.Harness{Records: 60, New: func(t *testing.T) *sourcetest.Subject {
				var count atomic.Int64
				payload := func(i int) []byte { return fmt.Appendf(nil, `{"n":%d,"text":"%01000d"}`, i, 0) }
				address := serveAPI(t, func(w http.ResponseWriter, r *http.Request) {
					from, _ := strconv.Atoi(r.FormValue("from"))
					if after, err := strconv.Atoi(r.FormValue("after")); err == nil {
						from = after + 1
					}

					var items []string
					for size, _ := strconv.Atoi(r.FormValue("limit")); from < int(count.Load()) && len(items) < size; from++ {
						items = append(items, string(payload(from)))
					}

					_, _ = fmt.Fprintf(w, `{"items": [%s], "next": %d}`, strings.Join(items, ","), from)
				})

				return &sourcetest.Subject{
					Open: func(t *testing.T) connectors.Source {
						source, spec := newTestSource(t, fmt.Sprintf("url: %q, read: {polling_interval_ms: 1, %s}", address, read))
						sourcetest.Declare(t, builtin.Registry().DeclaredInput(spec))

						return source
					},
					Append:  func(_ *testing.T, _, n int) { count.Add(int64(n)) },
					Payload: payload, Ends: true, Resumes: true,
				}
			}})
		})
	}
}

func TestEachPagingResumesAfterEachRecord(t *testing.T) {
	t.Parallel()

	for read, pages := range map[string]map[string]string{
		`path: /l`: {"/l": "[1,\n 2, 3, 4, 5]"},
		`path: "/l?o={cursor}&n={limit}", items: /a/b`:  {"/l?o=0&n=2": `{"a":{"b":[1,2,3]}}`, "/l?o=3&n=2": `{"a":{"b":[4,5]}}`, "/l?o=5&n=2": `{"a":{"b":null}}`},
		`path: "/l/{cursor}", cursor: {page: true}`:     {"/l/1": `[1,2,3]`, "/l/2": `[4,5]`, "/l/3": `[]`},
		`path: /l, cursor: {link: true}`:                {"/l": "</l?p=0>; rel=prev, <http://HOST/l?p=2,3>; title=\"a, <b>\"; rel=\"last Next\"\n[1,2,3]", "/l?p=2,3": "<?p=4>;rel=next\n[]", "/l?p=4": "[4,5]"},
		`path: /l, items: /v, cursor: {next_url: /a.b}`: {"/l": `{"v":[1,2,3],"a.b":"m?p=a b"}`, "/m?p=a%20b": `{"v":[4,5]}`},
		`path: "/l?c={cursor}&x=1", items: /v, cursor: {response: /c, end_when_missing: true}`: {
			"/l?x=1": `{"v":[1,2,3],"c":"a&b={limit}"}`, "/l?c=a%26b%3D%7Blimit%7D&x=1": `{"v":[],"c":12345678901234567890}`, "/l?c=12345678901234567890&x=1": `{"v":[4,5]}`,
		},
		`path: /l, body: '{"at":{cursor},"n":{limit}}', items: /v, cursor: {response: /c}`: {
			`/l {"at":null,"n":2}`: `{"v":[1,2,3],"c":["\"",1]}`, `/l {"at":["\"",1],"n":2}`: `{"v":[4,5],"c":null}`,
		},
		`path: /l, stream: ndjson`: {"/l": "1\r\n\n2\n3\n4\n5"},
		`path: /l, stream: sse`: {
			"/l": ": hello\n\nid: a\ndata: 1\n\nid:b\r\nevent: e\r\ndata:2\r\n\r\nid: c\ndata: 3\n\nid: d\ndata: 4\n\nid: e\ndata: 5\n\ndata: cut", "/l e": "",
			"/l a": "data: 2\n\ndata: 3\n\ndata: 4\n\ndata: 5\n\n", "/l b": "data: 3\n\ndata: 4\n\ndata: 5\n\n", "/l c": "data: 4\n\ndata: 5\n\n", "/l d": "data: 5\n\n",
		},
	} {
		config := fmt.Sprintf("url: %q, read: {polling_interval_ms: 60000, %s}", servePages(t, pages), read)

		all := readAll(t.Context(), t, config, message.Position{})
		if all.String() != "1 2 3 4 5" || all.err != nil {
			t.Errorf("%s: got %s, %v", read, all, all.err)
			continue
		}

		for i, position := range append(all.after, all.end) {
			if rest := readAll(t.Context(), t, config, position); !slices.Equal(rest.records, all.records[min(i+1, 5):]) || rest.err != nil {
				t.Errorf("%s: after %s got %s, %v", read, position.Token, rest, rest.err)
			}
		}
	}
}

func TestARecordIsOneLineWithItsValuesUnchanged(t *testing.T) {
	t.Parallel()
	address := servePages(t, map[string]string{"/l": "[{\n \"b\": 1.10,\n \"a\": \"< \\u00e9\", \"n\": 12345678901234567890123}]"})

	if got := readAll(t.Context(), t, "url: "+address+", read: {path: /l}", message.Position{}); got.String() != `{"b":1.10,"a":"< \u00e9","n":12345678901234567890123}` {
		t.Errorf("got %s, %v", got, got.err)
	}
}

// Hazard: the next run skips two records by their count, and one of them is new.
func TestAPageThatHasChangedIsReadAgain(t *testing.T) {
	t.Parallel()
	config := func(page string) string {
		return "url: " + servePages(t, map[string]string{"/l": page}) + ", read: {path: /l}"
	}
	position := readAll(t.Context(), t, config("[1,2,3,4]"), message.Position{}).after[1]

	for page, want := range map[string]string{"[2,3,4]": "2 3 4", "[1]": "1", "[1,2,5]": "5", "[1,2]": ""} {
		if got := readAll(t.Context(), t, config(page), position); got.String() != want || got.err != nil {
			t.Errorf("%s: got %s, %v", page, got, got.err)
		}
	}
}

func TestAnswersThatDoNotFitStopTheInputWithoutRepeats(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		read          string
		pages         map[string]string
		records, want string
	}{
		{`path: /a, cursor: {link: true}`, map[string]string{"/a": "</b>;rel=next\n[1]", "/b": "</c>;rel=next\n[2]", "/c": "</b>;rel=next\n[3]"}, "1 2 3", "read before"},
		{`path: /a, cursor: {link: true}`, map[string]string{"/a": "</b>;rel=next\n[1]", "/b": "</a>;rel=next\n[2]"}, "1 2", "read before"},
		{`path: "/a?x={cursor}"`, map[string]string{"/a?x=0": "[1]", "/a?x=1": "[1]"}, "1", "the same page again"},
		{`path: "/a?x={cursor}", items: /v, cursor: {response: /c}`, map[string]string{"/a": `{"v":[1],"c":7}`, "/a?x=7": `{"v":[1],"c":7}`}, "1", "the same page again"},
		{`path: "/a?x={cursor}", cursor: {item: /0}`, map[string]string{"/a": "[[1]]", "/a?x=1": "[[1],[2]]"}, "[1]", "the record at the cursor again"},
		{`path: "/a?x={cursor}", cursor: {item: /0}`, map[string]string{"/a": "[[1],[]]", "/a?x=1": "[[]]"}, "[1]", "has no read.cursor.item"},
		{`path: "/a?x={cursor}", items: /v, cursor: {response: /c}`, map[string]string{"/a": `{"v":[1]}`}, "", "end_when_missing"},
		{`path: "/a?x={cursor}", items: /v, cursor: {response: /c}`, map[string]string{"/a": `{"v":[1],"c":"` + strings.Repeat("x", 17<<10) + `"}`}, "", "16 KiB"},
		{`path: /a`, map[string]string{"/a": `{"data":[1]}`}, "", "is not an array"},
		{`path: /a`, nil, "", "404"},
	} {
		config := fmt.Sprintf("url: %q, read: {%s}", servePages(t, c.pages), c.read)
		first := readAll(t.Context(), t, config, message.Position{})
		second := readAll(t.Context(), t, config, first.end)

		if first.String() != c.records || second.records != nil || !strings.Contains(fmt.Sprint(first.err), c.want) ||
			connectors.Classify(first.err) != connectors.ClassPermanent || connectors.Classify(second.err) != connectors.ClassPermanent {
			t.Errorf("%s: got %s, %v, and then %s, %v; want %q", c.read, first, first.err, second, second.err, c.want)
		}
	}
}

func TestEndlessAnswersEnd(t *testing.T) {
	t.Parallel()
	var requests atomic.Int64
	address := serveAPI(t, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/empty":
			_, _ = fmt.Fprintf(w, `{"v":[],"c":%d}`, requests.Add(1))
		case "/quiet":
			_, _ = io.WriteString(w, "data: 1\n\n")
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		case "/cut":
			w.Header().Set("Content-Length", "100")
			_, _ = io.WriteString(w, "1\n2")
		default:
			for chunk := make([]byte, 1<<20); r.Context().Err() == nil; {
				_, _ = w.Write(chunk)
			}
		}
	})

	for read, want := range map[string]string{
		`path: "/empty?c={cursor}", items: /v, cursor: {response: /c}`: " <nil>",
		`path: /quiet, stream: sse, polling_interval_ms: 300`:          "1 <nil>",
		`path: /cut, stream: ndjson`:                                   "1 route r: http_bulk: GET /cut: unexpected EOF",
		`path: /huge`:                                                  "the page is larger than the limit of 64 MiB",
		`path: /huge, stream: ndjson`:                                  "a record is larger than the limit of 64 MiB",
	} {
		got := readAll(t.Context(), t, fmt.Sprintf("url: %q, read: {%s}", address, read), message.Position{})
		if text := fmt.Sprintf("%s %v", got, got.err); !strings.Contains(text, want) {
			t.Errorf("%s: got %s", read, text)
		}
	}

	if requests.Load() != 100 {
		t.Errorf("%d empty pages", requests.Load())
	}
}

func TestCredentialsReachNoOtherServer(t *testing.T) {
	t.Parallel()
	other := serveAPI(t, func(_ http.ResponseWriter, r *http.Request) { t.Errorf("the other server got %s", r.URL) })
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/link":
			w.Header().Set("Link", "<"+other+"/2>; rel=next")
		case "/plain":
			w.Header().Set("Link", "<http://"+r.Host+"/2>; rel=next")
		case "/user":
			w.Header().Set("Link", "<//"+r.Host+"@"+strings.TrimPrefix(other, "http://")+"/2>; rel=next")
		default:
			http.Redirect(w, r, other, http.StatusTemporaryRedirect)
		}

		_, _ = io.WriteString(w, "[1]")
	})
	secure := httptest.NewTLSServer(handler)
	t.Cleanup(secure.Close)

	plain := serveAPI(t, handler)
	for config, want := range map[string]string{
		"url: " + plain + ", read: {path: /link, cursor: {link: true}}":                                          "credentials only go to",
		"url: " + plain + ", read: {path: /user, cursor: {link: true}}":                                          "credentials only go to",
		"url: " + secure.URL + ", tls: {accept_invalid_certs: true}, read: {path: /plain, cursor: {link: true}}": "credentials only go to",
		"url: " + plain + ", read: {path: /moved}":                                                               "redirects are not followed",
		"url: " + plain + ", read: {path: /link}, auth: {oauth2: {client_id: c, token_url: " + plain + "/t}}":    "307",
	} {
		if got := readAll(t.Context(), t, config, message.Position{}); !strings.Contains(fmt.Sprint(got.err), want) {
			t.Errorf("%s: got %v", config, got.err)
		}
	}
}

func TestPositionsAndErrorsHaveNoSecrets(t *testing.T) {
	address := servePages(t, map[string]string{
		"/secret-path/l?api_key=secret-literal&k=secret-query":     "<http://HOST/secret-path/l?p=2&k=secret-query&api_key=secret-literal&t=secret-header>; rel=next\n[1]",
		"/secret-path/l?p=2&k=secret-query&api_key=secret-literal": "</secret-path/l?p=3>; rel=next\n[2]",
		"/secret-path/l?p=3&k=secret-query":                        "</secret-path/l/secret-header>; rel=next\n[3]",
	})
	t.Setenv("API_URL", address+"/secret-path?k=secret-query")
	config := `url: "${secret:env:API_URL}", headers: {Authorization: Bearer secret-header}, read: {path: "%s?api_key=secret-literal", cursor: {link: true}}`

	got := readAll(t.Context(), t, fmt.Sprintf(config, "/l"), message.Position{})
	if got.String() != "1 2" || !strings.Contains(fmt.Sprint(got.err), "has a credential") {
		t.Fatalf("got %s, %v", got, got.err)
	}

	missing := readAll(t.Context(), t, fmt.Sprintf(config, "/missing"), message.Position{})
	if shown := fmt.Sprintf("%s %v %v", got.after, got.err, missing.err); strings.Contains(shown, "secret-") || missing.err == nil {
		t.Errorf("shown: %s", shown)
	}
}

func TestTheInputRenewsItsTokenAndWaitsForABusyAPI(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var requests []string

	statuses := []int{200, 401, 429, 503, 200, 200}
	address := serveAPI(t, func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()

		if w.Header().Set("Content-Type", "application/json"); r.URL.Path == "/token" {
			_, _ = fmt.Fprintf(w, `{"access_token": "t%d", "expires_in": 3600}`, len(requests))
			return
		}

		w.Header().Set("Retry-After", "0.01")
		w.WriteHeader(statuses[len(requests)])
		requests = append(requests, r.FormValue("o")+" "+r.Header.Get("Authorization"))
		_, _ = io.WriteString(w, map[string]string{"0": "[1]", "1": "[2]", "2": "[]"}[r.FormValue("o")])
	})

	run := &throttle.Run{Gauge: new(throttle.Gauge), Log: slog.New(slog.DiscardHandler)}
	config := fmt.Sprintf(`url: %s, auth: {oauth2: {token_url: %[1]s/token, client_id: c}}, read: {path: "/l?o={cursor}"}`, address)

	got := readAll(throttle.WithRun(t.Context(), run), t, config, message.Position{})
	if want := "0 Bearer t0, 1 Bearer t0, 1 Bearer t2, 1 Bearer t2, 1 Bearer t2, 2 Bearer t2"; got.String() != "1 2" || strings.Join(requests, ", ") != want {
		t.Errorf("got %s, %v with %q", got, got.err, requests)
	}

	if run.Gauge.Note(cause.Cause{Kind: cause.Throttled, Side: cause.Input}, 0) {
		t.Error("the pauses were not noted")
	}
}

func TestACursorBelongsToItsList(t *testing.T) {
	t.Parallel()
	identify := func(read, recorded string) (string, error) {
		source, _ := newTestSource(t, "url: http://127.0.0.1, read: {"+read+"}")
		return source.Identify(t.Context(), connectors.Partition{}, recorded)
	}

	recorded, _ := identify(`path: "/a?o={cursor}"`, "")
	for read, isForeign := range map[string]bool{`path: "/a?o={cursor}&n=5"`: false, `path: "/b?o={cursor}"`: true, `path: "/a?o={cursor}", cursor: {page: true}`: true} {
		if _, err := identify(read, recorded); errors.Is(err, checkpoint.ErrForeign) != isForeign {
			t.Errorf("%s: %v", read, err)
		}
	}
}

func TestMistakesInAnInputAreRefused(t *testing.T) {
	t.Parallel()

	for config, want := range map[string]string{
		`upsert: {path: /u}`:                                           "read: is missing",
		`read: {path: /a, cursor: {response: /c}}`:                     "has no {cursor}",
		`read: {path: "/{cursor}", cursor: {link: true}}`:              "nothing to put there",
		`read: {path: "/{cursor}", cursor: {item: /a, page: true}}`:    "more than one kind",
		`read: {path: "/{cursor}", cursor: {start: a}}`:                "not a whole number",
		`read: {path: "/{cursor}/{limit}", cursor: {page: true}}`:      "would move the pages",
		`read: {path: /a, body: '{"c": "{cursor}"}'}`:                  "in quotes",
		`read: {path: /a, stream: sse, items: /v}`:                     "has no pages",
		`read: {path: "/{cursor}", cursor: {end_when_missing: true}}`:  "needs response",
		`read: {path: "/a?k=${secret:env:KEY}", cursor: {link: true}}`: "a reference to a secret is only allowed",
	} {
		if _, err := decodeInput("url: http://127.0.0.1, " + config); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", config, err, want)
		}
	}
}

func TestExplainNamesWhatAChangingListBreaks(t *testing.T) {
	t.Parallel()
	spec, err := decodeInput(`url: http://127.0.0.1, read: {path: "/a?o={cursor}", cursor_id: a, checkpoint_store: "file:///positions.json"}`)
	if err != nil {
		t.Fatal(err)
	}

	explained := strings.Join(route.Infer(spec, builtin.Registry()).Lines(), "\n")
	if !strings.HasPrefix(explained, "output: at-least-once") || !strings.Contains(explained, "As long as: no record is removed") || spec.CheckpointStore != "file:///positions.json" {
		t.Errorf("store %q:\n%s", spec.CheckpointStore, explained)
	}

	if spec, err = decodeInput(`url: http://127.0.0.1, read: {path: "/a?o={cursor}", cursor: {item: /id}}`); err != nil {
		t.Fatal(err)
	}

	if got := route.Infer(spec, builtin.Registry()).Guarantee; got != route.ExactlyOnce {
		t.Errorf("with a cursor in each record: %s", got)
	}
}
