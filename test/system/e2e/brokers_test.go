//go:build servers

package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

// Hazard: each run hides the error of the previous one, until its own write times out.
func TestTheErrorOfAWriteStaysVisibleDuringTheNextRun(t *testing.T) {
	t.Parallel()
	var requests atomic.Int64
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		if requests.Add(1) > 1 {
			<-r.Context().Done()
		}

		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	t.Cleanup(service.Close)

	f := fleettest.New(t, "")
	fleettest.Start(t, f, "n1")
	fleettest.Apply(t, f, fmt.Sprintf("r: {input: {file: {path: %q}}, output: {http: {url: %q}}}", fleettest.Write(t, t.TempDir(), "in.jsonl", "1\n"), service.URL))
	awaitOutput(t, f, "doctor", "running: ", "503")
}

// awaitOutput waits until a command prints all the texts. It asks rarely, since each try starts a process.
func awaitOutput(t *testing.T, f *fleet.Fleet, command string, texts ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()

	var report string
	for range wait.Ticks(ctx, 500*time.Millisecond) {
		printed, err := f.Ctl(t.Context(), command)
		report = fmt.Sprintf("%s %v", printed, err)
		if !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(report, text) }) {
			return
		}
	}

	t.Fatalf("mqbctl %s doesn't print %q:\n%s", command, texts, report)
}
