package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

func TestARouteKeepsItsPositionAndStateWhenItChangesToSteps(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	words := strings.NewReplacer("DIR", dir, "RENAME", `{transform: {expression: "{n: id}"}}`, "DOUBLE", `{transform: {expression: "{n: n * 2}"}}`,
		"ONCE", `{deduplication: {key: "${payload:n}", ttl_seconds: 3600, store: "sqlite://`+dir+`/keys.db"}}`)

	var input string
	var explained []string
	for _, version := range []struct{ records, in, out, want string }{
		{"{\"id\":1}\n{\"id\":2}\n", "middlewares: [ONCE, RENAME]", "middlewares: [{filter: n > 2}, DOUBLE]", "{\"n\":4}\n"},
		{"{\"id\":2}\n{\"id\":3}\n", "steps: [RENAME, ONCE]", "steps: [DOUBLE, {filter: n > 2}]", "{\"n\":4}\n{\"n\":6}\n"},
	} {
		input += version.records
		if err := os.WriteFile(filepath.Join(dir, "in"), []byte(input), 0o600); err != nil {
			t.Fatal(err)
		}

		file := writeFile(t, "r.yaml", words.Replace("input: {file: {path: DIR/in, format: raw}, "+version.in+"}\n"+
			"output: {fanout: [{fanout: [{file: {path: DIR/out, format: raw}, "+version.out+"}]}, {fanout: [{file: {path: DIR/all}}]}]}\n"))
		if r := mqbctl(t, "", "preview", file); !strings.Contains(r.out, `{"n":4}`) {
			t.Errorf("preview: %+v", r)
		}

		r := mqbctl(t, "", "run", "--data-dir", filepath.Join(dir, "state"), file)
		if got := string(wholeFile(t, filepath.Join(dir, "out"))); r.code != 0 || got != version.want {
			t.Fatalf("%s: got %s: %+v", version.in, got, r)
		}

		explained = append(explained, mqbctl(t, "", "explain", file).out)
	}

	if explained[0] != explained[1] || !strings.Contains(explained[1], "transform → deduplication") {
		t.Error(explained)
	}
}

func TestACopyPrintsItsStepsAsTheFirstReleaseDid(t *testing.T) {
	t.Parallel()
	r := mqbctl(t, "", "copy", "--print-config", "-o", "json", "in.jsonl|unpack", "out.jsonl", "--filter", "ok")
	if !strings.Contains(strings.Join(strings.Fields(r.out), ""), `"middlewares":[{"filter":`) {
		t.Errorf("%+v", r)
	}
}

// A service answers a repeated key from its cache.
func TestRequestsForElementsHaveTheirOwnIdempotencyKeys(t *testing.T) {
	t.Parallel()
	for name, steps := range map[string]string{
		"the key of the sender": `split: n, set_metadata: {idempotency-key: "${payload:id}"}`,
		"lookups":               `lookup: {from: {http: {url: URL}}, into: found}, split: n`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var keys sync.Map
			service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if _, isRepeat := keys.LoadOrStore(r.Header.Get("Idempotency-Key"), true); isRepeat {
					w.WriteHeader(http.StatusUnprocessableEntity)
				}

				fmt.Fprint(w, "{}")
			}))
			defer service.Close()

			var input strings.Builder
			for id := range 60 { // two batches
				fmt.Fprintf(&input, `{"id":%d,"n":[1,2]}`+"\n", id)
			}

			r := newMendedRoute(t, input.String())
			r.define(strings.Replace(steps, "URL", `"`+service.URL+`"`, 1), `http: {url: "`+service.URL+`"}`)
			r.run()
		})
	}
}
