//go:build servers && soak

package deploy

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/checker"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/harness"
)

// stack is deploy/compose.yml with an override file for tests.
type stack struct {
	*engine
	project  string
	next     int64    // the id of the next row
	programs []string // the variables of the override file
}

const (
	inputs = 20
	// topicPartitions are those of the topics payments and sample_payments. The route sample-source has one more.
	topicPartitions = 2 * 12
)

func (s *stack) runCompose(t *testing.T, args ...string) (string, error) {
	t.Helper()
	env := slices.Concat([]string{"MQB_IMAGE=" + releaseImage}, s.programs, s.env)
	files := []string{
		"-p", s.project, "--profile", "monitoring",
		"-f", "deploy/compose.yml", "-f", "test/system/deploy/testdata/override.yml", "-f", "test/system/deploy/testdata/internal.yml",
	}
	return runCommand(t, 4*time.Minute, env, dockerCompose, append(files, args...)...)
}

// scaleNodes scales the service mqbd to n containers and returns their names, which are also the
// names of the nodes.
func (s *stack) scaleNodes(t *testing.T, n int) []string {
	t.Helper()
	_, err := s.runCompose(t, "up", "-d", "--no-build", "--scale", "mqbd="+strconv.Itoa(n), "--scale", "grafana=0")
	must(t, err)
	nodes := s.containers(t, "mqbd")
	if len(nodes) != n {
		t.Fatalf("%d containers instead of %d", len(nodes), n)
	}

	return nodes
}

// containers returns the ids of the running containers of a service.
func (s *stack) containers(t *testing.T, service string, filters ...string) []string {
	t.Helper()
	args := []string{"ps", "-q", "--filter", "label=com.docker.compose.service=" + service, "--filter", "label=com.docker.compose.project=" + s.project}
	for _, f := range filters {
		args = append(args, "--filter", f)
	}

	out, err := s.runDocker(t, args...)
	must(t, err)
	if out == "" {
		t.Fatalf("no container of %s runs", service)
	}

	return strings.Fields(out)
}

// appendRows appends rows to each input file.
func (s *stack) appendRows(t *testing.T, rows int64) {
	t.Helper()
	for i := range inputs {
		path := filepath.Join(s.volumeDir(s.project+"_files"), "in", fmt.Sprintf("orders-%02d.csv", i))
		var b strings.Builder
		if _, err := os.Stat(path); err != nil {
			b.WriteString("id,customer\n")
		}

		for range rows {
			fmt.Fprintf(&b, "%d,somebody\n", s.next)
			s.next++
		}

		f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
		must(t, err)
		_, err = f.WriteString(b.String())
		must(t, err)
		must(t, f.Close())
	}
}

// fetchLeases runs mqbctl in a container, since the network is internal.
func (s *stack) fetchLeases(t *testing.T, in string) (fleet.Leases, error) {
	t.Helper()
	out, err := s.runDocker(t, "exec", in, "mqbctl", "leases", "-o", "json")
	if err != nil {
		return nil, err
	}

	var v struct{ Leases fleet.Leases }
	return v.Leases, json.Unmarshal([]byte(out), &v)
}

// awaitSpread waits until all partitions run and are spread evenly over the nodes. The route orders
// has one for each of the files.
func (s *stack) awaitSpread(t *testing.T, nodes []string, files int) fleet.Leases {
	t.Helper()
	var l fleet.Leases
	must(t, fleet.Eventually(t.Context(), time.Minute, func() (err error) {
		if l, err = s.fetchLeases(t, nodes[0]); err != nil {
			return err
		}

		var each []int
		held := 0
		for _, n := range nodes {
			k := l.Count("running", n) + l.Count("done", n)
			each = append(each, k)
			held += k
		}

		if want := files + topicPartitions + 1; held != want || len(l) != want || slices.Max(each)-slices.Min(each) > 1 {
			return fmt.Errorf("%v of %d partitions on %v: %v", each, len(l), nodes, l)
		}

		return nil
	}))
	return l
}

