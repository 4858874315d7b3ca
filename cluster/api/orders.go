package api

import (
	"context"
	"fmt"
	"net/http"

	"github.com/mqbridge/mqb/cluster/catalog"
)

// orderCalls answers the orders of operators to nodes, partitions and routes. Its fields are as in Config.
type orderCalls struct {
	catalog      *catalog.Catalog
	voters       func(ctx context.Context) map[string]bool
	removeMember func(ctx context.Context, node string) error
}

func (c orderCalls) drainNode(r *http.Request) (any, error) {
	return empty{}, c.catalog.Drain(r.Context(), r.PathValue("node"))
}

func (c orderCalls) undrainNode(r *http.Request) (any, error) {
	return empty{}, c.catalog.Undrain(r.Context(), r.PathValue("node"))
}

func (c orderCalls) excludeNode(r *http.Request, req ExcludeRequest) (any, error) {
	return empty{}, c.catalog.Exclude(r.Context(), r.PathValue("node"), req.Route)
}

func (c orderCalls) includeNode(r *http.Request, req ExcludeRequest) (any, error) {
	return empty{}, c.catalog.Include(r.Context(), r.PathValue("node"), req.Route)
}

func (c orderCalls) movePartition(r *http.Request, req MoveRequest) (any, error) {
	if req.Partition == "" || req.To == "" {
		return nil, &Error{Message: "partition and to are required", Code: CodeUsage}
	}

	return empty{}, c.catalog.Move(r.Context(), r.PathValue("route"), req.Partition, req.To)
}

func (c orderCalls) releasePartition(r *http.Request, req MoveRequest) (any, error) {
	return empty{}, c.catalog.Release(r.Context(), r.PathValue("route"), req.Partition)
}

func (c orderCalls) pauseRoute(r *http.Request) (any, error) {
	return empty{}, c.catalog.Pause(r.Context(), r.PathValue("route"))
}

func (c orderCalls) resumeRoute(r *http.Request) (any, error) {
	return empty{}, c.catalog.Resume(r.Context(), r.PathValue("route"))
}

// removeNode removes a dead node from the embedded raft first, since that restores the quorum.
// If the second step fails, the call can be repeated.
func (c orderCalls) removeNode(r *http.Request) (any, error) {
	ctx, node := r.Context(), r.PathValue("node")
	if err := c.catalog.CheckStopped(ctx, node); err != nil {
		return nil, err
	}

	member := false
	if c.voters != nil && c.removeMember != nil {
		_, member = c.voters(ctx)[node]
	}

	if member {
		if err := c.removeMember(ctx, node); err != nil {
			return nil, err
		}
	}

	f, err := c.catalog.RemoveNode(ctx, node)
	if err != nil {
		return nil, err
	}

	if !member && f == (catalog.RemovedNode{}) {
		return nil, fmt.Errorf("node %s: %w", node, catalog.ErrNotFound)
	}

	return RemovedNode{Node: node, Member: member, Orders: f.Orders, Pins: f.Pins, Partitions: f.Partitions}, nil
}

// leaveCluster makes the node hand over its partitions before a stop. It still answers calls.
func (s *Server) leaveCluster(r *http.Request) (any, error) {
	if s.cfg.Leave == nil {
		return nil, &Error{Message: "this node cannot hand over its partitions before it stops", Code: CodeRefused}
	}

	return empty{}, s.cfg.Leave(r.Context())
}

func (c orderCalls) triggerRoute(r *http.Request) (any, error) {
	setsBack, err := parseBool(r.URL.Query(), "set_back")
	if err != nil {
		return nil, err
	}

	name := r.PathValue("route")
	number, err := c.catalog.Trigger(r.Context(), name, catalog.TriggerOptions{SetsBack: setsBack})

	return Triggered{Route: name, Run: number}, err
}
