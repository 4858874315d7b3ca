package raft

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v6"
	hraft "github.com/hashicorp/raft"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
)

// Member is one node of the group.
type Member struct {
	Node, Address string
	Voter, Leader bool
	// Reachable is true if the node answered this member just now.
	Reachable bool
}

// candidate is a node that wants to join, or that has a new address.
type candidate struct {
	Node     string `json:"node"`
	Address  string `json:"address"`
	Instance string `json:"instance"`
}

type memberStatus struct {
	Node      string `json:"node"`
	Instance  string `json:"instance"`
	LastIndex uint64 `json:"last_index"`
	// FollowsInTerm is the result of followsInTerm. Older releases don't send it.
	FollowsInTerm uint64 `json:"follows_in_term"`
}

// addressChange is an announced address that is not in the configuration yet. It is
// valid while the configuration still has the address from.
type addressChange struct{ from, to hraft.ServerAddress }

const (
	// memberTimeout limits a status request to one member.
	memberTimeout = 300 * time.Millisecond
	// maxVoterLag is how many entries a member may lag behind when it becomes a voter.
	maxVoterLag = 64
)

func (e *Engine) servers() []hraft.Server {
	return e.raft.Load().GetConfiguration().Configuration().Servers
}

func (e *Engine) voters() []hraft.Server {
	return slices.DeleteFunc(slices.Clone(e.servers()), func(server hraft.Server) bool { return server.Suffrage != hraft.Voter })
}

func (e *Engine) findServer(id hraft.ServerID) (hraft.Server, bool) {
	for _, server := range e.servers() {
		if server.ID == id {
			return server, true
		}
	}

	return hraft.Server{}, false
}

// ServerAddr returns the address that a member announced last, or the one in the
// configuration. If all members have new addresses, they must find each other before a
// leader can save those addresses.
func (e *Engine) ServerAddr(id hraft.ServerID) (hraft.ServerAddress, error) {
	if e.raft.Load() == nil {
		return "", errors.New("raft: not started")
	}

	server, ok := e.findServer(id)
	if !ok {
		return "", fmt.Errorf("raft: no member %s", id)
	}

	e.mu.Lock()
	defer e.mu.Unlock()
	if change, ok := e.addressChanges[id]; ok && change.from == server.Address {
		return change.to, nil
	}

	return server.Address, nil
}

// Members returns all members, and whether this member can reach them.
func (e *Engine) Members(ctx context.Context) []Member {
	leader, _, _ := e.currentLeader()
	servers := e.servers()
	members := make([]Member, len(servers))
	var wg sync.WaitGroup
	for i, server := range servers {
		at, err := e.ServerAddr(server.ID)
		if err != nil {
			at = server.Address
		}

		members[i] = Member{Node: string(server.ID), Address: string(at), Voter: server.Suffrage == hraft.Voter, Leader: server.ID == leader}
		if string(server.ID) == e.options.Node {
			members[i].Reachable = true
			continue
		}

		wg.Go(func() {
			st, err := e.fetchStatus(ctx, string(at))
			members[i].Reachable = err == nil && st.Node == string(server.ID)
		})
	}

	wg.Wait()
	return members
}

// Remove removes a node from the group. If the node was a voter, a follower replaces
// it. To join again, the node must start with an empty data directory.
func (e *Engine) Remove(ctx context.Context, node string) error {
	if _, err := e.callLeader(ctx, verbRemove, []byte(node), true); err != nil {
		return fmt.Errorf("raft: remove %s: %w", node, err)
	}

	return nil
}

// handleMembership executes requests about membership.
func (e *Engine) handleMembership(ctx context.Context, verb verb, body []byte) reply {
	switch verb {
	case verbStatus:
		return reply{body: lease.Encode(memberStatus{
			Node: e.options.Node, Instance: e.instance, LastIndex: e.raft.Load().LastIndex(), FollowsInTerm: e.followsInTerm(),
		})}
	case verbRemove:
		return e.changeMembers(func() error { return e.removeMember(string(body)) })
	}

	var candidate candidate
	if err := json.Unmarshal(body, &candidate); err != nil || candidate.Node == "" || candidate.Address == "" {
		return refusedReply(errors.New("malformed candidate"))
	}

	switch verb {
	case verbJoin:
		if !e.admitted.Load() {
			return reply{status: statusNotLeader}
		}

		_, err := e.callLeader(ctx, verbAdmit, body, true)
		var refused *refusedError
		switch {
		case errors.As(err, &refused):
			return refusedReply(errors.New(refused.reason))
		case err != nil:
			return reply{status: statusNotLeader}
		}

		return reply{}
	case verbAdmit:
		return e.changeMembers(func() error { return e.admitMember(ctx, candidate) })
	case verbAnnounce:
		e.recordAddress(candidate)
		// The leader may have a new address too, which the sender cannot know.
		if id, at, _ := e.currentLeader(); id != "" && string(id) != e.options.Node {
			if _, err := e.peers.callMember(ctx, string(at), verbMoved, body); err != nil {
				e.log.Debug("cannot forward the new address of a node", "node", candidate.Node, "error", err)
			}
		}

		return reply{}
	case verbMoved:
		e.recordAddress(candidate)
		return reply{}
	default:
		return refusedReply(fmt.Errorf("unknown verb %d", verb))
	}
}

