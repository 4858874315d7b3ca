package operate

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/internal/lib/wait"
)

// Hazard: with thousands of partitions an answer takes longer than the interval, so the node does little else.
func TestWaitingLeavesANodeMostOfItsTime(t *testing.T) {
	for answerTime, want := range map[time.Duration][2]int{time.Millisecond: {500, 700}, 500 * time.Millisecond: {20, 30}} {
		synctest.Test(t, func(t *testing.T) {
			calls := 0
			_ = waitUntil(t.Context(), nil, time.Minute, func(ctx context.Context) error {
				calls++
				return errors.Join(wait.Sleep(ctx, answerTime), errors.New("not yet"))
			})

			if calls < want[0] || calls > want[1] {
				t.Errorf("answers take %s: %d calls in a minute, want %d to %d", answerTime, calls, want[0], want[1])
			}
		})
	}
}
