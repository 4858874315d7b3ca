package api

import "net/http"

func (c routeCalls) listLeftovers(r *http.Request) (any, error) {
	list, err := c.catalog.Leftovers(r.Context(), r.PathValue("route"))
	return Leftovers{Leftovers: list}, err
}

func (c routeCalls) deleteRoute(r *http.Request) (any, error) {
	discards, err := parseBool(r.URL.Query(), "discard_outbox")
	if err != nil {
		return nil, err
	}

	leftovers, err := c.listLeftovers(r)
	if err != nil {
		return nil, err
	}

	if discards {
		addAuditAttrs(r, "discard_outbox", true)
		return leftovers, c.catalog.DeleteDiscardingOutbox(r.Context(), r.PathValue("route"))
	}

	return leftovers, c.catalog.Delete(r.Context(), r.PathValue("route"))
}

// purgeRoute is a call of its own, because an older node would ignore a parameter of deleteRoute.
func (c routeCalls) purgeRoute(r *http.Request, req PurgeRequest) (any, error) {
	list, err := c.catalog.Purge(r.Context(), r.PathValue("route"), req.DiscardOutbox)

	var removed []string
	for _, leftover := range list {
		if leftover.Removed {
			removed = append(removed, leftover.What)
		}
	}

	addAuditAttrs(r, "discard_outbox", req.DiscardOutbox, "removed", removed)
	return Leftovers{Leftovers: list}, err
}
