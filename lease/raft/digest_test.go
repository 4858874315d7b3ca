package raft

import (
	"context"
	"maps"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/kv"
)

func digestsOf(t *testing.T, member *node) map[string]string {
	t.Helper()
	digests, err := member.Digests(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	return digests
}

func wantSameState(t *testing.T, member *node) {
	t.Helper()
	digests := digestsOf(t, member)
	if distinct := slices.Compact(slices.Sorted(maps.Values(digests))); len(digests) != 3 || len(distinct) != 1 || distinct[0] == "" {
		t.Fatalf("digests at %s: %v", member.options.Node, digests)
	}
}

func TestMembersHaveTheSameDigestWhileTheyAreWritten(t *testing.T) {
	t.Parallel()
	nodes := newCluster(t, 3, Options{})
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()

	for _, member := range nodes {
		writers.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				id, _ := member.Grant(ctx, 50*time.Millisecond)
				_, _ = member.Txn(ctx, nil, []lease.Op{lease.PutLeased("/"+strconv.Itoa(i%10), nil, id)})
			}
		})
	}

	for i := range 30 {
		wantSameState(t, nodes[i%3])
	}
}

func TestAMemberThatLagsHasNoDigest(t *testing.T) {
	t.Parallel()
	nodes := newCluster(t, 3, Options{wrapStorage: newFaultyDisk})
	leader, followers := waitForLeader(t, nodes)
	faultyDiskOf(followers[0]).setHanging(true)
	defer faultyDiskOf(followers[0]).setHanging(false)
	put(t, leader, "/x", "1")

	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()

	digests, err := leader.Digests(ctx)
	if late, ok := digests[followers[0].options.Node]; err != nil || !ok || late != "" {
		t.Fatalf("%v: %v", digests, err)
	}

	faultyDiskOf(followers[0]).setHanging(false)
	wantSameState(t, leader)
}

func TestAMemberThatDiffersIsFoundAndRepairedByJoiningAgain(t *testing.T) {
	t.Parallel()
	for _, role := range []string{"leader", "follower"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			nodes := newCluster(t, 3, Options{})
			odd, others := waitForLeader(t, nodes)
			if role == "follower" {
				odd, others[0] = others[0], odd
			}

			put(t, odd, "/x", "right")
			get(t, odd, "/x")
			stored, _ := odd.store.Get("/x")
			copy(stored.Value, "wrong")

			digests := digestsOf(t, others[0])
			if own, other := digests[odd.options.Node], digests[others[0].options.Node]; own == "" || own == other || other != digests[others[1].options.Node] {
				t.Fatalf("%s differs, but the digests are %v", odd.options.Node, digests)
			}

			odd.stop()
			if err := os.RemoveAll(odd.options.DataDir); err != nil {
				t.Fatal(err)
			}

			odd.options.Join = []string{others[0].options.Advertise}
			odd.reopen(false)
			waitUntil(t, "ready", odd.IsReady)
			waitForVoters(t, odd, 3)
			if value := get(t, odd, "/x"); value != "right" {
				t.Errorf("read %q", value)
			}

			wantSameState(t, odd)
		})
	}
}

// Members of two releases would seem to differ if they took different digests at the same marker.
func TestTheMarkerChangesWithTheFormatOfSnapshots(t *testing.T) {
	t.Parallel()
	member := newCluster(t, 1, Options{})[0]
	id, err := member.Grant(t.Context(), time.Hour)
	if err == nil {
		_, err = member.Txn(t.Context(), nil, []lease.Op{lease.PutLeased("/x", []byte("1"), id)})
	}

	want := map[string]string{"raft/digest/1/": "b20f61bf89dc394a3f8be276ecd915e90ce98eacce2b202bf76d4de784b5a0ec"}[markerPrefix]
	if got := digestsOf(t, member)["n0"]; err != nil || got != want {
		t.Errorf("the digest is %s, want %s: %v", got, want, err)
	}
}

func TestStatesThatNobodyAsksForAreDropped(t *testing.T) {
	var marked markedStates
	store := kv.New(kv.Options{})
	for index := range uint64(2 * maxMarkedStates) {
		marked.noteCommand(index, &kv.Command{Compares: []lease.Compare{lease.Absent(markerPrefix)}}, store)
	}

	kept := len(marked.states)
	marked.noteCommand(2*snapshotEntries, &kv.Command{}, store)
	if kept != maxMarkedStates || len(marked.states) > 0 {
		t.Errorf("%d states are kept at first, and %d later", kept, len(marked.states))
	}
}
