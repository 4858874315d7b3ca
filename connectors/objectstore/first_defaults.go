package objectstore

import "github.com/mqbridge/mqb/route"

// KeepFirstDefaults implements route.FirstDefaultsKeeper.
func (c *Config) KeepFirstDefaults(first route.FirstDefaults) {
	// An explicit auto meant write_time too. Folders and typed formats are newer than that meaning.
	if first.Side == route.Output && !first.InDLQ && c.NameBy == nameAuto && len(c.Folders) == 0 && !c.isTyped() {
		c.NameBy = "write_time"
		first.Note("name_by", c.NameBy)
	}
}
