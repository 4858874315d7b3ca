package api

import (
	"context"
	"net/http"
	"time"

	"github.com/mqbridge/mqb/cluster/api/internal/redact"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/internal/slowcall"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// getSync asks a node that runs the sync, unless local=true.
func (s *Server) getSync(r *http.Request) (any, error) {
	ctx, name := r.Context(), r.PathValue("route")
	isLocal, err := parseBool(r.URL.Query(), "local")
	if err != nil {
		return nil, err
	}

	if isLocal {
		return s.readSync(ctx, name)
	}

	return s.askSync(ctx, name)
}

func (s *Server) askSync(ctx context.Context, name string) (SyncProgress, error) {
	local := func() (SyncProgress, error) { return s.readSync(ctx, name) }
	return callAtRoute(ctx, s.peers, name, routePath(name)+"/sync?local=true", wire.SyncTimeout+wire.PeerTimeout, local)
}

func (s *Server) readSync(ctx context.Context, name string) (SyncProgress, error) {
	ctx, cancel := context.WithTimeout(ctx, wire.SyncTimeout)
	defer cancel()

	if wait.Send(ctx, s.syncSlots, struct{}{}) != nil {
		return SyncProgress{}, &Error{Message: "other requests for the progress of a sync wait for their databases", Code: CodeUnreachable, Hint: "try again"}
	}

	defer func() { <-s.syncSlots }()

	progress, err := s.cfg.Catalog.SyncProgress(ctx, name)
	out := SyncProgress{Tables: make([]SyncTable, 0, len(progress.Tables)), Slot: progress.Slot, SlotBytes: progress.SlotBytes}
	for _, table := range progress.Tables {
		out.Tables = append(out.Tables, SyncTable{
			Name: table.Name, State: table.Phase, Rows: table.Copied, Total: table.Estimate, Error: table.Reason, Unlogged: table.Unlogged, Fix: table.Fix,
			Audit: (*SyncAudit)(table.Audit),
		})
	}

	return out, err
}

// listGroups asks a node that runs the route, unless local=true.
func (s *Server) listGroups(r *http.Request) (any, error) {
	ctx, name := r.Context(), r.PathValue("route")
	isLocal, err := parseBool(r.URL.Query(), "local")
	if err != nil {
		return nil, err
	}

	local := func() (Groups, error) {
		if wait.Send(ctx, s.syncSlots, struct{}{}) != nil {
			return Groups{}, &Error{Message: "other requests wait for the servers of their routes", Code: CodeUnreachable, Hint: "try again"}
		}

		defer func() { <-s.syncSlots }()

		groups, err := s.cfg.Catalog.Groups(ctx, name)
		return Groups{Groups: append([]connectors.Group{}, groups...)}, err
	}
	if isLocal || s.cfg.Coordinator == nil { // mqbctl run has no other nodes
		return local()
	}

	return callAtRoute(ctx, s.peers, name, routePath(name)+"/groups?local=true", requestTimeout, local)
}

func (s *Server) handOverGroup(r *http.Request, req HandOverRequest) (any, error) {
	const longest = slowcall.Timeout / 2
	if req.Group == "" || req.WaitSeconds < 0 || req.WaitSeconds > longest.Seconds() {
		return nil, &Error{Message: "a hand-over needs the name of a group, and waits from 0s to " + longest.String(), Code: CodeUsage}
	}

	addAuditAttrs(r, "group", req.Group)
	return s.cfg.Catalog.HandOver(r.Context(), r.PathValue("route"), req.Group, time.Duration(req.WaitSeconds*float64(time.Second)))
}

func redactGroup(g connectors.Group) connectors.Group {
	g.Reason = redact.ReplaceError(g.Reason, "the group can't be handed over now")
	g.Partitions = redact.Each(g.Partitions, func(p connectors.GroupPartition) connectors.GroupPartition {
		p.Reason = redact.ReplaceError(p.Reason, "the offset can't be translated now")
		return p
	})
	return g
}