// changeMembers runs one membership change on the leader, after all earlier ones.
func (e *Engine) changeMembers(change func() error) reply {
	if e.readyTerm.Load() == 0 {
		return reply{status: statusNotLeader}
	}

	e.membershipMu.Lock()
	defer e.membershipMu.Unlock()
	err := change()
	var refused *refusedError
	switch {
	case err == nil:
		wait.Wake(e.maintenance)
		return reply{}
	case errors.As(err, &refused):
		return refusedReply(errors.New(refused.reason))
	case isNeverInLog(err), errors.Is(err, hraft.ErrLeadershipLost):
		return reply{status: statusNotLeader}
	}

	return refusedReply(err)
}

// admitMember adds a node without data as a follower. maintainMembers makes it a voter
// later. If the node was a member before, it has lost its data and no longer knows its
// votes. It is then removed first, by a majority of the other members.
func (e *Engine) admitMember(ctx context.Context, candidate candidate) error {
	library := e.raft.Load()
	id := hraft.ServerID(candidate.Node)
	if candidate.Node == e.options.Node {
		return &refusedError{reason: "node " + candidate.Node + " is the leader"}
	}

	if old, ok := e.findServer(id); ok {
		at, _ := e.ServerAddr(id)
		if st, err := e.fetchStatus(ctx, string(at)); err == nil && st.Node == candidate.Node && st.Instance != candidate.Instance {
			return &refusedError{reason: fmt.Sprintf("another node with the name %s runs at %s (choose another name)", candidate.Node, at)}
		}

		e.log.Info("node joins again after it lost its data", "node", candidate.Node, "was", string(old.Address))
		if err := e.reconfigure(func() hraft.IndexFuture { return library.RemoveServer(id, 0, callTimeout) }); err != nil {
			return err
		}
	}

	if err := e.reconfigure(func() hraft.IndexFuture {
		return library.AddNonvoter(id, hraft.ServerAddress(candidate.Address), 0, callTimeout)
	}); err != nil {
		return err
	}

	e.log.Info("node joined the coordinator", "node", candidate.Node, "address", candidate.Address)
	return nil
}

func (e *Engine) removeMember(node string) error {
	id := hraft.ServerID(node)
	if _, ok := e.findServer(id); !ok {
		return &refusedError{reason: "the node is not a member"}
	}

	if voters := e.voters(); len(voters) == 1 && voters[0].ID == id {
		return &refusedError{reason: "it is the only voter"}
	}

	if err := e.reconfigure(func() hraft.IndexFuture { return e.raft.Load().RemoveServer(id, 0, callTimeout) }); err != nil {
		return err
	}

	e.log.Info("node removed from the coordinator", "node", node)
	return nil
}

// recordAddress remembers a member's new address.
func (e *Engine) recordAddress(candidate candidate) {
	id := hraft.ServerID(candidate.Node)
	server, ok := e.findServer(id)
	if !ok {
		return
	}

	e.mu.Lock()
	if string(server.Address) == candidate.Address {
		delete(e.addressChanges, id)
	} else {
		e.addressChanges[id] = addressChange{from: server.Address, to: hraft.ServerAddress(candidate.Address)}
	}

	e.mu.Unlock()
	wait.Wake(e.maintenance)
}

func (e *Engine) fetchStatus(ctx context.Context, address string) (memberStatus, error) {
	return e.fetchStatusWithin(ctx, address, memberTimeout)
}

func (e *Engine) fetchStatusWithin(ctx context.Context, address string, timeout time.Duration) (memberStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	reply, err := e.peers.callMember(ctx, address, verbStatus, nil)
	var st memberStatus
	if err == nil {
		err = json.Unmarshal(reply.body, &st)
	}

	return st, err
}

// maintainMembers saves new addresses and promotes voters while this member leads.
func (e *Engine) maintainMembers() {
	tick := time.NewTicker(250 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-e.maintenance:
		case <-e.ctx.Done():
			return
		}

		if e.readyTerm.Load() == 0 {
			continue
		}

		e.membershipMu.Lock()
		err := e.saveAddresses()
		if err == nil {
			err = e.promoteVoters()
		}

		e.membershipMu.Unlock()
		if err != nil && e.ctx.Err() == nil {
			e.log.Debug("cannot update the members", "error", err)
		}
	}
}

