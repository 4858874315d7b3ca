package view

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
)

const (
	rateStep   = 4 * time.Second
	ratePoints = 30
	// saveSlack is how much later than its interval a node may save its totals.
	saveSlack = 2 * time.Second
	// maxSaveGap is the longest time between two saves of a partition that writes all the time. The interval
	// of a node is at most 10 s, and an output with parts commits as rarely.
	maxSaveGap = 15 * time.Second
	// minSaveGap joins saves that arrive together, for example after this node has been frozen.
	minSaveGap = time.Second
	// listTimeout limits the first read of all totals.
	listTimeout = 30 * time.Second
)

// RateWatch follows the totals of all partitions, to tell how fast routes write. It only watches, so an idle
// cluster costs it nothing. It notes when each total arrives, and compares no clocks of two machines
// (invariant 7). Safe for concurrent use.
type RateWatch struct {
	coordinator lease.Coordinator
	keys        lease.Keys

	mu     sync.Mutex
	since  time.Time // zero while there is no watch
	trails map[Key]*saveTrail
	ended  []endedTrail // oldest first
}

type endedTrail struct {
	routeUID string
	*saveTrail
	at time.Time
}

// saveTrail has the recent saves of one partition, oldest first.
type saveTrail struct {
	written int64
	saves   []totalsSave
}

type totalsSave struct {
	// gap is the time since the previous save, or 0 if that is unknown.
	gap       time.Duration
	first, at time.Time
	records   int64
	joined    int
}

// NewRateWatch returns a watch that knows no rates until Run.
func NewRateWatch(c lease.Coordinator, keys lease.Keys) *RateWatch {
	return &RateWatch{coordinator: c, keys: keys}
}

// Run follows the totals until ctx ends. After an interruption it starts over, because it can't tell when
// the records that it has missed were written.
func (w *RateWatch) Run(ctx context.Context) {
	for range wait.Poll(ctx, time.Second) {
		w.follow(ctx)

		w.mu.Lock()
		w.since, w.trails, w.ended = time.Time{}, nil, nil
		w.mu.Unlock()
	}
}

func (w *RateWatch) follow(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	listing, stop := context.WithTimeout(ctx, listTimeout)
	kvs, revision, err := w.coordinator.List(listing, w.keys.AllTotals())
	stop()
	if err != nil {
		return
	}

	trails := make(map[Key]*saveTrail, len(kvs))
	for _, kv := range kvs {
		if key, written, ok := w.decode(kv); ok {
			trails[key] = &saveTrail{written: written}
		}
	}

	w.mu.Lock()
	w.since, w.trails = time.Now(), trails
	w.mu.Unlock()

	for response := range w.coordinator.Watch(ctx, w.keys.AllTotals(), revision+1) {
		if response.Err != nil {
			return
		}

		w.note(response.Events, time.Now())
	}
}

func (w *RateWatch) decode(kv lease.KV) (key Key, written int64, ok bool) {
	key.Route, key.Partition, ok = w.keys.SplitPartition(kv.Key)
	totals, err := lease.Decode[lease.Totals](kv.Value)
	return key, totals.Written, ok && err == nil && key.Partition != lease.RetiredTotals
}

func (w *RateWatch) note(events []lease.Event, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()

	for _, event := range events {
		key, written, ok := w.decode(event.KV)
		if event.Type == lease.EventDelete {
			w.endTrail(key, now)
		} else if ok {
			if w.trails[key] == nil {
				w.trails[key] = new(saveTrail)
			}

			w.trails[key].add(written, now)
		}
	}
}

// endTrail keeps the saves of a partition that has retired for as long as they are shown. It needs w.mu.
func (w *RateWatch) endTrail(key Key, now time.Time) {
	if trail := w.trails[key]; trail != nil {
		w.ended = append(w.ended, endedTrail{key.Route, trail, now})
		delete(w.trails, key)
	}

	for len(w.ended) > 0 && now.Sub(w.ended[0].at) > ratePoints*rateStep {
		w.ended[0], w.ended = endedTrail{}, w.ended[1:]
	}
}

