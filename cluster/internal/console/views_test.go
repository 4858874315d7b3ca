package console

import (
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/lease"
)

var night = time.Date(2026, 1, 1, 2, 14, 0, 0, time.UTC)

func TestTheHeadlineNamesTheWorstState(t *testing.T) {
	t.Parallel()
	running, paused := routeRow{Route: api.Route{State: lease.StateRunning}}, routeRow{Route: api.Route{State: lease.StatePaused}}
	blocked := routeRow{Route: api.Route{State: lease.StateQuarantined, Trouble: &api.Trouble{}}} // its other partitions flow
	troubled := func(isStopped bool, since time.Time) routeRow {
		return routeRow{Route: api.Route{State: lease.StateRunning, Trouble: &api.Trouble{Stopped: isStopped, Since: since}}}
	}

	for _, test := range []struct {
		rows []routeRow
		want headline
	}{
		{[]routeRow{running, running}, headline{Tone: toneOK, Text: "All 2 routes are running"}},
		{[]routeRow{running, {Route: api.Route{State: lease.StateDone}}}, headline{Tone: toneOK, Text: "All 2 routes are running or done"}},
		{[]routeRow{running, paused}, headline{Tone: toneOK, Text: "1 of 2 routes is running, and none is broken"}},
		{[]routeRow{paused}, headline{Tone: toneIdle, Text: "No route is running, and none is broken"}},
		{[]routeRow{running, {Letters: waitingLetters{Count: 2}}}, headline{Tone: toneWarning, Text: "Nothing is stopped, but 1 of 2 routes has dead letters"}},
		{[]routeRow{troubled(false, time.Time{})}, headline{Tone: toneWarning, Text: "The route is degraded"}},
		{[]routeRow{running, troubled(true, night)}, headline{toneFailed, "1 of 2 routes has been failing", night}},
		{[]routeRow{troubled(false, night), troubled(true, night.Add(time.Hour))}, headline{toneFailed, "1 of 2 routes is failing and 1 degraded, the first", night}},
		{[]routeRow{troubled(false, night), blocked, troubled(true, night), blocked}, headline{toneFailed, "2 of 4 routes are quarantined, 1 failing and 1 degraded, the first", night}},
		{[]routeRow{troubled(true, night.Add(time.Hour)), troubled(true, night), running}, headline{toneFailed, "2 of 3 routes are failing, the first", night}},
	} {
		if got := summarizeRoutes(test.rows); got != test.want {
			t.Errorf("got %+v, want %+v", got, test.want)
		}
	}
}

func TestStatesHaveTheWordsOfTheCommandLine(t *testing.T) {
	t.Parallel()
	for _, state := range []lease.State{lease.StateDone, lease.StateOpening, lease.StateDraining, lease.StateUnassigned, lease.StateWedged, lease.StateQuarantined} {
		label, _ := describeLease(api.Lease{State: state})
		if row := newRouteRow(api.Route{State: state}, api.WaitingLetters{}); !strings.EqualFold(label, string(state)) || row.Label != label {
			t.Errorf("%s is %q for a partition and %q for a route", state, label, row.Label)
		}
	}

	if label, tone := describeNode(api.Node{State: api.NodeGone}); label != "Gone" || tone != toneFailed {
		t.Errorf("a node that is gone is %s and %s", label, tone)
	}
}

func TestALaneShowsRunsAndTheRefusalWhereTheyHappened(t *testing.T) {
	t.Parallel()
	at := func(second int) time.Time { return night.Add(time.Duration(second) * time.Second) }
	partition := partitionRuns{api.Lease{FailingSince: at(90)}, []api.Run{
		{Epoch: 1, From: at(-50), Until: at(-20), End: "drained: the node stopped"},
		{Epoch: 2, From: at(-20), Until: at(40), End: lease.EndLost, Refusal: &api.Refusal{Time: at(55), Epoch: 3}},
		{Epoch: 3, From: at(40)},
	}}

	drawn := chooseWindow(nil, 100*time.Second, time.Time{}, at(100)).drawLane(partition, func(string) int { return 0 })
	got := fmt.Sprint(*drawn.Failing, drawn.Marks[0].extent)
	for _, b := range drawn.Bars {
		got += fmt.Sprint(" ", b.Epoch, b.extent, b.Ending)
	}

	if want := "{90 10} {40 15} 2 {0 40}lost 3 {40 60}open"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestEachWindowHasAFewTicks(t *testing.T) {
	t.Parallel()
	for span := time.Nanosecond; span > 0; span += span/3 + 1 {
		if ticks := chooseWindow(nil, span, time.Time{}, night).Ticks(); len(ticks) == 0 || len(ticks) > maxTicks {
			t.Errorf("%v has %d ticks", span, len(ticks))
		}
	}
}

func TestAPayloadIsShownInItsEncodingWithItsChanges(t *testing.T) {
	t.Parallel()
	view := func(payload string) payloadView { return viewPayload([]byte(payload), len(payload)) }

	after := view(`{"amount": 10.50, "email": "x", "day": [1]}`)
	after.markChanges(view(`{"card": 1, "amount": 10.50, "email": "a@example.com"}`))
	if got, want := fmt.Sprint(after.Fields), `[{amount 10.50 } {email "x" changed} {day [1] added} {card 1 removed}]`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}

	for payload, want := range map[string]string{"[1]": "JSON", `{"a":`: "text", "\x00\x01": "bytes", "\xff": "bytes"} {
		if got := view(payload); got.Encoding != want || got.Fields != nil {
			t.Errorf("%q is shown as %+v, want %s", payload, got, want)
		}
	}

	if long := view("x" + strings.Repeat("ü", maxShownBytes)); !long.IsCut || len(long.Text) > maxShownBytes || !utf8.ValidString(long.Text) {
		t.Errorf("a long payload is shown with %d bytes", len(long.Text))
	}
}
