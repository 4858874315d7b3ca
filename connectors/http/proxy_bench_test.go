//go:build servers

package http_test

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

const (
	// proxyRoute is in the syntax that mq-bridge shares.
	proxyRoute = `job: {concurrency: 64, input: {http: {url: %q}},
  output: {request: {to: {http: {url: "http://%s", pass_through_status: true}}, forward_to: {response: {}}}}}`

	nginxConfig = `daemon off; master_process off; pid nginx.pid; error_log stderr; events {}
http { access_log off; keepalive_requests 1000000000; server { listen %s; default_type application/json; return 200 %s; } }`

	wrkScript = `wrk.method, wrk.body, wrk.headers["Content-Type"] = "POST", string.rep("x", 200), "application/json"
function done(summary, latency)
  local e = summary.errors
  print("result", summary.requests, summary.duration, latency:percentile(99), e.connect + e.read + e.write + e.status + e.timeout)
end`
)

// BenchmarkProxy passes requests from wrk to nginx: through mqbctl, through mq-bridge, and through
// the reverse proxy of the standard library. They take turns, since figures depend on the load of
// the machine. Each iteration takes six seconds: go test -tags servers -bench Proxy -benchtime 10x.
func BenchmarkProxy(b *testing.B) {
	harness.Install(b, "wrk")
	python := harness.PythonProgram(b, "mq-bridge-1.2.0", "python", "mq-bridge==1.2.0")
	ctl := filepath.Join(fleettest.Build(b, ""), "mqbctl")
	dir := b.TempDir()
	script := fleettest.Write(b, dir, "post.lua", wrkScript)

	service := startNginx(b)
	proxies := []*benchServer{
		startServer(b, "mqb", func(address string) harness.Spec {
			spec := fleettest.Write(b, dir, "route.yaml", fmt.Sprintf(proxyRoute, address, service.address))
			return harness.Spec{Path: ctl, Args: []string{"run", spec, "--data-dir", filepath.Join(dir, "state")}}
		}),
		startServer(b, "mqbridge", func(address string) harness.Spec {
			program, _ := filepath.Abs("../../test/bench/peers/mqbridge.py")
			return harness.Spec{Path: python, Args: []string{program, fmt.Sprintf(proxyRoute, address, service.address)}}
		}),
		startServer(b, "bare", func(address string) harness.Spec {
			return harness.Spec{Path: os.Args[0], Env: []string{proxyRole + "=" + address + " " + service.address}}
		}),
	}

	figures := map[string][]float64{}
	for b.Loop() {
		for _, proxy := range proxies {
			for unit, value := range proxy.measureLoad(b, script) {
				figures[proxy.name+"-"+unit] = append(figures[proxy.name+"-"+unit], value)
			}
		}
	}

	reportMedians(b, figures)
}

type benchServer struct {
	name, address string
	process       *harness.Process
}

func startServer(b *testing.B, name string, command func(address string) harness.Spec) *benchServer {
	address := fmt.Sprintf("127.0.0.1:%d", harness.FreePort(b))
	spec := command(address)
	spec.Name = name
	process := harness.Start(b, spec)

	harness.Eventually(b, time.Minute, func() error {
		response, err := http.Post("http://"+address, "text/plain", strings.NewReader("x"))
		if err != nil {
			return err
		}

		return response.Body.Close()
	})
	return &benchServer{name, address, process}
}

// measureLoad sends requests of 200 bytes on 50 connections, and returns figures by their unit.
func (s *benchServer) measureLoad(b *testing.B, script string) map[string]float64 {
	before := s.usedCPU(b)
	out, err := exec.CommandContext(b.Context(), "wrk", "-t1", "-c50", "-d2s", "-s", script, "http://"+s.address+"/orders").CombinedOutput()

	var requests, micros, tail, failures float64
	_, result, _ := strings.Cut(string(out), "result")
	if n, _ := fmt.Sscan(result, &requests, &micros, &tail, &failures); n != 4 || failures > 0 {
		b.Fatalf("wrk against %s: %v\n%s", s.name, err, out)
	}

	return map[string]float64{
		"requests/s":     requests / micros * 1e6,
		"p99-ms":         tail / 1e3,
		"cpu-us/request": float64((s.usedCPU(b) - before).Microseconds()) / requests,
	}
}

// usedCPU returns the CPU time of the process, to 10 ms.
func (s *benchServer) usedCPU(b *testing.B) time.Duration {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", s.process.Pid()))
	if err != nil {
		b.Fatal(err)
	}

	fields := strings.Fields(string(data[strings.LastIndexByte(string(data), ')'):]))
	user, _ := strconv.Atoi(fields[12])
	system, _ := strconv.Atoi(fields[13])
	return time.Duration(user+system) * 10 * time.Millisecond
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
