// Package letter describes dead letters as a dlq stores them. It has the optional interface through
// which mqbctl dlq reads and removes them, and restores the message that a letter was made of.
package letter

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

// Metadata that a dead letter has in addition to that of its record. Its mqb.id is the
// identity of the record (message.Identity).
const (
	MetaError     = "mqb.dlq.error"
	MetaRoute     = "mqb.dlq.route"
	MetaPartition = "mqb.dlq.partition"
	MetaOrdinal   = "mqb.dlq.ordinal"
	MetaPlace     = "mqb.dlq.place"
	// MetaMessageID is the record's own mqb.id, if it has one.
	MetaMessageID = "mqb.dlq.message_id"
	// MetaEntry names the step of the route that refused the record. A replay starts there.
	MetaEntry = "mqb.dlq.entry"
	// MetaDetails has the parts of a message that a dlq may lose, see Describer.
	MetaDetails = "mqb.dlq.details"
	// MetaFirstID is the id of the record's first letter, if a replay has failed since.
	MetaFirstID = "mqb.dlq.first_id"

	// Templates and programs that were written for mq-bridge read these.
	MetaDialectError = "mq_bridge.dlq.error"
	MetaDialectRoute = "mq_bridge.dlq.route"
	MetaDialectTime  = "mq_bridge.dlq.timestamp_ms"
)

// Entries that every route has. The others name a middleware or a part of a composed output, such as
// "input:transform", "output:filter#2" and "output/archive".
const (
	// EntryRead means that the input could not make a message of the record. The payload is its raw bytes.
	EntryRead = "read"
	// EntryInput is before all middlewares.
	EntryInput = "input"
	// EntryOutput is after all middlewares of the input and the output.
	EntryOutput = "output"
)

// Store is a connectors.Sink whose dead letters can be read and removed. Routes may add letters
// during each call, and must not lose any.
type Store interface {
	// LetterPlace names the dlq without secrets, and doesn't connect. The name stays the same
	// for one file, table or topic. The error says why its letters can't be read back.
	LetterPlace() (string, error)
	// ReadLetters calls visit for each letter, in the order in which those of a key were written.
	// A letter that was stored twice may come twice. visit owns the letter, and its error ends the call.
	ReadLetters(ctx context.Context, visit func(*Letter) error) error
	// ChangeLetters removes or edits all copies of some letters, durably. It never adds a
	// letter. After an error, it may have made some of the changes.
	ChangeLetters(ctx context.Context, changes Changes) error
}

// Identifier is a Store whose name doesn't identify it. For example, nodes may see one file or several at a path.
type Identifier interface {
	// LetterStoreID returns an id that stays with the letters, and creates it if necessary. It returns "" if
	// the dlq doesn't exist.
	LetterStoreID(ctx context.Context) (string, error)
}

// Scanner is a Store that has a cheaper way to count its letters.
type Scanner interface {
	// ScanLetters is like ReadLetters, but the letters have no payloads and come in any order. Nodes call it
	// while routes run, so it must not make writers wait.
	ScanLetters(ctx context.Context, visit func(*Letter) error) error
}

// Change removes a letter, or replaces its payload.
type Change struct {
	Remove  bool
	Payload []byte
	// Found is set by Changes.Find.
	Found bool
}

// Changes has the changes of one call.
type Changes map[Key]*Change

// Removal returns the changes that remove these letters.
func Removal(keys []Key) Changes {
	changes := make(Changes, len(keys))
	for _, key := range keys {
		changes[key] = &Change{Remove: true}
	}

	return changes
}

// Find returns the change of a letter, or nil. It notes that the letter exists.
func (c Changes) Find(l *Letter) *Change {
	change := c[l.Key()]
	if change != nil {
		change.Found = true
	}

	return change
}

// Found counts the letters that Find has met.
func (c Changes) Found() (n int) {
	for _, change := range c {
		if change.Found {
			n++
		}
	}

	return n
}

