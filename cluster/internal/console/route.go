package console

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/internal/flow/bottleneck"
	"github.com/mqbridge/mqb/lease"
)

const (
	tablesPerPage = 50
	// syncRefresh is slow, since each update connects to both databases.
	syncRefresh = 10
	// syncTimeout keeps the page quick if the databases of a sync don't answer.
	syncTimeout = 3 * time.Second
)

type routePage struct {
	routeRow
	Steps api.Steps
	// Most is the highest count of a step, which fills its bar.
	Most int64
	// Returned and Covered are the highest counts of an output, since outputs get the same records again.
	Returned, Covered int64
	// Versions starts with the current one.
	Versions []api.RouteVersion
	Sync     api.SyncProgress
	Pager    pager
	// These parts may fail while the route is broken. The page then shows the rest.
	StepsError, VersionsError, SyncError error
}

func (p routePage) IsPaused() bool { return p.State == lease.StatePaused }

// waitShare is one part of the bar that shows what a route waits for.
type waitShare struct {
	Kind  string
	Share float64
	Tint  int
}

// Shares returns those of the route's Bottleneck, from its input to its output.
func (p routePage) Shares() (shares []waitShare) {
	for tint, kind := range bottleneck.Kinds {
		if share := p.Bottleneck.Shares[kind.String()]; share > 0 {
			shares = append(shares, waitShare{kind.String(), share, tint})
		}
	}

	return shares
}

func showRoute(v *visit) error {
	name := v.r.PathValue("route")
	route, err := v.api.Route(v.ctx, name)
	if err != nil {
		return err
	}

	var content routePage
	var letters api.WaitingLetters
	var versions api.RouteVersions
	var calls errgroup.Group
	calls.Go(func() (err error) { letters, err = v.api.WaitingLetters(v.ctx); return err })
	calls.Go(func() error { content.Steps, content.StepsError = v.api.Steps(v.ctx, name); return nil })
	calls.Go(func() error { versions, content.VersionsError = v.api.Versions(v.ctx, name); return nil })

	refresh := live
	if route.IsSync {
		refresh = syncRefresh
		ctx, cancel := context.WithTimeout(v.ctx, syncTimeout)
		defer cancel()

		content.Sync, content.SyncError = v.api.SyncProgress(ctx, name)
		content.Sync.Tables, content.Pager = paginate(v.r.URL, content.Sync.Tables, tablesPerPage)
	}

	if err := calls.Wait(); err != nil {
		return err
	}

	content.routeRow, content.Versions = newRouteRow(route, letters), versions.Versions
	slices.Reverse(content.Versions)
	for _, step := range content.Steps.Steps {
		content.Most = max(content.Most, step.In, step.Out)
		content.Returned, content.Covered = max(content.Returned, step.Returned), max(content.Covered, step.Covered)
	}

	v.render(page{Template: "route", Title: name, Section: "overview", Refresh: refresh, Content: content})
	return nil
}

func pauseRoute(v *visit) error {
	return v.changeRoute(v.api.Pause, "The route is paused. It keeps its position.")
}

func resumeRoute(v *visit) error {
	return v.changeRoute(v.api.Resume, "The route resumes at its position.")
}

func triggerRoute(v *visit) error {
	return v.changeRoute(func(ctx context.Context, name string) error {
		_, err := v.api.Trigger(ctx, name, catalog.TriggerOptions{})
		return err
	}, "A run is requested.")
}

func (v *visit) changeRoute(call func(context.Context, string) error, result string) error {
	name := v.r.PathValue("route")
	if err := call(v.ctx, name); err != nil {
		return err
	}

	v.redirect(routeURL(name), notice{toneOK, result})
	return nil
}
