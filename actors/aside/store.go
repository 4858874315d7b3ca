// Package aside keeps the records that an operator has set aside because they blocked a route. They are dead
// letters in the coordinator, so they outlast a node and are part of its backups.
//
//  1. A node asks what blocks a partition, and wakes it. The next run stops at the record again, and answers with
//     a Blocker. So no record reaches the coordinator unless somebody asks, and ordinary runs copy nothing.
//  2. The operator confirms the Blocker, which adds its Order.
//  3. The next run takes the message out before the step that refused it. One fenced transaction stores the letter
//     and marks the order as kept. Until then, the order can be withdrawn.
//  4. A kept order is a verdict: later runs leave the message out without a second letter, even if the first one
//     was replayed meanwhile. The order is removed when the position has passed its record.
package aside

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/internal/lib/stateformat"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// The coordinator has all letters in memory (invariant 8).
const (
	// MaxLetters is the number of letters at which a route can't set aside more.
	MaxLetters = 100
	// MaxBytes limits a record with its metadata and its error.
	MaxBytes = 256 << 10

	// A replay stores new letters before it removes the old ones, and its steps may split or enlarge them.
	maxStoredLetters, maxStoredBytes = 4 * MaxLetters, 2 * MaxBytes
)

// format is the version of all values of this package.
const format = 1

// versioned is a value in the coordinator.
type versioned[T any] struct {
	V     int `json:"v"`
	Value T   `json:"value"`
}

func encode[T any](value T) []byte { return lease.Encode(versioned[T]{format, value}) }

// decode returns the zero value for a key that doesn't exist.
func decode[T any](kv *lease.KV) (value T, err error) {
	if kv == nil {
		return value, nil
	}

	stored, err := lease.Decode[versioned[T]](kv.Value)
	if tooNew := stateformat.Check("a record that was set aside", stored.V, format); tooNew != nil {
		return value, tooNew
	}

	return stored.Value, err
}

// Record is a letter.Letter as the coordinator stores it.
type Record struct {
	ID       string            `json:"id"`
	Payload  []byte            `json:"payload"`
	Metadata map[string]string `json:"metadata"`
}

// NewRecord copies a message that was made for a dlq.
func NewRecord(batch *message.Batch, i int) *Record {
	metadata := map[string]string{}
	for n := range batch.MetaLen(i) {
		name, value := batch.MetaAt(i, n)
		metadata[strings.ToValidUTF8(string(name), "\uFFFD")] = string(value) // letter.MetaDetails has binary ones too
	}

	return &Record{ID: metadata[route.IDKey], Payload: slices.Clone(batch.Payload(i)), Metadata: metadata}
}

// Letter shares the memory of the record.
func (r *Record) Letter() *letter.Letter {
	return &letter.Letter{ID: r.ID, Payload: r.Payload, Metadata: r.Metadata}
}

// CheckSize refuses a record of more than limit bytes.
func (r *Record) CheckSize(limit int64) error {
	if size := int64(len(r.Payload) + len(lease.Encode(r.Metadata))); size > limit {
		return fmt.Errorf("the record has %s with its metadata, and the cluster keeps at most %s", wording.Size(size), wording.Size(limit))
	}

	return nil
}

// RoutesPrefix is the prefix of one key for each route that has ever set a record aside.
func RoutesPrefix(keys lease.Keys) string { return keys.Prefix() + "aside/routes/" }

// Store is the letter.Store of a route, and the connectors.Sink for letters that fail again in a replay. Like
// other dlqs, it belongs to the name of the route, and outlasts its deletion.
type Store struct {
	Coordinator lease.Coordinator
	Keys        lease.Keys
	Route       string
}

func (s Store) routeKey() string { return RoutesPrefix(s.Keys) + url.PathEscape(s.Route) }

func (s Store) lettersPrefix() string {
	return s.Keys.Prefix() + "aside/letters/" + url.PathEscape(s.Route) + "/"
}

func (s Store) letterKey(key letter.Key) string { return s.lettersPrefix() + key.String() }

