package api

import (
	"fmt"
	"net/http"
	"time"

	"github.com/mqbridge/mqb/checkpoint/once"
)

// Doubts lists the effects of a handler that may or may not have happened.
type Doubts struct {
	Route  string  `json:"route"`
	Doubts []Doubt `json:"doubts"`
}

// Doubt is an effect that may or may not have happened.
type Doubt struct {
	Key       string    `json:"key"`
	Partition string    `json:"partition"`
	Node      string    `json:"node"`
	Started   time.Time `json:"started"`
	Cause     string    `json:"cause"`
}

// NewDoubts returns the view of a route's doubts.
func NewDoubts(route string, doubts []once.Doubt) Doubts {
	view := Doubts{Route: route, Doubts: []Doubt{}}
	for _, doubt := range doubts {
		view.Doubts = append(view.Doubts, Doubt{doubt.Key, doubt.Partition, doubt.Node, doubt.Time, doubt.Cause()})
	}

	return view
}

// ResolveRequest says what became of an effect in doubt.
type ResolveRequest struct {
	Key string `json:"key"`
	// As is done, repeat or skip.
	As string `json:"as"`
	// Result is what the handler gets if the effect is done.
	Result string `json:"result,omitempty"`
}

// State checks the request, and returns the state that it asks for.
func (r ResolveRequest) State() (once.State, error) {
	state, ok := map[string]once.State{"done": once.Done, "repeat": once.Started, "skip": once.Skipped}[r.As]
	switch {
	case !ok:
		return "", &Error{Message: "say what became of the effect", Code: CodeUsage, Hint: "--as done if it happened, --as repeat to run it again, or --as skip"}
	case r.Result != "" && state != once.Done:
		return "", &Error{Message: "only an effect that is done has a result", Code: CodeUsage}
	case len(r.Result) > once.MaxResultBytes:
		return "", &Error{Message: fmt.Sprintf("a result has at most %d bytes", once.MaxResultBytes), Code: CodeUsage}
	}

	return state, nil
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
