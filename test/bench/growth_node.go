package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
)

const (
	// calmAfter is how long a node needs to become idle. It lists the files of a new route more often.
	calmAfter = 11 * time.Second
	// idleWindow covers whole periods of everything that an idle node does.
	idleWindow = 10 * time.Second
)

// serveRoutes measures a node from the apply until it has read all files, and while it then waits for more.
func serveRoutes(routes routeText) func(context.Context, string, string, int) ([]growthCost, error) {
	return func(ctx context.Context, bin, dir string, files int) ([]growthCost, error) {
		path, err := writeSmallFiles(dir, files, routes)
		if err != nil {
			return nil, err
		}

		nodes := &fleet.Fleet{Bin: bin, Dir: dir, TTL: 30 * time.Second, Args: []string{"--file-root", filepath.Join(dir, "in")}}
		defer nodes.KillAll()
		if err := nodes.Start("n1"); err != nil {
			return nil, err
		}

		if err := nodes.Voters(ctx, 1); err != nil {
			return nil, err
		}

		started := processCPU(nodes.Pid("n1"))
		if _, err := nodes.Ctl(ctx, "apply", path); err != nil {
			return nil, err
		}

		// Each look costs the node CPU time, so look late and rarely.
		for done := 0; done < files; {
			sleepContext(ctx, calmAfter)
			leases, err := nodes.Leases(ctx)
			if err != nil {
				return nil, err
			}

			if leases.Count("done", "") == done {
				return nil, fmt.Errorf("only %d of %d files were read:\n%s", done, files, nodes.Log("n1"))
			}

			done = leases.Count("done", "")
		}

		calm := processCPU(nodes.Pid("n1"))
		sleepContext(ctx, idleWindow)

		return []growthCost{{", apply and read", calm - started}, {", idle for 10 s", processCPU(nodes.Pid("n1")) - calm}}, ctx.Err()
	}
}

// processCPU returns the CPU time of a running process. Its threads count in nanoseconds, while the
// process itself only counts in steps of 10 ms.
func processCPU(pid int) (total time.Duration) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
	for _, thread := range threads {
		var spent time.Duration
		if text, err := os.ReadFile(thread); err == nil { // #nosec G304 -- a file of the kernel
			_, _ = fmt.Sscan(string(text), &spent)
		}

		total += spent
	}

	return total
}
