package grpc

import "github.com/mqbridge/mqb/route"

// KeepFirstDefaults implements route.FirstDefaultsKeeper.
func (c *Config) KeepFirstDefaults(first route.FirstDefaults) {
	// An explicit 0 meant no limit too.
	if c.requestTimeout() == 0 && !c.ServerMode {
		c.waitsForever = true
		first.Note("request_timeout_ms", "no limit")
	}
}