func (t *saveTrail) add(written int64, now time.Time) {
	save := totalsSave{first: now, at: now, records: written - t.written, joined: 1}
	if t.written = written; save.records <= 0 {
		return
	}

	if len(t.saves) > 0 {
		last := &t.saves[len(t.saves)-1]
		if save.gap = now.Sub(last.at); now.Sub(last.first) < minSaveGap {
			if last.gap > 0 {
				last.gap += save.gap
			}

			last.at, last.records, last.joined = now, last.records+save.records, last.joined+1
			return
		}
	}

	for len(t.saves) > 0 && now.Sub(t.saves[0].at) > ratePoints*rateStep {
		t.saves = t.saves[1:]
	}

	t.saves = append(t.saves, save)
}

// span returns the time during which the records of a save were written. After a longer pause, that is at
// most the time that a node takes to report them.
func (s totalsSave) span(delay time.Duration) time.Duration {
	longest := time.Duration(s.joined) * delay
	if s.gap > 0 && s.gap <= max(maxSaveGap, longest) {
		return s.gap
	}

	return longest
}

// addTo adds the partition's records per second to rates, which end now. If the partition works, it keeps its
// last rate until its next save is overdue.
func (t *saveTrail) addTo(rates []float64, now time.Time, delay time.Duration, isWorking bool) {
	begin := now.Add(-time.Duration(len(rates)) * rateStep)
	for i, save := range t.saves {
		span, end := save.span(delay), save.at
		if isWorking && i == len(t.saves)-1 && now.Sub(end) < span+saveSlack {
			end = now
		}

		rate := float64(save.records) / span.Seconds()
		from, to := float64(save.at.Add(-span).Sub(begin))/float64(rateStep), float64(end.Sub(begin))/float64(rateStep)
		for point := max(0, int(from)); point < len(rates) && float64(point) < to; point++ {
			rates[point] += rate * (min(to, float64(point+1)) - max(from, float64(point)))
		}
	}
}

// fill sets the rates of routes. w may be nil.
func (w *RateWatch) fill(routes []wire.Route, snap *Snapshot) {
	if w == nil {
		return
	}

	delay := saveSlack
	for _, pulse := range snap.pulses {
		delay = max(delay, pulse.Interval+saveSlack)
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	// The first save that arrives has records from before the watch.
	now := time.Now()
	points := min(ratePoints, int((now.Sub(w.since)-delay)/rateStep))
	if w.since.IsZero() || points < 1 {
		return
	}

	byUID, unknown := make(map[string]*wire.Route, len(routes)), snap.routesWithoutTotals()
	for i := range routes {
		if r := &routes[i]; !unknown[r.Name] {
			r.Recent, byUID[r.UID] = &wire.RecentRates{Rates: make([]float64, points)}, r
		}
	}

	for key, trail := range w.trails {
		if r := byUID[key.Route]; r != nil {
			isStopped := r.State == lease.StateDone || r.State == lease.StatePaused || r.State == lease.StateScheduled || !snap.Totals[key].FailingSince.IsZero()
			trail.addTo(r.Recent.Rates, now, delay, !isStopped)
		}
	}

	for _, trail := range w.ended {
		if r := byUID[trail.routeUID]; r != nil {
			trail.addTo(r.Recent.Rates, now, delay, false)
		}
	}

	for _, r := range byUID {
		for i, rate := range r.Recent.Rates {
			r.Recent.Rates[i] = math.Round(100*rate) / 100
		}

		r.Rate = r.Recent.Rates[points-1]
	}
}

// routesWithoutTotals returns the routes that have a partition on a node of an older release.
func (s *Snapshot) routesWithoutTotals() map[string]bool {
	routes := map[string]bool{}
	for p, owner := range s.Owners {
		if _, hasStatus := s.Statuses[owner.Node]; hasStatus && s.savesNoTotals(owner.Node) {
			routes[p.Route] = true
		}
	}

	return routes
}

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
func (m *lagMeter) fill(routes []wire.Route, snap *Snapshot, now time.Time) {
	measured := map[string]int{}
	for node, status := range snap.Statuses {
		for _, p := range status.Partitions {
			if p.Lag >= 0 && p.State == lease.StateRunning && snap.Owners[Key{p.Route, p.Partition}].Node == node {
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
