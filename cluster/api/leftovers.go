package api

import "net/http"

func (s *Server) listLeftovers(r *http.Request) (any, error) {
	list, err := s.cfg.Catalog.Leftovers(r.Context(), r.PathValue("route"))
	return Leftovers{Leftovers: list}, err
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
	return Leftovers{Leftovers: list}, err
}

func (s *Server) pruneCheckpoints(r *http.Request) (any, error) {
	prefixes, err := s.cfg.Catalog.PruneCheckpoints(r.Context())
	addAuditAttrs(r, "routes", len(prefixes))
	return Pruned{Prefixes: append([]string{}, prefixes...)}, err
}
