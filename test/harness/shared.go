package harness

import (
	"errors"
	"flag"
	"fmt"
	"hash/fnv"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// Main runs the tests of a package and then stops their shared servers. It fails if goroutines
// still run after that. Call it from TestMain; it does not return.
func Main(m *testing.M, leaks ...goleak.Option) {
	code := m.Run()
	shared.mu.Lock()
	for i := len(shared.stop) - 1; i >= 0; i-- {
		shared.stop[i]()
	}

	shared.mu.Unlock()
	if code == 0 {
		if err := goleak.Find(leaks...); err != nil {
			fmt.Fprintf(os.Stderr, "harness: leaked goroutines: %v\n", err)
			code = 1
		}
	}

	os.Exit(code)
}

// RunAtOnce runs that many parallel tests at a time, however many cores there are, unless -parallel is
// given. It is for the TestMain of packages whose tests mostly wait, such as for leases to end.
func RunAtOnce(tests int) {
	flag.Parse()

	isGiven := false
	flag.Visit(func(used *flag.Flag) { isGiven = isGiven || used.Name == "test.parallel" })
	if !isGiven {
		_ = flag.Set("test.parallel", strconv.Itoa(tests))
	}
}

var shared struct {
	mu   sync.Mutex
	stop []func()
}

// atEnd registers a function that Main calls after the tests, in reverse order.
func atEnd(stop func()) {
	shared.mu.Lock()
	defer shared.mu.Unlock()
	shared.stop = append(shared.stop, stop)
}

// AtEnd registers a function that Main calls after the tests, for example to stop a server that
// they share.
func AtEnd(do func()) { atEnd(do) }

// Cache returns the directory that keeps downloads and builds between test runs. It is
// $MQB_TEST_CACHE, or mqb-test in the user's cache directory.
func Cache() string {
	dir := os.Getenv("MQB_TEST_CACHE")
	if dir == "" {
		base, err := os.UserCacheDir()
		if err != nil {
			base = os.TempDir()
		}

		dir = filepath.Join(base, "mqb-test")
	}

	return dir
}

// Cached returns the directory Cache()/name. If it does not exist, build fills a temporary
// directory, which is renamed after a success. Concurrent test binaries wait for each other.
// name must contain the version of the content.
func Cached(t testing.TB, name string, build func(dir string) error) string {
	t.Helper()
	dir, err := cachedDir(name, build)
	if err != nil {
		t.Fatalf("harness: %v", err)
	}

	return dir
}

func cachedDir(name string, build func(dir string) error) (string, error) {
	dir := filepath.Join(Cache(), name)
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}

	unlock, err := acquireLock(name)
	if err != nil {
		return "", err
	}
	defer unlock()
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}

	tmp, err := os.MkdirTemp(Cache(), "unfinished-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(tmp)
	if err := build(tmp); err != nil {
		return "", fmt.Errorf("make %s: %w", name, err)
	}

	// Servers that run as another user need access.
	if err := os.Chmod(tmp, 0o755); err != nil {
		return "", err
	}

	return dir, os.Rename(tmp, dir)
}

// cachedInPlace is Cached for environments that contain their own path, so that they can't be
// renamed. An unfinished one is built again.
func cachedInPlace(t testing.TB, name string, build func(dir string) error) string {
	t.Helper()
	dir := filepath.Join(Cache(), name)
	unlock, err := acquireLock(name)
	if err != nil {
		t.Fatalf("harness: %v", err)
	}
	defer unlock()

	finished := filepath.Join(dir, "finished")
	if _, err := os.Stat(finished); err == nil {
		return dir
	}

	_ = os.RemoveAll(dir)
	if err := build(dir); err != nil {
		t.Fatalf("harness: install %s: %v", name, err)
	}

	if err := os.WriteFile(finished, nil, 0o644); err != nil {
		t.Fatalf("harness: %v", err)
	}

	return dir
}

// acquireLock takes a lock that all test binaries of this user share. The kernel releases it if
// the binary dies.
func acquireLock(name string) (unlock func(), err error) {
	f, err := lockFile(name, syscall.LOCK_EX)
	if err != nil {
		return nil, fmt.Errorf("lock %s: %w", name, err)
	}

	return func() { _ = f.Close() }, nil
}

func lockFile(name string, how int) (*os.File, error) {
	dir := filepath.Join(Cache(), "locks")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}

	f, err := os.OpenFile(filepath.Join(dir, strings.ReplaceAll(name, "/", "_")), os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return nil, err
	}

	for {
		err = syscall.Flock(int(f.Fd()), how)
		if !errors.Is(err, syscall.EINTR) {
			break
		}
	}

	if err != nil {
		_ = f.Close()
		return nil, err
	}

	return f, nil
}

// ports keeps the lock files of FreePort open until the test binary ends.
var ports struct {
	mu   sync.Mutex
	next int
	held []*os.File
}

const firstPort, portCount = 18000, 12000

// FreePort reserves a loopback port until this test binary ends, so that a server can restart on
// it. The ports are below the range that Linux uses for outgoing connections.
func FreePort(t testing.TB) int {
	t.Helper()
	port, err := freePort()
	if err != nil {
		t.Fatalf("harness: %v", err)
	}

	return port
}

func freePort() (int, error) {
	ports.mu.Lock()
	defer ports.mu.Unlock()
	if ports.next == 0 {
		h := fnv.New32a()
		fmt.Fprint(h, os.Getpid())
		ports.next = 1 + int(h.Sum32()%portCount)
	}

	for range portCount {
		port := firstPort + ports.next%portCount
		ports.next++
		f, err := lockFile(fmt.Sprintf("port-%d", port), syscall.LOCK_EX|syscall.LOCK_NB)
		if errors.Is(err, syscall.EWOULDBLOCK) {
			continue
		}

		if err != nil {
			return 0, err
		}

		l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
		if err != nil {
			_ = f.Close()
			continue
		}

		_ = l.Close()
		ports.held = append(ports.held, f)
		return port, nil
	}

	return 0, errors.New("no free port")
}

// Install installs missing Debian packages. Without root on a Debian system, it fails the test.
func Install(t testing.TB, packages ...string) {
	t.Helper()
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

// Eventually polls cond until it returns nil. If that takes longer than within, it fails the test
// with the last error.
func Eventually(t testing.TB, within time.Duration, cond func() error) {
	t.Helper()
	deadline := time.Now().Add(within)
	for pause := time.Millisecond; ; pause = min(2*pause, 50*time.Millisecond) {
		err := cond()
		if err == nil {
			return
		}

		if time.Now().After(deadline) {
			t.Fatalf("still failing after %v: %v", within, err)
		}

		time.Sleep(pause)
	}
}
