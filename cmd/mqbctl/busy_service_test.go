package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
)

func TestAcceptedRequestsAreNotRepeatedForABusyService(t *testing.T) {
	for name, output := range map[string]string{
		"http":      "http: {url: %q}",
		"http_bulk": "http_bulk: {url: %q, max_request_bytes: 30, upsert: {path: /}}",
		"request":   "request: {to: {http: {url: %q}}, forward_to: {" + toFile("out") + "}}",
		"lookup":    toFile("out") + ", steps: [lookup: {from: {http: {url: %q}}, into: a}]",
	} {
		t.Run(name, func(t *testing.T) {
			c := newComposedRoute(t)

			var mu sync.Mutex
			requests, accepted := 0, map[string]int{}
			service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				body, _ := io.ReadAll(r.Body)

				mu.Lock()
				defer mu.Unlock()

				if requests++; requests%7 == 3 {
					w.WriteHeader([]int{http.StatusTooManyRequests, http.StatusServiceUnavailable}[requests%2])
					return
				}

				for line := range strings.FieldsSeq(string(body)) {
					accepted[line]++
				}

				_, _ = io.WriteString(w, "{}")
			}))
			t.Cleanup(service.Close)

			if s := c.run(40, fmt.Sprintf(output, service.URL)); s.Read != 40 || len(accepted) != 40 {
				t.Errorf("%d records accepted, %+v", len(accepted), s.Counters)
			}

			for record, times := range accepted {
				if times > 1 {
					t.Errorf("%s was accepted %d times", record, times)
				}
			}
		})
	}
}

func TestGiveUpAfterEndsTheWaitForABusyService(t *testing.T) {
	c := newComposedRoute(t)
	c.setting = "give_up_after: 1s"
	service := c.echo(func(*http.Request, string) int { return http.StatusTooManyRequests })

	c.wantError(1, service, "429")
}

func TestACopyGivesUpOnABusyServiceOnlyIfAsked(t *testing.T) {
	t.Parallel()
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }))
	t.Cleanup(service.Close)

	args := []string{"copy", writeFile(t, "in.jsonl", numbered(0, 1)), service.URL, "--data-dir", t.TempDir(), "--connect-timeout", "1s"}
	if r := mqbctl(t, "", append(args, "--print-config")...); r.code != 0 || strings.Contains(r.out, "give_up_after") {
		t.Errorf("without the flag: %+v", r)
	}

	if r := mqbctl(t, "", append(args, "--give-up-after", "1s")...); r.code == 0 || !strings.Contains(r.err, "503") {
		t.Errorf("with the flag: %+v", r)
	}
}
