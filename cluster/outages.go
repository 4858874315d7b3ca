package cluster

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/internal/flow/outage"
	"github.com/mqbridge/mqb/lease"
)

// LacksCoordinator is this node's answer to Config.AskPeer.
func (n *Node) LacksCoordinator() bool { return n.outages.LacksCoordinator() }

// Outage says what the runs of this node do while it can't prove its lease. It doesn't call the coordinator.
func (n *Node) Outage() outage.State { return n.outages.State() }

// askPeers returns nil if each node that the coordinator listed last lacks it too. Silence means no.
func (n *Node) askPeers(ctx context.Context) error {
	nodes := n.mirrors.nodes.Snapshot()
	if self, ok := nodes.Get(n.keys.Node(n.cfg.Name)); !ok || self.Lease != n.session.Lease() {
		return errors.New("this node has no current list of the others")
	}

	// One refusal doesn't cancel the other questions, since that would close their connections.
	var group errgroup.Group
	for kv := range nodes.All(n.keys.Nodes()) {
		group.Go(func() error {
			peer, err := lease.Decode[lease.Node](kv.Value)
			if err != nil || peer.Name == n.cfg.Name {
				return err
			}

			switch lacks, err := n.cfg.AskPeer(ctx, peer); {
			case err != nil:
				return fmt.Errorf("node %s does not say whether it reaches the coordinator: %w", peer.Name, err)
			case !lacks:
				return fmt.Errorf("node %s reaches the coordinator", peer.Name)
			}

			return nil
		})
	}

	return group.Wait()
}
