package cdc

// Fact is something that happened to the rows of a table without changes in the log.
type Fact uint8

const (
	// Altered means that columns were added, dropped or renamed, and the others kept their values.
	Altered Fact = iota
	// Dropped means that a table was dropped, or is not read any more.
	Dropped
	// Purged means that the rows of a partition are gone.
	Purged
	// Suspected means that the rows may have changed, but a harmless statement leaves the same traces.
	Suspected
	// Converted means that a statement such as ALTER TABLE may have changed stored values.
	Converted
	// Rewritten means that rows came or went, for example with a table that replaced another.
	Rewritten
)

// stopRule says which routes stop. The others warn.
type stopRule uint8

const (
	noRoute stopRule = iota
	// copyingRoutes promise all rows. A route that promises only changes has lost none.
	copyingRoutes
	allRoutes
)

// rules has a column for routes without on_rewrite, and one for on_rewrite: stop.
var rules = [...]struct{ unset, stop stopRule }{
	Altered:   {noRoute, noRoute},
	Dropped:   {noRoute, noRoute},
	Purged:    {noRoute, allRoutes},
	Suspected: {noRoute, copyingRoutes},
	Converted: {copyingRoutes, copyingRoutes},
	Rewritten: {copyingRoutes, allRoutes},
}

// Stops reports whether a route with these settings stops with a gap. Otherwise it warns and continues.
func (f Fact) Stops(consume, onRewrite string) bool {
	rule := rules[f].unset
	switch onRewrite {
	case "warn":
		rule = noRoute
	case "stop":
		rule = rules[f].stop
	}

	return rule == allRoutes || rule == copyingRoutes && consume != "capture_new"
}
