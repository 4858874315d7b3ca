//go:build servers

// Package recipes tests the pages of docs/recipes. The test of NAME.md is in NAME_test.go. It takes the route from
// the page, runs it on real servers, kills the program in the middle, runs it again and checks the result:
//
//	r := loadRecipe(t, "orders", "postgres://app@localhost/shop", url)
//	r.killWhen(r.start("--follow"), someRowsArrived)
//	r.run()
package recipes

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

const (
	pagesDir = "../../../docs/recipes"
	maxLines = 15

	// routeFile is the name of the recipe's route in its directory.
	routeFile = "route.yaml"

	patience = 2 * time.Minute
)

var yamlBlock = regexp.MustCompile("(?ms)^```yaml\n(.*?)^```$")

// routeOfPage returns the page's only block of YAML. The replacements are pairs of an example and what to use instead.
func routeOfPage(page string, replacements ...string) (string, error) {
	blocks := yamlBlock.FindAllStringSubmatch(page, -1)
	if len(blocks) != 1 {
		return "", fmt.Errorf("the page has %d blocks of YAML, and needs one", len(blocks))
	}

	route := blocks[0][1]
	if lines := strings.Count(route, "\n"); lines > maxLines {
		return "", fmt.Errorf("the route has %d lines, and may have %d", lines, maxLines)
	}

	for i := 0; i < len(replacements); i += 2 {
		if !strings.Contains(route, replacements[i]) {
			return "", fmt.Errorf("the route doesn't contain %q", replacements[i])
		}
	}

	return strings.NewReplacer(replacements...).Replace(route), nil
}

// recipe is the route of a page, ready to run.
type recipe struct {
	// dir is the working directory of the programs. It has routeFile, and the positions in .mqb.
	dir string
	// bin has mqbctl and mqbd.
	bin string
	// env is added to the environment of the programs. Append the variables that the route needs.
	env []string

	t *testing.T
}

// loadRecipe writes the route of docs/recipes/NAME.md into a new directory, with the replacements of routeOfPage.
func loadRecipe(t *testing.T, name string, replacements ...string) *recipe {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(pagesDir, name+".md"))
	fleettest.Must(t, err)

	route, err := routeOfPage(string(page), replacements...)
	if err != nil {
		t.Fatalf("%s.md: %v", name, err)
	}

	r := &recipe{t: t, dir: t.TempDir(), bin: fleettest.Build(t, "")}
	fleettest.Write(t, r.dir, routeFile, route)

	home := t.TempDir()
	r.env = []string{"HOME=" + home, "AWS_EC2_METADATA_DISABLED=true"}
	for _, kind := range []string{"CONFIG", "STATE", "DATA", "CACHE"} {
		r.env = append(r.env, "XDG_"+kind+"_HOME="+filepath.Join(home, kind))
	}

	return r
}

// start starts mqbctl run in the background. The process ends with the test.
func (r *recipe) start(flags ...string) *harness.Process {
	r.t.Helper()
	return r.startProgram("mqbctl", append([]string{"run", routeFile}, flags...)...)
}

// startProgram starts mqbctl or mqbd in the background.
func (r *recipe) startProgram(name string, args ...string) *harness.Process {
	r.t.Helper()
	return harness.Start(r.t, harness.Spec{Name: name, Path: filepath.Join(r.bin, name), Args: args, Dir: r.dir, Env: r.env})
}

// run runs the route to its end, which must succeed, and returns the output.
func (r *recipe) run(flags ...string) string {
	r.t.Helper()
	out, err := r.mqbctl(append([]string{"run", routeFile}, flags...)...)
	if err != nil {
		r.t.Fatalf("mqbctl run: %v\n%s", err, out)
	}

	return out
}

// mqbctl runs any command, and returns its standard output and error.
func (r *recipe) mqbctl(args ...string) (string, error) {
	cmd := exec.CommandContext(r.t.Context(), filepath.Join(r.bin, "mqbctl"), args...)
	cmd.Dir, cmd.Env = r.dir, append(os.Environ(), r.env...)
	out, err := cmd.CombinedOutput()

	return string(out), err
}

// await polls the condition until it returns nil. The test fails if the process ends first.
func (r *recipe) await(process *harness.Process, condition func() error) {
	r.t.Helper()
	harness.Eventually(r.t, patience, func() error {
		err := condition()
		select {
		case <-process.Done():
			r.t.Fatalf("the program ended too early (%v), and the condition said: %v", process.Wait(), err)
		default:
		}

		return err
	})
}

// killWhen sends SIGKILL once the condition returns nil. The test fails if the process ends by itself, so hold back
// a part of the input, or start it with --follow.
func (r *recipe) killWhen(process *harness.Process, condition func() error) {
	r.t.Helper()
	r.await(process, condition)
	process.Kill()

	if err := process.Wait(); err == nil || !strings.Contains(err.Error(), "killed") {
		r.t.Fatalf("the program ended before the kill: %v", err)
	}
}

// postgresSays is a condition: the query returns one value, whose text is want. A missing table is not a failure yet.
func postgresSays(t *testing.T, url, query, want string) func() error {
	t.Helper()
	conn := harness.PostgresConnect(t, url)

	return func() error {
		var got string
		if err := conn.QueryRow(t.Context(), "SELECT coalesce(("+query+")::text, 'NULL')").Scan(&got); err != nil {
			return err
		}

		if got != want {
			return fmt.Errorf("%s gives %s, want %s", query, got, want)
		}

		return nil
	}
}
