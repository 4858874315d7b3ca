package fileconfig

import (
	"github.com/mqbridge/mqb/route"
)

// KeepFirstDefaults implements route.FirstDefaultsKeeper.
func (c *Config) KeepFirstDefaults(first route.FirstDefaults) {
	if first.Side != route.Input || !c.IsCSV() || !c.CSV.Header {
		return
	}

	first.Keep("csv.trim_spaces", &c.CSV.TrimSpaces, "never")
	if c.CSV.SkipRows == nil {
		c.CSV.SkipRows = new(int)
		first.Note("csv.skip_rows", "0")
	}
}
