// Package testkit has what tests need without a server. Unlike test/harness, it links no client.
package testkit

import (
	"flag"
	"fmt"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// Main runs the tests of a package and then stops their shared servers. It fails if goroutines
// still run after that. Call it from TestMain; it does not return.
func Main(m *testing.M, leaks ...goleak.Option) {
	if err := useOwnConfigDir(); err != nil {
		fmt.Fprintf(os.Stderr, "testkit: %v\n", err)
		os.Exit(1)
	}

	code := m.Run()
	shared.mu.Lock()
	for i := len(shared.stop) - 1; i >= 0; i-- {
		shared.stop[i]()
	}

	shared.mu.Unlock()
	if code == 0 {
		if err := goleak.Find(leaks...); err != nil {
			fmt.Fprintf(os.Stderr, "testkit: leaked goroutines: %v\n", err)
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

// AtEnd registers a function that Main calls after the tests, in reverse order.
func AtEnd(stop func()) {
	shared.mu.Lock()
	defer shared.mu.Unlock()
	shared.stop = append(shared.stop, stop)
}

// Eventually polls cond until it returns nil. If that takes longer than within, it fails the test
// with the last error.
func Eventually(t testing.TB, within time.Duration, cond func() error) {
	t.Helper()
	deadline := time.Now().Add(within)
	for pause := time.Millisecond; ; pause = min(2*pause, 50*time.Millisecond) {
		began := time.Now()
		err := cond()
		if err == nil {
			return
		}

		if time.Now().After(deadline) {
			t.Fatalf("still failing after %v: %v", within, err)
		}

		time.Sleep(PauseAfter(began, pause))
	}
}

// PauseAfter returns how long to wait after a poll, which is at least the given pause. A poll that starts a
// program or a database session is expensive, and would otherwise take the CPU from the work that it waits for.
func PauseAfter(began time.Time, pause time.Duration) time.Duration {
	return max(pause, min(3*time.Since(began), 300*time.Millisecond))
}
