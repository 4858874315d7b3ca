package api

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/cluster/api/internal/view"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/internal/resume/staleread"
	"github.com/mqbridge/mqb/message"
)

// Positions shows and moves the positions of routes. It answers the calls of a node, and also works on a data
// directory without one.
type Positions struct{ Catalog *catalog.Catalog }

// Checkpoints returns the records of a route.
func (p Positions) Checkpoints(ctx context.Context, name string) (Checkpoints, error) {
	list, store, err := p.Catalog.Checkpoints(staleread.Allow(ctx), name)
	if err != nil {
		return Checkpoints{}, err
	}

	view := CheckpointsView(name, store, list)
	if len(list) > 0 { // otherwise the route has never opened its output
		view.ResetWarning, err = p.Catalog.ResetWarning(ctx, name)
	}

	return view, err
}

// ResetCheckpoints moves a route, or one of its partitions, back to the start. It returns the earlier records.
func (p Positions) ResetCheckpoints(ctx context.Context, name, partition string) (Checkpoints, error) {
	before, err := p.Catalog.Reset(ctx, name, partition)
	return CheckpointsView(name, "", before), err
}

// SetCheckpoint moves a partition to a position, or a whole route to a time.
func (p Positions) SetCheckpoint(ctx context.Context, name string, req SetRequest) (SetResult, error) {
	if _, err := catalog.ParseTime(req.Value, time.Now()); err == nil && req.Partition == "" {
		before, since, err := p.Catalog.ResetToTime(ctx, name, req.Value, req.DryRun)
		return SetResult{Before: CheckpointsView(name, "", before).Checkpoints, Position: catalog.FormatTime(since), DryRun: req.DryRun}, err
	}

	if req.Partition == "" || req.Value == "" {
		return SetResult{}, &Error{Message: "partition and value are required", Code: CodeUsage, Hint: "only a time needs no partition"}
	}

	before, at, err := p.Catalog.SetPosition(ctx, name, req.Partition, req.Value, req.DryRun)
	if err != nil {
		return SetResult{}, err
	}

	return SetResult{Before: CheckpointsView(name, "", before).Checkpoints, Position: PositionText(at), DryRun: req.DryRun}, nil
}

// MoveCost says what a reset or another move would cost.
func (p Positions) MoveCost(ctx context.Context, name string, req CostRequest) (CostResult, error) {
	cost, err := p.Catalog.MoveCost(ctx, name, req.Partitions, req.Value)
	return CostResult{Cost: "This " + cost + "."}, err
}

// AdoptCheckpoints accepts the records that a route refuses, or moves them to another store.
func (p Positions) AdoptCheckpoints(ctx context.Context, name string, req AdoptRequest) (AdoptResult, error) {
	list, err := p.Catalog.Adopt(ctx, name, catalog.AdoptOptions{Store: req.Store, DryRun: req.DryRun})
	if err != nil {
		return AdoptResult{}, err
	}

	out := AdoptResult{Adoptions: make([]Adoption, 0, len(list)), DryRun: req.DryRun}
	for _, a := range list {
		out.Adoptions = append(out.Adoptions, Adoption{Partition: a.Partition, Leg: a.Leg, Finding: a.Finding, Action: a.Action,
			Position: PositionText(a.Record.Position)})
	}

	return out, nil
}

// PositionText formats a position for display, if possible as a plain number.
func PositionText(p message.Position) string {
	if _, ok := p.Number(); ok {
		return cmp.Or(strings.TrimLeft(p.Sort, "0"), "0")
	}

	return p.Sort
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

// checkpointCalls answers the calls that show and move positions.
type checkpointCalls struct{ positions Positions }

func (c checkpointCalls) listCheckpoints(r *http.Request) (any, error) {
	return c.positions.Checkpoints(r.Context(), r.PathValue("route"))
}

func (c checkpointCalls) resetCheckpoints(r *http.Request, req ResetRequest) (any, error) {
	return c.positions.ResetCheckpoints(r.Context(), r.PathValue("route"), req.Partition)
}

func (c checkpointCalls) pruneCheckpoints(r *http.Request) (any, error) {
	prefixes, err := c.positions.Catalog.PruneCheckpoints(r.Context())
	addAuditAttrs(r, "routes", len(prefixes))
	return Pruned{Prefixes: append([]string{}, prefixes...)}, err
}

func (c checkpointCalls) setCheckpoint(r *http.Request, req SetRequest) (any, error) {
	return c.positions.SetCheckpoint(r.Context(), r.PathValue("route"), req)
}

func (c checkpointCalls) adoptCheckpoints(r *http.Request, req AdoptRequest) (any, error) {
	return c.positions.AdoptCheckpoints(r.Context(), r.PathValue("route"), req)
}

func (c checkpointCalls) estimateMove(r *http.Request, req CostRequest) (any, error) {
	return c.positions.MoveCost(r.Context(), r.PathValue("route"), req)
}

// writeBackup sends the coordinator's state. It reads all of it first, so that a failure is an
// error and not an incomplete file.
func (s *Server) writeBackup(w http.ResponseWriter, r *http.Request) {
	if s.cfg.Backup == nil {
		writeError(w, &Error{Message: "the cluster uses etcd, so mqb has no coordinator state to back up", Code: CodeRefused,
			Hint: "back up etcd with etcdctl snapshot save"})
		return
	}

	var b bytes.Buffer
	_, err := s.callWatched(r, func(r *http.Request) (any, error) { return nil, s.cfg.Backup(r.Context(), &b) })
	if err != nil {
		writeError(w, AsError(err))
		return
	}

	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition", fmt.Sprintf("attachment; filename=%q", "mqb-"+time.Now().UTC().Format("20060102T150405Z")+".backup"))
	_, _ = w.Write(b.Bytes())
}
