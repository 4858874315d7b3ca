// Package loop finds a route that captures its own writes. Unlike route.LoopDetector, it asks the servers who they
// are, so the spelling of URLs doesn't matter. Only a certain loop stops a route.
package loop

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/rows/deleteguard"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Input is a source that may capture the changes of tables.
type Input interface {
	// FindLoop compares the captured tables with that of an output. It changes nothing.
	FindLoop(ctx context.Context, output Output) (Finding, error)
}

// Output is a sink that writes a table.
type Output interface {
	// WrittenTable returns nil without connecting if the output writes no known table of that system.
	WrittenTable(ctx context.Context, system message.System) (*Table, error)
}

// Tables is an Output that may write several tables.
type Tables interface {
	Output
	// FurtherTables returns an Output for each table but that of WrittenTable.
	FurtherTables() []Output
}

// Table is what an Output writes. It may not exist yet.
type Table struct {
	Site db.Site
	// Name has a schema, and the spelling that the server compares.
	Name db.Name
	// HasOwnSQL means that a statement of the user decides what changes. HasKey means that rows replace each other.
	HasOwnSQL, HasKey bool
}

// Finding is a table that a route both captures and writes. Its zero value means that there is none.
type Finding struct {
	Table     db.Name
	IsCertain bool
	// IsSameServer is false for a replica. IsLeftOut means that the input doesn't capture the table now, but may later.
	IsSameServer, IsLeftOut bool
}

// IsFound reports whether the route may loop.
func (f Finding) IsFound() bool { return f != Finding{} && !f.IsLeftOut }

// CapturedAt returns the finding for an input that captures a table of this name at a site. A replica is never
// certain, because it may follow a clone of the output's server.
func (t *Table) CapturedAt(site db.Site) Finding {
	isSame := site.Instance != "" && site.Instance == t.Site.Instance
	if !isSame && !site.IsReplicaOf(t.Site) {
		return Finding{}
	}

	return Finding{Table: t.Name, IsCertain: isSame && !t.HasOwnSQL, IsSameServer: isSame}
}

// timeout limits how long a silent server delays the start of a route.
const timeout = 10 * time.Second

// Checker checks one leg of a route.
type Checker struct {
	Spec  *route.Spec
	Leg   route.OutputLeg
	Input Input
	// RefusesNothing makes a warning of a certain loop.
	RefusesNothing bool
}

// Result is what a Checker has found.
type Result struct {
	Warning string
	Capture deleteguard.Capture
	// keepsRows means that a mirror would have deleted some.
	keepsRows bool
}

// Log logs the warning, if there is one.
func (r Result) Log(ctx context.Context, log *slog.Logger) {
	switch {
	case r.Warning == "" || ctx.Err() != nil:
	case r.keepsRows:
		log.Warn(r.Warning, logging.Surprise)
	default:
		log.Warn(r.Warning)
	}
}

// Check returns an error if the leg certainly loops, and a warning if it may. A leg that gets removals must not run
// without an answer, since they could empty the source. sink is that of the leg.
func (c Checker) Check(ctx context.Context, sink any) (Result, error) {
	if watcher, ok := sink.(Watcher); ok && watcher.LoopWatch() != nil {
		watcher.LoopWatch().checker.Store(&c)
		return Result{}, nil
	}

	output, ok := sink.(Output)
	if !ok {
		return Result{}, nil
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	const unknown = "could not check whether the input captures what the output writes"
	getsRemovals := c.Spec.RemovalsOf(c.Leg).GetsRemovals

	switch found, err := c.findLoop(ctx, output); {
	case err == nil:
		return c.judge(found, getsRemovals)
	case getsRemovals:
		return Result{}, fmt.Errorf("%s, and a filter must not delete there: %w", unknown, err)
	default:
		return Result{Warning: fmt.Sprintf("%s: %v", unknown, err)}, nil
	}
}

// findLoop returns the first table of an output that the input captures.
func (c Checker) findLoop(ctx context.Context, output Output) (Finding, error) {
	found, err := c.Input.FindLoop(ctx, output)
	if several, ok := output.(Tables); ok {
		for _, table := range several.FurtherTables() {
			if err == nil && !found.IsFound() {
				found, err = c.Input.FindLoop(ctx, table)
			}
		}
	}

	return found, err
}

func (c Checker) judge(found Finding, getsRemovals bool) (Result, error) {
	result := Result{Capture: deleteguard.Capture{Schema: found.Table.Schema, Table: found.Table.Table, IsCaptured: found.IsFound(), IsSameServer: found.IsSameServer}}
	switch {
	case !found.IsFound():
		return result, nil
	case c.RefusesNothing:
	case found.IsCertain && !mayEndLoop(c.Spec, c.Leg):
		return result, fault.Permanent(fmt.Errorf("route %s: the input captures %s, and the output writes to that same table, so changes would loop forever", c.Spec.Name, found.Table),
			"check both URLs, or write to a table that the input doesn't capture")
	case getsRemovals && c.Spec.FilterMode == route.FilterMirror:
		return result, fault.Permanent(fmt.Errorf("route %s: filter_mode: mirror would delete rows in %s, which the input may capture", c.Spec.Name, found.Table),
			"set filter_mode: select, or write to a table that the input doesn't capture")
	}

	result.Warning = fmt.Sprintf("the input may capture what the output writes to %s, so changes may loop forever (make sure that the route skips its own writes)", found.Table)
	if result.keepsRows = getsRemovals; getsRemovals {
		result.Warning += "; rows that are deleted or stop matching a condition may stay there (to have them deleted, leave that table out of the input)"
	}

	return result, nil
}

// mayEndLoop reports whether a record may be dropped, changed or sent elsewhere on its way to a leg.
func mayEndLoop(spec *route.Spec, leg route.OutputLeg) bool {
	for _, composed := range leg.Through {
		switch composed.Config.(type) {
		case route.Chooser, route.Requester:
			return true
		}
	}

	return slices.ContainsFunc(slices.Concat(spec.Input.Middlewares, leg.Middlewares()), func(step route.Middleware) bool {
		return !step.Capabilities().WriteRule // a step need not declare that it edits
	})
}
