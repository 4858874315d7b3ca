// Package loop finds a route that captures its own writes. Unlike route.LoopDetector, it asks the servers who they
// are, so the spelling of URLs doesn't matter. Only a certain loop stops a route.
package loop

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/fault"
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
}

// IsFound reports whether the route may loop.
func (f Finding) IsFound() bool { return f != Finding{} }

// CapturedAt returns the finding for an input that captures a table of this name at a site. A replica is never
// certain, because it may follow a clone of the output's server.
func (t *Table) CapturedAt(site db.Site) Finding {
	isSame := site.Instance != "" && site.Instance == t.Site.Instance
	if !isSame && !site.IsReplicaOf(t.Site) {
		return Finding{}
	}

	return Finding{Table: t.Name, IsCertain: isSame && !t.HasOwnSQL}
}

// timeout limits how long a silent server delays the start of a route.
const timeout = 10 * time.Second

// Check returns an error if a leg certainly loops, and a warning if it may. sink is that of the leg.
func Check(ctx context.Context, spec *route.Spec, leg route.OutputLeg, input Input, sink any) (warning string, err error) {
	if watcher, ok := sink.(Watcher); ok && watcher.LoopWatch() != nil {
		check := func(ctx context.Context, table Output) (string, error) { return Check(ctx, spec, leg, input, table) }
		watcher.LoopWatch().check.Store(&check)
		return "", nil
	}

	output, ok := sink.(Output)
	if !ok {
		return "", nil
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	switch found, err := input.FindLoop(ctx, output); {
	case err != nil:
		return fmt.Sprintf("could not check whether the input captures what the output writes: %v", err), nil
	case !found.IsFound():
		return "", nil
	case !found.IsCertain || mayEndLoop(spec, leg):
		return fmt.Sprintf("the input may capture what the output writes to %s, so changes may loop forever (make sure that the route skips its own writes)", found.Table), nil
	default:
		return "", fault.Permanent(fmt.Errorf("route %s: the input captures %s, and the output writes to that same table, so changes would loop forever", spec.Name, found.Table),
			"check both URLs, or write to a table that the input doesn't capture")
	}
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
