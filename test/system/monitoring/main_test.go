//go:build servers

// Package monitoring tests what an operator sees of real faults: metrics, the alert rules and the
// dashboard in deploy/monitoring, and mqbctl doctor.
package monitoring

import (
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

func TestMain(m *testing.M) {
	harness.RunAtOnce(4)
	harness.Main(m)
}

const patience = 2 * time.Minute

// scrape has the samples of a node, by series as /metrics writes them.
type scrape map[string]float64

func scrapeNode(t *testing.T, f *fleet.Fleet) (scrape, error) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+f.Addr("n1")+"/metrics", nil)
	fleettest.Must(t, err)
	req.Header.Set("Authorization", "Bearer "+fleettest.UserToken(t))
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()

	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, err
	}

	if resp.StatusCode != http.StatusOK {
		t.Fatalf("/metrics: %s: %s", resp.Status, body)
	}

	samples := scrape{}
	for _, match := range regexp.MustCompile(`(?m)^([^#\n].*) (\S+)$`).FindAllStringSubmatch(string(body), -1) {
		samples[match[1]], err = strconv.ParseFloat(match[2], 64)
		fleettest.Must(t, err)
	}

	return samples, nil
}

// values returns the samples of a metric whose labels contain all the texts.
func (s scrape) values(metric string, texts ...string) (values []float64) {
	for series, value := range s {
		name, labels, _ := strings.Cut(series, "{")
		matches := name == metric
		for _, text := range texts {
			matches = matches && strings.Contains(labels, text)
		}

		if matches {
			values = append(values, value)
		}
	}

	return values
}

// want describes samples: there is at least one, and all are between low and high.
type want struct {
	metric    string
	labels    []string
	low, high float64
}

func exactly(value float64, metric string, labels ...string) want {
	return want{metric, labels, value, value}
}

func atLeast(value float64, metric string, labels ...string) want {
	return want{metric, labels, value, 1e18}
}

func ofRoute(name string) string { return `route="` + name + `"` }

// awaitScrape returns the first scrape that has all wanted samples.
func awaitScrape(t *testing.T, f *fleet.Fleet, wanted ...want) (samples scrape) {
	t.Helper()
	err := fleet.Eventually(t.Context(), patience, func() (err error) {
		if samples, err = scrapeNode(t, f); err != nil {
			return err
		}

		var missing []string
		for _, w := range wanted {
			values := samples.values(w.metric, w.labels...)
			isMet := len(values) > 0
			for _, value := range values {
				isMet = isMet && value >= w.low && value <= w.high
			}

			if !isMet {
				missing = append(missing, fmt.Sprintf("%+v is %v", w, values))
			}
		}

		if len(missing) > 0 {
			return fmt.Errorf("samples:\n%s", strings.Join(missing, "\n"))
		}

		return nil
	})
	if err != nil {
		t.Fatalf("%v\n%s", err, printed(t, f, "leases"))
	}

	return samples
}

// printed returns the output of a command, and its error.
func printed(t *testing.T, f *fleet.Fleet, args ...string) string {
	t.Helper()
	out, err := f.Ctl(t.Context(), args...)
	if err != nil {
		return fmt.Sprintf("%s%v", out, err)
	}

	return string(out)
}

func mqbctl(t *testing.T, f *fleet.Fleet, args ...string) {
	t.Helper()
	_, err := f.Ctl(t.Context(), args...)
	fleettest.Must(t, err)
}

// startNode starts the only node of a cluster. Its lease survives a loaded machine.
func startNode(t *testing.T, coordinator string) *fleet.Fleet {
	t.Helper()
	f := fleettest.New(t, "")
	f.Coordinator, f.TTL = coordinator, 8*time.Second
	fleettest.Start(t, f, "n1")
	return f
}