// errEnough ends ReadWhile.
var errEnough = errors.New("enough letters")

// ReadWhile reads letters until visit returns false.
func ReadWhile(ctx context.Context, store Store, visit func(*Letter) bool) error {
	err := store.ReadLetters(ctx, func(l *Letter) error {
		if !visit(l) {
			return errEnough
		}

		return nil
	})
	if errors.Is(err, errEnough) {
		return nil
	}

	return err
}

// Letter is a dead letter that was read from a dlq.
type Letter struct {
	// ID is the same if the letter was stored twice.
	ID       string
	Payload  []byte
	Metadata map[string]string
	// MessageKey is the key under which the dlq stores the letter, if it has keys.
	MessageKey []byte
}

// Reason returns the error of the record.
func (l *Letter) Reason() string { return cmp.Or(l.Metadata[MetaError], l.Metadata[MetaDialectError]) }

// Route returns the name of the route that wrote the letter, or "".
func (l *Letter) Route() string { return cmp.Or(l.Metadata[MetaRoute], l.Metadata[MetaDialectRoute]) }

// Entry returns MetaEntry. It is "" in letters of mq-bridge and of the first release.
func (l *Letter) Entry() string { return l.Metadata[MetaEntry] }

// Time returns when the letter was written, or zero.
func (l *Letter) Time() time.Time {
	milliseconds, err := strconv.ParseInt(l.Metadata[MetaDialectTime], 10, 64)
	if err != nil || milliseconds < 0 || milliseconds > maxMilliseconds {
		return time.Time{}
	}

	return time.UnixMilli(milliseconds).UTC()
}

// maxMilliseconds is the end of the year 9999, after which JSON has no times.
const maxMilliseconds = 253402300799999

func (l *Letter) firstID() string { return cmp.Or(l.Metadata[MetaFirstID], l.ID) }

// Key identifies a letter. Users see it in hex, as its id. The first half is the same for all letters
// of a record, so that it also finds the letter of a replay that has failed.
type Key [12]byte

// Key returns the key of the letter. Two branches of an output may refuse one record under the same
// ID if they have their own dlqs, so the branch is part of it. The middleware is not:
// after a crash, a later step may repeat the letter.
func (l *Letter) Key() (key Key) {
	branch := ""
	if strings.HasPrefix(l.Entry(), EntryOutput+"/") {
		branch, _, _ = strings.Cut(l.Entry(), ":")
	}

	record, own := sha256.Sum256([]byte(l.firstID())), sha256.Sum256([]byte(branch+"\n"+l.ID))
	copy(key[:len(key)/2], record[:])
	copy(key[len(key)/2:], own[:])

	return key
}

func (k Key) String() string { return hex.EncodeToString(k[:]) }

// MarshalText implements encoding.TextMarshaler.
func (k Key) MarshalText() ([]byte, error) { return []byte(k.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (k *Key) UnmarshalText(text []byte) error {
	raw, err := hex.DecodeString(string(text))
	if err != nil || len(raw) != len(k) {
		return fmt.Errorf("%.40q is not the id of a dead letter, which has %d hex digits", text, 2*len(k))
	}

	*k = Key(raw)
	return nil
}

// replayAttribute marks the partition of a replay.
const replayAttribute = route.SourcePrefix + "replay"

// ReplayPartition returns the partition under which a replay writes.
func ReplayPartition(id string) connectors.Partition {
	return connectors.Partition{ID: id, PartSource: id, Attributes: map[string]string{replayAttribute: "true"}}
}

// IsReplay reports whether ReplayPartition made the partition.
func IsReplay(p connectors.Partition) bool { return p.Attributes[replayAttribute] != "" }

// Diverter is a connectors.Sink whose target belongs to the route's own partitions, so that a replay
// writes to another one.
type Diverter interface {
	// ReplayTarget names that target, or returns "" if it is the usual one.
	ReplayTarget(partition connectors.Partition) string
}
