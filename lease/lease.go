// Package lease defines the coordinator: a small, strongly consistent key-value store
// with revisions, leases and watches. It stores nodes, routes, assignments, owners and
// epochs. Implementations are lease/raft (embedded), lease/etcd (any etcd cluster) and
// lease/memory (tests and simulation). All of them pass lease/leasetest.
//
// It is part of the engine. To run routes in a program, use the package mqb.
package lease

import (
	"context"
	"errors"
	"time"

	"github.com/mqbridge/mqb/internal/failure/fault"
)

var (
	// ErrCompacted ends a watch if the coordinator may no longer have all changes since
	// its revision. The watcher must list again and watch from the revision of that
	// list.
	ErrCompacted = errors.New("lease: revision compacted")
	// ErrLeaseNotFound means that the lease expired or was revoked, and that its keys
	// are deleted.
	ErrLeaseNotFound = errors.New("lease: lease not found")
	// ErrUnavailable means that there is no quorum, no leader or no connection within
	// the deadline. A Txn that returns it may or may not have taken effect.
	ErrUnavailable = errors.New("lease: coordinator unavailable")
	// ErrGateClosed means that this node cannot prove that its lease is alive. It must
	// not write any more.
	ErrGateClosed = fault.ErrGateClosed
	// ErrClosed means that this process closed the coordinator.
	ErrClosed = errors.New("lease: coordinator closed")
)

// LeaseID identifies a lease; 0 is no lease.
type LeaseID int64

// KV is a key with its value at one revision. Value is shared and must not be changed.
type KV struct {
	Key   string
	Value []byte
	// Version counts the puts since the key was created, from 1.
	Version        int64
	CreateRevision int64
	ModRevision    int64
	Lease          LeaseID
}

// Field selects what a Compare checks.
type Field uint8

const (
	// FieldVersion compares KV.Version; 0 means the key is absent.
	FieldVersion Field = iota
	// FieldModRevision compares KV.ModRevision; 0 means the key is absent.
	FieldModRevision
	// FieldCreateRevision compares KV.CreateRevision; 0 means the key is absent.
	FieldCreateRevision
	// FieldValue compares KV.Value; an absent key never matches.
	FieldValue
)

// Compare holds when the field of Key equals Number (or Value, for FieldValue).
type Compare struct {
	Key    string
	Field  Field
	Number int64
	Value  []byte
}

// Absent holds if key does not exist.
func Absent(key string) Compare { return Compare{Key: key, Field: FieldVersion} }

// VersionIs holds if key was put exactly n times since it was created.
func VersionIs(key string, n int64) Compare {
	return Compare{Key: key, Field: FieldVersion, Number: n}
}

// ModRevisionIs holds if key last changed at revision n; 0 means that it is absent.
func ModRevisionIs(key string, n int64) Compare {
	return Compare{Key: key, Field: FieldModRevision, Number: n}
}

// CreateRevisionIs holds if key was created at revision n; 0 means that it is absent.
func CreateRevisionIs(key string, n int64) Compare {
	return Compare{Key: key, Field: FieldCreateRevision, Number: n}
}

// ValueIs holds if key exists with exactly this value.
func ValueIs(key string, v []byte) Compare { return Compare{Key: key, Field: FieldValue, Value: v} }

// OpKind says what an Op does.
type OpKind uint8

const (
	OpPut OpKind = iota
	OpDelete
	// OpDeletePrefix deletes every key that begins with Key.
	OpDeletePrefix
)

// Op is one write of a Txn.
type Op struct {
	Kind  OpKind
	Key   string
	Value []byte
	// Lease binds the key of a put to a lease; 0 removes any binding.
	Lease LeaseID
}

// Put writes key.
func Put(key string, value []byte) Op { return Op{Kind: OpPut, Key: key, Value: value} }

// PutLeased writes key and binds it to a lease.
func PutLeased(key string, value []byte, l LeaseID) Op {
	return Op{Kind: OpPut, Key: key, Value: value, Lease: l}
}

// Delete removes key, if it exists.
func Delete(key string) Op { return Op{Kind: OpDelete, Key: key} }

// DeletePrefix removes every key that begins with prefix.
func DeletePrefix(prefix string) Op { return Op{Kind: OpDeletePrefix, Key: prefix} }

// Result is the result of a Txn. All writes of one Txn have the same revision.
type Result struct {
	Succeeded bool
	// Revision is the store's revision after the transaction, even if it did not
	// succeed.
	Revision int64
}

// EventType says what happened to a key.
type EventType uint8

const (
	EventPut EventType = iota
	// EventDelete has only the key and its ModRevision. Expired leases cause the same
	// event.
	EventDelete
)

// Event is one change of one key.
type Event struct {
	Type EventType
	KV   KV
}

// WatchResponse contains all changes that one revision made under the watched prefix,
// in order. Err is set in the last response of a failed watch. After ErrCompacted the
// watcher lists again.
type WatchResponse struct {
	Revision int64
	Events   []Event
	Err      error
}

// Coordinator is the key-value store. It is safe for concurrent use. Every call returns
// ErrUnavailable (wrapped) if the store does not answer before the context ends. Reads
// and transactions are linearizable.
type Coordinator interface {
	// Get returns the key, nil if it does not exist. rev is the store's revision.
	Get(ctx context.Context, key string) (kv *KV, rev int64, err error)
	// List returns all keys with the prefix in byte order. Watch(prefix, rev+1)
	// continues without a gap.
	List(ctx context.Context, prefix string) (kvs []KV, rev int64, err error)
	// Txn applies all ops in one step if all compares hold, else none. If a put names
	// an unknown lease, the Txn fails with ErrLeaseNotFound.
	Txn(ctx context.Context, compares []Compare, ops []Op) (Result, error)
	// Watch returns the changes at or after revision from, in order and without gaps.
	// The channel is closed if ctx ends, after a response with Err, and if the
	// coordinator closes. A slow receiver never blocks the store; it gets ErrCompacted
	// instead.
	Watch(ctx context.Context, prefix string, from int64) <-chan WatchResponse
	// Grant creates a lease. Its time starts no earlier than the call.
	Grant(ctx context.Context, ttl time.Duration) (LeaseID, error)
	// KeepAlive renews the lease and returns its TTL. It succeeds only if the store had
	// authority after it received the request. If the lease does not exist, it returns
	// ErrLeaseNotFound.
	KeepAlive(ctx context.Context, id LeaseID) (time.Duration, error)
	// Revoke ends a lease and deletes its keys; an unknown lease is not an error.
	Revoke(ctx context.Context, id LeaseID) error
	// Close releases this process's connection. It revokes nothing.
	Close() error
}
