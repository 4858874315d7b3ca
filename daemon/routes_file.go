package daemon

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/internal/lib/durable"
	"github.com/mqbridge/mqb/internal/lib/limit"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/step/codestep"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

const (
	// routesInterval is how often the file is read. Reading by path follows swapped symlinks, and works on
	// all file systems, which notifications don't.
	routesInterval = time.Second
	// reviewEvery is after how many reads refused routes are tried again.
	reviewEvery = 30
	// routesTimeout limits one try. The routes that it has applied stay.
	routesTimeout = time.Minute
	// routesStateFile has the catalog.FileState, in the data directory.
	routesStateFile = "routes-file.json"
)

// routesFile applies the file of --routes when the node starts, and whenever it changes.
type routesFile struct {
	path, dataDir, node string
	catalog             *catalog.Catalog
	log                 *slog.Logger
	report              func(api.RoutesFile, []catalog.Result)

	state catalog.FileState
	// seen is the result of the last read, and tried the one that was applied last.
	seen, tried reading
	// untilReview counts the reads until tried is applied again; 0 is never.
	untilReview int
	status      api.RoutesFile
}

// reading is the text of the file, or why it could not be read.
type reading struct {
	text    []byte
	problem string
	// scripts are the files that it has named so far. Applying the text adds new ones.
	scripts *codestep.Folder
}

func (r reading) equals(other reading) bool {
	return r.problem == other.problem && bytes.Equal(r.text, other.text) && r.scripts.Equals(other.scripts)
}

// run applies the file until ctx ends. It fails only if start does.
func (f *routesFile) run(ctx context.Context) error {
	if err := f.start(ctx); err != nil {
		return err
	}

	// A pipe can be read only once.
	info, err := os.Stat(f.path)
	isPipe := err == nil && !info.Mode().IsRegular() && !info.IsDir()
	for range wait.Ticks(ctx, routesInterval) {
		if isPipe {
			f.poll(ctx, f.seen)
		} else {
			f.poll(ctx, f.read())
		}
	}

	return nil
}

// start applies the file for the first time. An invalid one stops the node only if the cluster has no routes.
// Otherwise a broken file would take down each node that restarts, and their routes with them.
func (f *routesFile) start(ctx context.Context) error {
	if stored, err := limit.ReadFile(filepath.Join(f.dataDir, routesStateFile), limit.SettingsBytes); err == nil {
		_ = json.Unmarshal(stored, &f.state) // without it, the node only doesn't recognize a revert
	}

	f.seen = f.read()
	invalid := f.apply(ctx)
	if invalid == nil {
		return nil
	}

	for range wait.Poll(ctx, routesInterval) {
		routes, err := f.catalog.List(ctx)
		if err == nil && len(routes) == 0 {
			return invalid
		}

		if !errors.Is(err, lease.ErrUnavailable) {
			break
		}
	}

	return nil
}

// poll applies a new content when two reads in a row have returned it, since a writer may be in the middle of the file.
func (f *routesFile) poll(ctx context.Context, now reading) {
	isSettled := now.equals(f.seen)
	f.seen = now
	if !isSettled {
		return
	}

	isDue := f.untilReview == 1
	f.untilReview = max(0, f.untilReview-1)
	if isDue || !now.equals(f.tried) {
		_ = f.apply(ctx) // it has reported the error
	}
}

func (f *routesFile) read() reading {
	scripts := cmp.Or(f.seen.scripts, codestep.Beside(f.path)).Reread()
	file, err := os.Open(f.path)
	if err != nil {
		return reading{problem: err.Error(), scripts: scripts}
	}
	defer file.Close()

	text, err := io.ReadAll(io.LimitReader(file, route.MaxFileBytes+1))
	if err != nil {
		return reading{problem: err.Error(), scripts: scripts}
	}

	return reading{text: text, scripts: scripts}
}

