package once

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net/url"
	"time"

	"github.com/mqbridge/mqb/internal/lib/stateformat"
	"github.com/mqbridge/mqb/lease"
)

// Limits of one entry. The coordinator has all entries in memory.
const (
	MaxKeyBytes    = 256
	MaxResultBytes = 1024
)

const entryVersion = 1

// State says what is known about an effect.
type State string

const (
	// Started means that the effect is running, or that its run ended without a result.
	Started State = "started"
	// Doubtful means that the effect returned an error that doesn't say whether it happened.
	Doubtful State = "doubtful"
	// Done means that the effect happened.
	Done State = "done"
	// Refused means that the other system refused the effect for good.
	Refused State = "refused"
	// Skipped means that the effect was in doubt, and must not run again.
	Skipped State = "skipped"
)

// Entry is what the coordinator stores for a key.
type Entry struct {
	V      int    `json:"v"`
	State  State  `json:"state"`
	Result []byte `json:"result,omitempty"`
	// Reason is the error of the effect. If it is Done, Reason says why it has no Result.
	Reason string `json:"reason,omitempty"`

	// Lineage, Partition and Epoch name the run that started the effect.
	Lineage   string `json:"lineage"`
	Partition string `json:"partition"`
	Epoch     uint64 `json:"epoch"`
	// Call counts the effects of the run.
	Call uint64 `json:"call"`
	// Position is the sort key of the position after the record.
	Position string `json:"position,omitempty"`
	// Node and Time are for people.
	Node string    `json:"node"`
	Time time.Time `json:"time"`
}

func (e Entry) isOpen() bool { return e.State == Started || e.State == Doubtful }

// Lineage names one series of one route. Positions and epochs of different lineages can't be compared.
func Lineage(routeUID, series string) string { return routeUID + "/" + series }

// Store has the entries of a route. They belong to its name, so that a route which is reset or
// created again doesn't repeat its effects.
type Store struct {
	Coordinator lease.Coordinator
	Keys        lease.Keys
	Route       string
	// Lineage is that of the current route, or "" if it was deleted.
	Lineage string
}

// shards is the number of prefixes with entries. A listing reads one of them at a time.
const shards = 256

// hashKey is part of the stored format, since it chooses the shard.
func hashKey(key string) uint64 {
	sum := sha256.Sum256([]byte(key))
	return binary.BigEndian.Uint64(sum[:])
}

func (s Store) shardPrefix(shard uint64) string {
	return fmt.Sprintf("%skeys/%02x/", s.Keys.Once(s.Route), shard)
}

func (s Store) entryKey(key string) string {
	return s.shardPrefix(hashKey(key)%shards) + url.PathEscape(key)
}

// load returns the entry of a key and its revision, which is 0 if there is none.
func (s Store) load(ctx context.Context, key string) (Entry, int64, error) {
	kv, _, err := s.Coordinator.Get(ctx, s.entryKey(key))
	if err != nil || kv == nil {
		return Entry{}, 0, err
	}

	entry, err := decodeEntry(kv.Value)
	return entry, kv.ModRevision, err
}

func decodeEntry(value []byte) (Entry, error) {
	entry, err := lease.Decode[Entry](value)
	if tooNew := stateformat.Check("its entry", entry.V, entryVersion); tooNew != nil {
		return entry, tooNew
	}

	return entry, err
}

// isOwned reports whether the run that started an effect still owns its partition.
func (s Store) isOwned(ctx context.Context, entry Entry) (bool, error) {
	if entry.Lineage != s.Lineage {
		return false, nil
	}

	kv, _, err := s.Coordinator.Get(ctx, s.Keys.Owner(s.Route, entry.Partition))
	if err != nil || kv == nil {
		return false, err
	}

	owner, err := lease.Decode[lease.Owner](kv.Value)
	return owner.Epoch == entry.Epoch, err
}
