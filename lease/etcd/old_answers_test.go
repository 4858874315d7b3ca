//go:build servers

package etcd

import (
	"context"
	"errors"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/coordinator"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/test/harness"
)

// pastKV makes a member answer reads from its own copy without asking the others, as some releases do after a pause.
type pastKV struct{ clientv3.KV }

func (k pastKV) Get(ctx context.Context, key string, options ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	return k.KV.Get(ctx, key, append(options, clientv3.WithSerializable())...)
}

func claimAt(t *testing.T, c *Coordinator, epoch uint64, before checkpoint.Record) (checkpoint.Record, error) {
	request := checkpoint.ClaimRequest{Key: "k", Epoch: epoch}
	if before.Version > 0 {
		request.Floor = &checkpoint.Floor{Store: "coordinator", Epoch: before.Epoch, Version: before.Version}
	}

	claimed, err := checkpoint.Claim(within(t), coordinator.New(c, lease.NewKeys("test")), request)
	return claimed.Record, err
}

func TestAMemberThatReadsFromThePastStopsNoRoute(t *testing.T) {
	t.Parallel()
	cluster := harness.EtcdBehindProxies(t, 3, steadyLeader...)
	leader := cluster.Leader(t)
	behind := followersOf(cluster, leader)[0]
	previous := open(t, Options{Endpoints: []string{leader.Addr}})

	// A client of one member has no monitor, which would use the member while the test changes it.
	c, other := open(t, Options{Endpoints: []string{behind.Addr}}), open(t, Options{Endpoints: []string{leader.Addr}})
	c.members[0].client.KV = pastKV{c.members[0].client.KV}
	c.members = append(c.members, other.members[0])
	defer func() { c.members = c.members[:1] }()

	defer behind.CutFromPeers()()
	record, err := claimAt(t, previous, 1, checkpoint.Record{})
	if err != nil {
		t.Fatal(err)
	}

	// The next owner acquires the partition at a member that works, and then reads at the other one.
	c.preferred.Store(c.members[1])
	put(t, c, "/owner", "next")
	c.preferred.Store(c.members[0])
	if next, err := claimAt(t, c, 2, record); err != nil || next.Version != record.Version+1 {
		t.Errorf("claimed %+v: %v", next, err)
	}

	pretendHealthy(c)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()

	if kvs, _, err := c.List(ctx, "/owner"); len(kvs) == 0 && !errors.Is(err, lease.ErrUnavailable) {
		t.Errorf("the list lacks the client's own write: %v", err)
	}
}

func TestARestoredEtcdStillStopsARoute(t *testing.T) {
	t.Parallel()
	cluster := harness.Etcd(t, 1)
	c := open(t, Options{Endpoints: cluster.Endpoints()})
	first, firstErr := claimAt(t, c, 1, checkpoint.Record{})
	snapshot := cluster.Snapshot(t)
	second, err := claimAt(t, c, 2, first)
	if err != nil || firstErr != nil {
		t.Fatal(err, firstErr)
	}

	seen := c.seen.Load()
	cluster.Kill()
	cluster.Restore(t, snapshot)
	if _, err := claimAt(t, c, 3, second); !errors.Is(err, checkpoint.ErrRegressed) {
		t.Errorf("claim: %v", err)
	}

	if now := c.seen.Load(); now >= seen {
		t.Errorf("reads still go through the log: they must reach revision %d", now)
	}

	if next, err := claimAt(t, c, 3, first); err != nil || next.Version != first.Version+1 {
		t.Errorf("the restored record has changed: %+v, %v", next, err)
	}
}

func TestADeposedLeaderEndsNoLeaseThatItDoesNotKnow(t *testing.T) {
	t.Parallel()
	cluster := harness.EtcdBehindProxies(t, 3, steadyLeader...)
	old := cluster.Leader(t)
	followers := followersOf(cluster, old)
	atOld := open(t, Options{Endpoints: []string{old.Addr}})
	put(t, atOld, "/x", "")

	// A frozen leader counts no time, so it wakes up as a leader.
	old.Process().Freeze()
	heal := old.CutFromPeers()
	defer heal()

	var id lease.LeaseID
	atNew := open(t, Options{Endpoints: []string{followers[0].Addr, followers[1].Addr}})
	harness.Eventually(t, time.Minute, func() (err error) {
		id, err = atNew.Grant(within(t), time.Hour)
		return err
	})

	old.Process().Thaw()
	for range 5 {
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		_, err := atOld.KeepAlive(ctx, id)
		cancel()
		if errors.Is(err, lease.ErrLeaseNotFound) {
			t.Fatal(err)
		}
	}

	heal()
	harness.Eventually(t, time.Minute, func() error { _, err := atOld.KeepAlive(within(t), id); return err })
	if _, err := atOld.KeepAlive(within(t), id+1<<32); !errors.Is(err, lease.ErrLeaseNotFound) {
		t.Errorf("a lease that doesn't exist: %v", err)
	}
}
