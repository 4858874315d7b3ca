package repository

import (
	"os/exec"
	"strings"
	"testing"
)

// With hooks, a variable of the environment could kill a node or open its gate.
func TestOnlyTheBuildTagLinksTheHooks(t *testing.T) {
	t.Parallel()
	for tags, want := range map[string]bool{"": false, "mqbhooks": true} {
		imports, err := exec.Command("go", "list", "-deps", "-tags", tags, ".", "./cmd/...").Output()
		if got := strings.Contains(string(imports), "/internal/hook/armed\n"); err != nil || got != want {
			t.Errorf("with the tags %q, hooks are linked: %v (%v)", tags, got, err)
		}
	}
}
