// Package copycheck compares a copy of Kafka topics with its source. It reads both sides and writes nothing.
// It uses neither the positions of the route nor the offsets in its headers, so it can't share a mistake with them.
//
// A check takes the ends of the target before the ends of the source, finds the first record that both have, and
// compares hashes from there. The headers of record batches show where compaction has left holes. Only if the sides
// differ and have such holes does it compare by key.
package copycheck

import (
	"context"
	"errors"

	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
)

// Side is a Source or Sink whose records can be read without changing anything.
type Side interface {
	// Topics describes the topics as they are now. An input gets nil, and returns those that it reads.
	// An output gets the names of these, and returns the copies that exist. A backup returns all its topics on either side.
	Topics(ctx context.Context, sources []string) (Listing, error)
}

// Listing is what a side has.
type Listing struct {
	// Topics has them by their names in the route's source.
	Topics map[string]Topic
	// IsBackup means that all logs must be read to their end, since that checks their parts.
	IsBackup bool
	// OwnHeaders are the headers that an output sets, which aren't compared.
	OwnHeaders []string
	// Findings are the faults that the listing shows, such as a missing part.
	Findings []Finding
}

// Topic is a topic on one side.
type Topic struct {
	Name string
	// IsReplaced marks a topic of a backup that was deleted and created again. The route neither reads nor writes it.
	IsReplaced bool
	// Logs has the partitions by their numbers. A backup lacks those without records.
	Logs map[int32]Log
	// Partitions is their number in the input of a restore, or 0.
	Partitions int
	// Settings is nil if they can't be read. A backup's settings may be outdated.
	Settings kafkatopic.Settings
}

// Log is a partition. Its methods may be called at the same time.
type Log interface {
	// Bounds returns the first offset and the one after the last, as they were when Topics was called.
	Bounds() (start, end int64)
	// Open returns a cursor at an offset, or at the start of the part that has it.
	Open(offset int64, digester *Digester) Cursor
	// Locate names the place of a record for a reader, such as "offset 7".
	Locate(record Record) string
}

// Cursor reads the committed records of a log in order. It holds a few MiB at most, or one record that is larger.
type Cursor interface {
	// Next appends some records. It appends none only at the current end of the log, and may be called again then.
	// Its error is a Finding if the log is damaged there. The next call then continues after the damage.
	Next(ctx context.Context, records []Record) ([]Record, error)
	Close()
}

// ErrOvertaken means that the records at a cursor were deleted before it read them.
var ErrOvertaken = errors.New("the records were deleted while they were read")

// ErrOpenTransaction means that a cursor can't reach the end of its bounds until a producer commits or aborts.
var ErrOpenTransaction = errors.New("a transaction is open")

// TrimmedLog is a Log that can tell its start again after ErrOvertaken.
type TrimmedLog interface {
	Start(ctx context.Context) (int64, error)
}

// HoleFinder is a Cursor of a log that may be compacted.
type HoleFinder interface {
	// HasSeenHole reports whether compaction has removed records from what the cursor has read.
	HasSeenHole() bool
}
