package cluster

import (
	"errors"
	"testing"
	"time"

	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

func TestARunUsesUpTheTimesUntilNow(t *testing.T) {
	t.Parallel()

	spec, err := route.DecodeRoute("r", "input: {listed: {ends: true}}\noutput: {sunk: {}}\nschedule: 0 3 * * *\n", new(inventory).registry())
	if err != nil {
		t.Fatal(err)
	}

	at := func(text string) time.Time {
		parsed, _ := time.Parse("2006-01-02 15:04:05", text)
		return parsed
	}

	for name, c := range map[string]struct {
		last, next, now    string
		wantTime, wantNext string
		isManual, setsBack bool
	}{
		"on time":                   {"", "2027-01-04 03:00:00", "2027-01-04 03:00:01", "2027-01-04 03:00:00", "2027-01-05 03:00:00", false, false},
		"a year was missed":         {"", "2026-01-04 03:00:00", "2027-01-04 02:00:00", "2027-01-03 03:00:00", "2027-01-04 03:00:00", false, false},
		"requested":                 {"", "2027-01-04 03:00:00", "2027-01-04 01:00:00", "2027-01-04 01:00:00", "2027-01-04 03:00:00", true, false},
		"twice in one second":       {"2027-01-04 02:59:59", "2027-01-04 03:00:00", "2027-01-04 02:59:59", "2027-01-04 03:00:00", "2027-01-05 03:00:00", true, false},
		"this clock is behind":      {"2027-01-04 03:00:00", "2027-01-05 03:00:00", "2027-01-04 02:50:00", "2027-01-04 03:00:01", "2027-01-05 03:00:00", true, false},
		"this clock is days behind": {"2027-01-04 03:00:00", "2027-01-05 03:00:00", "2027-01-01 02:50:00", "2027-01-04 03:00:01", "2027-01-05 03:00:00", true, false},
		"set back by years":         {"2099-01-01 03:00:00", "2099-01-02 03:00:00", "2027-01-04 02:50:00", "2027-01-04 02:50:00", "2027-01-04 03:00:00", true, true},
	} {
		runs := lease.Runs{Next: at(c.next), Requested: true, SetsBack: c.setsBack, Last: lease.ScheduledRun{Number: 4, Time: at(c.last)}}
		run := startRun(&runs, spec.Schedule, at(c.now))

		if run.Number != 5 || !run.Time.Equal(at(c.wantTime)) || run.Manual != c.isManual || !runs.Next.Equal(at(c.wantNext)) || runs.Requested || runs.SetsBack {
			t.Errorf("%s: %+v", name, runs)
		}
	}
}

func TestARunWaitsForTheLastOwner(t *testing.T) {
	inBubble(t, func(w *testCluster) {
		const plain = "input: {listed: {name: r, ends: true}}\noutput: {sunk: {}}\n"

		w.inventory.setPartitions("r", "p")
		w.putRoute("r", func(r *lease.Route) { r.Spec = plain })
		w.startNode("n1")
		w.waitFor(time.Minute, spreadEvenly(1, "n1"))

		w.drainTime.Store(int64(8 * time.Second))
		w.putRoute("r", func(r *lease.Route) { r.Spec, r.Generation, r.Runs.Requested = plain+"schedule: '@yearly'\n", 2, true })

		changed := time.Now()
		w.waitFor(time.Minute, func(view) error {
			kv, _ := w.mirror.Snapshot().Get(w.keys.Route("r"))
			if stored, _ := lease.Decode[lease.Route](kv.Value); !stored.Runs.IsRunning() {
				return errors.New("no run has begun")
			}

			return nil
		})

		if waited := time.Since(changed); waited < 8*time.Second {
			t.Errorf("the run began after %s, while the partition was draining", waited)
		}
	})
}
