package checkpoint_test

import (
	"context"
	"errors"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/memory"
	"github.com/mqbridge/mqb/internal/resume/staleread"
)

// laggingStore gives an old answer to each caller that accepts one.
type laggingStore struct {
	checkpoint.Store
	old    checkpoint.Record
	oldErr error
}

func (s laggingStore) Load(ctx context.Context, key string) (checkpoint.Record, error) {
	if staleread.IsAllowed(ctx) {
		return s.old, s.oldErr
	}

	return s.Store.Load(ctx, key)
}

func TestAClaimIsRefusedOnlyByTheCurrentRecord(t *testing.T) {
	for name, store := range map[string]laggingStore{
		"missing":         {oldErr: checkpoint.ErrNotFound},
		"torn":            {oldErr: checkpoint.ErrRegressed},
		"below the floor": {old: checkpoint.Record{Epoch: 1, Version: 1}},
		"not yet adopted": {old: checkpoint.Record{Epoch: 1, Version: 2, ClusterUID: "other"}},
	} {
		t.Run(name, func(t *testing.T) {
			store.Store = memory.New()
			for version := range uint64(3) {
				if err := store.Swap(t.Context(), "key", version, checkpoint.Record{Epoch: 1, Version: version + 1}); err != nil {
					t.Fatal(err)
				}
			}

			request := checkpoint.ClaimRequest{Key: "key", Epoch: 2, Floor: &checkpoint.Floor{Store: store.Identity(), Epoch: 1, Version: 4}}
			if _, err := checkpoint.Claim(t.Context(), store, request); !errors.Is(err, checkpoint.ErrRegressed) {
				t.Errorf("below its floor: %v", err)
			}

			request.Floor.Version = 2
			if claimed, err := checkpoint.Claim(t.Context(), store, request); err != nil || claimed.Record.Version != 4 {
				t.Errorf("version %d, %v; want 4", claimed.Record.Version, err)
			}
		})
	}
}
