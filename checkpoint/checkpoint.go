package checkpoint

import (
	"context"
	"errors"
	"fmt"
	"net/url"

	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/message"
)

var (
	// ErrNotFound means that the key has no record.
	ErrNotFound = errors.New("checkpoint: no record")
	// ErrConflict means that Swap found another version than expected, or found a
	// record where none was expected.
	ErrConflict = errors.New("checkpoint: version conflict")
	// ErrLocked means that another session held the record's lock for longer than the
	// store waits (SQL stores only). Claim then ends that session.
	ErrLocked = errors.New("checkpoint: record locked")
	// ErrRegressed means that the record is torn, missing, or older than a record that
	// is known to have existed. Only an operator can resume from there.
	ErrRegressed = fault.ErrRegressed
	// ErrForeign means that the record belongs to another cluster, route or source.
	ErrForeign = fault.ErrForeign
	// ErrMoved means that the record was moved to another store.
	ErrMoved = fault.ErrMoved
	// ErrStaleGeneration means that the record was claimed for a newer generation of
	// the route. The claimer must read the route again.
	ErrStaleGeneration = errors.New("checkpoint: record belongs to a newer generation of the route")
	// ErrTooLarge means that the encoded record exceeds MaxRecordBytes.
	ErrTooLarge = fault.ErrTooLarge
	// ErrUnsafe means that the store can't compare and write in one step.
	ErrUnsafe = fault.ErrUnsafe
)

// FencedError says that a higher epoch, or another run of the same epoch, holds the
// record. It matches ErrFenced.
type FencedError struct {
	Key    string
	Epoch  uint64 // of the fenced run
	Stored uint64 // of the record
}

// ErrFenced matches every FencedError.
var ErrFenced = fault.ErrFenced

func (e *FencedError) Error() string {
	return fmt.Sprintf("checkpoint %s: epoch %d is fenced by epoch %d", e.Key, e.Epoch, e.Stored)
}

// Is makes errors.Is(err, ErrFenced) true.
func (e *FencedError) Is(target error) bool { return target == ErrFenced }

// LockedError is an ErrLocked with the record as last committed. The record names the
// session that a claim may have to end.
type LockedError struct {
	Key       string
	Committed Record
}

func (e *LockedError) Error() string {
	return fmt.Sprintf("checkpoint %s: record locked, probably by session %q of epoch %d", e.Key, e.Committed.Session, e.Committed.Epoch)
}

// Is makes errors.Is(err, ErrLocked) true.
func (e *LockedError) Is(target error) bool { return target == ErrLocked }

// MaxRecordBytes bounds an encoded record.
const MaxRecordBytes = 256 << 10

// Key names a checkpoint record.
type Key struct {
	Cluster      string // name, not uid
	RouteUID     string
	Partitioning string // always "1": the scheme that splits a route into partitions
	Partition    string
	Leg          string
}

// String returns the key for stores: path-escaped segments joined by slashes.
func (k Key) String() string {
	esc := url.PathEscape
	return esc(k.Cluster) + "/" + esc(k.RouteUID) + "/" + esc(k.Partitioning) + "/" + esc(k.Partition) + "/" + esc(k.Leg)
}

// Prefix returns the common prefix of the route's keys.
func (k Key) Prefix() string {
	return url.PathEscape(k.Cluster) + "/" + url.PathEscape(k.RouteUID) + "/"
}

// Intent announces a part before the part is created (see package parts). After a
// crash, the next owner finishes the part exactly as announced, or blocks its name.
type Intent struct {
	From message.Position `json:"from"`
	End  message.Position `json:"end"`
	// First and Last are the ordinals of the first and last record. Filtered records
	// between them may be missing from the part.
	First int64 `json:"first"`
	Last  int64 `json:"last"`
	// Name is the complete name of the object, relative to the sink's root.
	Name       string `json:"name"`
	Generation uint64 `json:"generation"`
	Records    int64  `json:"records"`
	Bytes      int64  `json:"bytes"`
	// Digest of the content ("crc32c:…"), if the sink computed one. An owner that reads
	// the range again and gets another digest stops.
	Digest string `json:"digest,omitempty"`
	// ID is stored with the part, if the sink can. It tells the part from another one of the same name.
	ID string `json:"id,omitempty"`
	// Schema replaces that of the record when the position passes the part, unless it is empty.
	Schema []byte `json:"schema,omitempty"`
}

