package harness

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// The versions that test/servers pins. The second has those of ESLint and TypeScript.
const (
	axeVersion          = "4.14.2"
	scriptChecksVersion = "10.17.0-7.1.2"
)

// Chromium returns the path of the browser.
func Chromium(t testing.TB) string {
	t.Helper()
	needServers(t)

	if _, err := exec.LookPath("chromium"); err != nil {
		Install(t, "chromium", "fonts-dejavu-core")
	}

	path, err := exec.LookPath("chromium")
	if err != nil {
		t.Fatalf("harness: %v", err)
	}

	return path
}

// AxeCore returns the script of axe-core, which checks a page for accessibility.
func AxeCore(t testing.TB) string {
	t.Helper()
	script, err := os.ReadFile(filepath.Join(installNPM(t, "axe-core", axeVersion), "axe-core", "axe.min.js"))
	if err != nil {
		t.Fatalf("harness: %v", err)
	}

	return string(script)
}

// ScriptChecks returns a directory with the programs eslint and tsc in node_modules/.bin, and the settings of eslint.
func ScriptChecks(t testing.TB) string {
	t.Helper()
	return filepath.Dir(installNPM(t, "script-checks", scriptChecksVersion))
}
