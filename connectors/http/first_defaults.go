package http

import "github.com/mqbridge/mqb/route"

// KeepFirstDefaults implements route.FirstDefaultsKeeper.
func (c *Config) KeepFirstDefaults(first route.FirstDefaults) {
	if first.Side == route.Output && !c.PassThroughStatus && !first.IsSet("bad_record_statuses") {
		c.blamesRecords = true
		first.Note("bad_record_statuses", "a record fails on 404 or 500 even if no other one passes")
	}
}
