package host

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/cenkalti/backoff/v6"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/etcd"
	"github.com/mqbridge/mqb/lease/raft"
)

// coordinator is the coordinator that Config selects, with the functions that
// depend on its type.
type coordinator struct {
	lease.Coordinator
	// web accepts the connections for the API. The embedded raft takes its own
	// connections from the same port.
	web net.Listener
	// voters returns the members of the embedded raft, and whether they vote; nil without
	// it.
	voters func(context.Context) map[string]bool
	// members, digests and backup are nil without the embedded raft.
	members func(context.Context) []api.Member
	digests func(context.Context) (map[string]string, error)
	backup  func(context.Context, io.Writer) error
	// remove removes a member from the embedded raft; nil without it.
	remove func(ctx context.Context, node string) error
}

// openSoleCoordinator opens an embedded raft that has no other members and no port.
func openSoleCoordinator(c *Config) (coordinator, error) {
	engine, err := raft.Open(raft.Options{Cluster: c.Cluster, Node: c.Name, DataDir: filepath.Join(c.DataDir, "raft"), Advertise: Local, Log: c.Log})
	return coordinator{Coordinator: engine, voters: func(ctx context.Context) map[string]bool { return listVoters(ctx, engine) }}, err
}

// checkMembership refuses the data directory of a node with another name. The embedded raft would
// wait for that node forever. A node that joins may not know yet that it is a member.
func (n *Node) checkMembership(ctx context.Context) error {
	if n.coordinator.voters == nil || len(n.config.Join) > 0 {
		return nil
	}

	members := n.coordinator.voters(ctx)
	if _, isMember := members[n.config.Name]; isMember || len(members) == 0 {
		return nil
	}

	return fmt.Errorf("start node %s: %s belongs to a cluster of the nodes %s (use the Name and Cluster that it was created with, or another DataDir)",
		n.config.Name, n.config.DataDir, strings.Join(slices.Sorted(maps.Keys(members)), ", "))
}

// revokeOldLease revokes the lease of a killed process, so that a node that is alone need not wait
// until it expires. This is safe because the open coordinator holds a file lock, which the system
// releases only when the earlier process is dead.
func revokeOldLease(ctx context.Context, c lease.Coordinator, nodeKey string) error {
	node, _, err := c.Get(ctx, nodeKey)
	if err != nil || node == nil {
		return err
	}

	return c.Revoke(ctx, node.Lease)
}

func openCoordinator(ctx context.Context, c *Config, a *nodeAccess, l net.Listener, advertise string) (coordinator, error) {
	l = a.wrapListener(l)
	if options := c.etcd(); options != nil {
		client, err := openEtcd(ctx, *options, c.Log)
		return coordinator{Coordinator: client, web: l}, err
	}

	engine, err := raft.Open(raft.Options{
		Cluster: c.Cluster, Node: c.Name, DataDir: filepath.Join(c.DataDir, "raft"),
		Advertise: advertise, Join: c.Join, Bootstrap: c.Bootstrap == c.Name, Voters: c.Voters, Log: c.Log,
		Dial: a.dialMember, Verify: a.verifyMember,
		// An election must fit into the rest of the TTL, or the node loses its lease.
		WriteTimeout: c.LeaseTTL * 2 / 3,
	})
	if err != nil {
		return coordinator{}, err
	}

	return coordinator{
		Coordinator: engine, web: engine.Mux(l),
		voters: func(ctx context.Context) map[string]bool { return listVoters(ctx, engine) },
		members: func(ctx context.Context) []api.Member {
			return lists.Map(engine.Members(ctx), func(m raft.Member) api.Member { return api.Member(m) })
		},
		digests: engine.Digests,
		backup:  engine.Backup,
		remove:  engine.Remove,
	}, nil
}

// openEtcd retries until etcd answers, since nodes and etcd may start at the same time.
func openEtcd(ctx context.Context, o etcd.Options, log *slog.Logger) (*etcd.Coordinator, error) {
	return wait.Retry(ctx, func() (*etcd.Coordinator, error) {
		c, err := etcd.Open(ctx, o)
		switch {
		case err == nil:
			log.Info("coordinator", "url", o)
		case errors.Is(err, lease.ErrUnavailable):
			log.Warn("waiting for etcd", "url", o, "error", err)
		default:
			err = backoff.Permanent(err)
		}

		return c, err
	}, backoff.WithMaxElapsedTime(0))
}

// memberTimeout keeps a frozen member from delaying the list of nodes.
const memberTimeout = 200 * time.Millisecond

func listVoters(ctx context.Context, engine *raft.Engine) map[string]bool {
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	out := map[string]bool{}
	for _, m := range engine.Members(ctx) {
		out[m.Node] = m.Voter
	}

	return out
}
