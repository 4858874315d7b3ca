package api

import (
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/route"
)

// routeCalls answers the calls that check, change and delete the definitions of routes.
type routeCalls struct{ catalog *catalog.Catalog }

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

func (c routeCalls) applyFile(r *http.Request) (any, error) {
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
	results, err := c.catalog.Apply(r.Context(), []byte(f.Text), opts)
	if err != nil {
		return nil, err
	}

	auditDeleted(r, results)
	addAuditAttrs(r, "routes", lists.Map(results, func(res catalog.Result) string { return res.Route }))
	view := applyView(results, dry)
	view.Warnings = c.catalog.CheckConnections(r.Context(), []byte(f.Text), opts)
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

func (c routeCalls) validateFile(r *http.Request) (any, error) {
	f, err := readFile(r)
	if err != nil {
		return nil, err
	}

	_, _, err = c.catalog.Explain([]byte(f.Text), f.Name, fileEnv(f.Env).lookup, fileEnv(f.Env).parseOverrides())
	return empty{}, err
}

func (c routeCalls) explainFile(r *http.Request) (any, error) {
	f, err := readFile(r)
	if err != nil {
		return nil, err
	}

	list, warnings, err := c.catalog.Explain([]byte(f.Text), f.Name, fileEnv(f.Env).lookup, fileEnv(f.Env).parseOverrides())
	if err != nil {
		return nil, err
	}

	return ExplainView(list, warnings), nil
}

func readApplyRequest(r *http.Request) (req ApplyRequest, err error) {
	if err := readFileInto(r, &req, &req.Text); err != nil {
		return req, err
	}

	for name, option := range map[string]*bool{"prune": &req.Prune, "atomic": &req.Atomic} {
		isSet, err := parseBool(r.URL.Query(), name)
		if err != nil {
			return req, err
		}

		if *option = *option || isSet; *option {
			addAuditAttrs(r, name, true)
		}
	}

	return req, nil
}

// auditDeleted names the routes that an apply has pruned.
func auditDeleted(r *http.Request, results []catalog.Result) {
	var deleted []string
	for _, res := range results {
		if res.Outcome == catalog.Deleted {
			deleted = append(deleted, res.Route)
		}
	}

	if deleted != nil {
		addAuditAttrs(r, "deleted", deleted)
	}
}

// ExplainView formats explanations for display.
func ExplainView(list []catalog.Explanation, warnings []string) Explanations {
	out := Explanations{Routes: make([]Explanation, 0, len(list)), Warnings: warnings}
	for _, e := range list {
		if e.Spec.IsDrainer() {
			continue // its intake describes the whole way
		}

		out.Routes = append(out.Routes, Explanation{
			Route: e.Spec.Name, Guarantee: string(e.Inference.Guarantee), Steps: e.Inference.Steps, Branches: e.Inference.Branches,
			Text: e.Inference.Lines(), Outage: e.Outage, Schedule: e.Spec.Schedule.Describe(),
		})
	}

	return out
}

func (c routeCalls) listVersions(r *http.Request) (any, error) {
	versions, err := c.catalog.Versions(r.Context(), r.PathValue("route"))

	var out RouteVersions
	for _, v := range versions {
		out.Versions = append(out.Versions, RouteVersion{
			Generation: v.Generation, By: v.By, At: v.At, Note: v.Note, Guarantee: string(v.Guarantee), Diff: v.Diff, Spec: v.Spec,
		})
	}

	return out, err
}

func (c routeCalls) rollBack(r *http.Request, req RollbackRequest) (any, error) {
	addAuditAttrs(r, "to", req.To, "dry_run", req.DryRun)
	results, err := c.catalog.Rollback(r.Context(), r.PathValue("route"), catalog.RollbackOptions{
		To: req.To, Position: catalog.Position(req.Position), DryRun: req.DryRun,
	})

	return applyView(results, req.DryRun), err
}

func (c routeCalls) listLeftovers(r *http.Request) (any, error) {
	list, err := c.catalog.Leftovers(r.Context(), r.PathValue("route"))
	return Leftovers{Leftovers: list}, err
}

func (c routeCalls) deleteRoute(r *http.Request) (any, error) {
	discards, err := parseBool(r.URL.Query(), "discard_outbox")
	if err != nil {
		return nil, err
	}

	leftovers, err := c.listLeftovers(r)
	if err != nil {
		return nil, err
	}

	if discards {
		addAuditAttrs(r, "discard_outbox", true)
		return leftovers, c.catalog.DeleteDiscardingOutbox(r.Context(), r.PathValue("route"))
	}

	return leftovers, c.catalog.Delete(r.Context(), r.PathValue("route"))
}

// purgeRoute is a call of its own, because an older node would ignore a parameter of deleteRoute.
func (c routeCalls) purgeRoute(r *http.Request, req PurgeRequest) (any, error) {
	list, err := c.catalog.Purge(r.Context(), r.PathValue("route"), req.DiscardOutbox)

	var removed []string
	for _, leftover := range list {
		if leftover.Removed {
			removed = append(removed, leftover.What)
		}
	}

	addAuditAttrs(r, "discard_outbox", req.DiscardOutbox, "removed", removed)
	return Leftovers{Leftovers: list}, err
}
