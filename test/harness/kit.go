package harness

import (
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/mqbridge/mqb/internal/testkit"
)

// Main runs the tests of a package and then stops their shared servers. It fails if goroutines
// still run after that. Call it from TestMain; it does not return.
func Main(m *testing.M, leaks ...goleak.Option) { testkit.Main(m, leaks...) }

// RunAtOnce runs that many parallel tests at a time, unless -parallel is given. Call it from TestMain.
func RunAtOnce(tests int) { testkit.RunAtOnce(tests) }

// AtEnd registers a function that Main calls after the tests.
func AtEnd(do func()) { testkit.AtEnd(do) }

// Eventually polls cond until it returns nil, and fails the test if that takes longer than within.
func Eventually(t testing.TB, within time.Duration, cond func() error) {
	t.Helper()
	testkit.Eventually(t, within, cond)
}

// FreePort reserves a loopback port until this test binary ends, so that a server can restart on it.
func FreePort(t testing.TB) int {
	t.Helper()
	return testkit.FreePort(t)
}
