package pipeline

import (
	"context"
	"errors"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Each retry of a stopped route meets the same record again.
func TestARecordThatStopsTheRouteIsNotCountedAsRefused(t *testing.T) {
	bad := errors.New("bad")
	for stop, want := range map[error]int64{bad: 0, nil: 1} {
		claim := connectors.Claim{Spec: &route.Spec{}, Reject: func(context.Context, connectors.BadRecord) error { return stop }}
		r := refuser{Claim: &claim, entries: Entries{Counts: StepCounts{End: new(StepCount)}}}

		err := r.rejectRecord(nil, &message.Message{Ordinal: 0}, nil, bad)
		if got := r.entries.Counts.End.Refused.Load(); got != want || !errors.Is(err, stop) {
			t.Errorf("stop %v: %d refused and error %v, want %d", stop, got, err, want)
		}
	}
}
