package mysqlcdc

import "github.com/mqbridge/mqb/route"

// KeepFirstDefaults implements route.FirstDefaultsKeeper.
func (c *Config) KeepFirstDefaults(first route.FirstDefaults) {
	first.Keep("on_rewrite", &c.OnRewrite, "warn")
}
