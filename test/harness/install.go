package harness

import (
	"errors"
	"os/exec"
	"strings"
	"testing"
)

var errNoServers = errors.New("this test needs more than Go (put it into a file with //go:build servers)")

// needServers keeps make test free of outside programs, also on a machine that has them all.
func needServers(t testing.TB) {
	t.Helper()
	if !hasServers {
		t.Fatalf("harness: %v", errNoServers)
	}
}

// Install fails the test with the command that installs these Debian packages, if any is missing.
// List them in test/tools.sh too. Tests never change the system themselves.
func Install(t testing.TB, packages ...string) {
	t.Helper()
	needServers(t)

	var missing []string
	for _, name := range packages {
		status, err := exec.Command("dpkg-query", "-W", "-f", "${db:Status-Status}", name).Output()
		if err != nil || string(status) != "installed" {
			missing = append(missing, name)
		}
	}

	if len(missing) > 0 {
		t.Fatalf("harness: packages are missing; as root: apt-get install --no-install-recommends %s", strings.Join(missing, " "))
	}
}
