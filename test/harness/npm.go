package harness

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// installNPM installs the packages that test/servers/NAME pins, and returns their node_modules.
func installNPM(t testing.TB, name, version string) string {
	t.Helper()
	NeedPrograms(t, "npm")

	return filepath.Join(Cached(t, name+"-"+version, func(dir string) error {
		module, err := serverModule(name)
		if err != nil {
			return err
		}

		if err := os.CopyFS(dir, os.DirFS(module)); err != nil {
			return err
		}

		install := exec.Command("npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund")
		install.Dir = dir
		return runQuietly(install)
	}), "node_modules")
}
