package raft

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"syscall"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
)

// The library replaces a leader only after a silence of up to three heartbeat timeouts. A leader that is
// known to be gone needs no such wait: its port refuses connections, or it says that it has stepped down.
//
// electSelf skips the library's pre-vote, and voters follow it even while they have a leader. So a
// candidate first asks the voters itself, and each of them checks the leader. If a majority doesn't
// agree, nothing has changed, and the library's timeouts apply.
//
// On a busy machine, two candidates may ask at once. A voter backs only one, so they can't split the real vote.

const (
	// closeDelay lets the kernel close the port of a dead process, and the followers store its last entries.
	closeDelay = 20 * time.Millisecond
	// rankDelay separates the candidates, which would otherwise block each other.
	rankDelay = 150 * time.Millisecond
	// maxPatience bounds the waits of an early election, if the heartbeat timeout is longer.
	maxPatience = 5 * time.Second
)

// leaderTerm is a term and its leader.
type leaderTerm struct {
	Leader hraft.ServerID `json:"leader"`
	Term   uint64         `json:"term"`
}

// earlyVote asks a voter whether it would replace a leader by a candidate whose log ends at LastIndex.
type earlyVote struct {
	leaderTerm
	Candidate hraft.ServerID `json:"candidate"`
	Voter     hraft.ServerID `json:"voter"`
	LastIndex uint64         `json:"last_index"`
}

// backing is the candidate that a voter has agreed to. Safe for concurrent use.
type backing struct {
	mu        sync.Mutex
	term      uint64
	candidate hraft.ServerID
	until     time.Time
}

// give backs a candidate for a while, unless another one has that promise. A duration of 0 withdraws it.
func (b *backing) give(term uint64, candidate hraft.ServerID, duration time.Duration) bool {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.term == term && b.candidate != candidate && time.Now().Before(b.until) {
		return false
	}

	b.term, b.candidate, b.until = term, candidate, time.Now().Add(duration)
	return true
}

func (e *Engine) patience() time.Duration { return min(e.options.HeartbeatTimeout, maxPatience) }

// watchLeader checks the leader whenever a member's connection has closed, or this member has stepped down.
// A candidate that was refused tries again, until the promises to others have expired.
func (e *Engine) watchLeader() {
	for wait.For(e.ctx, e.leaderDoubt) == nil && wait.Sleep(e.ctx, closeDelay) == nil {
		last := *e.lastLeader.Load()
		for began := time.Now(); e.replaceLeader(last) && time.Since(began) < 3*e.patience(); {
			_ = wait.Sleep(e.ctx, rankDelay)
		}
	}
}

// replaceLeader starts an election if this member is a voter, and a majority agrees that the leader is gone.
// It reports whether only their agreement was missing.
func (e *Engine) replaceLeader(last leaderTerm) (wasRefused bool) {
	rank, isVoter := e.candidateRank()
	if !isVoter || !e.isVacant(e.ctx, last) || wait.Sleep(e.ctx, time.Duration(rank-1)*rankDelay) != nil {
		return false
	}

	self := hraft.ServerID(e.options.Node)
	if !e.backing.give(last.Term, self, e.patience()) {
		return true
	}

	lastIndex := e.raft.Load().LastIndex()
	agreed := e.askMajority(verbEarlyVote,
		func(voter hraft.ServerID) []byte {
			return lease.Encode(earlyVote{leaderTerm: last, Candidate: self, Voter: voter, LastIndex: lastIndex})
		},
		func([]byte) bool { return true })
	if !agreed || !e.isVacant(e.ctx, last) {
		e.backing.give(last.Term, self, 0)
		return true
	}

	e.abandonedTerm.Store(last.Term)
	e.log.Info("the coordinator's leader is gone, starting an election", "was", string(last.Leader))
	e.electSelf()
	return false
}

// candidateRank returns 0 on the last leader, which has the longest log. The other voters count from 1.
func (e *Engine) candidateRank() (rank int, isVoter bool) {
	self, last := hraft.ServerID(e.options.Node), e.lastLeader.Load().Leader
	others := slices.DeleteFunc(e.voters(), func(voter hraft.Server) bool { return voter.ID == last })
	rank = 1 + slices.IndexFunc(others, func(voter hraft.Server) bool { return voter.ID == self })
	return rank, rank > 0 || self == last
}

// awaitTurn separates the candidates of the library's own elections. After a stall, their timeouts all end at
// the same moment. The longest wait is less than half of the election timeout.
func (e *Engine) awaitTurn() {
	if e.raft.Load() == nil {
		return
	}

	rank, _ := e.candidateRank()
	_ = wait.Sleep(e.ctx, e.options.ElectionTimeout/2*time.Duration(rank)/time.Duration(len(e.voters())+1))
}

// answerEarlyVote agrees if this member could vote for the candidate, and finds the leader gone too.
func (e *Engine) answerEarlyVote(ctx context.Context, body []byte) reply {
	var vote earlyVote
	if json.Unmarshal(body, &vote) != nil || string(vote.Voter) != e.options.Node || !e.admitted.Load() ||
		!e.isVacant(ctx, vote.leaderTerm) || e.raft.Load().LastIndex() > vote.LastIndex || !e.backing.give(vote.Term, vote.Candidate, e.patience()) {
		return reply{status: statusRefused}
	}

	return reply{}
}

// isVacant reports whether a leader is gone, and this member can elect its successor and hasn't begun to.
// A leader that doesn't answer may only be slow, so it isn't gone.
func (e *Engine) isVacant(ctx context.Context, last leaderTerm) bool {
	if string(last.Leader) != e.options.Node {
		at, err := e.ServerAddr(last.Leader)
		if err != nil {
			return false
		}

		leader, err := e.fetchStatusWithin(ctx, string(at), e.patience())
		hasSteppedDown := leader.Node == string(last.Leader) && leader.FollowsInTerm == last.Term
		if !hasSteppedDown && !errors.Is(err, syscall.ECONNREFUSED) {
			return false
		}
	}

	return *e.lastLeader.Load() == last && e.followsInTerm() == last.Term && e.disk.healthError() == nil
}

// followsInTerm returns the current term, or 0 if this member leads or has started an early election in it.
func (e *Engine) followsInTerm() uint64 {
	library := e.raft.Load()
	if term := library.CurrentTerm(); library.State() != hraft.Leader && e.abandonedTerm.Load() != term {
		return term
	}

	return 0
}
