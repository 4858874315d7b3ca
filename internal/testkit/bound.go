package testkit

import (
	"testing"
	"time"
)

// BoundInBenchmark is for steps that a test and a benchmark share. The benchmark reports the time under the
// name, and fails if it is above the limit. The test only logs it, since it must pass on any machine.
func BoundInBenchmark(t testing.TB, name string, took, limit time.Duration) {
	t.Helper()

	benchmark, isBenchmark := t.(*testing.B)
	if !isBenchmark {
		t.Logf("%s took %v", name, took)
		return
	}

	benchmark.ReportMetric(took.Seconds(), "s/"+name)
	if took > limit {
		t.Errorf("%s took %v, want at most %v", name, took, limit)
	}
}
