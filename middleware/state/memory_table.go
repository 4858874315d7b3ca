package state

import (
	"crypto/sha256"
	"encoding/binary"
	"time"
)

// memoryTable keeps the values that were written last, without a pointer for each. The collector would
// follow those at every collection: with a million keys in an LRU list, that took a third of the CPU time.
//
// Values are appended to a log of chunks and never changed, so the oldest one comes first. An entry
// that the index doesn't point to is garbage. Not safe for concurrent use.
type memoryTable struct {
	index  map[keyDigest]logPlace
	chunks [][]byte
	oldest logPlace // in chunks[0]; the entries before it are garbage
	// liveBytes counts the entries in index. logBytes counts all entries from oldest on.
	liveBytes, logBytes int
}

// keyDigest stands for a key. It is the beginning of the key's SHA-256.
type keyDigest [20]byte

// logPlace is where an entry begins. Chunks keep their numbers when earlier ones are removed.
type logPlace struct{ chunk, offset uint32 }

// memoryValue is an entry of the log.
type memoryValue struct {
	Value
	expires time.Duration // since the store was made; zero means never
}

// An entry has these fields, followed by its data.
const (
	versionAt = len(keyDigest{})
	expiresAt = versionAt + 8
	lengthAt  = expiresAt + 8
	dataAt    = lengthAt + 4
)

// chunkBytes is the size of a chunk, unless a single entry is larger.
const chunkBytes = 32 << 10

func digestOf(key string) keyDigest {
	sum := sha256.Sum256([]byte(key))
	return keyDigest(sum[:])
}

// get returns the zero value for a missing key. The caller must not change the data.
func (t *memoryTable) get(key keyDigest) (value memoryValue, ok bool) {
	place, ok := t.index[key]
	if !ok {
		return value, false
	}

	return decodeEntry(t.entryAt(place)), true
}

// put makes a value the newest one.
func (t *memoryTable) put(key keyDigest, value memoryValue) {
	if place, ok := t.index[key]; ok {
		t.liveBytes -= len(t.entryAt(place))
	}

	t.appendEntry(key, value)
	if t.logBytes > 2*t.liveBytes+chunkBytes {
		t.compact()
	}
}

// trim removes the oldest values until at most maxKeys are left.
func (t *memoryTable) trim(maxKeys int) {
	for len(t.index) > maxKeys {
		if entry, isLive := t.takeOldest(); isLive {
			delete(t.index, keyDigest(entry))
		}
	}
}

// compact moves all live entries to the end of the log, which frees the garbage between them.
func (t *memoryTable) compact() {
	for left := t.logBytes; left > 0; {
		entry, isLive := t.takeOldest()
		if left -= len(entry); isLive {
			t.appendEntry(keyDigest(entry), decodeEntry(entry))
		}
	}
}

// takeOldest removes the first entry from the log, but not from the index.
func (t *memoryTable) takeOldest() (entry []byte, isLive bool) {
	if int(t.oldest.offset) == len(t.chunks[0]) {
		t.chunks[0] = nil
		t.chunks, t.oldest = t.chunks[1:], logPlace{chunk: t.oldest.chunk + 1}
	}

	entry = t.entryAt(t.oldest)
	place, ok := t.index[keyDigest(entry)]
	if isLive = ok && place == t.oldest; isLive {
		t.liveBytes -= len(entry)
	}

	t.logBytes -= len(entry)
	t.oldest.offset += uint32(len(entry)) // #nosec G115 -- see appendEntry
	return entry, isLive
}

// #nosec G115 -- entries and chunks are far below 4 GiB, and decodeEntry restores the signs
func (t *memoryTable) appendEntry(key keyDigest, value memoryValue) {
	size, last := dataAt+len(value.Data), len(t.chunks)-1
	if last < 0 || cap(t.chunks[last])-len(t.chunks[last]) < size {
		t.chunks = append(t.chunks, make([]byte, 0, max(size, chunkBytes)))
		last++
	}

	if t.index == nil {
		t.index = map[keyDigest]logPlace{}
	}

	t.index[key] = logPlace{chunk: t.oldest.chunk + uint32(last), offset: uint32(len(t.chunks[last]))}
	t.liveBytes, t.logBytes = t.liveBytes+size, t.logBytes+size

	chunk := append(t.chunks[last], key[:]...)
	chunk = binary.LittleEndian.AppendUint64(chunk, uint64(value.Version))
	chunk = binary.LittleEndian.AppendUint64(chunk, uint64(value.expires))
	chunk = binary.LittleEndian.AppendUint32(chunk, uint32(len(value.Data)))
	t.chunks[last] = append(chunk, value.Data...)
}

func (t *memoryTable) entryAt(place logPlace) []byte {
	rest := t.chunks[place.chunk-t.oldest.chunk][place.offset:]
	size := dataAt + int(binary.LittleEndian.Uint32(rest[lengthAt:]))
	return rest[:size:size]
}

// #nosec G115 -- see appendEntry
func decodeEntry(entry []byte) (value memoryValue) {
	value.Version = int64(binary.LittleEndian.Uint64(entry[versionAt:]))
	value.expires = time.Duration(binary.LittleEndian.Uint64(entry[expiresAt:]))
	if len(entry) > dataAt {
		value.Data = entry[dataAt:]
	}

	return value
}