// Record is the checkpoint of one partition. The first Version is 1; each Swap adds 1.
type Record struct {
	V          int              `json:"v"` // 1
	ClusterUID string           `json:"cluster_uid"`
	RouteUID   string           `json:"route_uid"`
	Series     string           `json:"series"`
	Generation uint64           `json:"generation"`
	Epoch      uint64           `json:"epoch"`
	Run        string           `json:"run"`
	Version    uint64           `json:"version"`
	Position   message.Position `json:"position"`
	Intents    []Intent         `json:"intents,omitempty"`
	Source     string           `json:"source,omitempty"`  // source identity
	Session    string           `json:"session,omitempty"` // writer session of the run
	SinkState  []byte           `json:"sink_state,omitempty"`
	// Counted is the number of the first record of the next part, if Position doesn't have that number.
	Counted int64 `json:"counted,omitempty"`
	// Schema describes the types in the parts before Position, for formats such as Parquet.
	Schema []byte `json:"schema,omitempty"`
	// Displaced names the rows that have lost their key to another row, and whose own change comes after Position.
	Displaced []byte `json:"displaced,omitempty"`
	// WasSet means that an operator has set the position, and no run has started since. An output that
	// doesn't match its SinkState is then taken as it is. In the record of one of several outputs, it means that
	// an operator has accepted a position before the route's.
	WasSet bool `json:"was_set,omitempty"`
	// Verdicts lists records after Position that become dead letters. The decision is
	// stored before it is carried out, so that it is made only once.
	Verdicts  *Verdicts `json:"verdicts,omitempty"`
	MovedTo   string    `json:"moved_to,omitempty"`
	Tombstone bool      `json:"tombstone,omitempty"`
	// Legs lists the outputs of a route that has several. Choices has what its switches decided
	// about records after Position (see package actors).
	Legs    []Leg             `json:"legs,omitempty"`
	Choices map[string][]byte `json:"choices,omitempty"`
	// MergedAt is the sort key of the position that the remaining outputs had passed when others were
	// removed. They had written all earlier records, though the route may not have read them in its last runs.
	MergedAt string `json:"merged_at,omitempty"`
	// BranchVerdicts are Verdicts on the messages that a part of a composed output refused, by its name.
	BranchVerdicts map[string]*Verdicts `json:"branch_verdicts,omitempty"`
	// Lettered lists messages that were refused above the legs, and whose letters were committed with
	// this record. It has the names of BranchVerdicts, and "" for the route itself.
	Lettered map[string]*Verdicts `json:"lettered,omitempty"`
}

// PromisedEnd returns the position after the parts that the record has promised.
func (r Record) PromisedEnd() message.Position {
	end := r.Position
	for _, intent := range r.Intents {
		if intent.End.Compare(end) > 0 {
			end = intent.End
		}
	}

	return end
}

// Leg maps an output to its checkpoint record. The output keeps that record if its name or its endpoint changes.
type Leg struct {
	Name string `json:"name"`
	// Record is the Key.Leg of its record. Store is the identity of its own store, if it has one.
	Record string `json:"record"`
	Store  string `json:"store,omitempty"`
	// Endpoint, Input and Conditions are hashes: of its settings, of those of the input, and of
	// what a message must satisfy to reach it.
	Endpoint   string   `json:"endpoint"`
	Input      string   `json:"input,omitempty"`
	Conditions []string `json:"conditions,omitempty"`
	// Target is a hash like Endpoint, without the settings that only tune the output.
	Target string `json:"target,omitempty"`
	// Generation is that of the route when it last ran with the output. It is 0 in records of the first release.
	Generation uint64 `json:"generation,omitempty"`
	// FirstEpoch is that of the run that gave the output its Record. A record with that name and a lower
	// epoch belongs to an earlier output. It is 0 in records of the first release.
	FirstEpoch uint64 `json:"first_epoch,omitempty"`
	// Alias replaces Record in the ids of messages and in the name of the inbox. It is set if the
	// output once was the only one.
	Alias string `json:"alias,omitempty"`
	// Sole means that the output has become the only one, and keeps the ids and the inbox of this leg.
	Sole bool `json:"sole,omitempty"`
	// Removed means that the route no longer has the output.
	Removed bool `json:"removed,omitempty"`
	// Merged means that the route has had a single output since, so the leg's SinkState is obsolete.
	Merged bool `json:"merged,omitempty"`
}

// Entry is one result of Store.List.
type Entry struct {
	Key    string
	Record Record
	// Err is set if this record could not be decoded. It does not affect the others.
	Err error
}

// Store is implemented by every checkpoint store. Its keys come from Key.String. It is
// safe for concurrent use.
//
// Connection errors are wrapped and match none of the errors above. After such an
// error, the caller does not know whether Swap wrote the record.
type Store interface {
	// Load returns the record. It sees every Swap that returned before Load was called,
	// and waits for writes whose outcome is pending. Errors: ErrNotFound, ErrRegressed
	// (torn). Within mqb, a caller can accept an older record (package staleread).
	Load(ctx context.Context, key string) (Record, error)
	// Swap writes rec if the stored version equals expected; 0 expects no record. The
	// store compares and writes in one step. rec.Version must be expected + 1. Errors:
	// ErrConflict, ErrLocked, ErrRegressed (the expected record is missing).
	Swap(ctx context.Context, key string, expected uint64, rec Record) error
	// List returns the records whose key begins with prefix, sorted by key.
	List(ctx context.Context, prefix string) ([]Entry, error)
	// Identity names the store, for the claimed mark and for people. It contains no
	// secrets. Examples: "coordinator", "postgres://host:5432/db/mqb_checkpoints".
	Identity() string
	Close() error
}

// Remover is implemented by stores in a user's database, which must not keep the
// records of finished copies forever. Removing a record also fences a run that still
// uses it: the run's next Swap finds no record.
type Remover interface {
	// Remove deletes the records whose key begins with prefix.
	Remove(ctx context.Context, prefix string) error
}

// SessionEnder is implemented by stores in which a frozen writer can hold locks.
// EndSession ends the session that a record names, which releases the locks. It returns
// nil if the session no longer exists.
type SessionEnder interface {
	EndSession(ctx context.Context, session string) error
}
