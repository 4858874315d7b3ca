package api

import (
	"net/http"

	"github.com/mqbridge/mqb/cluster/catalog"
)

// Leftovers is the answer of GET /v1/routes/{route}/leftovers, and of the calls that delete a route.
type Leftovers struct {
	Leftovers []catalog.Leftover `json:"leftovers,omitempty"`
}

// PurgeRequest is the body of POST /v1/routes/{route}/purge.
type PurgeRequest struct {
	DiscardOutbox bool `json:"discard_outbox,omitempty"`
}

func (s *Server) listLeftovers(r *http.Request) (any, error) {
	list, err := s.cfg.Catalog.Leftovers(r.Context(), r.PathValue("route"))
	return Leftovers{list}, err
}

func (s *Server) deleteRoute(r *http.Request) (any, error) {
	discards, err := parseBool(r.URL.Query(), "discard_outbox")
	if err != nil {
		return nil, err
	}

	leftovers, err := s.listLeftovers(r)
	if err != nil {
		return nil, err
	}

	if discards {
		addAuditAttrs(r, "discard_outbox", true)
		return leftovers, s.cfg.Catalog.DeleteDiscardingOutbox(r.Context(), r.PathValue("route"))
	}

	return leftovers, s.cfg.Catalog.Delete(r.Context(), r.PathValue("route"))
}

// purgeRoute is a call of its own, because an older node would ignore a parameter of deleteRoute.
func (s *Server) purgeRoute(r *http.Request, req PurgeRequest) (any, error) {
	list, err := s.cfg.Catalog.Purge(r.Context(), r.PathValue("route"), req.DiscardOutbox)

	var removed []string
	for _, leftover := range list {
		if leftover.Removed {
			removed = append(removed, leftover.What)
		}
	}

	addAuditAttrs(r, "discard_outbox", req.DiscardOutbox, "removed", removed)
	return Leftovers{list}, err
}

// Pruned is the answer to POST /v1/checkpoints/prune.
type Pruned struct {
	// Prefixes begin the keys of checkpoint records. There is one for each deleted route.
	Prefixes []string `json:"prefixes"`
}

func (s *Server) pruneCheckpoints(r *http.Request) (any, error) {
	prefixes, err := s.cfg.Catalog.PruneCheckpoints(r.Context())
	addAuditAttrs(r, "routes", len(prefixes))
	return Pruned{append([]string{}, prefixes...)}, err
}
