package wait

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestATurnEndsWhenItsHolderSaysSoOrHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue, began := NewQueue(1, time.Minute), time.Now()
		turn := func(want time.Duration) func() {
			end, err := queue.Turn(t.Context())
			if waited := time.Since(began); err != nil || waited != want {
				t.Fatalf("a turn after %v, want %v: %v", waited, want, err)
			}

			return end
		}

		turn(0)()
		endLate := turn(0)
		turn(time.Minute)
		endLate() // must not end the turn of its successor
		turn(2 * time.Minute)()
	})
}
