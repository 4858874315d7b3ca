package clickhouse

import "github.com/mqbridge/mqb/route"

// KeepFirstDefaults implements route.FirstDefaultsKeeper.
func (c *Config) KeepFirstDefaults(first route.FirstDefaults) {
	if first.Side == route.Output && !first.IsSet("on_inexact") {
		c.OnInexact, c.hasFirstRounding = "round", true
		first.Note("on_inexact", "the server's rounding")
	}

	if c.RequestTimeout == 0 {
		c.waitsForever = true
		first.Note("request_timeout_ms", "no limit")
	}
}
