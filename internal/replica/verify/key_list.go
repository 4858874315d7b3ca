package verify

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"os"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
)

// entryBytes is the size of an entry without its key: the keyID, the row's hash and size, and the key's size.
const entryBytes = 5 * 8

// keyList has the keys and checksums of one side of a group of buckets, in memory or in a temporary file.
type keyList struct {
	memory bytes.Buffer
	file   *os.File
	// writer is nil if the file could not be created.
	writer *bufio.Writer
}

// reset makes the list empty, and ready for add.
func (l *keyList) reset(isInMemory bool) {
	if l.close(); isInMemory {
		l.writer = bufio.NewWriter(&l.memory)
	} else if file, err := os.CreateTemp("", "mqb-verify-"); err == nil {
		_ = os.Remove(file.Name()) // so a crash leaves no keys behind
		l.file, l.writer = file, bufio.NewWriter(file)
	}
}

func (l *keyList) close() {
	if l.file != nil {
		_ = l.file.Close()
		_ = os.Remove(l.file.Name()) // Windows can't remove an open file
	}

	*l = keyList{}
}

func (l *keyList) add(from *side, id keyID, row db.Row) {
	if l.writer == nil {
		return
	}

	hash := from.hash(id, row)
	entry := from.appendKey(slices.Grow(from.encoded[:0], entryBytes)[:entryBytes], row)
	for i, number := range [...]uint64{id.Hi, id.Lo, hash, uint64(rowBytes(row)), uint64(len(entry) - entryBytes)} {
		binary.LittleEndian.PutUint64(entry[8*i:], number)
	}

	from.encoded = entry
	_, _ = l.writer.Write(entry) // isComplete gets the error
}

// isComplete is false if the temporary directory is missing or full.
func (l *keyList) isComplete() bool { return l.writer != nil && l.writer.Flush() == nil }

// readInto adds the entries of a complete list to the suspects with their keys.
func (l *keyList) readInto(suspects map[keyID]*suspect, from *side) error {
	var content io.Reader = &l.memory
	if l.file != nil {
		content = bufio.NewReader(io.NewSectionReader(l.file, 0, 1<<62))
	}

	var entry [entryBytes]byte
	number := func(i int) uint64 { return binary.LittleEndian.Uint64(entry[8*i:]) }
	for {
		if _, err := io.ReadFull(content, entry[:]); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}

		id := keyID{Hi: number(0), Lo: number(1)}
		if suspects[id] == nil {
			suspects[id] = &suspect{id: id}
		}

		seen := suspects[id].on(from)
		seen.add(number(2))
		seen.bytes, seen.key = int64(number(3)), make([]byte, number(4))
		if _, err := io.ReadFull(content, seen.key); err != nil {
			return err
		}
	}
}
