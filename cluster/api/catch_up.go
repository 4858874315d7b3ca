package api

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/mqbridge/mqb/lease"
)

const (
	// lagWindow is how long a sample of the lag counts. An estimate needs samples that are minLagSpan apart.
	lagWindow, minLagSpan = time.Minute, 4 * time.Second
	// lagSampleGap bounds the number of samples, however often clients ask.
	lagSampleGap = time.Second
)

// lagMeter estimates when routes catch up. Lags are part of the statuses, which are too large to follow. So
// it takes a sample whenever a client lists the routes, and knows nothing at the first call.
type lagMeter struct {
	mu     sync.Mutex
	trails map[string]lagTrail // by the uid of the route
}

// lagTrail has the recent lags of a route, oldest first.
type lagTrail struct {
	basis   lagBasis
	samples []lagSample
}

// lagBasis has what must stay the same for two lags to be compared. For example, a partition that moves has
// no lag for a moment, and the sum drops.
type lagBasis struct {
	series     string
	generation uint64
	measured   int // partitions with a known lag
}

// lagSample is a lag when it was first seen.
type lagSample struct {
	at  time.Time
	lag int64
}

// fill sets CatchUpSeconds of all routes of a snapshot.
func (m *lagMeter) fill(routes []Route, snap *Snapshot, now time.Time) {
	measured := map[string]int{}
	for node, status := range snap.Statuses {
		for _, p := range status.Partitions {
			if p.Lag >= 0 && p.State == lease.StateRunning && snap.Owners[partitionKey{p.Route, p.Partition}].Node == node {
				measured[p.Route]++
			}
		}
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	trails := map[string]lagTrail{}
	for i := range routes {
		r := &routes[i]
		if r.Lag <= 0 || r.State != lease.StateRunning || r.Error != "" {
			continue
		}

		trail := m.trails[r.UID]
		if basis := (lagBasis{r.Series, r.Generation, measured[r.Name]}); trail.basis != basis {
			trail = lagTrail{basis: basis}
		}

		trail.add(r.Lag, now)
		r.CatchUpSeconds, trails[r.UID] = trail.secondsLeft(now), trail
	}

	m.trails = trails
}

func (t *lagTrail) add(lag int64, now time.Time) {
	t.samples = slices.DeleteFunc(t.samples, func(sample lagSample) bool { return now.Sub(sample.at) > lagWindow })
	if len(t.samples) > 0 {
		last := t.samples[len(t.samples)-1]
		if lag == last.lag || now.Sub(last.at) < lagSampleGap {
			return
		}

		if lag > t.samples[0].lag { // measure from the peak
			t.samples = t.samples[:0]
		}
	}

	t.samples = append(t.samples, lagSample{now, lag})
}

// secondsLeft returns -1 if the lag doesn't shrink.
func (t *lagTrail) secondsLeft(now time.Time) int64 {
	first, last := t.samples[0], t.samples[len(t.samples)-1]
	span := last.at.Sub(first.at)
	if span < minLagSpan || last.lag >= first.lag || now.Sub(last.at) > maxSaveGap {
		return -1
	}

	return int64(min(math.MaxInt32, math.Ceil(span.Seconds()*float64(last.lag)/float64(first.lag-last.lag))))
}
