package raft

import (
	"testing"
	"time"

	hraft "github.com/hashicorp/raft"
)

// A follower that is cut off calls elections, and continues with them when it is back. It must not
// depose the leader, and no call of the other members may wait for it.
func TestABadFollowerDisturbsNoOtherMember(t *testing.T) {
	for name, harm := range map[string]func(follower *node, isBad bool){
		"cut off": func(follower *node, isBad bool) {
			follower.setCut(isBad)
			if isBad {
				waitUntil(follower.t, "a candidate", func() bool { return follower.raft.Load().State() == hraft.Candidate })
			}
		},
		"slow without limit": func(follower *node, isBad bool) { faultyDiskOf(follower).setHanging(isBad) },
	} {
		t.Run(name, func(t *testing.T) {
			nodes := newCluster(t, 3, Options{wrapStorage: newFaultyDisk})
			leader, followers := waitForLeader(t, nodes)
			bad, healthy := followers[0], followers[1]
			term := leader.raft.Load().CurrentTerm()
			id, err := healthy.Grant(t.Context(), time.Hour)
			if err != nil {
				t.Fatal(err)
			}

			harm(bad, true)
			defer harm(bad, false)
			for _, member := range []*node{leader, healthy} {
				put(t, member, "/last", member.options.Node)
				if _, err := member.KeepAlive(t.Context(), id); err != nil || get(t, member, "/last") != member.options.Node {
					t.Errorf("%s: keepalive: %v, or a stale read", member.options.Node, err)
				}
			}

			harm(bad, false)
			if got := get(t, bad, "/last"); got != healthy.options.Node {
				t.Errorf("the follower reads %q", got)
			}

			for _, member := range nodes {
				if now := member.raft.Load().CurrentTerm(); now != term {
					t.Errorf("%s is in term %d, and was in %d", member.options.Node, now, term)
				}
			}
		})
	}
}
