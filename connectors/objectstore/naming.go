package objectstore

import (
	"time"

	"github.com/mqbridge/mqb/connectors/parts"
	"github.com/mqbridge/mqb/route"
)

// Values of name_by.
const (
	nameAuto       = "auto"
	nameByPosition = "source_position"
)

// naming is what the decoder tells a config about the names of objects.
type naming struct {
	// isChosen: auto means parts. Otherwise obstacle may say why not.
	isChosen bool
	obstacle string
	// hasDateKey: date_partition is set for source_position, whose default is flat.
	hasDateKey bool
	// setsDates: date_partition is set beside folders.
	setsDates bool
}

var _ route.PartsChooser = (*Config)(nil)

// MayChooseParts implements route.PartsChooser.
func (c *Config) MayChooseParts() bool { return c.NameBy == nameAuto }

// ChooseParts implements route.PartsChooser.
func (c *Config) ChooseParts(obstacle string) {
	c.naming.isChosen, c.naming.obstacle = obstacle == "", obstacle
}

// NoteKey is called by the decoder for each key that has a value.
func (c *Config) NoteKey(key string) {
	c.hasFormat, c.hasCompression = c.hasFormat || key == "format", c.hasCompression || key == "compression"
	if key == "date_partition" && (c.NameBy == nameByPosition || c.NameBy == nameAuto && c.Idempotency) {
		c.naming.hasDateKey = true
	}

	if key == "date_partition" && len(c.Folders) > 0 {
		c.naming.setsDates = true
	}
}

func (c *Config) writesParts() bool { return c.NameBy == nameByPosition || c.naming.isChosen }

// TakesBulk implements throttle.BulkTaker. Parts end by roll, whatever the batches are.
func (c *Config) TakesBulk() bool { return !c.writesParts() }

func (c *Config) sinkCapabilities() route.SinkCapabilities {
	if c.writesParts() {
		capabilities := parts.Capabilities(c.locality())
		if c.naming.isChosen {
			capabilities.MatchesParts = true
			capabilities.Why = "name_by: auto is positional: " + capabilities.Why
			capabilities.Condition = "the store honors conditional writes and allows GetObject (otherwise the route warns, and is at-least-once)"
		}

		return capabilities
	}

	capabilities := route.SinkCapabilities{
		Durable: true, OneWriter: true, Locality: c.locality(),
		Why: "a repeated batch becomes another object", Raise: "name_by: source_position",
	}
	if c.naming.obstacle != "" {
		capabilities.Why += "; name_by: auto stays write_time, because " + c.naming.obstacle
		capabilities.Raise = "a route in which name_by: auto can be positional"
	}

	return capabilities
}

// namingRemarks warns about settings that the chosen names leave without an effect.
func (c *Config) namingRemarks() []string {
	if c.MaxOpenParts != 0 && (c.NameBy == "write_time" || c.naming.obstacle != "") {
		return []string{"max_open_parts has no effect: each batch becomes one object for each of its folders"}
	}

	if c.DeleteReceipts && c.naming.obstacle != "" {
		return []string{"delete_receipts has no effect: each batch becomes an object, without a receipt"}
	}

	if c.NameBy != nameByPosition || c.naming.hasDateKey || c.DateStyle != "hive" {
		return nil
	}

	return []string{"date_partition_style has no effect: with name_by: source_position, set date_partition: true too"}
}

// dateLayout returns the layout of date folders for time.Format, or "".
func (c *Config) dateLayout() string {
	switch {
	case !c.DatePartition, len(c.Folders) > 0:
		return ""
	case c.DateStyle == "hive":
		return "year=2006/month=01/day=02/"
	}

	return "2006/01/02/"
}

// partDateLayout is dateLayout for parts.
func (c *Config) partDateLayout() string {
	if c.naming.isChosen || c.naming.hasDateKey {
		return c.dateLayout()
	}

	return ""
}

// directoryOf returns the prefix for objects of a day.
func (c *Config) directoryOf(day time.Time) string { return day.Format(c.dateLayout()) }