// awaitHealthy waits until all containers are healthy, or have done their job.
func (s *stack) awaitHealthy(t *testing.T) {
	t.Helper()
	harness.Eventually(t, time.Minute, func() error {
		out, err := s.runDocker(t, "ps", "-a", "--filter", "label=com.docker.compose.project="+s.project, "--format", "{{.Names}} {{.Status}}")
		if err != nil {
			return err
		}

		for line := range strings.Lines(out) {
			isJob := strings.Contains(line, "certificates") || strings.Contains(line, "topic")
			if !strings.Contains(line, "(healthy)") && !(isJob && strings.Contains(line, "Exited (0)")) {
				return fmt.Errorf("not healthy: %s", line)
			}
		}

		return nil
	})
}

// awaitSamples waits until the table has more than that many samples and none is missing, and
// returns their number. None may be repeated, or be in the table payments.
func (s *stack) awaitSamples(t *testing.T, above int) (count int) {
	t.Helper()
	const query = `SELECT count(*), count(DISTINCT id), coalesce(max(id) - min(id) + 1, 0), (SELECT count(*) FROM payments) FROM sample_payments`
	postgres := s.containers(t, "postgres")[0]
	must(t, fleet.Eventually(t.Context(), time.Minute, func() error {
		out, err := s.runDocker(t, "exec", postgres, "psql", "-h", "/var/lib/postgresql/data", "-U", "mqb", "-Atc", query)
		if err != nil {
			return err
		}

		var distinct, span, payments int
		_, err = fmt.Sscanf(out, "%d|%d|%d|%d", &count, &distinct, &span, &payments)
		if err != nil || count <= above || count != distinct || count != span || payments > 0 {
			return fmt.Errorf("samples, distinct ids, their span, and payments: %s", out)
		}

		return nil
	}))

	return count
}

// awaitPrometheus waits until Prometheus reads that many nodes and has loaded the alert rules.
func (s *stack) awaitPrometheus(t *testing.T, nodes int) {
	t.Helper()
	prometheus := s.containers(t, "prometheus")[0]
	expect := func(path, text string) {
		t.Helper()
		must(t, fleet.Eventually(t.Context(), time.Minute, func() error {
			out, err := s.runDocker(t, "exec", prometheus, "wget", "-qO-", "http://127.0.0.1:9090/api/v1/"+path)
			if err == nil && !strings.Contains(out, text) {
				err = fmt.Errorf("%s: no %s in %s", path, text, out)
			}

			return err
		}))
	}

	expect("query?query="+url.QueryEscape(`sum(up{job="mqb"})`), fmt.Sprintf(`,"%d"]`, nodes))
	expect("rules", `"name":"Mqb`)
}

// newStack builds the images of the other services.
func newStack(t *testing.T, e *engine, project string) *stack {
	t.Helper()
	harness.Install(t, "postgresql", "prometheus", "wget")
	jars, data := harness.KafkaFiles(t)
	java, err := exec.LookPath("java")
	must(t, err)
	java, err = filepath.EvalSymlinks(java)
	must(t, err)

	s := &stack{engine: e, project: project, next: 1, programs: []string{
		"MQB_TEST_JAVA=" + filepath.Dir(filepath.Dir(java)), "MQB_TEST_KAFKA_JARS=" + jars, "MQB_TEST_KAFKA_DATA=" + data,
		"MQB_TEST_DATA=" + filepath.Join(projectRoot(t), "test/system/deploy/testdata"),
	}}
	s.buildImage(t, "mqb-test-versitygw", harness.S3Binary(t))
	s.buildSystemImage(t, "mqb-test-system")

	return s
}

// startStack removes the containers after the test.
func startStack(t *testing.T, e *engine) *stack {
	t.Helper()
	s := newStack(t, e, "mqbtest")
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := s.runCompose(t, "logs", "--no-color", "--tail=30")
			t.Log(out)
		}

		if _, err := s.runCompose(t, "down", "-v", "-t", "0"); err != nil {
			t.Error(err)
		}
	})

	return s
}

