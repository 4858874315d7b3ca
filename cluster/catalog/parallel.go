package catalog

import (
	"fmt"
	"runtime/debug"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

// parallelRecords is how many records a command changes at a time. One after another, thousands of them would
// take longer than a request may.
const parallelRecords = 32

// forEachClaim calls change for several claims at a time, and counts the calls that succeed. After an error it starts
// no more calls, but lets the others finish. It passes a panic on to its caller, who may recover.
func forEachClaim(claims []claim, change func(i int, cl claim) error) (int, error) {
	var changed atomic.Int64
	var hasFailed atomic.Bool
	var panicked atomic.Pointer[string]
	var calls errgroup.Group
	calls.SetLimit(parallelRecords)

	for i, cl := range claims {
		if hasFailed.Load() || panicked.Load() != nil {
			break
		}

		calls.Go(func() error {
			defer func() {
				if value := recover(); value != nil {
					panicked.Store(new(fmt.Sprintf("%v\n%s", value, debug.Stack())))
				}
			}()

			if err := change(i, cl); err != nil {
				hasFailed.Store(true)
				return err
			}

			changed.Add(1)
			return nil
		})
	}

	err := calls.Wait()
	if value := panicked.Load(); value != nil {
		panic(*value)
	}

	return int(changed.Load()), err
}
