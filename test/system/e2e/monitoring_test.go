//go:build servers

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// metricsOf reads the metrics of a node.
func metricsOf(t testing.TB, f *fleet.Fleet, node string) (string, error) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+f.Addr(node)+"/metrics", nil)
	if err != nil {
		return "", err
	}

	req.Header.Set("Authorization", "Bearer "+fleettest.UserToken(t))
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return string(body), err
}

// metricValue returns the value of a metric of the partition.
func metricValue(metrics, name, partition string) (float64, error) {
	m := regexp.MustCompile(`(?m)^` + name + `\{partition="` + partition + `",route="orders"\} (\S+)$`).FindStringSubmatch(metrics)
	if m == nil {
		return 0, fmt.Errorf("no %s of %s", name, partition)
	}

	return strconv.ParseFloat(m[1], 64)
}

// Somebody drops the table. Then every view for operators names the route and the
// reason. The lag grows although nothing runs.
func TestEveryViewNamesAStoppedRouteAndItsLagGrows(t *testing.T) {
	t.Parallel()
	checkViewsOfAStoppedRoute(t, time.Minute)
}

func BenchmarkBoundViewsOfAStoppedRoute(b *testing.B) {
	for b.Loop() {
		checkViewsOfAStoppedRoute(b, 10*time.Second)
	}
}

// checkViewsOfAStoppedRoute expects the views to show each change within a time.
func checkViewsOfAStoppedRoute(t testing.TB, within time.Duration) {
	const reason = "does not exist"
	ctx := t.Context()
	kafka, pg := harness.Kafka(t), harness.Postgres(t)
	topic, db := kafka.Topic(t, 1), pg.NewDatabase(t)
	harness.PostgresExec(t, db, `CREATE TABLE orders (payload text)`)
	f := fleettest.New(t, "")
	fleettest.Start(t, f, "n1")
	fleettest.Apply(t, f, fmt.Sprintf(`routes:
  orders:
    input:
      kafka: {url: "%s", topic: "%s", group_id: orders}
    output:
      sqlx: {url: "%s", table: orders}
`, kafka.Addr, topic, db))
	kafka.ProduceN(t, topic, 0, 0, 100)
	harness.Eventually(t, time.Minute, func() error {
		if n := harness.PostgresValue[int](t, db, `SELECT count(*) FROM orders`); n != 100 {
			return fmt.Errorf("%d rows", n)
		}

		return nil
	})

	harness.PostgresExec(t, db, `DROP TABLE orders`)
	kafka.ProduceN(t, topic, 0, 100, 900)
	partition := topic + "-0"
	views := map[string]func() (string, error){
		"doctor":   func() (string, error) { return runCheck(ctx, f, "doctor") },
		"top":      func() (string, error) { return runCheck(ctx, f, "top", "--once") },
		"leases":   func() (string, error) { return runCheck(ctx, f, "leases") },
		"/metrics": func() (string, error) { return metricsOf(t, f, "n1") },
		"the log":  func() (string, error) { return f.Log("n1"), nil },
	}
	silent := func() (left []string) {
		for name, look := range views {
			text, err := look()
			if err != nil || !nameTogether(text, "orders", reason) {
				left = append(left, fmt.Sprintf("%s: %v\n%s", name, err, text))
			}
		}

		return left
	}
	fleettest.Must(t, fleet.Eventually(ctx, within, func() error {
		if left := silent(); len(left) > 0 {
			return fmt.Errorf("%d views do not name the route and the reason:\n%s", len(left), strings.Join(left, "\n"))
		}

		return nil
	}))

	if out, err := f.Ctl(ctx, "doctor"); err == nil {
		t.Errorf("doctor finds nothing wrong:\n%s", out)
	}

	lag := func(want float64) {
		t.Helper()
		fleettest.Must(t, fleet.Eventually(ctx, within, func() error {
			text, err := metricsOf(t, f, "n1")
			if err != nil {
				return err
			}

			records, err := metricValue(text, "mqb_lag", partition)
			if err != nil || records != want {
				return fmt.Errorf("lag %v, want %v: %v", records, want, err)
			}

			return nil
		}))
	}
	lag(900)
	kafka.ProduceN(t, topic, 0, 1000, 500)
	lag(1400)

	fleettest.Must(t, fleet.Eventually(ctx, within, func() error {
		var v struct {
			Leases []struct {
				Lag        int64 `json:"lag"`
				LagSeconds int64 `json:"lag_seconds"`
			}
		}
		if err := json.Unmarshal([]byte(mqbctl(t, f, "leases", "-o", "json")), &v); err != nil {
			return err
		}

		if len(v.Leases) != 1 || v.Leases[0].Lag != 1400 || v.Leases[0].LagSeconds < 1 {
			return fmt.Errorf("leases %+v", v)
		}

		return nil
	}))

	// Nobody holds a paused partition, so the leader measures it.
	mqbctl(t, f, "pause", "orders")
	kafka.ProduceN(t, topic, 0, 1500, 100)
	lag(1500)
}

// runCheck runs a command that fails if it finds a problem.
func runCheck(ctx context.Context, f *fleet.Fleet, args ...string) (string, error) {
	out, err := f.Ctl(ctx, args...)
	if len(out) > 0 {
		err = nil
	}

	return string(out), err
}

// nameTogether reports whether one line has both words.
func nameTogether(text, a, b string) bool {
	for line := range strings.Lines(text) {
		if strings.Contains(line, a) && strings.Contains(line, b) {
			return true
		}
	}

	return false
}