func routesAreExactlyOnce(t *testing.T, built *release) {
	out, err := runCommand(t, time.Minute, nil, built.program(t, "mqbctl"), "explain", "deploy/routes.yaml")
	must(t, err)
	for _, line := range []string{"sample-source: exactly-once\n", "sample-payments: exactly-once\n", "\npayments: exactly-once\n", "orders: exactly-once\n"} {
		if !strings.Contains(out, line) {
			t.Errorf("no %q in\n%s", line, out)
		}
	}
}

// oneNode tests compose.dev.yml. The state is in a volume, so a new container continues with the
// routes and positions of the previous one.
func oneNode(t *testing.T, e *engine) {
	compose := func(args ...string) (string, error) {
		files := []string{"-p", "mqbdev", "-f", "deploy/compose.dev.yml", "-f", "test/system/deploy/testdata/internal.yml"}
		return runCommand(t, time.Minute, append([]string{"MQB_IMAGE=" + releaseImage}, e.env...), dockerCompose, append(files, args...)...)
	}
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := compose("logs", "--no-color", "--tail=60")
			t.Log(out)
		}

		if _, err := compose("down", "-v", "-t", "2"); err != nil {
			t.Error(err)
		}
	})
	done := func() {
		t.Helper()
		must(t, fleet.Eventually(t.Context(), time.Minute, func() error {
			out, err := compose("exec", "-T", "mqbd", "mqbctl", "leases")
			if err == nil && !(strings.Contains(out, "done") && strings.Contains(out, "orders.csv")) {
				err = fmt.Errorf("not done:\n%s", out)
			}

			return err
		}))
	}
	_, err := compose("up", "-d", "--no-build")
	must(t, err)
	files := e.volumeDir("mqbdev_files")
	must(t, os.WriteFile(filepath.Join(files, "in", "orders.csv"), []byte("id\n1\n2\n"), 0o644))
	const routes = `{routes: {orders: {input: {file: {path: "/files/in/*.csv", format: csv}}, output: {file: {path: /files/out, format: raw, name_by: source_position}}, roll: {age: 1s}}}}`
	must(t, os.WriteFile(filepath.Join(files, "routes.yaml"), []byte(routes), 0o644))
	must(t, fleet.Eventually(t.Context(), time.Minute, func() error {
		_, err := compose("exec", "-T", "mqbd", "mqbctl", "apply", "-f", "/files/routes.yaml")
		return err
	}))
	done()
	_, err = compose("up", "-d", "--no-build", "--force-recreate")
	must(t, err)
	done()
	report, err := checker.Parts(filepath.Join(files, "out"), 2)
	must(t, err)
	if !report.OK() {
		t.Error(report)
	}
}

