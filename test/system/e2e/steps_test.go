//go:build servers

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

// runShell runs commands with mqbctl in a directory.
func runShell(t *testing.T, dir, commands string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", commands)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "HASH_KEY=key", "HOME="+dir, "PATH="+fleettest.Build(t, fleettest.Hooks)+":"+os.Getenv("PATH"))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", commands, err, out)
	}
}

func TestStepsOfTheGuideRun(t *testing.T) {
	t.Parallel()
	blocks := regexp.MustCompile("(?s)```\\w+\n(.*?)```").FindAllStringSubmatch(string(readFile(t, "../../../docs/guides/routes.md")), -1)
	for command, hash := range map[string]string{blocks[0][1]: "d7a8fbb307d78094", "mqbctl run --data-dir state route.yaml": "f7bc83f430538424"} {
		dir := t.TempDir()
		fleettest.Write(t, dir, "route.yaml", blocks[1][1])
		fleettest.Write(t, dir, "users.csv", "age,card,password,mail\n42,4111111111111234,x,The quick brown fox jumps over the lazy dog\n")
		runShell(t, dir, command)

		if got := string(readFile(t, filepath.Join(dir, "users.jsonl"))); !strings.HasPrefix(got, `{"age":42,"card":"****1234","email":"`+hash) {
			t.Errorf("%s writes %s", command, got)
		}
	}
}
