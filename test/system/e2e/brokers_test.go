package e2e

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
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
	awaitDoctor(t, f, "running: ", "503")
}

// awaitDoctor waits until a report has all the texts.
func awaitDoctor(t *testing.T, f *fleet.Fleet, texts ...string) {
	t.Helper()
	harness.Eventually(t, 20*time.Second, func() error {
		printed, err := f.Ctl(t.Context(), "doctor")
		report := fmt.Sprintf("%s %v", printed, err)
		for _, text := range texts {
			if !strings.Contains(report, text) {
				return fmt.Errorf("no %q in %s", text, report)
			}
		}

		return nil
	})
}
