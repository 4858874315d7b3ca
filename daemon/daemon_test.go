//go:build servers

package daemon

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/internal/testkit"
	"github.com/mqbridge/mqb/lease"
)

// asMqbd is a variable that makes the test binary run as mqbd, in a real process.
const asMqbd = "MQBD_TEST_AS_MQBD"

func TestMain(m *testing.M) {
	if os.Getenv(withLedger) != "" {
		Main(renamedMemory("ledger"))
	}

	if os.Getenv(asMqbd) != "" {
		Main()
	}

	os.Exit(runTests(m))
}

// runTests gives the tests their own user directory. It keeps the settings of the go command,
// which some tests call.
func runTests(m *testing.M) int {
	if config, err := os.UserConfigDir(); err == nil && os.Getenv("GOENV") == "" {
		_ = os.Setenv("GOENV", filepath.Join(config, "go", "env"))
	}

	dir, err := os.MkdirTemp("", "mqbd-test-")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	_ = os.Setenv("XDG_CONFIG_HOME", dir)
	return m.Run()
}

// process is a running mqbd and its log.
type process struct {
	cmd  *exec.Cmd
	log  bytes.Buffer
	line *bufio.Scanner
	addr string
	*client.Client
}

// startNode starts mqbd and waits until it listens.
func startNode(t testing.TB, dir string, env []string, args ...string) *process {
	t.Helper()
	return startNodeWith(t, dir, client.Access{}, env, args...)
}

// startNodeWith is startNode with credentials for the client.
func startNodeWith(t testing.TB, dir string, access client.Access, env []string, args ...string) *process {
	t.Helper()
	p := launchProcess(t, dir, env, args...)
	_, rest, _ := strings.Cut(p.waitForLine(t, "node started"), "address=")
	p.addr, _, _ = strings.Cut(rest, " ")
	c, err := client.New(p.addr, access.WithUserToken(p.addr))
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(c.Close)
	p.Client = c
	return p
}

// launchProcess starts mqbd in the working directory dir.
func launchProcess(t testing.TB, dir string, env []string, args ...string) *process {
	t.Helper()
	p := &process{cmd: exec.Command(os.Args[0], args...)}
	p.cmd.Dir = dir
	p.cmd.Env = append(append(os.Environ(), asMqbd+"=1", "STATE_DIRECTORY="), env...)
	r, w := io.Pipe()
	p.cmd.Stdout, p.cmd.Stderr = w, w
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}

	exited := make(chan struct{})
	go func() {
		_ = p.cmd.Wait()
		_ = w.Close()
		close(exited)
	}()
	t.Cleanup(func() {
		_ = p.cmd.Process.Kill()
		go func() { _, _ = io.Copy(io.Discard, r) }()
		<-exited
		if t.Failed() {
			t.Logf("log of mqbd:\n%s", p.log.String())
		}
	})
	p.line = bufio.NewScanner(r)
	return p
}

// waitForLine reads the log until a line contains text.
func (p *process) waitForLine(t testing.TB, text string) string {
	t.Helper()
	for p.line.Scan() {
		fmt.Fprintln(&p.log, p.line.Text())
		if strings.Contains(p.line.Text(), text) {
			return p.line.Text()
		}
	}

	t.Fatalf("mqbd ended before it said %q", text)
	return ""
}

// wait reads the log to its end and returns the exit code.
func (p *process) wait() int {
	for p.line.Scan() {
		fmt.Fprintln(&p.log, p.line.Text())
	}

	return p.cmd.ProcessState.ExitCode()
}

// eventually polls until ok returns true.
func eventually[T any](t testing.TB, what string, ask func(context.Context) (T, error), ok func(T) bool) T {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		v, err := ask(ctx)
		if err == nil && ok(v) {
			return v
		}

		select {
		case <-tick.C:
		case <-ctx.Done():
			t.Fatalf("never %s: %+v %v", what, v, err)
		}
	}
}

// heldPace makes the input of fileRoute last for over eight minutes, which is longer than all deadlines of a test together.
const heldPace = "      steps: [limiter: {messages_per_second: 10}]\n    batch_size: 1\n"