// apply applies the last reading, and reports the outcome. It returns an error if the file is unreadable or invalid.
func (f *routesFile) apply(ctx context.Context) (invalid error) {
	isReview := f.status.Path != "" && f.seen.equals(f.tried)
	f.tried, f.untilReview = f.seen, 0
	if f.seen.problem != "" {
		f.publish(api.RoutesFile{Errors: []string{f.seen.problem}}, nil)
		return &api.Error{Message: "--routes: " + f.seen.problem, Code: api.CodeInvalid, Hint: "check the path"}
	}

	limited, cancel := context.WithTimeout(catalog.WithAuthor(ctx, "--routes of node "+f.node), routesTimeout)
	defer cancel()
	options := catalog.ApplyOptions{File: f.path, LookupEnv: f.seen.scripts.LookupEnv, Overrides: route.OverridesFrom(os.Environ())}
	results, state, err := f.catalog.ApplyOnce(limited, f.seen.text, options, f.state)
	f.saveState(state)
	if ctx.Err() != nil {
		return nil
	}

	var status api.RoutesFile
	if problems, ok := errors.AsType[*catalog.Invalid](err); ok {
		for _, problem := range problems.Problems {
			status.Errors = append(status.Errors, problem.Error())
		}

		f.publish(status, nil)
		return err
	}

	f.noteError(&status, err)
	for _, res := range results {
		if !isReview || res.Outcome != catalog.Unchanged {
			f.noteResult(&status, res)
		}
	}

	f.publish(status, results)
	return nil
}

func (f *routesFile) noteResult(status *api.RoutesFile, res catalog.Result) {
	switch res.Outcome {
	case catalog.Refused:
		f.noteError(status, res.Err)
	case catalog.Skipped:
		status.Skipped = append(status.Skipped, "route "+res.Route+": "+res.Reason)
	default:
		f.log.Info("route applied", "route", res.Route, "outcome", res.Outcome, "generation", res.Generation, "guarantee", res.Guarantee)
		for _, weaker := range res.Weaker {
			f.log.Warn(weaker, "route", res.Route)
		}
	}
}

func (f *routesFile) noteError(status *api.RoutesFile, err error) {
	if err == nil {
		return
	}

	status.Errors = append(status.Errors, err.Error())
	if errors.Is(err, lease.ErrUnavailable) || errors.Is(err, catalog.ErrOutOfTime) {
		f.reviewWithin(1)
	} else {
		f.reviewWithin(reviewEvery)
	}
}

func (f *routesFile) reviewWithin(reads int) {
	if f.untilReview == 0 || reads < f.untilReview {
		f.untilReview = reads
	}
}

// publish logs what is new in a status, and passes it on.
func (f *routesFile) publish(status api.RoutesFile, results []catalog.Result) {
	status.Path = f.path
	for _, problem := range status.Errors {
		if !slices.Contains(f.status.Errors, problem) {
			f.log.Error("route not applied", "file", f.path, "error", problem)
		}
	}

	for _, skipped := range status.Skipped {
		if !slices.Contains(f.status.Skipped, skipped) {
			f.log.Info("route differs from the file and stays as it is", "file", f.path, "reason", skipped)
		}
	}

	f.status = status
	f.report(status, results)
}

func (f *routesFile) saveState(state catalog.FileState) {
	if maps.Equal(state, f.state) {
		return
	}

	f.state = state
	encoded, _ := json.Marshal(state)
	_ = durable.MkdirAll(f.dataDir) // with etcd it may be missing; a failure shows in the next step
	temp, err := durable.WriteTemp(f.dataDir, routesStateFile+"-*", encoded, 0o600)
	if err == nil {
		err = errors.Join(os.Rename(temp, filepath.Join(f.dataDir, routesStateFile)), durable.SyncDir(f.dataDir))
	}

	if err != nil {
		f.log.Warn("cannot save the state of --routes, so a file that is reverted during a restart will not be applied", "error", err)
	}
}
