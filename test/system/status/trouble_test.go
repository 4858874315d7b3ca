//go:build servers

package status

import (
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
)

// watchTrouble checks the trouble of the route again and again while time passes.
func (w *world) watchTrouble(node, when string, d time.Duration, isRight func(*api.Trouble) bool) {
	w.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); w.pass(250 * time.Millisecond) {
		if r := w.route(node); !isRight(r.Trouble) {
			w.t.Fatalf("%s, %v before its end: %+v of %+v", when, time.Until(end), r.Trouble, r)
		}
	}
}

func isHealthy(trouble *api.Trouble) bool { return trouble == nil }

func TestTheCauseStaysThroughRetriesReleasesAndMoves(t *testing.T) {
	for _, f := range []*fault{databaseAway, {"open", connectors.ClassPermanent, "no"}, {"write", connectors.ClassConnection, "no"}} {
		t.Run(f.step, func(t *testing.T) {
			inWorld(t, 1, func(w *world) {
				w.start("n1")
				w.pass(10 * time.Second)
				w.known.Store(&cause.Cause{Kind: cause.Full})
				w.fault.Store(f)
				w.produce(1)
				w.apply()
				began := time.Now()
				isNamed := func(trouble *api.Trouble) bool {
					return trouble != nil && trouble.Cause == "The output is full." && trouble.Stopped && trouble.Since.Sub(began).Abs() < 2*time.Second
				}

				w.pass(2 * time.Second)
				w.watchTrouble("n1", "while it is retried and released", 2*time.Minute, isNamed)

				w.start("n2")
				w.pass(5 * time.Second)
				stopped := make(chan error, 1)
				go func() { stopped <- w.nodes["n1"].Stop(w.t.Context()) }()
				w.watchTrouble("n2", "during a move", 20*time.Second, isNamed)
				w.must(<-stopped)

				w.must(w.catalog.Pause(w.t.Context(), "r"))
				w.watchTrouble("n2", "while it is paused", 5*time.Second, isHealthy)

				w.fault.Store(nil)
				w.must(w.catalog.Resume(w.t.Context(), "r"))
				w.pass(5 * time.Second)
				w.watchTrouble("n2", "after the repair", 5*time.Second, isHealthy)
			})
		})
	}
}

func TestAWriteWithoutAnAnswerIsTroubleButASlowOutputIsNot(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.start("n1")
		w.apply()
		w.pass(20 * time.Second)

		w.writeTime.Store(int64(20 * time.Second))
		w.produce(1)
		began := time.Now()
		w.watchTrouble("n1", "in the first seconds", 4*time.Second, isHealthy)
		w.pass(4 * time.Second)
		w.watchTrouble("n1", "while the write waits", 11*time.Second, func(trouble *api.Trouble) bool {
			return trouble != nil && trouble.Cause == "The output has stopped answering." && trouble.Since.Equal(began)
		})

		w.pass(6 * time.Second)
		if r := w.route("n1"); r.Written != 1 || w.leases("n1")[0].Epoch != 1 {
			w.t.Errorf("the write was disturbed: %+v", r)
		}

		w.produce(1)
		w.watchTrouble("n1", "while the next write is as slow", 30*time.Second, isHealthy)
	})
}

func TestAMissingTableIsFoundAgainWithoutWritesToTheCoordinator(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.start("n1")
		w.pass(10 * time.Second)
		w.known.Store(&cause.Cause{Kind: cause.Missing, Object: "table orders"})
		w.fault.Store(&fault{"connect", connectors.ClassPermanent, "no such table"})
		w.produce(1)
		w.apply()
		w.pass(10 * time.Second)

		if byKind, total := w.measure(func() { w.pass(30 * time.Second) }); total != byKind["pulses"] || w.route("n1").Trouble == nil {
			w.t.Errorf("in quarantine: %v", byKind)
		}

		w.fault.Store(nil)
		w.pass(10 * time.Second)
		if r := w.route("n1"); r.Trouble != nil || r.Written != 1 {
			w.t.Errorf("after the repair: %+v", r)
		}
	})
}

func TestChecksClaimOnlyWhatTheStatusesShow(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		expect := func(when, want string) {
			w.t.Helper()
			var got []string
			checks := get[api.Route](w, "n1", "routes/r").Health.Checks
			for _, check := range checks {
				got = append(got, check.Name+" "+string(check.State))
			}

			if strings.Join(got, ", ") != want {
				w.t.Errorf("%s: got %+v, want %s", when, checks, want)
			}
		}

		w.start("n1")
		w.apply()
		w.pass(20 * time.Second)
		expect("healthy", "Configuration ok, Owners ok, Input ok, Steps ok, Output ok, Guarantee ok, Status is fresh ok")
		if w.route("n1").Health != nil {
			w.t.Error("the list of routes has checks")
		}

		w.fault.Store(&fault{"write", connectors.ClassPermanent, "no"})
		w.produce(1)
		w.pass(5 * time.Second)
		expect("broken", "Configuration ok, Owners warning, Input unknown, Steps unknown, Output failed, Guarantee ok, Status is fresh ok")

		w.must(w.catalog.Pause(w.t.Context(), "r"))
		w.pass(5 * time.Second)
		expect("paused", "Configuration ok, Owners unknown, Input unknown, Steps unknown, Output unknown, Guarantee ok, Status is fresh unknown")
	})
}
