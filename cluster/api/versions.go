package api

import (
	"net/http"

	"github.com/mqbridge/mqb/cluster/catalog"
)

func (s *Server) listVersions(r *http.Request) (any, error) {
	versions, err := s.cfg.Catalog.Versions(r.Context(), r.PathValue("route"))

	var out RouteVersions
	for _, v := range versions {
		out.Versions = append(out.Versions, RouteVersion{
			Generation: v.Generation, By: v.By, At: v.At, Note: v.Note, Guarantee: string(v.Guarantee), Diff: v.Diff, Spec: v.Spec,
		})
	}

	return out, err
}

func (s *Server) rollBack(r *http.Request, req RollbackRequest) (any, error) {
	addAuditAttrs(r, "to", req.To, "dry_run", req.DryRun)
	results, err := s.cfg.Catalog.Rollback(r.Context(), r.PathValue("route"), catalog.RollbackOptions{
		To: req.To, Position: catalog.Position(req.Position), DryRun: req.DryRun,
	})

	return applyView(results, req.DryRun), err
}
