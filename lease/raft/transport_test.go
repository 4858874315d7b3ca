package raft

import (
	"fmt"
	"testing"

	hraft "github.com/hashicorp/raft"

	"github.com/mqbridge/mqb/internal/testkit"
)

// Regression: a member that returned during an election applied a write that its successor never got.
func TestAFollowerNeverCommitsTheEntryOfADeposedLeader(t *testing.T) {
	t.Parallel()
	leader := newNode(t, "leader", t.TempDir(), Options{})
	follower := newNode(t, "follower", t.TempDir(), Options{Join: []string{fmt.Sprintf("127.0.0.1:%d", testkit.FreePort(t))}})
	follower.admitted.Store(true) // it has an empty log, and hears only from this test

	noop := func(index, term uint64) *hraft.Log { return &hraft.Log{Index: index, Term: term, Type: hraft.LogNoop} }
	for _, step := range []struct {
		name      string
		request   hraft.AppendEntriesRequest
		committed uint64
	}{
		{"two entries of the old leader", hraft.AppendEntriesRequest{Term: 1, Entries: []*hraft.Log{noop(1, 1), noop(2, 1)}}, 0},
		{"the new leader compares the first", hraft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, LeaderCommitIndex: 2}, 1},
		{"it replaces the second", hraft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, LeaderCommitIndex: 2, Entries: []*hraft.Log{noop(2, 2)}}, 2},
	} {
		step.request.RPCHeader = hraft.RPCHeader{ProtocolVersion: hraft.ProtocolVersionMax, ID: []byte("leader"), Addr: []byte(leader.options.Advertise)}

		var answer hraft.AppendEntriesResponse
		err := leader.transport.AppendEntries("follower", hraft.ServerAddress(follower.options.Advertise), &step.request, &answer)
		if got := follower.raft.Load().CommitIndex(); err != nil || !answer.Success || got != step.committed {
			t.Fatalf("%s: %d entries are committed, want %d (%+v, %v)", step.name, got, step.committed, answer, err)
		}
	}
}
