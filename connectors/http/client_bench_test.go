//go:build servers

package http_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

const (
	clientMessages = 20_000
	clientRoute    = `job: {exit_on_empty: true, input: {file: {path: %q, format: raw}},
  output: {http: {url: "http://%s/orders", batch_concurrency: %d}}}`
)

// BenchmarkClient sends the lines of a file to nginx, with our HTTP/1.1 client and with net/http.
// The programs take turns, and ours runs twice in each round to show the noise. Ratios are those
// within a round: go test -tags servers -bench Client -benchtime 9x.
func BenchmarkClient(b *testing.B) {
	service := startNginx(b)
	own := filepath.Join(fleettest.Build(b, ""), "mqbctl")
	programs := []string{own, filepath.Join(fleettest.Build(b, "mqbnethttp"), "mqbctl"), own}
	dir := b.TempDir()
	input := fleettest.Write(b, dir, "in", strings.Repeat(strings.Repeat("x", 200)+"\n", clientMessages))

	for _, concurrency := range []int{1, 20} {
		spec := fleettest.Write(b, dir, "route.yaml", fmt.Sprintf(clientRoute, input, service.address, concurrency))
		b.Run(fmt.Sprintf("batch_concurrency=%d", concurrency), func(b *testing.B) {
			figures := map[string][]float64{}
			for round := 0; b.Loop(); round++ {
				var cpu, wall [3]float64
				for turn := range programs {
					at := (round + turn) % len(programs)
					cpu[at], wall[at] = timeRoute(b, programs[at], spec)
				}

				for kind, micros := range map[string][3]float64{"cpu": cpu, "wall": wall} {
					for unit, value := range map[string]float64{
						"own-us": micros[0], "nethttp-us": micros[1], "own/nethttp": micros[0] / micros[1], "own/own": micros[0] / micros[2],
					} {
						figures[kind+"-"+unit] = append(figures[kind+"-"+unit], value)
					}
				}
			}

			reportMedians(b, figures)
		})
	}
}

// timeRoute runs the route to its end, and returns microseconds for each message.
func timeRoute(b *testing.B, program, spec string) (cpu, wall float64) {
	cmd := exec.CommandContext(b.Context(), program, "run", spec, "--data-dir", b.TempDir())
	began := time.Now()
	if out, err := cmd.CombinedOutput(); err != nil {
		b.Fatalf("%v\n%s", err, out)
	}

	used := cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	return float64(used.Microseconds()) / clientMessages, float64(time.Since(began).Microseconds()) / clientMessages
}

func startNginx(b *testing.B) *benchServer {
	harness.Install(b, "nginx-light")
	dir := b.TempDir()
	return startServer(b, "nginx", func(address string) harness.Spec {
		config := fleettest.Write(b, dir, "nginx.conf", fmt.Sprintf(nginxConfig, address, strings.Repeat("y", 200)))
		return harness.Spec{Path: "/usr/sbin/nginx", Args: []string{"-p", dir, "-c", config}}
	})
}

// reportMedians reports figures by their unit, and logs their ranges.
func reportMedians(b *testing.B, figures map[string][]float64) {
	b.ReportMetric(0, "ns/op")
	for unit, values := range figures {
		slices.Sort(values)
		b.ReportMetric(values[len(values)/2], unit)
		b.Logf("%s: %.2f to %.2f", unit, values[0], values[len(values)-1])
	}
}