// releaseInput lets the route of fileRoute run to its end.
func releaseInput(t *testing.T, p *process, dir string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, "routes.yaml"))
	if err != nil {
		t.Fatal(err)
	}

	if _, err := p.Apply(t.Context(), api.File{Text: strings.Replace(string(text), heldPace, "", 1)}, "", false); err != nil {
		t.Fatal(err)
	}
}

// fileRoute writes the configuration of a route from files to parts in dir/out. It trickles until releaseInput.
func fileRoute(t testing.TB, dir string) string {
	t.Helper()
	if err := os.MkdirAll(filepath.Join(dir, "in"), 0o755); err != nil {
		t.Fatal(err)
	}

	var b strings.Builder
	b.WriteString("id\n")
	for i := range 5000 {
		fmt.Fprintln(&b, i)
	}

	for i := range 3 {
		if err := os.WriteFile(filepath.Join(dir, "in", fmt.Sprintf("f%d.csv", i)), []byte(b.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	path := filepath.Join(dir, "routes.yaml")
	text := fmt.Sprintf(`routes:
  csv:
    shared_storage: true
    roll: {age: 300ms}
    input:
      file: {path: %q, format: csv}
%s    output: {file: {path: %q, format: raw, name_by: source_position}}
`, filepath.Join(dir, "in", "*.csv"), heldPace, filepath.Join(dir, "out"))
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}

	return path
}

func allRunning(v api.Leases) bool {
	n := 0
	for _, l := range v.Leases {
		if l.State == lease.StateRunning && l.Owner != "" && l.Position != "" {
			n++
		}
	}

	return n == 3
}

func TestDefaultsMakeAWorkingNodeThatDrainsOnSIGTERM(t *testing.T) {
	dir := t.TempDir()
	// All settings except the port are defaults.
	p := startNode(t, dir, []string{"MQBD_LISTEN=127.0.0.1:0"}, "--routes", fileRoute(t, dir))
	all := func(ctx context.Context) (api.Leases, error) { return p.Leases(ctx, "") }
	v := eventually(t, "running", all, allRunning)
	if v.Leases[0].Guarantee != "exactly-once" || v.Leases[0].Epoch != 1 {
		t.Errorf("leases %+v", v)
	}

	if err := p.Ready(t.Context()); err != nil {
		t.Error(err)
	}

	if _, err := os.Stat(filepath.Join(dir, ".mqb", "raft")); err != nil {
		t.Errorf("no state under .mqb: %v", err)
	}

	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}

	if code := p.wait(); code != 0 {
		t.Errorf("exit code %d", code)
	}

	log := p.log.String()
	if n := strings.Count(log, "msg=released"); n != 3 {
		t.Errorf("%d partitions released", n)
	}

	if strings.Contains(log, "not everything was handed over") || strings.Contains(log, "goroutine ") {
		t.Error("the stop was not clean")
	}

	// After a restart, each partition continues with a new epoch.
	p = startNode(t, dir, nil, "--listen", "127.0.0.1:0")
	v = eventually(t, "running again", func(ctx context.Context) (api.Leases, error) { return p.Leases(ctx, "csv") }, allRunning)
	for _, l := range v.Leases {
		if l.Epoch != 2 {
			t.Errorf("epoch %d after a restart", l.Epoch)
		}
	}

	if err := p.cmd.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}

	if code := p.wait(); code != 0 {
		t.Errorf("exit code %d", code)
	}
}

func TestSecondSignalStopsAtOnce(t *testing.T) {
	t.Parallel()
	signalTwice(t)
}

func BenchmarkBoundSecondSignal(b *testing.B) {
	for b.Loop() {
		signalTwice(b)
	}
}

