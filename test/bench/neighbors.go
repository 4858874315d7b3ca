package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mqbridge/mqb/test/internal/neighbors"
)

const (
	webhookCalls = 1000
	// webhookLimit is for the 99th percentile.
	webhookLimit = 250 * time.Millisecond
)

// measureNeighbors measures a webhook beside each bad neighbor.
func (w *work) measureNeighbors(ctx context.Context) (failed error) {
	selected := slices.DeleteFunc(slices.Clone(neighbors.All), func(n neighbors.Neighbor) bool {
		return !isSelected("neighbors") && !isSelected("neighbors-"+n.Name)
	})
	if len(selected) > 0 {
		fmt.Printf("\n| neighbor | webhook, median ms | 99th percentile ms | RssAnon MiB | formula MiB |\n|---|---|---|---|---|\n")
	}

	for _, neighbor := range selected {
		failed = errors.Join(failed, w.measureNeighbor(ctx, neighbor))
	}

	return failed
}

func (w *work) measureNeighbor(ctx context.Context, neighbor neighbors.Neighbor) error {
	servers := &program{ctx: ctx}
	defer servers.runCleanups()

	outcome := neighbors.Run(servers, w.fenced, neighbor, webhookCalls)
	slices.Sort(outcome.Answers)
	median, slow := outcome.Answers[webhookCalls/2], outcome.Answers[webhookCalls*99/100]
	fmt.Printf("| %s | %.1f | %.1f | %.0f | %.0f |\n", neighbor.Name, median.Seconds()*1000, slow.Seconds()*1000, outcome.PeakMiB, outcome.PlannedMiB)

	if slow >= webhookLimit || outcome.PeakMiB > outcome.PlannedMiB {
		return fmt.Errorf("neighbors-%s: want answers within %v, and memory within the formula", neighbor.Name, webhookLimit)
	}

	return nil
}
