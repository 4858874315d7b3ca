package batches_test

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

func TestABusyServiceGetsFewerRequestsAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		rule, batch := newRequests(8, 100), message.NewBatch()
		for n := range int64(16) {
			batch.Append(nil, n, n+1)
		}

		var got []int64
		busy := connectors.Unavailable(throttle.Mark(errors.New("429")), 0)

		for _, answer := range []error{busy, busy, busy, busy, nil, nil, nil, nil, nil} {
			var atOnce atomic.Int64
			began := time.Now()

			_ = rule.Write(batch, 0, batch.Len(), nil, func(int, *message.Batch) error {
				if time.Since(began) == 0 {
					atOnce.Add(1)
				}

				_ = wait.Sleep(t.Context(), time.Second)

				return answer
			})
			got = append(got, atOnce.Load())
		}

		if want := []int64{8, 4, 2, 1, 1, 2, 4, 7, 8}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}
