package api

import (
	"net/http"
	"time"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/route"
)

// RouteVersion is a spec that a route has, or had. Its secrets are masked.
type RouteVersion struct {
	// Generation is the first one with this spec.
	Generation uint64 `json:"generation"`
	// By and At are missing if an older release made the change.
	By        string    `json:"by,omitempty"`
	At        time.Time `json:"at,omitzero"`
	Note      string    `json:"note,omitempty"`
	Guarantee string    `json:"guarantee,omitempty"`
	// Diff compares it with the version before.
	Diff []route.Difference `json:"diff,omitempty"`
	Spec string             `json:"spec,omitempty"`
}

// RouteVersions is the answer of GET /v1/routes/{route}/versions. The current version is the last.
type RouteVersions struct {
	Versions []RouteVersion `json:"versions"`
}

// RollbackRequest is the body of POST /v1/routes/{route}/rollback, whose answer is an ApplyResult.
type RollbackRequest struct {
	// To is the generation of a version. 0 means the version before the current one.
	To       uint64 `json:"to,omitempty"`
	Position string `json:"position,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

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
