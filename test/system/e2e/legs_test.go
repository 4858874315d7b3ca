//go:build servers

package e2e

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/checker"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/internal/growing"
)

// A route has a fast and a slow directory of parts, a table and a service. Owners are killed and
// frozen while its outputs are at different positions. Then one output is added and one is renamed.
// Each output ends with each record once, from where it began. Only the service, which is
// at-least-once, may get some twice.
func TestEachOutputOfAFanoutEndsExactlyAsPromised(t *testing.T) {
	t.Parallel()
	url := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, url, "CREATE TABLE orders (id bigint, note text)")
	f := fleettest.New(t, "")
	fleettest.Start(t, f, "n1", "n2", "n3")
	in := growing.CSV(t, f.Dir, 1, 200)
	service := &counter{requests: map[string]int{}}
	server := httptest.NewServer(service)
	defer server.Close()
	out := func(name string) string { return filepath.Join(f.Dir, name) }
	parts := func(name, more string) string {
		return fmt.Sprintf("        - {name: %s, file: {path: %q, format: raw, name_by: source_position}%s}\n", name, out(name), more)
	}
	spec := func(legs ...string) string {
		return in.Paced(fmt.Sprintf(`routes:
  r:
    input:
      file: {path: %q, format: csv}
    output:
      fanout:
        - {name: table, sqlx: {url: %q, table: orders, columns: auto}}
        - {name: service, http: {url: %q}}
%s    shared_storage: true
    batch_size: 20
    roll: {age: 300ms}
`, in.Pattern, url, server.URL, strings.Join(legs, "")))
	}
	slow := parts("slow", ", middlewares: [{limiter: {messages_per_second: 175}}]")
	fleettest.Apply(t, f, spec(parts("archive", ""), slow))

	position := 0
	awaitProgress := func() (last fleet.Lease) {
		t.Helper()
		n := position + 200
		fleettest.Must(t, f.Until(t.Context(), time.Minute, fmt.Sprintf("record %d is written", n), func(l fleet.Leases) bool {
			if l.Count("running", "")+l.Count("done", "") != 1 {
				return false
			}

			last = l[0]
			position, _ = strconv.Atoi(last.Position)
			return position >= n
		}))
		return last
	}
	killed := awaitProgress().Owner
	f.Kill(killed)
	fleettest.Must(t, f.MovedFrom(t.Context(), killed, 1))
	fleettest.Must(t, f.Start(killed)) // two of three nodes must live
	fleettest.Must(t, f.Voters(t.Context(), 3))

	frozen := awaitProgress().Owner
	f.Freeze(frozen)
	fleettest.Must(t, f.MovedFrom(t.Context(), frozen, 1))
	f.Thaw(frozen)

	epoch := awaitProgress().Epoch
	fleettest.Apply(t, f, spec(parts("renamed", ""), slow, parts("late", "")))
	fleettest.Must(t, f.Until(t.Context(), time.Minute, "the changed route runs", func(l fleet.Leases) bool { return len(l) == 1 && l[0].Epoch > epoch }))

	rows := int64(in.Finish(f, "r"))
	fleettest.CheckParts(t, out("slow"), rows)
	if got := harness.PostgresValue[string](t, url, "SELECT count(*) || ' rows, ' || count(DISTINCT id) || ' ids' FROM orders"); got != fmt.Sprintf("%d rows, %d ids", rows, rows) {
		t.Errorf("the table has %s", got)
	}

	service.mu.Lock()
	if int64(len(service.requests)) != rows {
		t.Errorf("the service got %d of %d records", len(service.requests), rows)
	}

	service.mu.Unlock()
	until := checkRange(t, out("archive"), rows)
	for _, name := range []string{"renamed", "late"} {
		if from := rows - checkRange(t, out(name), rows); from > until || from < int64(position) || from == rows {
			t.Errorf("%s begins at record %d, and the output that it replaces ended at %d", name, from, until)
		}
	}
}

// counter is a service that counts the requests for each body.
type counter struct {
	mu       sync.Mutex
	requests map[string]int
}

func (c *counter) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return // the node was killed while it sent the request
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.requests[string(body)]++
}

// checkRange checks that a directory has each record at most once, and returns how many.
func checkRange(t *testing.T, dir string, rows int64) int64 {
	t.Helper()
	report, err := checker.Parts(dir, rows)
	if err == nil && (report.Doubled > 0 || report.Disorder > 0) {
		err = errors.New(report.String())
	}

	fleettest.Must(t, err)
	return report.Records
}
