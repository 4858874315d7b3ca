// Package kafkatopic knows what the settings of a Kafka topic keep and accept. Mirrors, backups and their checks share it.
package kafkatopic

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net/url"
	"strconv"
	"strings"
)

// The settings of a topic that decide what it keeps and accepts.
const (
	CleanupPolicy    = "cleanup.policy"
	RetentionTime    = "retention.ms"
	RetentionBytes   = "retention.bytes"
	TombstoneTime    = "delete.retention.ms"
	MinCompactionLag = "min.compaction.lag.ms"
	MaxCompactionLag = "max.compaction.lag.ms"
	MaxMessageBytes  = "max.message.bytes"
	MaxTimeAhead     = "message.timestamp.after.max.ms"
	MaxTimeBehind    = "message.timestamp.before.max.ms"
	TimestampType    = "message.timestamp.type"
	Compression      = "compression.type"
)

// Forever turns a retention off, and Unlimited is the largest number of the other settings.
const Forever, Unlimited = "-1", "9223372036854775807"

// longestTime is 292 years in milliseconds, and counts as forever. Redpanda accepts no more, and Kafka's cleaner adds
// delete.retention.ms to the current time, which must not overflow.
const longestTime = math.MaxInt64 / 1_000_000

// AsProduced is the compression.type with which a topic stores batches as it gets them.
const AsProduced = "producer"

// Settings has settings by their names in Kafka. It is nil if they can't be read.
type Settings map[string]string

// Usual has the settings that a copy takes from its source, with the defaults of Kafka 4. Backups name only
// the differences, so these values must never change.
var Usual = Settings{
	CleanupPolicy: "delete", RetentionTime: "604800000", RetentionBytes: Forever, TombstoneTime: "86400000",
	MinCompactionLag: "0", MaxCompactionLag: Unlimited, MaxMessageBytes: "1048588", MaxTimeAhead: "3600000",
	Compression: AsProduced,
}

// Amount returns a number of which more keeps or accepts more.
func (c Settings) Amount(name string) int64 {
	n, err := strconv.ParseInt(cmp.Or(c[name], Usual[name]), 10, 64)
	if err != nil || n < 0 || n >= longestTime && strings.HasSuffix(name, ".ms") {
		return math.MaxInt64
	}

	return n
}

// Compacts reports whether the topic removes records that have a successor with their key.
func (c Settings) Compacts() bool { return strings.Contains(c[CleanupPolicy], "compact") }

// Retains returns retention.ms or retention.bytes. They mean nothing to a topic that only compacts.
func (c Settings) Retains(name string) int64 {
	if policy, ok := c[CleanupPolicy]; ok && !strings.Contains(policy, "delete") {
		return math.MaxInt64
	}

	return c.Amount(name)
}

// Encode returns the form in which a backup stores the settings.
func (c Settings) Encode() string {
	values := url.Values{}
	for name, usual := range Usual {
		if value, ok := c[name]; ok && value != usual {
			values.Set(name, value)
		}
	}

	return values.Encode()
}

// Decode reverses Encode.
func Decode(text []byte) Settings {
	config := maps.Clone(Usual)
	values, _ := url.ParseQuery(string(text)) // a damaged value keeps its default
	for name := range config {
		config[name] = cmp.Or(values.Get(name), config[name])
	}

	return config
}

// Compresses reports whether the topic stores batches compressed, given whether their producer compresses them.
func (c Settings) Compresses(isProducedCompressed bool) bool {
	switch cmp.Or(c[Compression], AsProduced) {
	case AsProduced:
		return isProducedCompressed
	case "uncompressed", "none":
		return false
	}

	return true
}

// LossesIn names the settings by which a target deletes records that this topic keeps.
func (c Settings) LossesIn(target Settings) (settings []string) {
	add := func(isLoss bool, name string) {
		if isLoss {
			settings = append(settings, c.describe(name, target))
		}
	}

	onlyCompacts := c.Compacts() && !strings.Contains(c[CleanupPolicy], "delete")
	expires := target.Retains(RetentionTime) < math.MaxInt64 || target.Retains(RetentionBytes) < math.MaxInt64
	add(target.Compacts() && !c.Compacts() || onlyCompacts && expires, CleanupPolicy)
	for _, name := range []string{RetentionTime, RetentionBytes} {
		add(!onlyCompacts && target.Retains(name) < c.Retains(name), name)
	}

	for _, name := range []string{TombstoneTime, MinCompactionLag} {
		add(c.Compacts() && target.Compacts() && target.Amount(name) < c.Amount(name), name)
	}

	return settings
}

// RefusalsIn names the settings by which a target refuses records that this topic accepts.
func (c Settings) RefusalsIn(target Settings) (settings []string) {
	if target.Amount(MaxMessageBytes) < c.Amount(MaxMessageBytes) {
		settings = append(settings, c.describe(MaxMessageBytes, target))
	}

	// Brokers before Kafka 3.6 don't have this setting. Each copy has no limit, so that says nothing about the records.
	needed := c.Amount(MaxTimeAhead)
	if needed == math.MaxInt64 {
		needed = Usual.Amount(MaxTimeAhead)
	}

	if c[MaxTimeAhead] != "" && target[MaxTimeAhead] != "" && target.Amount(MaxTimeAhead) < needed {
		settings = append(settings, c.describe(MaxTimeAhead, target))
	}

	return settings
}

func (c Settings) describe(name string, target Settings) string {
	return fmt.Sprintf("%s is %s, but %s in the source", name, target[name], c[name])
}

// MaxBytes is 0 if the limit is unknown.
func (c Settings) MaxBytes() int32 {
	limit, _ := strconv.ParseInt(c[MaxMessageBytes], 10, 32)
	return int32(limit)
}
