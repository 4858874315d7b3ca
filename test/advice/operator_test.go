//go:build servers

package advice

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// output has the ids of the records that a route has written.
type output interface{ await(ids ...int) []int }

// webhook is an output that knows nothing of positions, so its route keeps them elsewhere.
type webhook struct {
	t   *testing.T
	url string
	mu  sync.Mutex
	got []int
}

func newWebhook(t *testing.T) *webhook {
	hook := &webhook{t: t}
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var record struct{ ID int }
		if body, _ := io.ReadAll(r.Body); json.Unmarshal(body, &record) == nil {
			hook.mu.Lock()
			defer hook.mu.Unlock()
			hook.got = append(hook.got, record.ID)
		}
	}))
	t.Cleanup(server.Close)

	hook.url = server.URL
	return hook
}

// output sends one request at a time. Otherwise the last record could overtake earlier ones, and a trial would count too soon.
func (w *webhook) output() string {
	return fmt.Sprintf("output: {http: {url: %q, batch_concurrency: 1}}", w.url)
}

func (w *webhook) await(ids ...int) []int {
	w.t.Helper()
	return awaitRecords(w.t, func() []int {
		w.mu.Lock()
		defer w.mu.Unlock()
		return slices.Clone(w.got)
	}, ids...)
}

// pauseFully pauses the route r, and waits until its runs have committed and ended.
func (l *lab) pauseFully() {
	l.t.Helper()
	l.must("mqbctl pause r")
	fleettest.Must(l.t, l.Until(l.t.Context(), patience, "a pause", func(all fleet.Leases) bool {
		return !slices.ContainsFunc(all, func(lease fleet.Lease) bool { return lease.State != "paused" || lease.Owner != "" })
	}))
}

// awaitEachAdvice waits until mqbctl leases shows a command for each of several partitions, and returns these lines.
func (l *lab) awaitEachAdvice(partitions int) (lines []string) {
	l.t.Helper()
	harness.Eventually(l.t, patience, func() error {
		out := l.must("mqbctl leases r")
		lines = slices.DeleteFunc(strings.Split(out, "\n"), func(line string) bool { return !strings.Contains(line, "`mqbctl checkpoint") })
		if len(lines) != partitions {
			return fmt.Errorf("want the commands of %d partitions:\n%s", partitions, out)
		}

		return nil
	})
	return lines
}

// awaitWarning waits until the node has logged a line with these words, and returns it.
func (l *lab) awaitWarning(words string) string {
	l.t.Helper()
	fleettest.AwaitLog(l.t, l.Fleet, "n1", words, patience)
	lines := strings.Split(l.Log("n1"), "\n")
	return lines[slices.IndexFunc(lines, func(line string) bool { return strings.Contains(line, words) })]
}
