package httpbulk_test

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// serveAnswers answers the parameter p, from 1, with a status and a body.
func serveAnswers(t *testing.T, answers ...string) string {
	t.Helper()

	return serveAPI(t, func(w http.ResponseWriter, r *http.Request) {
		number, _ := strconv.Atoi(r.FormValue("p"))
		if number = max(number, 1); number > len(answers) {
			http.Error(w, "asked past the end", http.StatusTeapot)
			return
		}

		text, body, _ := strings.Cut(answers[number-1], " ")
		status, _ := strconv.Atoi(text)

		w.Header().Set("X-Pages", strconv.Itoa(len(answers)-number))
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
	})
}

func TestAListEndsOnlyOnEvidence(t *testing.T) {
	t.Parallel()
	const pages, cursors, first = `cursor: {page: true}`, `cursor: {response: /c, end_when_missing: true}`, `200 {"v":[1],"c":2,"more":true}`

	for _, c := range []struct {
		keys    string
		answers []string
		want    string // the records, and then a part of the error
	}{
		{pages, []string{first, `200 {"v":null}`}, "1"},
		{pages, []string{first, `200 {"v":null,"errors":[],"success":true}`}, "1"},
		{pages, []string{first, `200 {"v":null,"errors":[{"message":"too slow"}]}`}, "1: too slow"},
		{pages, []string{first, `200 {"v":null,"success":false}`}, "1: reports a failure"},
		{pages, []string{first, `200 {"v":[2],"errors":["partial"]}`, `200 {"v":[]}`}, "1 2"},
		{pages, []string{first, `200 {"v":null,"errors":{"count":0,"messages":[null]}}`}, "1"},
		{pages + `, error_when: body.errors.count > 0`, []string{first, `200 {"v":null,"errors":{"count":0,"text":"none"}}`}, "1"},
		{pages, []string{first, `200 {"v":[],"error":"timeout"}`}, "1"},
		{pages + `, end_when: status == 404`, []string{first, `200 {"v":[],"error":"timeout"}`}, "1: timeout"},
		{pages + `, end_when: body.v == null`, []string{first, `200 {"error":{"code":500}}`}, "1: read.error_when"},
		{pages + `, end_when: body.v == null`, []string{first, `202 {"status":"pending"}`}, "1: pending"},
		{pages + `, end_when: body.more == false`, []string{first, `200 {"v":[],"more":true}`, `200 {"v":[2],"more":false}`}, "1 2"},
		{cursors + `, end_when: body.more == false`, []string{first, `200 {"v":[2],"more":true}`}, "1: no further page"},
		{`cursor: {start: 1}, end_when: body.more == false`, []string{first, `200 {"v":[],"more":true}`}, "1: no further page"},
		{pages, []string{first, `204 `}, "1"},
		{pages + `, end_when: body.more == false`, []string{first, `204 `}, "1: status == 204"},
		{pages + `, end_when: body.more == false or status == 204`, []string{first, `204 `}, "1"},
		{pages, []string{first, `404 gone`}, `1: set read.end_when: "status == 404"`},
		{cursors, []string{first, `404 gone`}, `1: set read.end_when: "status == 404"`},
		{pages, []string{first, `200 {}`}, `1: set read.end_when: 'body.v == null'`},

		{pages + `, end_when: status == 404`, []string{first, `404 <html>`}, "1"},
		{pages + `, end_when: status == 404`, []string{`404 wrong path`}, ": wrong path"},
		{pages + `, end_when: 'status == 400 and body.code == "end"'`, []string{first, `400 {"code":"end"}`}, "1"},
		{pages + `, end_when: 'status == 400 and body.code == "end"'`, []string{first, `400 {"code":"other"}`}, "1: other"},
		{pages + `, end_when: 'headers["x-pages"] == 0'`, []string{first, `200 {"v":[2]}`}, "1 2"},
		{pages + `, end_when: len(body.v) < 2`, []string{`200 {"v":[1,2]}`, `200 {"v":[3]}`}, "1 2 3"},
		{cursors + `, end_when: body.more == false`, []string{first, `200 {"v":[2],"c":3,"more":false}`}, "1 2"},
		{`cursor: {response: /c}, end_when: body.more == false`, []string{first, `200 {"v":[2],"more":false}`}, "1 2"},
		{pages + `, end_when: body.v == null`, []string{first, `200 {"kind":"list"}`}, "1"},
		{cursors + `, end_when: body.v == null`, []string{first, `200 {"c":3}`, `200 {"v":[2]}`}, "1 2"},

		// These expressions are true, but not because the list has ended.
		{pages + `, end_when: body.more != true`, []string{first, `500 {}`}, "1: 500"},
		{pages + `, end_when: status == 404 or body.more != true`, []string{first, `400 {"more":false}`}, "1: 400"},
		{pages + `, end_when: body.more != true`, []string{first, `200 {"message":"broken"}`}, "1: broken"},
		{pages + `, end_when: body.mroe != true`, []string{first, `200 {"v":[2]}`, `200 {"v":[]}`}, "1 2"},
		{pages + `, end_when: body.v == null`, []string{`200 {"data":{"v":[1]}}`}, ": is not an array"},
		{pages + `, end_when: body.v == null`, []string{first, `200 {"errors":{"a":"b"}}`}, "1: read.error_when"},

		{pages + `, error_when: body.ok == false`, []string{first, `200 {"v":[],"ok":false}`}, "1: read.error_when is true"},
		{pages + `, error_when: len(body.errors) > 0`, []string{first, `200 {"v":[2],"errors":["partial"]}`}, "1: partial"},
		{pages + `, error_when: body.ok == false, end_when: status == 404`, []string{first, `404 {"ok":false}`}, "1: 404"},
		{pages + `, error_when: body.c`, []string{first}, ": not true or false"},
	} {
		config := fmt.Sprintf(`url: %q, read: {path: "/l?p={cursor}", items: /v, %s}`, serveAnswers(t, c.answers...), c.keys)
		got := readAll(t.Context(), t, config, message.Position{})

		records, problem, fails := strings.Cut(c.want, ": ")
		if got.String() != records || (got.err != nil) != fails || !strings.Contains(fmt.Sprint(got.err), problem) {
			t.Errorf("%s with %q: got %s, %v; want %s", c.keys, c.answers, got, got.err, c.want)
		}
	}
}

