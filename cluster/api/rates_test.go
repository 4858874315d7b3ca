package api

import (
	"math"
	"testing"
	"time"

	"github.com/mqbridge/mqb/lease"
)

// Hazard: a node that was frozen gets the saves of a minute at once, and shows them as a spike.
func TestSavesThatArriveTogetherAreSpread(t *testing.T) {
	t.Parallel()
	trail, now := saveTrail{}, time.Now()
	trail.add(200, now)
	now = now.Add(time.Minute)
	for i := range int64(30) {
		now = now.Add(time.Millisecond)
		trail.add(400+200*i, now)
	}

	rates := make([]float64, 15)
	trail.addTo(rates, now, 4*time.Second, true)
	for _, rate := range rates {
		if math.Abs(rate-100) > 1 {
			t.Fatalf("rates %v, want 100", rates)
		}
	}
}

func TestCatchUpFollowsTheShrinkingLag(t *testing.T) {
	t.Parallel()
	type ask struct {
		second int
		lags   []int64 // of each partition
	}

	for name, test := range map[string]struct {
		asks []ask
		want int64
	}{
		"caught up":         {[]ask{{0, []int64{0}}}, 0},
		"unknown":           {[]ask{{0, []int64{-1}}}, -1},
		"first call":        {[]ask{{0, []int64{900}}}, -1},
		"shrinks":           {[]ask{{0, []int64{1000}}, {10, []int64{900}}}, 90},
		"between statuses":  {[]ask{{0, []int64{1000}}, {10, []int64{900}}, {18, []int64{900}}}, 90},
		"grows":             {[]ask{{0, []int64{900}}, {10, []int64{1000}}}, -1},
		"after a peak":      {[]ask{{0, []int64{10}}, {5, []int64{1000}}, {15, []int64{500}}}, 10},
		"has stalled":       {[]ask{{0, []int64{1000}}, {10, []int64{900}}, {30, []int64{900}}}, -1},
		"old samples":       {[]ask{{0, []int64{9000}}, {100, []int64{900}}}, -1},
		"a partition moves": {[]ask{{0, []int64{500, 500}}, {10, []int64{500, -1}}}, -1},
	} {
		var meter lagMeter
		var routes []Route
		began := time.Now()
		for _, ask := range test.asks {
			var status lease.NodeStatus
			snap := &Snapshot{Routes: map[string]lease.Route{"r": {UID: "u"}}, Owners: map[partitionKey]lease.Owner{}}
			for i, lag := range ask.lags {
				id := string(rune('a' + i))
				status.Partitions = append(status.Partitions, lease.PartitionStatus{Route: "r", Partition: id, State: lease.StateRunning, Lag: lag})
				snap.Owners[partitionKey{"r", id}] = lease.Owner{Node: "n"}
			}

			snap.Statuses = map[string]lease.NodeStatus{"n": status}
			routes = snap.RoutesView(map[string]About{"r": {Enabled: true}}).Routes
			meter.fill(routes, snap, began.Add(time.Duration(ask.second)*time.Second))
		}

		if got := routes[0].CatchUpSeconds; got != test.want {
			t.Errorf("%s: %d seconds, want %d", name, got, test.want)
		}
	}
}
