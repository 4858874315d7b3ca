package cluster

import (
	"context"
	"fmt"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/events"
	"github.com/mqbridge/mqb/lease"
)

// Events returns the recent events of this node.
func (n *Node) Events() *events.Ring { return n.cfg.events }

func (n *Node) recordPartition(event actors.Event) {
	n.cfg.events.Add(events.Event{
		Kind: events.Kind(event.Kind), Time: event.Time, Route: event.Route, Partition: event.Partition, Epoch: event.Epoch, Text: event.Text,
		Cause: event.Cause.Outline(),
	})
}

// isDraining reports whether an operator drains this node.
func (n *Node) isDraining() bool {
	kv, ok := n.mirrors.cordons.Snapshot().Get(n.keys.Cordon(n.cfg.Name))
	if !ok {
		return false
	}

	cordon, err := lease.Decode[lease.Cordon](kv.Value)
	return err == nil && cordon.Drain
}

// watchMembers records events when nodes join or leave, and when the scheduler changes.
// Nodes that are present at the start cause no event.
func (n *Node) watchMembers(ctx context.Context) {
	var before map[string]lease.Node
	var leader lease.Leader
	for {
		nodes, scheduler := n.mirrors.nodes.Changed(), n.mirrors.scheduler.Changed()
		if members := n.mirrors.nodes.Snapshot(); members.Synced {
			now := map[string]lease.Node{}
			for kv := range members.All(n.keys.Nodes()) {
				name, ok := n.keys.SplitName(kv.Key)
				if node, err := lease.Decode[lease.Node](kv.Value); ok && err == nil {
					now[name] = node
				}
			}

			if before != nil {
				n.recordMembers(before, now)
			}

			before = now
		}

		if current, rev := n.scheduler.election.currentLeader(n.mirrors.scheduler.Snapshot()); rev != 0 && current != leader {
			leader = current
			n.cfg.events.Add(events.Event{
				Kind: events.Scheduler, Subject: fmt.Sprintf("%s/%d", current.Node, current.Term),
				Text: fmt.Sprintf("node %s is the scheduler in term %d", current.Node, current.Term),
			})
		}

		select {
		case <-nodes:
		case <-scheduler:
		case <-ctx.Done():
			return
		}
	}
}

func (n *Node) recordMembers(before, now map[string]lease.Node) {
	for name, node := range now {
		if old, was := before[name]; !was || old.Instance != node.Instance {
			n.cfg.events.Add(events.Event{Kind: events.NodeJoined, Subject: name + "/" + node.Instance,
				Text: fmt.Sprintf("node %s at %s, version %s", name, node.Address, node.Version)})
		}
	}

	for name, old := range before {
		if node, is := now[name]; is && node.Instance == old.Instance {
			continue
		}

		why := "its lease ended: it was killed, frozen or cut off"
		if old.Leaving {
			why = "it was stopped"
		}

		n.cfg.events.Add(events.Event{Kind: events.NodeLeft, Subject: name + "/" + old.Instance,
			Text: fmt.Sprintf("node %s: %s", name, why)})
	}
}