func signalTwice(t testing.TB) {
	dir := t.TempDir()
	// The service never answers, and the drain waits for that write.
	var isWriting atomic.Bool
	service := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		isWriting.Store(true)
		<-t.Context().Done()
	}))
	t.Cleanup(service.Close)

	path := filepath.Join(dir, "routes.yaml")
	if err := os.WriteFile(path, fmt.Appendf(nil, "routes:\n  slow:\n    batch_size: 5\n    input: {static: x}\n    output: {http: {url: %q, request_timeout_ms: 3600000}}\n", service.URL), 0o644); err != nil {
		t.Fatal(err)
	}

	p := startNode(t, dir, nil, "--listen", "127.0.0.1:0", "--routes", path, "--drain-timeout", "1h")
	eventually(t, "writing", func(context.Context) (bool, error) { return isWriting.Load(), nil }, func(ok bool) bool { return ok })
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}

	p.waitForLine(t, "stopping")
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}

	began, deadline := time.Now(), time.AfterFunc(time.Minute, func() { _ = p.cmd.Process.Kill() })
	p.wait()
	testkit.BoundInBenchmark(t, "stop", time.Since(began), 4*time.Second)
	if !deadline.Stop() {
		t.Error("the node still waited for its drain after the second signal")
	}
}

func TestThreeNodesShareAndDrain(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	routes := fileRoute(t, dir)
	nodes := map[string]*process{}
	for _, name := range []string{"n1", "n2", "n3"} {
		args := []string{"--name", name, "--data-dir", filepath.Join(dir, name), "--listen", "127.0.0.1:0"}
		if n1 := nodes["n1"]; n1 != nil {
			args = append(args, "--join", n1.addr)
		}

		nodes[name] = startNode(t, dir, nil, args...)
	}

	one := nodes["n1"]
	eventually(t, "three voters", one.Nodes, func(v api.Nodes) bool {
		n := 0
		for _, x := range v.Nodes {
			if x.Voter && x.State == api.NodeActive {
				n++
			}
		}

		return n == 3
	})
	text, err := os.ReadFile(routes)
	if err != nil {
		t.Fatal(err)
	}

	if _, err := nodes["n2"].Apply(t.Context(), api.File{Text: string(text)}, "", false); err != nil {
		t.Fatal(err)
	}

	all := func(ctx context.Context) (api.Leases, error) { return nodes["n3"].Leases(ctx, "") }
	owners := func(v api.Leases) map[string]bool {
		out := map[string]bool{}
		for _, l := range v.Leases {
			out[l.Owner] = true
		}

		return out
	}
	eventually(t, "one partition each", all, func(v api.Leases) bool { return allRunning(v) && len(owners(v)) == 3 })
	if err := one.Drain(t.Context(), "n2"); err != nil {
		t.Fatal(err)
	}

	eventually(t, "off the drained node", all, func(v api.Leases) bool { return allRunning(v) && !owners(v)["n2"] })
	eventually(t, "drained", one.Nodes, func(v api.Nodes) bool { return v.Nodes[1].State == api.NodeDrained })
}

func TestHealthAsksTheNode(t *testing.T) {
	t.Parallel()
	p := startNode(t, t.TempDir(), nil, "--listen", "127.0.0.1:0")
	eventually(t, "ready", func(ctx context.Context) (error, error) { return p.Ready(ctx), nil },
		func(err error) bool { return err == nil })
	var out, errOut bytes.Buffer
	if code := execute([]string{"health", "--server", p.addr}, &out, &errOut); code != 0 {
		t.Errorf("code %d: %s", code, errOut.String())
	}

	_ = p.cmd.Process.Kill()
	p.wait()
	if code := execute([]string{"health", "--server", p.addr}, &out, &errOut); code != 4 {
		t.Errorf("code %d of a dead node", code)
	}
}

