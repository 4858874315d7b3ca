package httpbulk_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

const byOperation = `operation: "${metadata:op}", `

// deletions returns messages that delete these ids.
func deletions(ids ...string) *message.Batch {
	var pairs []string
	for _, id := range ids {
		pairs = append(pairs, "delete", fmt.Sprintf(`{"id":%q}`, id))
	}

	return changes(pairs...)
}

func TestTypesenseGetsOnlyPlainIDsInAFilter(t *testing.T) {
	t.Parallel()
	w, service := answering(t, "typesense", byOperation+"collection: c", http.StatusOK, `{"num_deleted":1}`)
	got, err := outcomes(t, w, deletions("a-1", "b.2", "*", "x] || id:[y,z", "a+b/c", "../..", ""))
	if got != "written written written written written refused refused" {
		t.Errorf("got %s: %v", got, err)
	}

	want := `DELETE /collections/c/documents?filter_by=id:[a-1,b.2] 
DELETE /collections/c/documents/%2A?ignore_not_found=true 
DELETE /collections/c/documents/x%5D%20%7C%7C%20id%3A%5By%2Cz?ignore_not_found=true 
DELETE /collections/c/documents/a%2Bb%2Fc?ignore_not_found=true `
	if got := strings.Join(service.requests, "\n"); got != want {
		t.Errorf("the service got\n%s\nwant\n%s", got, want)
	}
}

func TestTypesenseMustConfirmADelete(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		status       int
		answer, want string
	}{
		{200, `{"id":"*"}`, "written"},
		{404, `{"message":"Could not find a document with id: *"}`, "written"},
		{404, `{"message":"Not Found"}`, "waits"},
		{200, "", "waits"},
	} {
		w, _ := answering(t, "typesense", byOperation+"collection: c", c.status, c.answer)
		if got, err := outcomes(t, w, deletions("*")); got != c.want {
			t.Errorf("%s: got %s, want %s: %v", c.answer, got, c.want, err)
		}
	}
}

func TestAnIDInAURLAddressesOneDocument(t *testing.T) {
	t.Parallel()
	ids := []string{"a b", "f(x)", "..", "a/../b", "*", "a,b", ""}
	for path, want := range map[string]string{
		"/d/{ids}":         "POST /d/a%20b,f%28x%29 ",
		"/d?ids={ids}":     "POST /d?ids=a%20b,f%28x%29,..,a%2F..%2Fb ",
		"/d?id=in.({ids})": "POST /d?id=in.(a%20b,..,a%2F..%2Fb) ",
	} {
		w, service := answering(t, "http_bulk", byOperation+fmt.Sprintf("upsert: {path: /u}, delete: {path: %q}", path), http.StatusOK, "")
		outcome, _ := outcomes(t, w, deletions(ids...))
		if got := strings.Join(service.requests, "|"); got != want || strings.Count(outcome, "written") != strings.Count(want, ",")+1 {
			t.Errorf("%s: the service got %s, want %s; the records: %s", path, got, want, outcome)
		}
	}
}

func TestEachCollectionGetsItsDocumentsInOrder(t *testing.T) {
	t.Parallel()
	w, service := answering(t, "qdrant", byOperation+`collection: "${payload:c}"`, http.StatusOK, `{"status":"ok"}`)
	batch := changes("", `{"id":1,"c":"b"}`, "", `{"id":2,"c":"a #"}`, "", `{"id":3,"c":".."}`, "", `{"id":4,"c":"b"}`, "d", `{"id":1,"c":"b"}`, "", `{"id":5}`)
	if got, err := outcomes(t, w, batch); got != "written written refused written written refused" {
		t.Errorf("got %s: %v", got, err)
	}

	want := `PUT /collections/a%20%23/points?wait=true {"points":[{"id":2,"c":"a #"}]}
PUT /collections/b/points?wait=true {"points":[{"id":1,"c":"b"},{"id":4,"c":"b"}]}
POST /collections/b/points/delete?wait=true {"points":[1]}`
	if got := strings.Join(service.requests, "\n"); got != want {
		t.Errorf("the service got\n%s\nwant\n%s", got, want)
	}
}

func TestNoSettingIsIgnored(t *testing.T) {
	t.Parallel()
	for output, want := range map[string]string{
		`elasticsearch: {url: "http://h", index: "logs-${payload:app}", username: u, password: p}`: "",
		`elasticsearch: {url: "http://h", index: "Logs-${payload:app}"}`:                           "is not in lower case",
		`elasticsearch: {url: "http://h", index: i, id_field: "${payload:id}"}`:                    "id_field: is not a plain name",
		`elasticsearch: {url: "http://h", index: i, password: p}`:                                  "needs a user",
		`elasticsearch: {url: "http://h", index: i, username: u, api_key: k}`:                      "second kind of credentials",
		`elasticsearch: {url: "http://u:p@h", index: i, api_key: k}`:                               "the user in url has no effect",
		`meilisearch: {url: "http://h", index: "a.${payload:app}"}`:                                "may only have letters",
		`typesense: {url: "http://h", collection: c, max_destinations: 5}`:                         "max_destinations has no effect",
		`qdrant: {url: "http://h/${payload:a}", collection: c}`:                                    "url: takes no template",
		`http_bulk: {url: "http://h", upsert: {path: "/${payload:a}"}}`:                            "upsert.path: takes no template",
		`http_bulk: {url: "http://h", upsert: {path: /u}, headers: {a: "${metadata:a}"}}`:          "headers.a: takes no template",
		`http_bulk: {url: "http://h", upsert: {path: /u}, delete_values: [x]}`:                     "delete_values has no effect",
		`http_bulk: {url: "http://h", query: {path: /q, request: q, concurrency: 2}}`:              "concurrency has no effect",
		`http_bulk: {url: "http://h", query: {path: /q, request: q}}`:                              "",
		`openai_embeddings: {model: "${payload:m}", input: i}`:                                     "model: takes no template",
		`openai_chat: {model: m, system: s, messages_from_payload: true}`:                          "system has no effect",
	} {
		file, err := route.Decode("f", []byte("r:\n  input: {http: {url: '127.0.0.1:8080'}}\n  output: {"+output+"}\n"), builtin.Registry(), route.Options{})
		got := fmt.Sprint(err)
		if err == nil {
			got = strings.Join(file.Warnings, "\n")
		}

		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", output, got, want)
		}
	}
}
