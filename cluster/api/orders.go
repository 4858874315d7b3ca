package api

import (
	"fmt"
	"net/http"

	"github.com/mqbridge/mqb/cluster/catalog"
)

func (s *Server) drainNode(r *http.Request) (any, error) {
	return empty{}, s.cfg.Catalog.Drain(r.Context(), r.PathValue("node"))
}

func (s *Server) undrainNode(r *http.Request) (any, error) {
	return empty{}, s.cfg.Catalog.Undrain(r.Context(), r.PathValue("node"))
}

func (s *Server) excludeNode(r *http.Request, req ExcludeRequest) (any, error) {
	return empty{}, s.cfg.Catalog.Exclude(r.Context(), r.PathValue("node"), req.Route)
}

func (s *Server) includeNode(r *http.Request, req ExcludeRequest) (any, error) {
	return empty{}, s.cfg.Catalog.Include(r.Context(), r.PathValue("node"), req.Route)
}

func (s *Server) movePartition(r *http.Request, req MoveRequest) (any, error) {
	if req.Partition == "" || req.To == "" {
		return nil, &Error{Message: "partition and to are required", Code: CodeUsage}
	}

	return empty{}, s.cfg.Catalog.Move(r.Context(), r.PathValue("route"), req.Partition, req.To)
}

func (s *Server) releasePartition(r *http.Request, req MoveRequest) (any, error) {
	return empty{}, s.cfg.Catalog.Release(r.Context(), r.PathValue("route"), req.Partition)
}

func (s *Server) pauseRoute(r *http.Request) (any, error) {
	return empty{}, s.cfg.Catalog.Pause(r.Context(), r.PathValue("route"))
}

func (s *Server) resumeRoute(r *http.Request) (any, error) {
	return empty{}, s.cfg.Catalog.Resume(r.Context(), r.PathValue("route"))
}

// removeNode removes a dead node from the embedded raft first, since that restores the quorum.
// If the second step fails, the call can be repeated.
func (s *Server) removeNode(r *http.Request) (any, error) {
	ctx, node := r.Context(), r.PathValue("node")
	if err := s.cfg.Catalog.CheckStopped(ctx, node); err != nil {
		return nil, err
	}

	member := false
	if s.cfg.Voters != nil && s.cfg.RemoveMember != nil {
		_, member = s.cfg.Voters(ctx)[node]
	}

	if member {
		if err := s.cfg.RemoveMember(ctx, node); err != nil {
			return nil, err
		}
	}

	f, err := s.cfg.Catalog.RemoveNode(ctx, node)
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

func (s *Server) triggerRoute(r *http.Request) (any, error) {
	setsBack, err := parseBool(r.URL.Query(), "set_back")
	if err != nil {
		return nil, err
	}

	name := r.PathValue("route")
	number, err := s.cfg.Catalog.Trigger(r.Context(), name, catalog.TriggerOptions{SetsBack: setsBack})

	return Triggered{Route: name, Run: number}, err
}
