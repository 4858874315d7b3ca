package api

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/mqbridge/mqb/cluster/api/internal/view"
	"github.com/mqbridge/mqb/cluster/api/internal/words"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// A request that takes longer than probeInterval makes the node read from the coordinator. If that takes
// view.ProbeTimeout, the request fails. Their sum is longer than an election, and under five seconds.
const probeInterval = 250 * time.Millisecond

// callWatched calls a handler, and cancels it if the coordinator stops answering. Its calls to the coordinator
// would otherwise wait for as long as the slowest request may take.
func (s *Server) callWatched(r *http.Request, handle func(*http.Request) (any, error)) (_ any, err error) {
	defer catchPanic(&err, s.cfg.Log, s.cfg.Node)

	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)

	go func() {
		for s.cfg.Coordinator != nil && wait.Sleep(ctx, probeInterval) == nil {
			began := time.Now()
			err := view.ProbeCoordinator(ctx, s.cfg.Coordinator, s.cfg.Keys, view.ProbeTimeout)
			if err != nil && time.Since(began) >= view.ProbeTimeout { // the handler sees a quick error itself
				cancel(err)
			}
		}
	}()

	answer, err := handle(r.WithContext(ctx))
	outage, ok := errors.AsType[*view.OutageError](context.Cause(ctx))
	if !ok {
		return answer, err
	}

	failure := &Error{Message: outage.Error(), Code: CodeUnreachable, Hint: words.OutageHint}
	if r.Method != http.MethodGet {
		failure.Details = []string{"the change may or may not have been made"}
	}

	if err != nil {
		return nil, failure
	}

	// An apply succeeds for some routes, and has an error for each of the others.
	if result, ok := answer.(ApplyResult); ok {
		for i, applied := range result.Routes {
			if applied.Error != nil && applied.Error.Code == CodeUnreachable {
				result.Routes[i].Error = failure
			}
		}
	}

	return answer, nil
}