// scaledCluster tests compose.yml. It scales from three nodes to five while routes run, and then
// kills a container.
func scaledCluster(t *testing.T, e *engine) {
	s := startStack(t, e)
	three := s.scaleNodes(t, 3)
	s.awaitSpread(t, three, 0)
	s.awaitSamples(t, 0)

	_, err := s.runDocker(t, "exec", three[0], "mqbctl", "apply", "-f", "/testdata/routes.yaml")
	must(t, err)
	s.appendRows(t, 1500)
	s.awaitSpread(t, three, inputs)
	s.awaitHealthy(t)
	out, err := s.runDocker(t, "inspect", "-f", "{{.Config.User}} {{.HostConfig.ReadonlyRootfs}}", three[0])
	must(t, err)
	if out != "65532:65532 true" {
		t.Errorf("user and read-only root: %s", out)
	}

	five := s.scaleNodes(t, 5)
	s.appendRows(t, 500)
	spread := s.awaitSpread(t, five, inputs)
	nodes, err := s.runDocker(t, "exec", five[0], "mqbctl", "nodes")
	must(t, err)
	for _, n := range five {
		if !slices.ContainsFunc(spread, func(l fleet.Lease) bool { return l.Route == "sample-payments" && l.Owner == n }) {
			t.Errorf("%s reads no partition of the topic: %v", n, spread)
		}

		if !strings.Contains(nodes, n+":7070") {
			t.Errorf("%s has no address of its own:\n%s", n, nodes)
		}
	}

	s.awaitDoctor(t, five)
	s.awaitPrometheus(t, 5)

	// compose exec uses the first container, so kill another one.
	first := s.containers(t, "mqbd", "label=com.docker.compose.container-number=1")[0]
	victim := five[slices.IndexFunc(five, func(n string) bool { return n != first })]
	rest := slices.DeleteFunc(slices.Clone(five), func(n string) bool { return n == victim })
	s.appendRows(t, 1500)
	var before fleet.Leases
	must(t, fleet.Eventually(t.Context(), time.Minute, func() (err error) {
		before, err = s.fetchLeases(t, first)
		if err == nil && before.Count("running", victim) == 0 {
			err = fmt.Errorf("%s is not at work: %v", victim, before)
		}

		return err
	}))
	_, err = s.runDocker(t, "kill", victim)
	must(t, err)
	after := s.awaitSpread(t, rest, inputs)
	for _, was := range before {
		for _, is := range after {
			if was.Owner == victim && is.Route == was.Route && is.Partition == was.Partition && is.Epoch <= was.Epoch {
				t.Errorf("%s moved without a new epoch: %d, then %d", is.Partition, was.Epoch, is.Epoch)
			}
		}
	}

	table, err := s.runCompose(t, "exec", "-T", "mqbd", "mqbctl", "leases")
	must(t, err)
	for _, n := range rest {
		if !strings.Contains(table, n) {
			t.Errorf("%s is not in the table:\n%s", n, table)
		}
	}

	if strings.Contains(table, victim) {
		t.Errorf("the killed %s is in the table:\n%s", victim, table)
	}

	t.Log("after the kill of " + victim + ":\n" + table)

	s.appendRows(t, 500)
	parts := filepath.Join(s.volumeDir(s.project+"_files"), "out")
	var report checker.Report
	must(t, fleet.Eventually(t.Context(), 90*time.Second, func() (err error) {
		report, err = checker.Parts(parts, s.next-1)
		if err == nil && report.Missing > 0 {
			err = fmt.Errorf("%s", report)
		}

		return err
	}))
	if !report.OK() {
		t.Error(report)
	}

	t.Log(report)
	s.awaitSamples(t, s.awaitSamples(t, 0))

	// While the server replaces a record, it keeps a temporary file beside it.
	var records []string
	must(t, filepath.WalkDir(s.volumeDir(s.project+"_s3"), func(path string, _ fs.DirEntry, err error) error {
		if strings.Contains(path, "/orders-") && strings.HasSuffix(path, ".json") {
			records = append(records, path)
		}

		return err
	}))
	if len(records) != inputs {
		t.Errorf("%d records in S3 for %d partitions: %v", len(records), inputs, records)
	}

	// The command of a preStop hook, in an image without a shell.
	_, err = s.runDocker(t, "exec", rest[1], "mqbd", "drain")
	must(t, err)
	l, err := s.fetchLeases(t, rest[0])
	must(t, err)
	if l.Count("", rest[1]) != 0 {
		t.Errorf("%s is not empty: %v", rest[1], l)
	}

	// After SIGTERM, the node hands over within the grace period of compose.
	_, err = s.runCompose(t, "stop", "mqbd")
	must(t, err)
	for _, n := range rest {
		code, err := s.runDocker(t, "inspect", "-f", "{{.State.ExitCode}}", n)
		must(t, err)
		if code != "0" {
			t.Errorf("%s ended with %s", n, code)
		}
	}
}
