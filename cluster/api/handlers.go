package api

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"slices"

	"github.com/mqbridge/mqb/cluster/api/internal/view"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/route"
)

type empty struct{}

func (s *Server) getVersion(*http.Request) (any, error) {
	return Version{Version: s.cfg.Version, Node: s.cfg.Node, Cluster: s.cfg.Cluster}, nil
}

func (s *Server) listLeases(r *http.Request) (any, error) {
	snap, about, err := s.views.ReadSnapshot(r.Context())
	if err != nil {
		return nil, err
	}

	retired, err := s.views.ReadRetired(r.Context())
	if err != nil {
		return nil, err
	}

	out := snap.Leases(about)
	out.Leases = snap.WithRetired(out.Leases, retired, about)
	if name := r.URL.Query().Get("route"); name != "" {
		if _, ok := snap.Routes[name]; !ok {
			return nil, fmt.Errorf("route %s: %w", name, catalog.ErrNotFound)
		}

		out.Leases = slices.DeleteFunc(out.Leases, func(l Lease) bool { return l.Route != name })
	}

	return out, nil
}

func (s *Server) listNodes(r *http.Request) (any, error) {
	snap, err := s.views.ReadCluster(r.Context())
	if err != nil {
		return nil, err
	}

	var voters map[string]bool
	if s.cfg.Voters != nil {
		voters = s.cfg.Voters(r.Context())
	}

	return snap.NodesView(voters), nil
}

func (s *Server) listRoutes(r *http.Request) (any, error) {
	snap, about, err := s.views.ReadSnapshot(r.Context())
	if err != nil {
		return nil, err
	}

	return s.views.ViewRoutes(snap, about), nil
}

func (s *Server) getRoute(r *http.Request) (any, error) {
	name := r.PathValue("route")
	snap, about, err := s.views.ReadSnapshot(r.Context())
	if err != nil {
		return nil, err
	}

	for _, v := range s.views.ViewRoutes(snap, about).Routes {
		if v.Name == name {
			v.Health = &Health{Checks: snap.HealthChecks(&v, about)}
			stored := snap.Routes[name]
			spec, _, err := s.cfg.Catalog.Describe(name, stored.Spec)
			if err == nil && stored.CheckFormat(name) == nil {
				v.Spec = spec.Masked() // an invalid or newer spec cannot be masked, so it is not shown
			}

			return v, nil
		}
	}

	return nil, fmt.Errorf("route %s: %w", name, catalog.ErrNotFound)
}

func (s *Server) listCheckpoints(r *http.Request) (any, error) {
	return Positions{s.cfg.Catalog}.Checkpoints(r.Context(), r.PathValue("route"))
}

func (s *Server) resetCheckpoints(r *http.Request, req ResetRequest) (any, error) {
	return Positions{s.cfg.Catalog}.ResetCheckpoints(r.Context(), r.PathValue("route"), req.Partition)
}

// CheckpointsView formats checkpoint records for display, ordered by partition.
func CheckpointsView(name, store string, list []catalog.Checkpoint) Checkpoints {
	out := Checkpoints{Checkpoints: make([]Checkpoint, 0, len(list))}
	for _, c := range list {
		v := Checkpoint{
			Route: name, Key: c.Key, Partition: c.Partition, Leg: c.Leg, Store: cmp.Or(c.Store, store),
			Series: c.Record.Series, Generation: c.Record.Generation, Epoch: c.Record.Epoch,
			Run: c.Record.Run, Version: c.Record.Version, Position: PositionText(c.Record.Position),
			Intents: len(c.Record.Intents), Source: c.Record.Source,
		}
		if c.Err != nil {
			v.Error = c.Err.Error()
		}

		out.Checkpoints = append(out.Checkpoints, v)
	}

	slices.SortFunc(out.Checkpoints, func(a, b Checkpoint) int { return view.ComparePartitions(a.Partition, b.Partition) })
	return out
}

// fileEnv is the Env of a File.
type fileEnv map[string]string

func (e fileEnv) lookup(name string) (string, bool) {
	v, ok := e[name]
	return v, ok
}

func (e fileEnv) parseOverrides() []route.Override {
	var environ []string
	for name, value := range e {
		environ = append(environ, name+"="+value)
	}

	return route.OverridesFrom(environ)
}

func readFile(r *http.Request) (f File, err error) {
	err = readFileInto(r, &f, &f.Text)
	return f, err
}

// readFileInto decodes a JSON body into request. Any other body is the text of the file.
func readFileInto(r *http.Request, request any, text *string) error {
	kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if kind == "application/json" {
		return readJSON(r, request)
	}

	body, err := io.ReadAll(r.Body) // limited by maxBodyBytes
	if tooBig, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return &Error{Message: fmt.Sprintf("the file is larger than %d bytes", tooBig.Limit), Code: CodeUsage}
	}

	*text = string(body)
	return err
}

func (s *Server) applyFile(r *http.Request) (any, error) {
	f, err := readApplyRequest(r)
	if err != nil {
		return nil, err
	}

	q := r.URL.Query()
	dry, err := parseBool(q, "dry_run")
	if err != nil {
		return nil, err
	}

	opts := catalog.ApplyOptions{
		Position: catalog.Position(q.Get("position")), DryRun: dry, File: f.Name, LookupEnv: fileEnv(f.Env).lookup, Overrides: fileEnv(f.Env).parseOverrides(),
		Prune: f.Prune, Atomic: f.Atomic,
	}
	results, err := s.cfg.Catalog.Apply(r.Context(), []byte(f.Text), opts)
	if err != nil {
		return nil, err
	}

	auditDeleted(r, results)
	addAuditAttrs(r, "routes", lists.Map(results, func(res catalog.Result) string { return res.Route }))
	view := applyView(results, dry)
	view.Warnings = s.cfg.Catalog.CheckConnections(r.Context(), []byte(f.Text), opts)
	return view, nil
}

func applyView(results []catalog.Result, dry bool) ApplyResult {
	out := ApplyResult{Routes: make([]Applied, 0, len(results)), DryRun: dry}
	for _, res := range results {
		out.Routes = append(out.Routes, Applied{
			Route: res.Route, Outcome: string(res.Outcome), Generation: res.Generation,
			Guarantee: string(res.Guarantee), Position: res.Position, Changes: res.Changes,
			Reason: res.Reason, Diff: res.Diff, Weaker: res.Weaker, Leftovers: res.Leftovers,
			Error: AsError(res.Err),
		})
	}

	return out
}

func (s *Server) validateFile(r *http.Request) (any, error) {
	f, err := readFile(r)
	if err != nil {
		return nil, err
	}

	_, _, err = s.cfg.Catalog.Explain([]byte(f.Text), f.Name, fileEnv(f.Env).lookup, fileEnv(f.Env).parseOverrides())
	return empty{}, err
}

func (s *Server) explainFile(r *http.Request) (any, error) {
	f, err := readFile(r)
	if err != nil {
		return nil, err
	}

	list, warnings, err := s.cfg.Catalog.Explain([]byte(f.Text), f.Name, fileEnv(f.Env).lookup, fileEnv(f.Env).parseOverrides())
	if err != nil {
		return nil, err
	}

	return ExplainView(list, warnings), nil
}
