package main

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"time"
)

// runSideBySide runs a job on each core, and up to four more while the cores have time to spare. Many
// tests only wait, such as for a lease to end. But a fixed number would starve the clusters of some
// tests whenever the others compute.
func runSideBySide(ctx context.Context, jobs []job, run func(job)) {
	cores := runtime.GOMAXPROCS(0)
	running, done := 0, make(chan struct{})
	startNext := func() {
		next := jobs[0]
		jobs, running = jobs[1:], running+1
		go func() {
			run(next)
			done <- struct{}{}
		}()
	}

	const period = 500 * time.Millisecond
	ticker := time.NewTicker(period)
	defer ticker.Stop()

	for idle := idleTime(); len(jobs) > 0 && ctx.Err() == nil; {
		if running < cores {
			startNext()
			continue
		}

		select {
		case <-done:
			running--
		case <-ticker.C:
			before := idle
			if idle = idleTime(); idle-before > period/2 && running < cores+4 {
				startNext()
			}
		}
	}

	for range running {
		<-done
	}
}

// idleTime returns how long the cores have been idle in sum, or 0 if the system doesn't say.
func idleTime() time.Duration {
	var uptime, idle float64
	text, _ := os.ReadFile("/proc/uptime")
	_, _ = fmt.Sscan(string(text), &uptime, &idle)

	return time.Duration(idle * float64(time.Second))
}
