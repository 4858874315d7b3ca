package raft

import (
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/testkit"
)

// newPatientCluster starts members whose timeouts never end during a test, so only an early election can
// give them a new leader. The followers are in the order of their ranks, and non-voters come last.
func newPatientCluster(t *testing.T, members, voters int) (leader *node, followers []*node) {
	t.Helper()
	nodes := newCluster(t, members, Options{Voters: voters, HeartbeatTimeout: time.Hour})
	for _, member := range nodes {
		t.Cleanup(member.kill) // Close could wait an hour to transfer the leadership
	}

	leader, followers = waitForLeader(t, nodes)
	put(t, leader, "/x", "old")
	for _, follower := range followers {
		get(t, follower, "/x")
	}

	return leader, followers
}

// kill closes the port and the connections, without a transfer of the leadership.
func (n *node) kill() {
	_ = n.listener.Close()
	n.setCut(true)
	_ = n.raft.Load().Shutdown().Error()
}

func (n *node) header() hraft.RPCHeader {
	return hraft.RPCHeader{ProtocolVersion: hraft.ProtocolVersionMax, ID: []byte(n.options.Node), Addr: []byte(n.options.Advertise)}
}

// checkTerm writes through each member, and checks its term afterwards.
func checkTerm(t *testing.T, nodes []*node, want uint64) {
	t.Helper()
	for _, member := range nodes {
		putUntilCommitted(t, member, "/x", member.options.Node)
		get(t, member, "/x")
		if term := member.raft.Load().CurrentTerm(); term != want {
			t.Errorf("%s is in term %d, want %d", member.options.Node, term, want)
		}
	}
}

func TestAKilledLeaderIsReplacedInOneElectionWithoutATimeout(t *testing.T) {
	t.Parallel()
	for _, size := range []struct{ members, voters int }{{3, 3}, {6, 3}, {5, 5}} {
		t.Run(fmt.Sprintf("%d members, %d voters", size.members, size.voters), func(t *testing.T) {
			leader, followers := newPatientCluster(t, size.members, size.voters)
			term := leader.raft.Load().CurrentTerm()

			leader.kill()
			checkTerm(t, followers, term+1)

			// A member that learns of the death late must leave the successor alone.
			for _, late := range followers {
				late.replaceLeader(leaderTerm{Leader: hraft.ServerID(leader.options.Node), Term: term})
			}

			checkTerm(t, followers, term+1)
		})
	}
}

func TestAVoterBacksOneCandidateAtATime(t *testing.T) {
	t.Parallel()
	var voter backing
	got := []bool{
		voter.give(2, "a", time.Hour), voter.give(2, "b", time.Hour), voter.give(2, "a", 0),
		voter.give(2, "b", time.Hour), voter.give(3, "a", time.Hour),
	}
	if !slices.Equal(got, []bool{true, false, true, true, true}) {
		t.Errorf("it agrees %v", got)
	}
}

func TestAVoterWithAShorterLogLeavesTheElectionToTheNext(t *testing.T) {
	t.Parallel()
	leader, followers := newPatientCluster(t, 3, 3)
	first, term := followers[0], leader.raft.Load().CurrentTerm()

	// The leader can no longer reach the first follower.
	leader.membershipMu.Lock() // or it would save the address
	defer leader.membershipMu.Unlock()
	leader.recordAddress(candidate{Node: first.options.Node, Address: fmt.Sprintf("127.0.0.1:%d", testkit.FreePort(t))})
	first.setCut(true)
	put(t, leader, "/x", "new")
	first.setCut(false)

	leader.kill()
	wait.Wake(first.leaderDoubt)
	checkTerm(t, followers, term+1)
}

func TestADeadIdleConnectionCostsNoElection(t *testing.T) {
	t.Parallel()
	leader, followers := newPatientCluster(t, 3, 3)
	first, second, term := followers[0], followers[1], leader.raft.Load().CurrentTerm()

	request := hraft.RequestPreVoteRequest{RPCHeader: first.header()}
	err := first.transport.RequestPreVote(hraft.ServerID(second.options.Node), hraft.ServerAddress(second.options.Advertise), &request, &hraft.RequestPreVoteResponse{})
	if err != nil {
		t.Fatal(err)
	}

	second.restart(false)
	putUntilCommitted(t, second, "/x", "new")
	for _, follower := range followers {
		get(t, follower, "/x")
	}

	leader.kill()
	checkTerm(t, followers, term+1)
}

func TestALeaderThatHasSteppedDownIsReplacedWithoutATimeout(t *testing.T) {
	t.Parallel()
	leader, followers := newPatientCluster(t, 3, 3)
	term := leader.raft.Load().CurrentTerm()

	// A leader that receives entries of its own term becomes a follower, as it does after a stall.
	request := hraft.AppendEntriesRequest{RPCHeader: leader.header(), Term: term, PrevLogEntry: leader.raft.Load().LastIndex(), PrevLogTerm: term}
	err := leader.transport.AppendEntries(hraft.ServerID(leader.options.Node), hraft.ServerAddress(leader.options.Advertise), &request, &hraft.AppendEntriesResponse{})
	if err != nil {
		t.Fatal(err)
	}

	checkTerm(t, append(followers, leader), term+1)
}

func TestAHealthyLeaderIsNotDeposedEarly(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()

	leader, followers := newPatientCluster(t, 5, 5)
	term := leader.raft.Load().CurrentTerm()
	for _, view := range []struct {
		name, address string
		misled        []*node
	}{
		{"it refuses a minority", fmt.Sprintf("127.0.0.1:%d", testkit.FreePort(t)), followers[:2]},
		{"it is slow for all", silent.Addr().String(), followers},
	} {
		for _, follower := range view.misled {
			follower.recordAddress(candidate{Node: leader.options.Node, Address: view.address})
		}

		for _, member := range []*node{leader, followers[0]} {
			if member.replaceLeader(*member.lastLeader.Load()); member.abandonedTerm.Load() != 0 {
				t.Fatalf("%s: %s has started an election", view.name, member.options.Node)
			}
		}
	}

	checkTerm(t, append(followers, leader), term)
}

func TestOnlyVotersHaveRanksAndGrantedPreVotesWaitForThem(t *testing.T) {
	t.Parallel()
	leader, followers := newPatientCluster(t, 4, 3)

	var ranks []int
	for _, member := range append(followers, leader) {
		if rank, isVoter := member.candidateRank(); isVoter {
			ranks = append(ranks, rank)
		}
	}

	if !slices.Equal(ranks, []int{1, 2, 0}) {
		t.Errorf("the ranks are %v", ranks)
	}

	// A follower grants a pre-vote to its own leader only.
	library, voter := leader.raft.Load(), followers[1].options
	for member, isGranted := range map[*node]bool{leader: true, followers[0]: false} {
		hasWaited := false
		sender := transport{NetworkTransport: member.transport.NetworkTransport, awaitTurn: func() { hasWaited = true }}
		request := hraft.RequestPreVoteRequest{RPCHeader: member.header(), Term: library.CurrentTerm() + 1, LastLogTerm: library.CurrentTerm(), LastLogIndex: library.LastIndex()}
		err := sender.RequestPreVote(hraft.ServerID(voter.Node), hraft.ServerAddress(voter.Advertise), &request, &hraft.RequestPreVoteResponse{})
		if err != nil || hasWaited != isGranted {
			t.Errorf("%s has waited: %v, want %v (%v)", member.options.Node, hasWaited, isGranted, err)
		}
	}
}