// Exists reports whether the route has ever set a record aside.
func (s Store) Exists(ctx context.Context) (bool, error) {
	kv, _, err := s.Coordinator.Get(ctx, s.routeKey())
	return kv != nil, err
}

// Count returns the number of letters.
func (s Store) Count(ctx context.Context) (int, error) {
	kvs, _, err := s.Coordinator.List(ctx, s.lettersPrefix())
	return len(kvs), err
}

// putOps returns the writes that store a letter.
func (s Store) putOps(record *Record) ([]lease.Op, error) {
	if err := record.CheckSize(maxStoredBytes); err != nil {
		return nil, connectors.Permanent(err, "add a dlq to the route")
	}

	return []lease.Op{lease.Put(s.letterKey(record.Letter().Key()), encode(record)), lease.Put(s.routeKey(), []byte("true"))}, nil
}

// LetterPlace implements letter.Store.
func (Store) LetterPlace() (string, error) { return "the cluster (set aside)", nil }

// LetterStoreID implements letter.Identifier. Several clusters may keep their replays in one database.
func (s Store) LetterStoreID(ctx context.Context) (string, error) {
	kv, _, err := s.Coordinator.Get(ctx, s.Keys.ClusterUID())
	if kv == nil {
		return "", err
	}

	return "aside/" + string(kv.Value), nil
}

// ReadLetters implements letter.Store.
func (s Store) ReadLetters(ctx context.Context, visit func(*letter.Letter) error) error {
	return s.eachRecord(ctx, func(_ lease.KV, record *Record) error { return visit(record.Letter()) })
}

func (s Store) eachRecord(ctx context.Context, visit func(lease.KV, *Record) error) error {
	kvs, _, err := s.Coordinator.List(ctx, s.lettersPrefix())
	if err != nil {
		return fmt.Errorf("read the records that were set aside: %w", err)
	}

	slices.SortFunc(kvs, func(a, b lease.KV) int { return int(a.CreateRevision - b.CreateRevision) })
	for _, kv := range kvs {
		record, err := decode[Record](&kv)
		if err != nil {
			return err
		}

		if err := visit(kv, &record); err != nil {
			return err
		}
	}

	return nil
}

// ChangeLetters implements letter.Store.
func (s Store) ChangeLetters(ctx context.Context, changes letter.Changes) error {
	return s.eachRecord(ctx, func(kv lease.KV, record *Record) error {
		change := changes.Find(record.Letter())
		if change == nil {
			return nil
		}

		op := lease.Delete(kv.Key)
		if !change.Remove {
			record.Payload = change.Payload
			if err := record.CheckSize(MaxBytes); err != nil {
				return err
			}

			op = lease.Put(kv.Key, encode(record))
		}

		// An edit must not bring back a letter that a replay has just removed.
		result, err := s.Coordinator.Txn(ctx, []lease.Compare{lease.CreateRevisionIs(kv.Key, kv.CreateRevision)}, []lease.Op{op})
		change.Found = result.Succeeded
		return err
	})
}

// Write implements connectors.PlainWriter.
func (s Store) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	count, err := s.Count(ctx)
	if err != nil {
		return err
	}

	if count+j-i > maxStoredLetters {
		return connectors.Permanent(fmt.Errorf("the cluster keeps at most %d dead letters of a route", maxStoredLetters), "add a dlq to the route")
	}

	for ; i < j; i++ {
		ops, err := s.putOps(NewRecord(batch, i))
		if err != nil {
			return err
		}

		if _, err := s.Coordinator.Txn(ctx, nil, ops); err != nil {
			return err
		}
	}

	return nil
}

// Prepare implements connectors.Sink. A Store has no connection, so it is its own writer.
func (s Store) Prepare(context.Context, connectors.Partition) (connectors.Prepared, error) {
	return s, nil
}

// Open implements connectors.Prepared.
func (s Store) Open(context.Context, connectors.Claim) (connectors.Writer, error) { return s, nil }

// Session implements connectors.Prepared.
func (Store) Session() string { return "" }

// Check implements connectors.Sink.
func (Store) Check(context.Context) error { return nil }

// Close implements connectors.Sink.
func (Store) Close() error { return nil }
