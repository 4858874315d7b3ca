package kafka

import (
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/testkit"
	"github.com/mqbridge/mqb/route"
)

func TestMain(m *testing.M) { testkit.Main(m) }

type option func(*Config, *route.Spec)

// boundInBenchmark reports how long it took to notice a failure, and checks the limit.
// It does nothing in a test, which may run on a busy machine.
func boundInBenchmark(t testing.TB, began time.Time, limit time.Duration) {
	t.Helper()
	b, isBenchmark := t.(*testing.B)
	if !isBenchmark {
		return
	}

	took := time.Since(began)
	b.ReportMetric(took.Seconds(), "s/failure")
	if took > limit {
		b.Errorf("noticed after %v, want at most %v", took, limit)
	}
}
