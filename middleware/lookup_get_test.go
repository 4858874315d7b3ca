package middleware_test

import (
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	httpoutput "github.com/mqbridge/mqb/connectors/http"
	"github.com/mqbridge/mqb/connectors/null"
	"github.com/mqbridge/mqb/connectors/static"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware"
	"github.com/mqbridge/mqb/route"
)

var httpRegistry = connectors.NewRegistry([]connectors.Type{static.Type(), null.Type(), httpoutput.Type()}, middleware.Types())

func decodeLookup(config string) (*route.Spec, error) {
	return route.DecodeRoute("r", "input: {static: x, steps: [{lookup: "+config+"}]}\noutput: {\"null\": {}}\non_error: drop\n", httpRegistry)
}

// lookupWorkers returns a function that opens one more worker of the same lookup.
func lookupWorkers(t *testing.T, registry *connectors.Registry, spec *route.Spec) func() connectors.Middleware {
	t.Helper()
	stages, err := registry.Stages(spec, spec.Input.Middlewares, nil, connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = stages[0].Close() })

	return func() connectors.Middleware {
		m, err := stages[0].Open(t.Context(), connectors.Claim{Budget: message.NewBudget(64 << 20), Spec: spec, Gate: func() error { return nil }, Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}

		t.Cleanup(func() { _ = m.Close() })

		return m
	}
}

// lookupAt returns a lookup whose URL is a server with this handler.
func lookupAt(t *testing.T, config string, handler http.HandlerFunc) connectors.Middleware {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)

	spec, err := decodeLookup(strings.ReplaceAll(config, "URL", server.URL))
	if err != nil {
		t.Fatal(err)
	}

	return lookupWorkers(t, httpRegistry, spec)()
}

func TestGetSendsOnlyTheValuesInItsURL(t *testing.T) {
	t.Parallel()
	echo := func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s %s [%s%s] %s", r.Method, r.RequestURI, body, r.Header.Get("note"), r.Header.Get("Authorization"))
	}

	for config, want := range map[string]string{
		`{get: "URL/towns/${payload:zip}?q=${payload:zip}", into: $}`:                        `"GET /towns/a%2Fb%3F%20c?q=a%2Fb%3F%20c []"`,
		`{get: "URL?q=${payload:zip}", into: $}`:                                             `"GET /?q=a%2Fb%3F%20c []"`,
		`{from: {http: {url: "URL/v1", bearer_token: t}}, get: "/${payload:zip}", into: $}`:  `"GET /v1/a%2Fb%3F%20c [] Bearer t"`,
		`{entries: [{get: "URL/${payload:none}", into: zip}, {get: "URL/all", into: note}]}`: `{"zip":null,"note":"GET /all []"}`,
	} {
		b := batch(`{"zip":"a/b? c","note":"private"}`)
		b.AddText("note", "private")

		if err := lookupAt(t, config, echo).Process(t.Context(), b); err != nil || payloads(b) != want {
			t.Errorf("%s: got %s, %v, want %s", config, payloads(b), err, want)
		}
	}
}

func TestAGetWithTheRecordAsItsBodyWarns(t *testing.T) {
	t.Parallel()
	for config, want := range map[string]bool{
		`{from: {http: {url: "http://h"}}, metadata: {http_method: GET}, into: a}`:  true,
		`{from: {http: {url: "http://h/${payload:id}", method: GET}}, into: a}`:     true,
		`{from: {http: {url: "http://h", method: GET}}, payload: "{}", into: a}`:    false,
		`{from: {http: {url: "http://h"}}, metadata: {http_method: POST}, into: a}`: false,
		`{get: "http://h/${payload:id}", into: a}`:                                  false,
	} {
		spec, err := decodeLookup(config)
		if err != nil {
			t.Fatal(err)
		}

		remarks := spec.Input.Middlewares[0].Config.(route.Remarker).Remarks(route.Input)
		if got := strings.Contains(fmt.Sprint(remarks), "whole record as its body"); got != want {
			t.Errorf("%s: %q", config, remarks)
		}
	}
}

func TestLookupRefusesAGetOrACacheThatCannotWork(t *testing.T) {
	t.Parallel()
	for config, want := range map[string]string{
		`{get: "http://${payload:host}/a", into: a}`:                                      "only in its path and its query",
		`{get: "/users", into: a}`:                                                        "neither a URL",
		`{get: "http://h/${message:none}", into: a}`:                                      "lookup.get",
		`{get: "http://h/a", from: {http: {url: "http://h"}}, into: a}`:                   "keep only the path",
		`{get: "/a", from: {static: x}, into: a}`:                                         "only with HTTP",
		`{get: "ftp://h/a", into: a}`:                                                     "neither a URL",
		`{get: "http://h/a", payload: x, into: a}`:                                        "sends no body",
		`{get: "http://h/a", metadata: {http_method: POST}, into: a}`:                     "can't be used with get",
		`{get: "http://h/a", into: a, cache: {}}`:                                         "ttl",
		`{get: "http://h/a", into: a, cache: {ttl: 1m, key: id}}`:                         "the same for all records",
		`{from: {http: {url: "http://h", method: GET}}, into: a, cache: {ttl: 1m}}`:       "cache.key: is required",
		`{from: {http: {url: "http://h"}}, into: a, cache: {ttl: 1m, key: "${payload}"}}`: "requests that may write",
	} {
		if _, err := decodeLookup(config); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", config, err, want)
		}
	}
}

func TestTheSecretsInAGetAreMasked(t *testing.T) {
	t.Parallel()
	spec, err := decodeLookup(`{get: "https://u:hunter2@h/${payload:id}?api_key=hunter2", into: a}`)
	if err != nil {
		t.Fatal(err)
	}

	if shown := spec.Masked(); strings.Contains(shown, "hunter2") || !strings.Contains(shown, "${payload:id}") {
		t.Error(shown)
	}
}
