package copycheck

import (
	"slices"

	"github.com/zeebo/xxh3"
)

// Content has the hashes of what a faithful copy keeps of a record.
type Content struct {
	Key, Value, Headers uint64
	// Time is in milliseconds, or -1.
	Time int64
}

// Record is a record of a log.
type Record struct {
	Content
	// Offset rises within a log. A backup knows only the range of each part, so it counts from the part's first offset.
	Offset int64
	// StoredBytes is this record's share of its batch in a broker's log, which retention.bytes counts. It is 0 in a backup.
	StoredBytes int32
	// FollowsHole means that compaction has removed records between the previous one and this one, or may have.
	FollowsHole bool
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
