//go:build servers

// Package scenarios tests leases and fences with real processes, disks, clocks and networks that fail.
package scenarios

import (
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) {
	harness.RunAtOnce(4)
	harness.Main(m)
}

// benchmarkDelay reports the longest delay that a scenario measures, and fails if it exceeds limit.
// The test of the same scenario ignores the delay, which depends on the machine.
func benchmarkDelay(b *testing.B, limit time.Duration, scenario func() time.Duration) {
	var longest time.Duration
	for b.Loop() {
		longest = max(longest, scenario())
	}

	b.ReportMetric(longest.Seconds(), "delay-s")
	if longest > limit {
		b.Errorf("the delay is %v, want at most %v", longest, limit)
	}
}