func TestEmptyPagesAreNoEndWhileTheAPISaysThatMoreFollow(t *testing.T) {
	t.Parallel()

	for last, want := range map[int]string{150: "1 <nil>", 2000: "after 1000 empty pages"} {
		address := serveAPI(t, func(w http.ResponseWriter, r *http.Request) {
			number, _ := strconv.Atoi(r.FormValue("p"))
			_, _ = fmt.Fprintf(w, `{"v":[%s],"c":%d,"more":%t}`, map[int]string{last: "1"}[number], number+1, number < last)
		})

		for _, cursor := range []string{"page: true", "response: /c"} {
			config := "url: " + address + `, read: {path: "/l?p={cursor}", items: /v, end_when: body.more == false, cursor: {` + cursor + "}}"
			if got := readAll(t.Context(), t, config, message.Position{}); !strings.Contains(fmt.Sprint(got, got.err), want) {
				t.Errorf("%s: got %s, %v", cursor, got, got.err)
			}
		}
	}
}

func TestALinkInAnotherFormDoesNotEndTheList(t *testing.T) {
	t.Parallel()

	for link, want := range map[string]string{
		`</b>; rel='next'`: "1 2 <nil>", `/b; rel="next"`: "not in the form", `</b;rel=next>; rel=prev`: "1 <nil>",
		`</a>; title="May, /26"; rel="next-archive"`: "1 <nil>", `null; rel="next"`: "1 <nil>",
	} {
		address := serveAPI(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/a" {
				w.Header().Set("Link", link)
			}

			_, _ = io.WriteString(w, map[string]string{"/a": "[1]", "/b": "[2]"}[r.URL.Path])
		})

		if got := readAll(t.Context(), t, "url: "+address+", read: {path: /a, cursor: {link: true}}", message.Position{}); !strings.Contains(fmt.Sprint(got, got.err), want) {
			t.Errorf("%s: got %s, %v", link, got, got.err)
		}
	}
}

