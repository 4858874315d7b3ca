package kafkatopic

import (
	"maps"
	"math"
	"slices"
	"strings"
)

// KeepingMost returns the settings that keep and accept all that these or the newer ones do. Both must come from
// Decode, or be nil.
func (c Settings) KeepingMost(newer Settings) Settings {
	if c == nil {
		return newer
	}

	most := maps.Clone(c)
	for name, value := range newer {
		if name != CleanupPolicy && name != Compression && newer.Amount(name) > c.Amount(name) {
			most[name] = value
		}
	}

	if newer == nil {
		return most
	}

	// Under a retention.bytes, a topic that compresses keeps more.
	if compressionRank(newer[Compression]) >= compressionRank(c[Compression]) {
		most[Compression] = newer[Compression]
	}

	switch deletes := func(s Settings) bool { return strings.Contains(s[CleanupPolicy], "delete") }; {
	case c.Compacts() && newer.Compacts():
		if !deletes(newer) {
			most[CleanupPolicy] = newer[CleanupPolicy]
		}
	case deletes(c) && deletes(newer):
		most[CleanupPolicy] = "delete"
	default: // one has all values for a while, and the other has the last ones forever
		most[CleanupPolicy], most[RetentionTime], most[RetentionBytes] = "delete", Forever, Forever
	}

	return most
}

func compressionRank(codec string) int {
	switch codec {
	case "uncompressed":
		return 0
	case AsProduced:
		return 1
	}

	return math.MaxInt
}

// ChangesTo returns the settings in which others differ, with their values, as kafka-configs.sh takes them.
func (c Settings) ChangesTo(others Settings) string {
	var changes []string
	for _, name := range slices.Sorted(maps.Keys(others)) {
		switch value := others[name]; {
		case value == c[name]:
		case strings.Contains(value, ","):
			changes = append(changes, name+"=["+value+"]")
		default:
			changes = append(changes, name+"="+value)
		}
	}

	return strings.Join(changes, ",")
}

// firstStored are the settings that the first backups stored.
var firstStored = []string{CleanupPolicy, RetentionTime, RetentionBytes, TombstoneTime, MinCompactionLag, MaxCompactionLag, MaxMessageBytes, MaxTimeAhead}

// FirstEncoding returns what the first backups have in place of a result of Encode.
func FirstEncoding(encoded string) string {
	return strings.Join(slices.DeleteFunc(strings.Split(encoded, "&"), func(pair string) bool {
		name, _, _ := strings.Cut(pair, "=")
		return !slices.Contains(firstStored, name)
	}), "&")
}

// SplitIdentity reads the identity that a Kafka input gives its partitions. It reports false for the identity of any other
// input, and for a broker that has no topic ids.
func SplitIdentity(identity string) (cluster, topicID string, ok bool) {
	rest, isKafka := strings.CutPrefix(identity, "kafka:")
	cluster, topicID, _ = strings.Cut(rest, "/")
	return cluster, topicID, isKafka && strings.Trim(topicID, "A=") != ""
}
