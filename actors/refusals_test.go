package actors

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/memory"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// refusals saves the refusals that wait, and returns those of the route's partition.
func (b *bench) refusals(name string) []lease.Refusal {
	b.t.Helper()
	if err := b.node.SaveTotals(b.t.Context()); err != nil {
		b.t.Fatal(err)
	}

	kv, _, err := b.c.Get(b.t.Context(), b.keys.Refusals("uid-"+name, name+".csv"))
	if err != nil {
		b.t.Fatal(err)
	}

	if kv == nil {
		return nil
	}

	refusals, err := lease.Decode[lease.Refusals](kv.Value)
	if err != nil {
		b.t.Fatal(err)
	}

	return refusals.Runs
}

// overtakenStore lets another owner claim the record just before the first promise of a part is written.
type overtakenStore struct {
	checkpoint.Store
	once *sync.Once
	// pause runs between the check of the gate and that write.
	pause func(ctx context.Context)
}

const overtakingEpoch = 7

func (s overtakenStore) Load(ctx context.Context, key string) (checkpoint.Record, error) {
	return s.Store.Load(context.WithoutCancel(ctx), key)
}

func (s overtakenStore) Swap(ctx context.Context, key string, expected uint64, rec checkpoint.Record) (err error) {
	sent := context.WithoutCancel(ctx)
	if len(rec.Intents) > 0 {
		s.once.Do(func() {
			s.pause(ctx)
			claim := rec
			claim.Epoch, claim.Run = overtakingEpoch, "other"
			err = s.Store.Swap(sent, key, expected, claim)
		})
	}

	if err != nil {
		return err
	}

	return s.Store.Swap(sent, key, expected, rec)
}

func TestFencedRunIsNotedInTheHistory(t *testing.T) {
	for name, isCutOff := range map[string]bool{"at once": false, "after its gate has closed and the coordinator is back": true} {
		t.Run(name, func(t *testing.T) {
			b := setup(t, Timing{Backoff: time.Hour, BackoffMax: time.Hour})
			store := overtakenStore{Store: memory.New(), once: new(sync.Once), pause: func(ctx context.Context) {
				if isCutOff {
					b.c.SetAvailable(false)
					<-ctx.Done()
				}
			}}
			*b.reg = *b.reg.WithStores(checkpoint.Type{
				StoreType: route.StoreType{Schemes: []string{"overtaken"}},
				Open:      func(context.Context, string) (checkpoint.Store, error) { return store, nil },
			})

			b.route("r", 100, "checkpoint_store: overtaken://store")
			status := b.await("r", "fenced", func(p lease.PartitionStatus) bool { return p.Epoch > 0 && p.State == lease.StateUnassigned })
			b.c.SetAvailable(true)

			got := b.refusals("r")
			if len(got) != 1 || got[0].Epoch != status.Epoch || got[0].Stored != overtakingEpoch || got[0].Time.IsZero() {
				t.Errorf("epoch %d was refused, but the refusals are %+v", status.Epoch, got)
			}
		})
	}
}
