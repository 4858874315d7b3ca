package api

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/checkpoint/once"
	"github.com/mqbridge/mqb/cluster/dlq"
)

// DLQTimeout limits the calls about dead letters. They read a whole dlq, and a replay may be rate-limited.
const DLQTimeout = time.Hour

// handleDLQ registers the calls about dead letters. Those with a filter are POST, since it may contain data.
func (s *Server) handleDLQ(mux *http.ServeMux) {
	mux.HandleFunc("GET /v1/dead-letters", s.handleJSON(s.listWaitingLetters))
	mux.HandleFunc("POST /v1/routes/{route}/dlq/list", serveDLQ(s, (*dlq.Queue).List))
	mux.HandleFunc("POST /v1/routes/{route}/dlq/show", serveDLQ(s, (*dlq.Queue).Show))
	mux.HandleFunc("POST /v1/routes/{route}/dlq/replay", serveDLQ(s, (*dlq.Queue).Replay))
	mux.HandleFunc("POST /v1/routes/{route}/dlq/edit", serveDLQ(s, (*dlq.Queue).Edit))
	mux.HandleFunc("POST /v1/routes/{route}/dlq/purge", serveDLQ(s, (*dlq.Queue).Purge))
	mux.HandleFunc("POST /v1/routes/{route}/dlq/blocking", s.handleJSON(withBody(s.showBlocking)))
	mux.HandleFunc("POST /v1/routes/{route}/dlq/set-aside", s.handleJSON(withBody(s.setAside)))
}

func serveDLQ[Request, Answer any](s *Server, call func(*dlq.Queue, context.Context, Request) (Answer, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), DLQTimeout)
		defer cancel()

		s.handleJSON(withBody(func(r *http.Request, req Request) (any, error) {
			queue, err := s.cfg.Catalog.OpenDLQ(r.Context(), r.PathValue("route"), s.cfg.Log)
			if err != nil {
				return nil, err
			}
			defer queue.Close()

			extendDeadlines(w, DLQTimeout)

			answer, err := call(queue, ctx, req)
			auditLetters(r, answer)
			if changesLetters(answer) {
				s.letters.forget(r.PathValue("route"))
				s.lettersOnNode.forget(r.PathValue("route"))
			}

			return answer, DLQError(err)
		}))(w, r)
	}
}

func changesLetters(answer any) bool {
	switch answer.(type) {
	case dlq.Changed, actors.ReplayResult:
		return true
	}

	return false
}

func auditLetters(r *http.Request, answer any) {
	switch answer := answer.(type) {
	case dlq.Shown:
		addAuditAttrs(r, "letters", len(answer.Letters))
	case dlq.Changed:
		addAuditAttrs(r, "letters", answer.Letters)
	case actors.ReplayResult:
		addAuditAttrs(r, "letters", answer.Replayed, "failed", answer.Failed)
	}
}

// DLQError gives the errors of a dlq.Queue their codes. err may be nil.
func DLQError(err error) error {
	switch {
	case errors.As(err, new(*dlq.RequestError)):
		return &Error{Message: err.Error(), Code: CodeUsage}
	case errors.Is(err, actors.ErrReplayTakenOver):
		return &Error{Message: err.Error(), Code: CodeRefused, Hint: "no letter is lost; when no other replay runs, run this one again"}
	}

	return err
}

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