func (e *Engine) saveAddresses() error {
	for _, server := range e.servers() {
		at, err := e.ServerAddr(server.ID)
		if err != nil {
			return err
		}

		if string(server.ID) == e.options.Node {
			at = hraft.ServerAddress(e.options.Advertise)
		}

		if at == server.Address {
			continue
		}

		add := e.raft.Load().AddNonvoter
		if server.Suffrage == hraft.Voter {
			add = e.raft.Load().AddVoter
		}

		if err := e.reconfigure(func() hraft.IndexFuture { return add(server.ID, at, 0, callTimeout) }); err != nil {
			return err
		}

		e.log.Info("node moved", "node", string(server.ID), "from", string(server.Address), "to", string(at))
	}

	return nil
}

// promoteVoters makes voters of the followers that have caught up, up to
// Options.Voters. The number stays odd, because four voters survive no more failures
// than three.
func (e *Engine) promoteVoters() error {
	servers := e.servers()
	voters := len(e.voters())
	if voters >= e.options.Voters || voters == len(servers) {
		return nil
	}

	var ready []hraft.Server
	for _, server := range servers {
		if server.Suffrage == hraft.Voter {
			continue
		}

		at, err := e.ServerAddr(server.ID)
		if err != nil {
			return err
		}

		st, err := e.fetchStatus(e.ctx, string(at))
		if err == nil && st.Node == string(server.ID) && st.LastIndex+maxVoterLag >= e.raft.Load().CommitIndex() && st.LastIndex > 0 {
			ready = append(ready, server)
		}
	}

	target := min(e.options.Voters, voters+len(ready))
	if target%2 == 0 {
		target--
	}

	for _, server := range ready[:max(0, target-voters)] {
		if err := e.reconfigure(func() hraft.IndexFuture { return e.raft.Load().AddVoter(server.ID, server.Address, 0, callTimeout) }); err != nil {
			return err
		}

		e.log.Info("node became a voter", "node", string(server.ID))
	}

	return nil
}

// joinGroup asks the members of Options.Join until one of them admits this node, or
// until it may create the group itself.
func (e *Engine) joinGroup() {
	body := lease.Encode(candidate{Node: e.options.Node, Address: e.options.Advertise, Instance: e.instance})
	pause := backoff.NewExponentialBackOff()
	pause.InitialInterval, pause.MaxInterval = 100*time.Millisecond, 2*time.Second
	for tries := 0; ; tries++ {
		for _, to := range e.options.Join {
			ctx, cancel := context.WithTimeout(e.ctx, callTimeout)
			reply, err := e.peers.callMember(ctx, to, verbJoin, body)
			cancel()
			switch {
			case err == nil && reply.status == statusOK:
				e.admitted.Store(true)
				e.log.Info("joined the coordinator", "through", to)
				return
			case err == nil && reply.status == statusRefused:
				e.log.Warn("the coordinator refused this node", "by", to, "reason", string(reply.body))
			case tries%10 == 5:
				e.log.Warn("cannot join the coordinator yet", "through", to, "error", err)
			}
		}

		if e.options.Bootstrap {
			err := e.bootstrap()
			if err == nil {
				e.log.Info("created the cluster, since no node of --join is in one")
				return
			}

			if tries%10 == 5 {
				e.log.Warn("not creating a cluster", "reason", err)
			}
		}

		if wait.Sleep(e.ctx, pause.NextBackOff()) != nil {
			return
		}
	}
}

// announceAddress sends this member's address to the others. It ends when one of them
// has answered and the configuration has the address.
func (e *Engine) announceAddress() {
	body := lease.Encode(candidate{Node: e.options.Node, Address: e.options.Advertise, Instance: e.instance})
	pause := backoff.NewExponentialBackOff()
	pause.InitialInterval, pause.MaxInterval = 100*time.Millisecond, 2*time.Second
	for {
		to := slices.Clone(e.options.Join)
		alone := true
		for _, server := range e.servers() {
			if string(server.ID) != e.options.Node {
				at, _ := e.ServerAddr(server.ID)
				to, alone = append(to, string(at)), false
			}
		}

		heard := alone
		for _, at := range to {
			if at == e.options.Advertise {
				continue
			}

			ctx, cancel := context.WithTimeout(e.ctx, memberTimeout)
			if reply, err := e.peers.callMember(ctx, at, verbAnnounce, body); err == nil && reply.status == statusOK {
				heard = true
			}

			cancel()
		}

		if server, ok := e.findServer(hraft.ServerID(e.options.Node)); heard && ok && string(server.Address) == e.options.Advertise {
			return
		}

		if wait.Sleep(e.ctx, pause.NextBackOff()) != nil {
			return
		}
	}
}
