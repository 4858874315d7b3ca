package lease_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/memory"
)

// lateClient hears of each revision half a second late, like a client of etcd with its next keepalive.
type lateClient struct {
	*memory.Client
	watches atomic.Int64 // that are open
}

const lateness = 500 * time.Millisecond

func (c *lateClient) RevisionAge(revision int64) time.Duration {
	return max(0, c.Client.RevisionAge(revision)-lateness)
}

func (c *lateClient) Watch(ctx context.Context, prefix string, from int64) <-chan lease.WatchResponse {
	c.watches.Add(1)
	context.AfterFunc(ctx, func() { c.watches.Add(-1) })
	return c.Client.Watch(ctx, prefix, from)
}

// agedPulse writes a pulse as each release does, and lets time pass.
func agedPulse(t *testing.T, c lease.Coordinator, age time.Duration) lease.KV {
	t.Helper()
	key := lease.NewKeys("c").Pulse("other")
	result, err := c.Txn(t.Context(), nil, []lease.Op{lease.Put(key, lease.Encode(lease.Pulse{}))})
	if err != nil {
		t.Fatal(err)
	}

	<-time.After(age)
	return lease.KV{Key: key, ModRevision: result.Revision}
}

func runPulseWatch(t *testing.T, c lease.Coordinator) *lease.PulseWatch {
	watch := lease.NewPulseWatch(c, lease.NewKeys("c"), nil)
	go watch.Run(t.Context())
	synctest.Wait()
	return watch
}

func TestPulsesAreWatchedOnlyWhileSomebodyAsks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := &lateClient{Client: memory.New()}
		defer client.Close()
		watch := runPulseWatch(t, client)

		for range 2 {
			silent := agedPulse(t, client, time.Minute)
			if watches, age := client.watches.Load(), watch.Age(silent); watches != 0 || age != time.Minute-lateness {
				t.Errorf("the first question finds %d watches and the age %v", watches, age)
			}

			synctest.Wait()
			if age := watch.Age(silent); age != time.Minute-lateness {
				t.Errorf("the new watch changes the age to %v", age)
			}

			for range 5 {
				if age := watch.Age(agedPulse(t, client, 20*time.Second)); age != 20*time.Second {
					t.Errorf("a later question finds the age %v", age)
				}
			}
		}
	})
}

func TestPulsesAreAlwaysWatchedIfTheCoordinatorDatesNoRevisions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := memory.New()
		defer client.Close()
		watch := runPulseWatch(t, struct{ lease.Coordinator }{client})

		for range 2 {
			if age := watch.Age(agedPulse(t, client, time.Minute)); age != time.Minute {
				t.Errorf("age %v", age)
			}
		}
	})
}
