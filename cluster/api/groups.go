package api

import (
	"net/http"
	"time"

	"github.com/mqbridge/mqb/cluster/internal/slowcall"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// Groups is the answer of GET /v1/routes/{route}/groups.
type Groups struct {
	Groups []connectors.Group `json:"groups"`
}

// HandOverRequest is the body of POST /v1/routes/{route}/groups/hand-over.
type HandOverRequest struct {
	Group string `json:"group"`
	// WaitSeconds is how long the route may take to pass the group's offsets.
	WaitSeconds float64 `json:"wait_seconds,omitempty"`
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
		return Groups{append([]connectors.Group{}, groups...)}, err
	}
	if isLocal || s.cfg.Coordinator == nil { // mqbctl run has no other nodes
		return local()
	}

	return callAtRoute(ctx, s, name, routePath(name)+"/groups?local=true", requestTimeout, local)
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
	g.Reason = replaceError(g.Reason, "the group can't be handed over now")
	g.Partitions = mapList(g.Partitions, func(p connectors.GroupPartition) connectors.GroupPartition {
		p.Reason = replaceError(p.Reason, "the offset can't be translated now")
		return p
	})
	return g
}
