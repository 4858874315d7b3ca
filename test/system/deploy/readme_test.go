//go:build servers && soak

package deploy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/harness"
)

var (
	composeSteps   = regexp.MustCompile("(?s)```sh\n(docker compose .*?)\n```\n\n```text\n(.*?)\n```")
	consoleCommand = regexp.MustCompile("`(docker compose [^`]* console)`")
)

// clone is a copy of the repository, in which a user types commands.
type clone struct {
	dir string
	env []string
}

// newClone gives Docker the plugin compose. Compose finds the stand-ins for other images in compose.override.yaml.
func newClone(t *testing.T, s *stack) *clone {
	t.Helper()
	dir, config := t.TempDir(), t.TempDir()
	_, err := runCommand(t, time.Minute, nil, "bash", "-eo", "pipefail", "-c",
		`git ls-files -z --cached --others --exclude-standard | tar -c --null -T - | tar -x -C "$0"`, dir)
	must(t, err)
	writeFile(t, filepath.Join(dir, "compose.override.yaml"), readFile(t, "testdata/override.yml"))

	must(t, os.Mkdir(filepath.Join(config, "cli-plugins"), 0o755))
	must(t, os.Symlink(harness.CondaProgram(t, "docker-compose", "docker-compose=2.40.1"), filepath.Join(config, "cli-plugins", "docker-compose")))

	return &clone{dir: dir, env: slices.Concat(s.programs, s.env, []string{"DOCKER_CONFIG=" + config, "DOCKER_BUILDKIT=", "PATH=" + filepath.Dir(docker)})}
}

func (c *clone) run(t *testing.T, command string) string {
	t.Helper()
	out, err := runCommand(t, 30*time.Minute, c.env, "env", "-C", c.dir, "bash", "-c", command)
	must(t, err)

	return out
}

// readmeCluster types the README's commands for Docker Compose. They build the image from source.
func readmeCluster(t *testing.T, e *engine) {
	readme := readFile(t, projectRoot(t), "README.md")
	steps, console := composeSteps.FindStringSubmatch(readme), consoleCommand.FindStringSubmatch(readme)
	if steps == nil || console == nil || strings.Count(steps[1], "\n") != 2 {
		t.Fatal("the README lacks the three commands for compose with their output, or that for the console")
	}

	commands := strings.Split(steps[1], "\n")
	s := newStack(t, e, "deploy")
	c := newClone(t, s)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(c.run(t, "docker compose logs --no-color --tail=30"))
		}

		c.run(t, "docker compose down -v -t 0 --remove-orphans")
	})

	c.run(t, commands[0])
	three := s.containers(t, "mqbd")
	s.awaitSamples(t, 0)

	c.run(t, commands[1])
	five := s.containers(t, "mqbd")
	if len(three) != 3 || len(five) != 5 || slices.ContainsFunc(three, func(node string) bool { return !slices.Contains(five, node) }) {
		t.Fatalf("first the nodes %v, and then %v", three, five)
	}

	// A hasty user gets an answer too.
	c.run(t, commands[2])
	s.awaitSamplesOnEach(t, five)
	compareTables(t, c.run(t, commands[2]), steps[2])
	s.awaitSamples(t, s.awaitSamples(t, 0))

	openConsole(t, e, c, console[1], five)
	if after := s.containers(t, "mqbd"); !slices.Equal(after, five) {
		t.Errorf("the console has changed the nodes from %v to %v", five, after)
	}

	if out := c.run(t, "docker compose -f deploy/compose.yml ps -q mqbd"); len(strings.Fields(out)) != len(five) {
		t.Errorf("deploy/compose.yml has other containers:\n%s", out)
	}
}

// awaitSamplesOnEach waits until each node has written samples into the database.
func (s *stack) awaitSamplesOnEach(t *testing.T, nodes []string) {
	t.Helper()
	must(t, fleet.Eventually(t.Context(), 2*time.Minute, func() error {
		leases, err := s.fetchLeases(t, nodes[0])
		if err != nil {
			return err
		}

		for _, node := range nodes {
			if !slices.ContainsFunc(leases, func(l fleet.Lease) bool {
				return l.Route == "sample-payments" && l.Owner == node && l.Counters["written"] > 0
			}) {
				return fmt.Errorf("%s writes no samples: %v", node, leases)
			}
		}

		return nil
	}))
}

// compareTables checks that the output has the columns and the partitions that the README shows.
func compareTables(t *testing.T, got, shown string) {
	t.Helper()
	t.Log("\n" + got)
	header, rows, _ := strings.Cut(shown, "\n")
	if first, _, _ := strings.Cut(got, "\n"); !slices.Equal(strings.Fields(first), strings.Fields(header)) {
		t.Errorf("the README shows the columns\n%s\nbut they are\n%s", header, first)
	}

	rows, total, _ := strings.Cut(strings.TrimPrefix(rows, "...\n"), "...\n")
	if !strings.Contains(got, "\n"+total+"\n") {
		t.Errorf("the output lacks %q", total)
	}

	for row := range strings.Lines(rows) {
		if cells := strings.Fields(row); !regexp.MustCompile(`(?m)^` + cells[0] + ` +` + cells[1] + ` `).MatchString(got) {
			t.Errorf("the README shows a partition that the cluster lacks: %s", row)
		}
	}
}

// openConsole signs in from the engine's host, at the address that the command prints.
func openConsole(t *testing.T, e *engine, c *clone, command string, nodes []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()

	cmd := exec.CommandContext(ctx, "bash", "-c", command)
	cmd.Dir, cmd.Env, cmd.Stderr = c.dir, append(os.Environ(), c.env...), t.Output()
	cmd.SysProcAttr, cmd.WaitDelay = &syscall.SysProcAttr{Setpgid: true}, time.Second
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	defer func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) // as Ctrl-C does
		if err := cmd.Wait(); ctx.Err() != nil {
			t.Errorf("Ctrl-C doesn't close the console: %v", err)
		}
	}()

	line, err := bufio.NewReader(out).ReadString('\n')
	must(t, err)
	address, code, _ := strings.Cut(strings.TrimSpace(line), "#")
	if !strings.HasPrefix(address, "http://127.0.0.1:") {
		t.Fatalf("the console is at %s", line)
	}

	// Each request has a connection of its own, which must lead to the same node.
	jar, _ := cookiejar.New(nil)
	browser := &http.Client{Jar: jar, Timeout: time.Minute, Transport: &http.Transport{DialContext: e.dialFromHost, DisableKeepAlives: true}}
	response, err := browser.PostForm(address, url.Values{"secret": {code}, "next": {"/cluster"}})
	must(t, err)
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	must(t, err)

	for _, node := range nodes {
		if !strings.Contains(string(page), node) {
			t.Fatalf("the console doesn't show %s: %s\n%s", node, response.Status, page)
		}
	}
}
