package api

import (
	"cmp"
	"net/http"

	"github.com/mqbridge/mqb/cluster/dlq"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/remedy"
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

// adviseBlocked is the advice for a route that a record blocks. The role read and older nodes give no hint. Then it is
// unknown whether the record is at fault.
func (f *finding) adviseBlocked(route string) string {
	return cmp.Or(f.Hint, remedy.Stop{Route: route}.Lossless())
}

// markBlocked notes the advice for the partitions that have stopped at a record.
func (s *Snapshot) markBlocked(leases []Lease, about map[string]About) {
	finder := s.newTroubleFinder()
	for i := range leases {
		if found := finder.ofPartition(&leases[i]); found != nil && found.isBlocking(about[leases[i].Route]) {
			leases[i].blockedAdvice = found.adviseBlocked(leases[i].Route)
		}
	}
}

func (f *finding) isBlocking(about About) bool { return f.Kind == cause.BadRecord && !about.IsSync }
