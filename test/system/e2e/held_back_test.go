//go:build servers

package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

func TestARouteThatIsHeldBackSaysSo(t *testing.T) {
	t.Parallel()
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/busy" {
			w.Header().Set("Retry-After", "600")
			w.WriteHeader(http.StatusTooManyRequests)
		}
	}))
	t.Cleanup(service.Close)

	f := fleettest.New(t, "")
	fleettest.Start(t, f, "n1")

	input := fleettest.Write(t, t.TempDir(), "in.jsonl", strings.Repeat("1\n", 1000))
	fleettest.Apply(t, f, fmt.Sprintf("busy: {input: {file: {path: %q}}, output: {http: {url: %s/busy}}}\n"+
		"paced: {input: {file: {path: %[1]q}}, output: {http: {url: %[2]s/ok}, steps: [limiter: {messages_per_second: 1}]}}", input, service.URL))

	awaitOutput(t, f, "routes", "busy: a quota slows it down", "note: paced: Its limiter holds the route back")
	awaitOutput(t, f, "doctor", "The output throttles the route", "its limiter holds it back")
	fleettest.AwaitLog(t, f, "n1", "the service is busy", time.Minute)
	fleettest.AwaitLog(t, f, "n1", "the limiter holds the route back", time.Minute)
}
