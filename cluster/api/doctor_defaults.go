package api

import (
	"strings"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/lease"
)

// checkKeptDefaults lists the routes that keep defaults of the first release. Nothing is wrong with them.
func (s *Server) checkKeptDefaults(routes map[string]lease.Route) (checks []Check) {
	for name, stored := range routes {
		if !stored.HasFirstDefaults() {
			continue
		}

		explained, err := s.cfg.Catalog.ExplainStored(catalog.Entry{Name: name, Route: stored})
		if err == nil && len(explained.Spec.KeptDefaults()) > 0 {
			detail := "keeps defaults of release ec8e20a until you set their keys: " + strings.Join(explained.Spec.KeptDefaults(), "; ")
			checks = append(checks, Check{VerdictOK, checkDefaults, name, detail, ""})
		}
	}

	return checks
}
