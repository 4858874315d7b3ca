package mongodb

import (
	"slices"

	"github.com/mqbridge/mqb/route"
)

// KeepFirstDefaults implements route.FirstDefaultsKeeper.
func (c *Config) KeepFirstDefaults(first route.FirstDefaults) {
	if first.Side != route.Output || first.InDLQ || c.answers() {
		return
	}

	if c.Format == formatRaw && !first.IsSet("on_inexact") { // that key asks for native types
		first.Keep("value_types", &c.ValueTypes, "json")
	}

	if c.changeKey() != nil && !slices.ContainsFunc([]string{"key", "version", "operation", "on_delete", "on_truncate"}, first.IsSet) {
		c.onlyInserts = true
		first.Note("on_delete", "existing documents are neither deleted nor updated")
	}
}
