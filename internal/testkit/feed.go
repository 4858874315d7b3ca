package testkit

import (
	"sync"
	"testing"
	"time"
)

// Feed calls write with the rounds 0, 1, 2 and so on, until stop is called or the test ends. So the input
// outlasts the steps of a test on any machine, and the pause between two rounds only limits the load.
//
// stop waits for the current round, and returns how many were written. An error of write fails the test and ends the feed.
func Feed(t testing.TB, pause time.Duration, write func(round int) error) (stop func() (rounds int)) {
	stopped, written := make(chan struct{}), 0

	var writer sync.WaitGroup
	writer.Go(func() {
		for {
			if err := write(written); err != nil {
				// A test's context ends before its clean-up stops the feed.
				if t.Context().Err() == nil {
					t.Errorf("feed round %d: %v", written, err)
				}

				return
			}

			written++

			select {
			case <-stopped:
				return
			case <-time.After(pause):
			}
		}
	})

	stop = sync.OnceValue(func() int {
		close(stopped)
		writer.Wait()

		return written
	})
	t.Cleanup(func() { stop() })

	return stop
}
