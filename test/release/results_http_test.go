//go:build servers

package release

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/test/harness"
)

// adaptHTTP calls an input, and gives an output a mock that notes its requests.
func adaptHTTP(r *trial, e endpoint) {
	if e.isSet("read") {
		adaptPages(r, e)
		return
	}

	if e.isInput {
		adaptListener(r, e)
		return
	}

	var mu sync.Mutex
	var requests []string
	mock := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		body, _ := io.ReadAll(request.Body) // a short body changes the result
		head := fmt.Sprintf("%s %s [%s] [%s] ", request.Method, request.URL, request.Header.Get("Content-Type"), request.Header.Get("Authorization"))
		lines := strings.Split(strings.TrimSuffix(string(body), "\n"), "\n")
		mu.Lock()
		requests = append(requests, lists.Map(lines, func(line string) string { return head + line })...)
		mu.Unlock()

		w.Header()["Date"], w.Header()["Content-Type"] = nil, []string{"application/json"}
		_, _ = io.WriteString(w, mockAnswer(e.kind, lines))
	}))
	r.t.Cleanup(mock.Close)

	e.keys["url"] = mock.URL + regexp.MustCompile(`^(\w+://)?[^/]*`).ReplaceAllString(e.text("url"), "")
	r.addOutput("requests", func() string {
		mu.Lock()
		defer mu.Unlock()
		return sortedLines(requests)
	})
}

// adaptGet gives the URL of a lookup the mock of an output.
func adaptGet(r *trial, e endpoint) {
	service := endpoint{keys: object{"url": e.keys["get"]}}
	adaptHTTP(r, service)
	e.keys["get"] = service.keys["url"]
}

// adaptPages serves all records as one page.
func adaptPages(r *trial, e endpoint) {
	mock := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "["+strings.Join(jsonRecords(), ",")+"]")
	}))
	r.t.Cleanup(mock.Close)
	e.keys["url"] = mock.URL
}

// mockAnswer is how a service accepts the lines of a request.
func mockAnswer(kind string, lines []string) string {
	repeat := func(item string, count int) string { return strings.Join(slices.Repeat([]string{item}, count), ",") }
	switch kind {
	case "elasticsearch":
		if strings.HasPrefix(lines[0], `{"delete"`) {
			return `{"items":[` + repeat(`{"delete":{"status":200}}`, len(lines)) + "]}"
		}

		return `{"items":[` + repeat(`{"index":{"status":201}}`, len(lines)/2) + "]}"
	case "meilisearch":
		return `{"taskUid":1,"status":"succeeded"}`
	case "typesense":
		return strings.Repeat(`{"success":true}`+"\n", len(lines))
	}

	return `{"status":"ok","price":0.30000000000000004,"at":"2024-03-02T10:00:01.123456789Z"}`
}

func adaptListener(r *trial, e endpoint) {
	e.keys["url"] = freeAddress(r.t)
	var answers []string
	r.addOutput("answers", func() string { return strings.Join(answers, "\n") })
	r.whileRunning = func() {
		for _, record := range jsonRecords() {
			harness.Eventually(r.t, deadline, func() error {
				answer, err := callListener(r.t, e, record)
				if err == nil {
					answers = append(answers, answer)
				}

				return err
			})
		}

		if e.isSet("fire_and_forget") {
			r.awaitLastRecord()
		}
	}
}

// callListener sends a record. It fails while the route is starting, or while a reader has no message.
func callListener(t *testing.T, e endpoint, record string) (string, error) {
	request, err := http.NewRequestWithContext(t.Context(), cmp.Or(e.text("method"), http.MethodPost), "http://"+e.text("url")+e.text("path"), strings.NewReader(record))
	must(t, err)
	request.Close = true
	if e.isSet("signature") {
		signer := hmac.New(sha256.New, []byte(anySecret))
		signer.Write([]byte(record))
		request.Header.Set("X-Hub-Signature-256", fmt.Sprintf("sha256=%x", signer.Sum(nil)))
	}

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()

	if slices.Contains([]int{http.StatusServiceUnavailable, http.StatusNotFound, http.StatusNoContent}, response.StatusCode) {
		return "", errors.New(response.Status)
	}

	body, err := io.ReadAll(response.Body)
	return fmt.Sprintf("%d %s", response.StatusCode, body), err
}
