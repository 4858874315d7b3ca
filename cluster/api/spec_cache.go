package api

import (
	"cmp"
	"strings"
	"sync"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
)

// aboutCache keeps decoded specs, so that a view that is polled every second does not
// decode every route each time.
type aboutCache struct {
	mu sync.Mutex
	// entries are by route name.
	entries map[string]aboutEntry
}

type aboutEntry struct {
	spec   string
	format int
	about  About
}

func (c *aboutCache) describeRoutes(cat *catalog.Catalog, routes map[string]lease.Route) map[string]About {
	c.mu.Lock()
	defer c.mu.Unlock()
	known := make(map[string]aboutEntry, len(routes)) // without deleted routes
	out := make(map[string]About, len(routes))
	for name, r := range routes {
		if err := r.CheckFormat(name); err != nil {
			out[name] = About{Enabled: true, Error: err.Error()}
			continue
		}

		e, ok := c.entries[name]
		if !ok || e.spec != r.Spec || e.format != r.Format {
			e = aboutEntry{spec: r.Spec, format: r.Format, about: describeRoute(cat, catalog.Entry{Name: name, Route: r})}
		}

		known[name], out[name] = e, e.about
	}

	c.entries = known
	return out
}

func describeRoute(cat *catalog.Catalog, entry catalog.Entry) About {
	explained, err := cat.ExplainStored(entry)
	if err != nil {
		return About{Enabled: true, Error: err.Error()}
	}

	registry, _ := cat.Connectors()
	spec, inferred := explained.Spec, explained.Inference
	return About{
		Enabled: spec.Enabled, Input: spec.Input.Type, Output: spec.Output.Type, InputTitle: spec.Input.Title(), OutputTitle: spec.OutputTitle(),
		Guarantee: string(inferred.Guarantee), LagInBytes: cat.LagInBytes(spec), HoldsLog: cat.HoldsLog(spec),
		HasDLQ: spec.HasAnyDLQ(), IsSync: cat.IsSync(spec), HasGroups: catalog.HasGroups(spec), Schedule: spec.Schedule,
		tuning: newTuning(spec, registry),
	}
}

// PositionText formats a position for display, if possible as a plain number.
func PositionText(p message.Position) string {
	if _, ok := p.Number(); ok {
		return cmp.Or(strings.TrimLeft(p.Sort, "0"), "0")
	}

	return p.Sort
}