func TestAReportedFailureIsTriedAgainAndDoesNotBlameTheLogin(t *testing.T) {
	t.Parallel()

	for _, answer := range []string{`200 {"v":null,"errors":["busy"]}`, `200 {"reason":"busy"}`, `403 {"reason":"busy"}`} {
		config := fmt.Sprintf(`url: %q, read: {path: /l, items: /v, error_when: 'body.reason == "busy"'}`, serveAnswers(t, answer))
		if err := readAll(t.Context(), t, config, message.Position{}).err; connectors.Classify(err) != connectors.ClassConnection || strings.Contains(err.Error(), "credentials") {
			t.Errorf("%s: %v", answer, err)
		}
	}
}

func TestARunWaitsForAReportedFailureInsteadOfEnding(t *testing.T) {
	t.Parallel()
	var requests atomic.Int64
	address := serveAPI(t, func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, []string{`{"v":null,"errors":["throttled"]}`, `{"v":[1]}`}[requests.Add(1)/3])
	})
	ctx := throttle.WithRun(t.Context(), &throttle.Run{Gauge: new(throttle.Gauge), Log: slog.New(slog.DiscardHandler)})

	if got := readAll(ctx, t, "url: "+address+", read: {path: /l, items: /v}", message.Position{}); got.String() != "1" || got.err != nil {
		t.Errorf("got %s, %v", got, got.err)
	}
}

func TestALastPageThatNamesItselfIsWhereTheNextRunContinues(t *testing.T) {
	t.Parallel()
	last := `{"v":[2],"next":"/l?from=2","end":true}`
	read := func(from message.Position, second string) reading {
		address := servePages(t, map[string]string{"/l": `{"v":[1],"next":"/l?from=2","end":false}`, "/l?from=2": second})
		return readAll(t.Context(), t, "url: "+address+", read: {path: /l, items: /v, cursor: {next_url: /next}, end_when: body.end == true}", from)
	}

	first := read(message.Position{}, last)
	idle := read(first.end, last)
	later := read(idle.end, `{"v":[2,3],"next":"/l?from=3","end":true}`)

	if got := fmt.Sprint(first, first.err, idle, idle.err, later, later.err); got != "1 2 <nil>  <nil> 2 3 <nil>" {
		t.Error(got)
	}
}

func TestTheLinkToChangesIsWhereTheNextRunContinues(t *testing.T) {
	t.Parallel()
	address := servePages(t, map[string]string{
		"/l": `{"v":[1],"next":"/l?p=2"}`, "/l?p=2": `{"v":[2],"delta":"/l?d=1"}`, "/l?d=1": `{"v":[3],"delta":"/l?d=2"}`, "/l?d=2": `{"v":[4]}`,
	})
	config := "url: " + address + ", read: {path: /l, items: /v, cursor: {next_url: /next, changes_url: /delta}}"

	ended := readAll(t.Context(), t, strings.Replace(config, ", changes_url: /delta", "", 1), message.Position{})
	first := readAll(t.Context(), t, config, ended.end)
	second := readAll(t.Context(), t, config, first.end)
	third := readAll(t.Context(), t, config, second.end)

	if got := fmt.Sprint(first, first.err, second, second.err); got != "1 2 <nil> 3 <nil>" || !strings.Contains(fmt.Sprint(third.err), "has neither") {
		t.Error(got, third.err)
	}
}

func TestTheFirstBodyCanLeaveOutItsCursor(t *testing.T) {
	t.Parallel()

	for body, first := range map[string]string{`{"c":{cursor}}`: `{}`, `{"c": {cursor} ,"n":1}`: `{"n":1}`, `{"n":1, "c":{cursor}}`: `{"n":1}`} {
		address := servePages(t, map[string]string{"/l " + first: `{"v":[1],"c":7}`, "/l " + strings.Replace(body, "{cursor}", "7", 1): `{"v":[2],"c":null}`})
		config := fmt.Sprintf("url: %s, read: {path: /l, body: %q, items: /v, cursor: {response: /c, omit_null: true}}", address, body)

		if got := readAll(t.Context(), t, config, message.Position{}); got.String() != "1 2" || got.err != nil {
			t.Errorf("%s: got %s, %v", body, got, got.err)
		}
	}
}

