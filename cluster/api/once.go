package api

import (
	"net/http"

	"github.com/mqbridge/mqb/checkpoint/once"
)

// NewDoubts returns the view of a route's doubts.
func NewDoubts(route string, doubts []once.Doubt) Doubts {
	view := Doubts{Route: route, Doubts: []Doubt{}}
	for _, doubt := range doubts {
		view.Doubts = append(view.Doubts, Doubt{Key: doubt.Key, Partition: doubt.Partition, Node: doubt.Node, Started: doubt.Time, Cause: doubt.Cause()})
	}

	return view
}

func (s *Server) listDoubts(r *http.Request) (any, error) {
	doubts, err := s.cfg.Catalog.Doubts(r.Context(), r.PathValue("route"))
	return NewDoubts(r.PathValue("route"), doubts), err
}

func (s *Server) resolveDoubt(r *http.Request, req ResolveRequest) (any, error) {
	state, err := req.State()
	if err != nil {
		return nil, err
	}

	addAuditAttrs(r, "key", req.Key, "as", req.As)
	return empty{}, s.cfg.Catalog.ResolveDoubt(r.Context(), r.PathValue("route"), req.Key, state, []byte(req.Result))
}

func (s *Server) forgetEffects(r *http.Request) (any, error) {
	return empty{}, s.cfg.Catalog.ForgetEffects(r.Context(), r.PathValue("route"))
}
