package raft

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/coordinator"
	"github.com/mqbridge/mqb/lease"
)

// The leader commits a write, but is slow to apply it. A follower shows it meanwhile.
func TestALeaderServesNoReadOlderThanThatOfAFollower(t *testing.T) {
	t.Parallel()
	leader, followers := waitForLeader(t, newCluster(t, 3, Options{}))
	put(t, leader, "/x", "old")

	var writers sync.WaitGroup
	defer writers.Wait()

	leader.lessor.mu.Lock() // the leader needs it to apply a grant
	defer leader.lessor.mu.Unlock()

	writers.Go(func() { _, _ = leader.Grant(t.Context(), time.Hour) })
	waitUntil(t, "the grant", func() bool { return len(leader.store.Leases()) == 1 })
	writers.Go(func() { _, _ = leader.Txn(t.Context(), nil, []lease.Op{lease.Put("/x", []byte("new"))}) })
	waitUntil(t, "the write", func() bool { return get(t, followers[0], "/x") == "new" })

	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()

	if stored, _, err := leader.Get(ctx, "/x"); !errors.Is(err, lease.ErrUnavailable) {
		t.Errorf("the leader answers %+v: %v", stored, err)
	}
}

// A checkpoint that seemed to be old would stop its route, and a lease that seemed to be gone would end its runs.
func TestAMemberWithAnOldCopyCostsOnlyARetry(t *testing.T) {
	t.Parallel()
	for _, fault := range []string{"deposed leader", "follower that can't store"} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			old, others := waitForLeader(t, newCluster(t, 3, Options{wrapStorage: newFaultyDisk}))
			setBehind := old.setCut
			if fault != "deposed leader" {
				old, others[0] = others[0], old
				setBehind = faultyDiskOf(old).setHanging
			}

			setBehind(true)
			defer setBehind(false)
			waitUntil(t, "another leader", func() bool { name, _ := others[0].Leader(); return name != "" && name != old.options.Node })

			claim := func(ctx context.Context, at *node, epoch uint64, floor *checkpoint.Floor) (checkpoint.Claimed, error) {
				request := checkpoint.ClaimRequest{Key: "k", Epoch: epoch, Run: at.options.Node, Floor: floor}
				return checkpoint.Claim(ctx, coordinator.New(at, lease.NewKeys("test")), request)
			}
			id, grantErr := others[0].Grant(t.Context(), time.Hour)
			first, err := claim(t.Context(), others[0], 1, nil)
			if err != nil || grantErr != nil {
				t.Fatal(err, grantErr)
			}

			floor := &checkpoint.Floor{Store: "coordinator", Epoch: 1, Version: first.Record.Version}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()

			if _, err := old.KeepAlive(ctx, id); errors.Is(err, lease.ErrLeaseNotFound) {
				t.Errorf("keepalive: %v", err)
			}

			ctx, cancel = context.WithTimeout(t.Context(), time.Second)
			defer cancel()

			if _, err := claim(ctx, old, 2, floor); !errors.Is(err, lease.ErrUnavailable) {
				t.Errorf("claim: %v", err)
			}

			setBehind(false)
			if second, err := claim(t.Context(), old, 2, floor); err != nil || second.Record.Version != floor.Version+1 {
				t.Errorf("the retry claimed %+v: %v", second, err)
			}
		})
	}
}