func TestARouteThatCanGetNoNewRecordsWarns(t *testing.T) {
	t.Parallel()
	input := fmt.Sprintf(`url: %q, read: {path: "/l?p={cursor}", items: /v, cursor: {response: /c}}`, serveAnswers(t, `200 {"v":[1],"c":2}`, `200 {"v":[],"c":null,"ok":false}`))
	end := readAll(t.Context(), t, input, message.Position{}).end

	for _, c := range []struct {
		keys     string
		from     message.Position
		warnings int
	}{
		{"exit_on_empty: true", message.Position{}, 0},
		{"exit_on_empty: true", end, 1},
		{"exit_on_empty: false", message.Position{}, 1},
		{"schedule: {cron: '@daily', read: new}", message.Position{}, 1},
		{"schedule: '@daily'", end, 0},
	} {
		spec, err := route.DecodeRoute("r", c.keys+"\ninput: {http_bulk: {"+input+"}}", builtin.Registry())
		if err != nil {
			t.Fatal(err)
		}

		var log bytes.Buffer
		source, _ := newTestSource(t, input)

		reader, err := source.Open(t.Context(), connectors.Claim{
			Spec: spec, Epoch: 1, Budget: message.NewBudget(1 << 20), Record: checkpoint.Record{Position: c.from}, Log: slog.New(logging.Notes(slog.DiscardHandler, &log)),
		})
		if err != nil {
			t.Fatal(err)
		}

		for range 4 {
			_, _ = reader.Read(t.Context())
		}

		if _ = reader.Close(); strings.Count(log.String(), "never get new ones") != c.warnings || strings.Contains(log.String(), "failure in ok") != c.from.IsZero() {
			t.Errorf("%s, from %q: %s", c.keys, c.from.Sort, &log)
		}
	}
}

func TestMistakesInEndsAndChangesAreRefused(t *testing.T) {
	t.Parallel()
	const since, table = `path: "/l?s={since}", since: {time: /t}`, `output: {sqlx: {url: "sqlite:///t.db", table: t, columns: auto, load_mode: replace}}`

	for _, c := range [][3]string{
		{`path: /l, end_when: next == null`, "", "only status, headers and body"},
		{`path: /l, end_when: meta.a == null`, "", "only status, headers and body"},
		{`path: /l, error_when: headers.Link == null`, "", "lower case"},
		{`path: /l, error_when: "status =="`, "", "read.error_when"},
		{`path: /l, stream: sse, end_when: status == 404`, "", "has no pages"},
		{`path: /l, since: {time: /t}`, "", "has no {since}"},
		{`path: "/l?s={since}", since: {time: /t, id: /i}`, "", "either time or id"},
		{`path: "/l?q=team=a and t>={since}", since: {time: /t}`, "", "read.since.start"},
		{`path: "/l?s={since}", since: {time: /t, zone: Mars}`, "", "not a time zone"},
		{`path: "/l?s={since}", since: {time: /t, format: YYYY}`, "", "not a format"},
		{`path: "/l?s={since}", since: {id: /t, overlap: 5m}`, "", "are for a time"},
		{`path: /l, cursor: {link: true, changes_url: /d}`, "", "needs next_url"},
		{`path: "/l?c={cursor}", cursor: {response: /c, omit_null: true}`, "", "omit_null"},
		{since, table, "would keep only the changed records"},
		{since, "schedule: '@daily'\n" + table, "would keep only the changed records"},
		{since, "schedule: {cron: '@daily', read: all}", "read.since would have no effect"},
	} {
		_, err := route.DecodeRoute("r", "input: {http_bulk: {url: 'http://127.0.0.1', read: {"+c[0]+"}}}\n"+c[1], builtin.Registry())
		if !strings.Contains(fmt.Sprint(err), c[2]) {
			t.Errorf("%s %s: got %v, want %q", c[0], c[1], err, c[2])
		}
	}
}
