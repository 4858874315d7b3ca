package api

import (
	"fmt"
	"net/http"
	"slices"

	"github.com/mqbridge/mqb/cluster/catalog"
)

type empty struct{}

func (s *Server) getVersion(*http.Request) (any, error) {
	return Version{Version: s.cfg.Version, Node: s.cfg.Node, Cluster: s.cfg.Cluster}, nil
}

func (s *Server) listLeases(r *http.Request) (any, error) {
	snap, about, err := s.views.ReadSnapshot(r.Context())
	if err != nil {
		return nil, err
	}

	retired, err := s.views.ReadRetired(r.Context())
	if err != nil {
		return nil, err
	}

	out := snap.Leases(about)
	out.Leases = snap.WithRetired(out.Leases, retired, about)
	if name := r.URL.Query().Get("route"); name != "" {
		if _, ok := snap.Routes[name]; !ok {
			return nil, fmt.Errorf("route %s: %w", name, catalog.ErrNotFound)
		}

		out.Leases = slices.DeleteFunc(out.Leases, func(l Lease) bool { return l.Route != name })
	}

	return out, nil
}

func (s *Server) listNodes(r *http.Request) (any, error) {
	snap, err := s.views.ReadCluster(r.Context())
	if err != nil {
		return nil, err
	}

	var voters map[string]bool
	if s.cfg.Voters != nil {
		voters = s.cfg.Voters(r.Context())
	}

	return snap.NodesView(voters), nil
}

func (s *Server) listRoutes(r *http.Request) (any, error) {
	snap, about, err := s.views.ReadSnapshot(r.Context())
	if err != nil {
		return nil, err
	}

	return s.views.ViewRoutes(snap, about), nil
}

func (s *Server) getRoute(r *http.Request) (any, error) {
	name := r.PathValue("route")
	snap, about, err := s.views.ReadSnapshot(r.Context())
	if err != nil {
		return nil, err
	}

	for _, v := range s.views.ViewRoutes(snap, about).Routes {
		if v.Name == name {
			v.Health = &Health{Checks: snap.HealthChecks(&v, about)}
			stored := snap.Routes[name]
			spec, _, err := s.cfg.Catalog.Describe(name, stored.Spec)
			if err == nil && stored.CheckFormat(name) == nil {
				v.Spec = spec.Masked() // an invalid or newer spec cannot be masked, so it is not shown
			}

			return v, nil
		}
	}

	return nil, fmt.Errorf("route %s: %w", name, catalog.ErrNotFound)
}
