package harness

import (
	"errors"
	"os"
	"os/exec"
	"runtime/debug"
	"strings"
	"testing"
)

// hasServers says whether tests may use outside programs. Those of other modules need no build tag for that.
var hasServers = hasServersTag || !isOwnTest()

func isOwnTest() bool {
	build, ok := debug.ReadBuildInfo()
	return ok && testing.Testing() && build.Main.Path == "github.com/mqbridge/mqb"
}

var errNoServers = errors.New("this test needs more than Go (put it into a file with //go:build servers)")

// needServers keeps make test free of outside programs, also on a machine that has them all.
func needServers(t testing.TB) {
	t.Helper()
	if !hasServers {
		t.Fatalf("harness: %v", errNoServers)
	}
}

// Install installs missing Debian packages. Without root on a Debian system, it fails the test.
// List them in test/tools.sh too.
func Install(t testing.TB, packages ...string) {
	t.Helper()
	needServers(t)

	missing := notInstalled(packages)
	if len(missing) == 0 {
		return
	}

	cmd := "apt-get install --no-install-recommends " + strings.Join(missing, " ")
	if _, err := exec.LookPath("apt-get"); err != nil || os.Geteuid() != 0 {
		t.Fatalf("harness: this test needs Debian packages that are not installed; as root: %s", cmd)
	}

	unlock, err := acquireLock("apt")
	if err != nil {
		t.Fatalf("harness: %v", err)
	}
	defer unlock()
	if missing = notInstalled(packages); len(missing) == 0 {
		return
	}

	// If the package lists are missing or old, the first try fails quickly.
	if _, err := runApt(append([]string{"install", "-y", "--no-install-recommends"}, missing...)...); err == nil {
		return
	}

	if out, err := runApt("update"); err != nil {
		t.Fatalf("harness: apt-get update: %v\n%s", err, out)
	}

	if out, err := runApt(append([]string{"install", "-y", "--no-install-recommends"}, missing...)...); err != nil {
		t.Fatalf("harness: %s: %v\n%s", cmd, err, out)
	}
}

func runApt(args ...string) ([]byte, error) {
	cmd := exec.Command("apt-get", append([]string{"-q", "-o", "DPkg::Lock::Timeout=300"}, args...)...)
	// RUNLEVEL prevents the packages from starting their services.
	cmd.Env = append(os.Environ(), "RUNLEVEL=1", "DEBIAN_FRONTEND=noninteractive")
	return cmd.CombinedOutput()
}

func notInstalled(packages []string) (missing []string) {
	for _, p := range packages {
		out, err := exec.Command("dpkg-query", "-W", "-f", "${db:Status-Status}", p).Output()
		if err != nil || string(out) != "installed" {
			missing = append(missing, p)
		}
	}

	return missing
}

// NeedPrograms fails the test unless the programs are on the PATH. It is for the languages whose versions
// test/tools.sh checks, since Debian's packages of them are too old.
func NeedPrograms(t testing.TB, names ...string) {
	t.Helper()
	needServers(t)

	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			t.Fatalf("harness: %v (test/tools.sh check says how to install it)", err)
		}
	}
}
