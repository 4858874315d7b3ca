//go:build servers

package console

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestTheScriptPassesItsLinterAndTypeChecker(t *testing.T) {
	t.Parallel()
	path, err := filepath.Abs("../../../cluster/internal/console/assets/console.js")
	fleettest.Must(t, err)

	for _, args := range [][]string{
		{"eslint", "--stdin", "--max-warnings", "0"},
		{"tsc", "--allowJs", "--checkJs", "--noEmit", "--strict", "--skipLibCheck", "--target", "es2022", "--lib", "es2022,dom,dom.iterable", path},
	} {
		source, err := os.Open(path)
		fleettest.Must(t, err)
		defer source.Close()

		dir := harness.ScriptChecks(t)
		check := exec.CommandContext(t.Context(), filepath.Join(dir, "node_modules", ".bin", args[0]), args[1:]...)
		check.Dir, check.Stdin = dir, source
		if out, err := check.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", args[0], err, out)
		}
	}
}
