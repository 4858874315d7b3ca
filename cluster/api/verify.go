package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/internal/kafka/copycheck"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

const (
	// verifyMemory is what a check of a copy may hold on a node. It doesn't take it from the routes.
	verifyMemory = 64 << 20
	// heartbeatInterval is the time between two spaces that keep the connection of a long check open.
	heartbeatInterval = 10 * time.Second
	// noTimeout lets a check take as long as its client waits.
	noTimeout = 365 * 24 * time.Hour
)

type (
	// CopyReport is the result of a check of a Kafka mirror, backup or restore.
	CopyReport = copycheck.Report
	// CopyFinding is a difference, or something that wasn't compared.
	CopyFinding = copycheck.Finding
	// CopyFindingKind says what a CopyFinding is about.
	CopyFindingKind = copycheck.Kind
)

func parseVerifyRequest(query url.Values) (req VerifyRequest, err error) {
	for name, value := range wire.VerifySwitches(&req) {
		if *value, err = parseBool(query, name); err != nil {
			return req, err
		}
	}

	if req.Patience = copycheck.DefaultPatience; query.Has("patience") {
		req.Patience, err = time.ParseDuration(query.Get("patience"))
	}

	if err != nil || req.Patience < 0 || req.SkipLag && !req.Quick {
		return req, &Error{Message: "patience must be a duration such as 10s, and skip_lag needs quick", Code: CodeUsage}
	}

	return req, nil
}

// serveVerify may take hours. Until its answer it sends spaces, which JSON ignores.
func (s *Server) serveVerify(w http.ResponseWriter, r *http.Request) {
	req, err := parseVerifyRequest(r.URL.Query())
	isLocal, localErr := parseBool(r.URL.Query(), "local")
	if s.signAnswer(w); err != nil || localErr != nil {
		writeError(w, AsError(errors.Join(err, localErr)))
		return
	}

	answers := make(chan VerifyAnswer, 1)
	go func() {
		report, err := s.verifier.verifyRoute(r.Context(), r.PathValue("route"), req, isLocal)
		if err != nil {
			answers <- VerifyAnswer{Error: AsError(err)}
		} else {
			answers <- VerifyAnswer{Report: &report}
		}
	}()

	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	for heartbeats := time.Tick(heartbeatInterval); ; {
		extendDeadlines(w, heartbeatInterval)
		select {
		case answer := <-answers:
			_ = json.NewEncoder(w).Encode(answer) // fails only if the client is gone
			return
		case <-heartbeats:
			_, _ = io.WriteString(w, " ")
			_ = http.NewResponseController(w).Flush()
		}
	}
}

// verifier runs the checks of copies, and limits how many run on this node.
type verifier struct {
	catalog *catalog.Catalog
	peers   *peerClient
	log     *slog.Logger

	quickSlots  chan struct{}
	isVerifying atomic.Bool
}

// verifyRoute asks a node that runs the route, unless isLocal.
func (v *verifier) verifyRoute(ctx context.Context, name string, req VerifyRequest, isLocal bool) (_ CopyReport, err error) {
	defer catchPanic(&err, v.log, v.peers.node)

	if isLocal || v.peers.coordinator == nil {
		return v.verifyHere(ctx, name, req)
	}

	answer, err := callAtRoute(ctx, v.peers, name, routePath(name)+"/verify?local=true&"+req.Query(), noTimeout, func() (VerifyAnswer, error) {
		report, err := v.verifyHere(ctx, name, req)
		return VerifyAnswer{Report: &report}, err
	})
	switch {
	case answer.Error != nil:
		return CopyReport{}, answer.Error
	case answer.Report == nil:
		return CopyReport{}, err
	}

	return *answer.Report, err
}

func (v *verifier) verifyHere(ctx context.Context, name string, req VerifyRequest) (CopyReport, error) {
	_, spec, err := v.catalog.Spec(ctx, name)
	if err != nil {
		return CopyReport{}, err
	}

	release, err := v.takeVerifySlot(ctx, req.Quick)
	if err != nil {
		return CopyReport{}, err
	}
	defer release()

	check := copycheck.RouteCheck{IsBackupOnly: req.BackupOnly, Options: copycheck.Options{
		IsQuick: req.Quick, SkipsLag: req.SkipLag, HasMoved: req.Moved, Patience: req.Patience, Memory: verifyMemory,
	}}
	registry, env := v.catalog.Connectors()
	env.Budget = message.NewBudget(verifyMemory) // a route with a slow output may hold the whole budget of the node
	check.NewSource = func() (io.Closer, error) { return registry.Source(spec, env) }
	check.NewSink = func() (io.Closer, error) { return registry.Sink(spec, spec.Outputs()[0], env) }

	report, err := check.Run(ctx, spec)
	if errors.Is(err, copycheck.ErrRefused) {
		err = &Error{Message: err.Error(), Code: CodeRefused}
	}

	return report, err
}

// takeVerifySlot lets quick checks wait for each other. They don't wait for a full one, which may take hours.
func (v *verifier) takeVerifySlot(ctx context.Context, isQuick bool) (release func(), err error) {
	if isQuick {
		if wait.Send(ctx, v.quickSlots, struct{}{}) != nil {
			return nil, &Error{Message: "other checks wait for the servers of their routes", Code: CodeUnreachable, Hint: "try again"}
		}

		return func() { <-v.quickSlots }, nil
	}

	if !v.isVerifying.CompareAndSwap(false, true) {
		return nil, &Error{Message: fmt.Sprintf("node %s already verifies a route", v.peers.node), Code: CodeRefused, Hint: "wait for it, or verify the route's file"}
	}

	return func() { v.isVerifying.Store(false) }, nil
}
