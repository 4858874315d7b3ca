package mongodb

import "github.com/mqbridge/mqb/route"

// ChangeTarget implements route.ChangeApplier.
func (c *Config) ChangeTarget() *route.ChangeTarget {
	target := c.TargetWithKey(c.changeKey())
	if target != nil {
		target.NeedsWholeRows = c.Format != formatRaw
	}

	return target
}
