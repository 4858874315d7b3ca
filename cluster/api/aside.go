package api

import (
	"net/http"

	"github.com/mqbridge/mqb/cluster/dlq"
	"github.com/mqbridge/mqb/internal/cause"
)

func (s *Server) showBlocking(r *http.Request, req dlq.BlockingRequest) (any, error) {
	found, err := s.cfg.Catalog.Blocking(r.Context(), r.PathValue("route"), req)
	if err == nil {
		addAuditAttrs(r, "partition", found.Partition, "letter", found.Record.ID.String())
	}

	return found, err
}

func (s *Server) setAside(r *http.Request, req dlq.SetAsideRequest) (any, error) {
	done, err := s.cfg.Catalog.SetAside(r.Context(), r.PathValue("route"), req)
	if done.ID != (dlq.SetAside{}).ID { // the order was given, even if its result is unknown
		addAuditAttrs(r, "partition", done.Partition, "letter", done.ID.String())
		s.letters.forget(r.PathValue("route"))
	}

	return done, DLQError(err)
}

// adviseSetAside begins the next step for a route that a record blocks.
func adviseSetAside(route string) string {
	return "Look at the record and set it aside with `mqbctl dlq set-aside " + route + "`. "
}

// markBlocked notes which partitions have stopped at a record that an operator may set aside.
func (s *Snapshot) markBlocked(leases []Lease, about map[string]About) {
	finder := s.newTroubleFinder()
	for i := range leases {
		found := finder.ofPartition(&leases[i])
		leases[i].isBlocked = found != nil && found.isBlocking(about[leases[i].Route])
	}
}

func (f *finding) isBlocking(about About) bool { return f.Kind == cause.BadRecord && !about.IsSync }