func TestOccupiedPortAndInvalidRoutesEndTheProcess(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	bad := filepath.Join(t.TempDir(), "bad.yaml")
	if err := os.WriteFile(bad, []byte("routes: {r: {inptu: {static: x}}}"), 0o644); err != nil {
		t.Fatal(err)
	}

	for want, args := range map[int][]string{
		1: {"--listen", l.Addr().String()},
		2: {"--listen", "0.0.0.0:7070"},
		3: {"--listen", "127.0.0.1:0", "--routes", bad},
	} {
		cmd := exec.Command(os.Args[0], append(args, "--data-dir", t.TempDir())...)
		cmd.Env = append(os.Environ(), asMqbd+"=1")
		out, err := cmd.CombinedOutput()
		var exit *exec.ExitError
		if !errors.As(err, &exit) || exit.ExitCode() != want {
			t.Errorf("%v: %v, want %d\n%s", args, err, want, out)
		}
	}
}

func parseOptions(t *testing.T, env map[string]string, file string, args ...string) (options, error) {
	t.Helper()
	var o options
	fs := pflag.NewFlagSet("mqbd", pflag.ContinueOnError)
	o.addFlags(fs)
	if file != "" {
		path := filepath.Join(t.TempDir(), "mqbd.yaml")
		if err := os.WriteFile(path, []byte(file), 0o644); err != nil {
			t.Fatal(err)
		}

		args = append(args, "--config", path)
	}

	if err := fs.Parse(args); err != nil {
		return o, err
	}

	err := o.loadSettings(fs, func(k string) (string, bool) { v, ok := env[k]; return v, ok })
	if err != nil {
		return o, err
	}

	return o, o.validate()
}

func TestFlagsVariablesAndFileSayTheSame(t *testing.T) {
	t.Parallel()
	env := map[string]string{"MQBD_NAME": "env", "MQBD_DATA_DIR": "/env", "MQBD_JOIN": "a:1,b:2"}
	file := "name: file\ndata-dir: /file\njoin: [c:3]\nlease-ttl: 5s\nmemory: 64MiB\nvoters: 5\nlabel: {zone: b}\n"
	o, err := parseOptions(t, env, file, "--name", "flag")
	if err != nil {
		t.Fatal(err)
	}

	if o.Name != "flag" || o.DataDir != "/env" || strings.Join(o.Join, " ") != "a:1 b:2" ||
		o.LeaseTTL != 5*time.Second || o.Memory != 64<<20 || o.Voters != 5 || o.Labels["zone"] != "b" {
		t.Errorf("got %+v", o)
	}

	o, err = parseOptions(t, nil, "join: [c:3, d:4]\n")
	if err != nil || strings.Join(o.Join, " ") != "c:3 d:4" {
		t.Errorf("got %+v %v", o.Join, err)
	}
}

func TestSettingsThatCannotWorkAreRefusedTogether(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		file string
		args []string
		says []string
	}{
		"beyond loopback": {"", []string{"--listen", "0.0.0.0:7070"}, []string{"other machines can connect"}},
		"by name":         {"", []string{"--listen", "example.com:7070"}, []string{"other machines can connect"}},
		"etcd":            {"", []string{"--coordinator", "etcd://h", "--join", "h:1"}, []string{"host:port", "--join is for"}},
		"bootstrap":       {"", []string{"--bootstrap", "n1"}, []string{"--bootstrap needs --join"}},
		"coordinator":     {"", []string{"--coordinator", "etdc://u:secret@h:1"}, []string{"use raft or etcd://"}},
		// Hazard: every user can read the password in the process list.
		"password in the process list": {"", []string{"--coordinator", "etcd://u:secret@h:1"}, []string{"password on the command line", "MQBD_COORDINATOR"}},
		"tls and ttl": {"", []string{"--tls-cert", "x", "--lease-ttl", "1s", "--voters", "4"},
			[]string{"--tls-cert and --tls-key must be set together", "at least 2s", "odd"}},
		"unknown key": {"nmae: x\n", nil, []string{`unknown key "nmae"`}},
		"wrong type":  {"voters: many\n", nil, []string{"voters"}},
		"memory":      {"", []string{"--memory", "1KiB"}, []string{"1MiB"}},
		"join":        {"", []string{"--join", "host"}, []string{"host:port"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, err := parseOptions(t, nil, c.file, c.args...)
			for _, want := range c.says {
				if err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("%v does not say %q", err, want)
				}
			}
		})
	}
}
