package actors

import (
	"context"
	"errors"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/resume/staleread"
)

// twoFacedStore has one record for callers that accept an old one. It has no current one if that is the zero record.
type twoFacedStore struct {
	checkpoint.Store
	old, current checkpoint.Record
}

func (s twoFacedStore) Load(ctx context.Context, _ string) (checkpoint.Record, error) {
	switch {
	case staleread.IsAllowed(ctx):
		return s.old, nil
	case s.current.Epoch == 0:
		return s.current, errors.New("too few replicas to confirm the read")
	}

	return s.current, nil
}

// A run that ends during an outage of the coordinator can't start again.
func TestOnlyASuccessorFailsTheCheckOfAFence(t *testing.T) {
	before, own, after := checkpoint.Record{Epoch: 1, Run: "a"}, checkpoint.Record{Epoch: 2, Run: "b"}, checkpoint.Record{Epoch: 3, Run: "c"}
	for name, c := range map[string]struct {
		store twoFacedStore
		want  error
	}{
		"the store can't write":     {twoFacedStore{old: own}, nil},
		"an answer before the run":  {twoFacedStore{old: before, current: own}, nil},
		"a successor":               {twoFacedStore{old: after}, checkpoint.ErrFenced},
		"a store that was restored": {twoFacedStore{old: before, current: before}, checkpoint.ErrFenced},
	} {
		check := (&attempt{view: &partitionView{}}).newFenceCheck(c.store, connectors.Claim{Epoch: own.Epoch, Run: own.Run})
		if err := check(t.Context()); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}
