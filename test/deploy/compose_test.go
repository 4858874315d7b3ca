package deploy

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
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
	next int64 // the id of the next row
}

const (
	project = "mqbtest"
	inputs  = 20
)

func (s *stack) runCompose(t *testing.T, args ...string) (string, error) {
	t.Helper()
	env := append([]string{
		"MQB_IMAGE=mqb-test",
		"MQB_TEST_ROUTES=" + filepath.Join(projectRoot(t), "test/deploy/testdata/routes.yaml"),
	}, s.env...)
	files := []string{"-p", project, "-f", "deploy/compose.yml", "-f", "test/deploy/testdata/override.yml"}
	return runCommand(t, 90*time.Second, env, dockerCompose, append(files, args...)...)
}

// scaleNodes scales the service mqbd to n containers and returns their names, which are also the
// names of the nodes.
func (s *stack) scaleNodes(t *testing.T, n int) []string {
	t.Helper()
	_, err := s.runCompose(t, "up", "-d", "--no-build", "--scale", "mqbd="+strconv.Itoa(n))
	must(t, err)
	nodes := s.nodeContainers(t)
	if len(nodes) != n {
		t.Fatalf("%d containers instead of %d", len(nodes), n)
	}

	return nodes
}

func (s *stack) nodeContainers(t *testing.T, filters ...string) []string {
	t.Helper()
	args := []string{"ps", "-q", "--filter", "label=com.docker.compose.service=mqbd"}
	for _, f := range filters {
		args = append(args, "--filter", f)
	}

	out, err := s.runDocker(t, args...)
	must(t, err)
	return strings.Fields(out)
}

// appendRows appends rows to each input file.
func (s *stack) appendRows(t *testing.T, rows int64) {
	t.Helper()
	for i := range inputs {
		path := filepath.Join(s.volumeDir(project+"_files"), "in", fmt.Sprintf("orders-%02d.csv", i))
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

// awaitSpread waits until all partitions run and are spread evenly over the nodes.
func (s *stack) awaitSpread(t *testing.T, nodes []string) fleet.Leases {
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

		if held != inputs || len(l) != inputs || slices.Max(each)-slices.Min(each) > 1 {
			return fmt.Errorf("%v of %d partitions on %v: %v", each, len(l), nodes, l)
		}

		return nil
	}))
	return l
}

// awaitHealthy waits until all containers are healthy.
func (s *stack) awaitHealthy(t *testing.T) {
	t.Helper()
	harness.Eventually(t, time.Minute, func() error {
		out, err := s.runDocker(t, "ps", "-a", "--format", "{{.Names}} {{.Status}}")
		if err != nil {
			return err
		}

		for line := range strings.Lines(out) {
			if !strings.Contains(line, "(healthy)") {
				return fmt.Errorf("not healthy: %s", line)
			}
		}

		return nil
	})
}

// The test builds the images from static programs. The networks have no access to the outside.
func TestComposeFiles(t *testing.T) {
	e := startEngine(t)
	// With an empty build cache, this compiles every dependency.
	_, err := runCommand(t, 30*time.Minute, e.env, "make", "image", "DOCKER="+docker, "IMAGE=mqb-test")
	must(t, err)
	t.Run("the routes of compose.yml are exactly-once", func(t *testing.T) {
		out, err := runCommand(t, time.Minute, []string{"DB_PASSWORD=x", "S3_SECRET=x"}, "bin/image/mqbctl", "explain", "deploy/routes.yaml")
		must(t, err)
		for _, line := range []string{"payments: exactly-once\n", "orders: exactly-once\n"} {
			if !strings.Contains(out, line) {
				t.Errorf("no %q in\n%s", line, out)
			}
		}
	})
	t.Run("one node comes back on its volume", func(t *testing.T) { oneNode(t, e) })
	t.Run("scaled cluster survives a killed container", func(t *testing.T) { scaledCluster(t, e) })
}

// oneNode tests compose.dev.yml. The state is in a volume, so a new container continues with the
// routes and positions of the previous one.
func oneNode(t *testing.T, e *engine) {
	compose := func(args ...string) (string, error) {
		files := []string{"-p", "mqbdev", "-f", "deploy/compose.dev.yml", "-f", "test/deploy/testdata/internal.yml"}
		return runCommand(t, time.Minute, append([]string{"MQB_IMAGE=mqb-test"}, e.env...), dockerCompose, append(files, args...)...)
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
	s := &stack{engine: e, next: 1}
	mqbd := filepath.Join(projectRoot(t), "bin", "image", "mqbd")
	s.buildImage(t, "mqb-test-etcd", harness.EtcdBinary(t), mqbd)
	s.buildImage(t, "mqb-test-versitygw", harness.S3Binary(t), mqbd)

	t.Cleanup(func() {
		if t.Failed() {
			out, _ := s.runCompose(t, "logs", "--no-color", "--tail=60")
			t.Log(out)
		}

		if _, err := s.runCompose(t, "down", "-v", "-t", "2"); err != nil {
			t.Error(err)
		}
	})
	three := s.scaleNodes(t, 3)
	s.appendRows(t, 1500)
	s.awaitSpread(t, three)
	s.awaitHealthy(t)
	out, err := s.runDocker(t, "inspect", "-f", "{{.Config.User}} {{.HostConfig.ReadonlyRootfs}}", three[0])
	must(t, err)
	if out != "65532:65532 true" {
		t.Errorf("user and read-only root: %s", out)
	}

	five := s.scaleNodes(t, 5)
	s.appendRows(t, 500)
	s.awaitSpread(t, five)

	// compose exec uses the first container, so kill another one.
	first := s.nodeContainers(t, "label=com.docker.compose.container-number=1")[0]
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
	after := s.awaitSpread(t, rest)
	for _, was := range before {
		for _, is := range after {
			if was.Owner == victim && is.Partition == was.Partition && is.Epoch <= was.Epoch {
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
	parts := filepath.Join(s.volumeDir(project+"_files"), "out")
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

	// While the server replaces a record, it keeps a temporary file beside it.
	var records []string
	must(t, filepath.WalkDir(s.volumeDir(project+"_s3"), func(path string, _ fs.DirEntry, err error) error {
		if strings.Contains(path, "/checkpoints/") && strings.HasSuffix(path, ".json") {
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
