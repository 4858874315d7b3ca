package copycheck

import (
	"math/bits"
	"slices"

	"github.com/zeebo/xxh3"
)

// Content has the hashes of what a faithful copy keeps of a record.
type Content struct {
	Key, Value, Headers uint64
	// Time is in milliseconds, or -1.
	Time int64
}

// sum is a hash of all parts but the key.
func (c Content) sum() uint64 {
	return c.Value ^ bits.RotateLeft64(c.Headers, 21) ^ uint64(c.Time)*0x9e3779b97f4a7c15 // #nosec G115 -- a hash
}

// Record is a record of a log.
type Record struct {
	Content
	// Offset rises within a log. A backup knows only the range of each part, so it counts from the part's first offset.
	Offset int64
	// StoredBytes is this record's share of its batch in a broker's log, which retention.bytes counts. It is 0 in a backup.
	StoredBytes int32
}

// null is the hash of a null key or value.
const null = 0

// Digester hashes records. It is safe for concurrent use.
type Digester struct{ ignoredHeaders []string }

// Content hashes a record without its headers. A nil key or value is null, which differs from an empty one.
func (*Digester) Content(key, value []byte, millis int64) Content {
	return Content{Key: hashOf(key, 0), Value: hashOf(value, 0), Time: millis}
}

// AddHeader adds the next header of a record.
func (d *Digester) AddHeader(content *Content, name string, value []byte) {
	if !slices.Contains(d.ignoredHeaders, name) {
		seed := xxh3.HashStringSeed(name, content.Headers)
		content.Headers = seed + hashOf(value, seed)
	}
}

func hashOf(data []byte, seed uint64) uint64 {
	if data == nil {
		return null
	}

	return xxh3.HashSeed(data, seed) | 1
}

// differencesFrom names the parts in which two records differ.
func (c Content) differencesFrom(other Content) (parts []string) {
	names := [...]string{"key", "value", "headers", "time"}
	for i, differs := range [...]bool{c.Key != other.Key, c.Value != other.Value, c.Headers != other.Headers, c.Time != other.Time} {
		if differs {
			parts = append(parts, names[i])
		}
	}

	return parts
}
