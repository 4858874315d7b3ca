package actors

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/hook/actorhook"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
)

// panicAt makes the actors panic at the next visits of a point.
func (b *bench) panicAt(point actorhook.Point, visits int64) {
	var seen atomic.Int64
	b.atPoint.Store(new(func(visited actorhook.Point) {
		if visited == point && seen.Add(1) <= visits {
			panic("open-sesame")
		}
	}))
}

func (b *bench) eventsOf(kind EventKind) []Event {
	b.mu.Lock()
	defer b.mu.Unlock()

	return slices.DeleteFunc(slices.Clone(b.events), func(event Event) bool { return event.Kind != kind })
}

func TestAnActorThatPanicsEndsItsRunAndIsReplaced(t *testing.T) {
	t.Parallel()
	for actor, work := range map[string]string{inNode: "reconcile", inRoute: "routeWanted", inPartition: "updatePartition"} {
		t.Run(actor, func(t *testing.T) {
			t.Parallel()
			b := setup(t, Timing{Backoff: time.Millisecond})
			b.route("r", 100, "")
			b.state("r", lease.StateDone)

			b.panicAt(actorhook.Point{Actor: actor, Work: work}, 1)
			b.put("r", b.routes["r"].Route)
			b.await("r", "done in a new run", func(s lease.PartitionStatus) bool { return s.State == lease.StateDone && s.Epoch == 2 })

			if rows := b.rows("r"); rows != 100 {
				t.Errorf("%d rows", rows)
			}

			if got := b.node.Panics(); got.Counts[actor] != 1 || !strings.Contains(got.Last, actor) {
				t.Errorf("the panics are %+v", got)
			}

			failed := b.eventsOf(EventFailed)
			if len(failed) != 1 || !strings.Contains(failed[0].Text, "panic in the actor of") || strings.Contains(failed[0].Text, "open-sesame") {
				t.Errorf("want one event without the value of the panic, got %+v", failed)
			}
		})
	}
}

func TestAPartitionHasNoOwnerWhileItsActorIsQuarantined(t *testing.T) {
	t.Parallel()
	b := setup(t, Timing{Backoff: time.Millisecond, Quarantine: time.Hour})
	b.panicAt(actorhook.Point{Actor: inPartition, Work: "attemptEnded"}, 100)
	b.route("r", 100, "exit_on_empty: true")

	if status := b.state("r", lease.StateQuarantined); !strings.Contains(status.Error, "panic") || time.Until(status.NextTry) < time.Minute {
		t.Errorf("the status doesn't say why, and until when: %+v", status)
	}

	if kv, _, err := b.c.Get(t.Context(), b.keys.Owner("r", "r.csv")); err != nil || kv != nil {
		t.Errorf("the owner is %+v, %v", kv, err)
	}

	if failed, quarantined := b.eventsOf(EventFailed), b.eventsOf(EventQuarantined); len(failed) != 4 || len(quarantined) != 1 {
		t.Errorf("the events are %+v and %+v", failed, quarantined)
	}
}

func TestAChangeOfTheRouteEndsTheQuarantineOfAnActor(t *testing.T) {
	t.Parallel()
	b := setup(t, Timing{Backoff: time.Millisecond, Quarantine: time.Hour})
	b.panicAt(actorhook.Point{Actor: inPartition, Work: "startPartition"}, 5)
	b.route("r", 100, "")
	b.state("r", lease.StateQuarantined)

	b.put("r", b.routes["r"].Route)
	b.state("r", lease.StateDone)
}

func TestThePanicsOfRunsAreCounted(t *testing.T) {
	t.Parallel()
	b := setup(t, Timing{Backoff: time.Millisecond, Quarantine: time.Hour})
	b.setFault(func(context.Context, *message.Batch) error { panic("a bug of a step") })
	b.route("r", 1, "")
	b.state("r", lease.StateQuarantined)

	if got := b.node.Panics(); got.Counts[inRun] != 5 || got.Last != "a run of partition r/r.csv" {
		t.Errorf("the panics are %+v", got)
	}
}

// buggy is an actor that panics at each message.
type buggy struct{}

func (buggy) receive(*process, any) { panic("a bug") }

func TestThePauseDoublesWithEachPanicInARow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cfg := &Config{Log: slog.New(slog.DiscardHandler)}
		cfg.Timing.defaults()
		engine, err := newEngine(cfg)
		if err != nil {
			t.Fatal(err)
		}

		const ms = time.Millisecond
		var actor *process
		for i, step := range []struct{ life, shortest, longest time.Duration }{
			{0, 50 * ms, 100 * ms}, {0, 100 * ms, 200 * ms}, {0, 200 * ms, 400 * ms}, {0, 400 * ms, 800 * ms},
			{0, time.Minute, time.Minute}, {0, time.Minute, time.Minute},
			{time.Minute, 50 * ms, 100 * ms},
		} {
			actor = engine.spawn(t.Context(), place{kind: inRoute}, buggy{}, actor)
			panicked := time.Now().Add(step.life)
			actor.sendAfter(step.life, reconcile{})

			<-actor.gone.Done()
			if pause := time.Since(panicked); pause < step.shortest || pause > step.longest {
				t.Errorf("the pause after panic %d is %v, want %v to %v", i+1, pause, step.shortest, step.longest)
			}
		}
	})
}

// leasing is a source that works in the background of its first run, and panics there.
type leasing struct {
	connectors.Source
	opened *atomic.Int64
}

func (s leasing) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	reader, err := s.Source.Open(ctx, claim)
	if s.opened.Add(1) == 1 {
		go panics.Supervise(ctx, func() { panic("a bug of the renewal") })()
	}

	return reader, err
}

func TestAPanicInTheBackgroundOfAConnectorEndsItsRun(t *testing.T) {
	t.Parallel()
	var opened atomic.Int64
	b := setup(t, Timing{Backoff: time.Millisecond}, func(types []connectors.Type) []connectors.Type {
		newSource := types[0].NewSource
		types[0].NewSource = func(config any, site connectors.Site) (connectors.Source, error) {
			source, err := newSource(config, site)
			return leasing{source, &opened}, err
		}

		return types
	})
	b.route("r", 100, "")
	b.await("r", "done in a new run", func(s lease.PartitionStatus) bool { return s.State == lease.StateDone && s.Epoch == 2 })

	if failed := b.eventsOf(EventFailed); len(failed) != 1 || !strings.Contains(failed[0].Text, "a bug of the renewal") {
		t.Errorf("the failures are %+v", failed)
	}

	if rows, count := b.rows("r"), b.node.Panics().Counts[inRun]; rows != 100 || count != 1 {
		t.Errorf("%d rows after %d panics", rows, count)
	}
}
