package cluster

import (
	"context"
	"time"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
)

// startQueue is a Runner whose partitions may wait for their turn to start.
type startQueue interface{ Waiting() int }

// startTime is roughly how long it takes to start one partition of many.
const startTime = 2 * time.Millisecond

// awaitStarts waits until half of the waiting partitions have started, or until their number stops falling.
// It calls meanwhile after each lookInterval at the latest.
//
// It paces loops that look at all partitions whenever one starts. A pause of a fixed length is not enough: the
// number of rounds would grow with the number of partitions, and so would the cost of each round.
func awaitStarts(ctx context.Context, waiting func() int, meanwhile func()) {
	first := waiting()
	for last := first; last > 0; {
		if wait.Sleep(ctx, min(time.Duration(last)*startTime, lookInterval)) != nil {
			return
		}

		now := waiting()
		if now >= last || now <= first/2 {
			return
		}

		last = now
		meanwhile()
	}
}

// keepPulse writes the pulse if it is due, without looking at the partitions.
func (r *statusReporter) keepPulse(ctx context.Context) {
	if r.node.session.Gate() != nil || time.Since(r.pulsedAt) <= lease.PulseInterval-lookInterval {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	r.lookedAt = time.Now()
	if err := r.writePulse(ctx, r.node.session.Lease(), r.currentPulse()); err != nil {
		r.node.cfg.Log.Debug("cannot write the pulse", "error", err)
	}
}
