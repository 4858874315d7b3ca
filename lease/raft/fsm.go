package raft

import (
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"

	hraft "github.com/hashicorp/raft"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/kv"
)

// fsm applies the log to the store on every member. Decisions that depend on a clock,
// such as the end of a lease, are made by the leader and arrive as entries.
type fsm struct {
	store *kv.Store
	log   *slog.Logger
	// tooNew is set by the first entry of a newer release. Without that entry the store would differ
	// from those of other members, so it is neither changed nor saved from then on.
	tooNew error
	// onGranted and onRevoked inform the lessor after the entry was applied.
	onGranted func(kv.Outcome)
	onRevoked func(lease.LeaseID)

	marked markedStates

	// unsavedBytes counts the bytes that were applied since the last snapshot.
	unsavedBytes atomic.Int64

	mu             sync.Mutex
	applied        uint64 // index of the last command in the store
	appliedChanged wait.Signal
}

// Apply is called for one entry at a time, in log order.
func (f *fsm) Apply(log *hraft.Log) any {
	if f.tooNew == nil {
		if f.tooNew = kv.CheckCommand(log.Data); f.tooNew != nil {
			f.log.Error("this node no longer follows the coordinator", "error", f.tooNew)
		}
	}

	if f.tooNew != nil {
		return kv.Outcome{Err: f.tooNew}
	}

	command, err := kv.DecodeCommand(log.Data)
	var outcome kv.Outcome
	if err != nil {
		outcome.Err = err // the same on every member
	} else {
		outcome = f.store.Apply(command)
		switch command.Kind {
		case kv.KindGrant:
			f.onGranted(outcome)
		case kv.KindRevoke:
			f.onRevoked(command.Lease)
		}

		f.marked.noteCommand(log.Index, &command, f.store)
	}

	f.unsavedBytes.Add(int64(len(log.Data)))
	f.setApplied(log.Index)
	return outcome
}

func (f *fsm) setApplied(index uint64) {
	f.mu.Lock()
	f.applied = index
	f.appliedChanged.Notify()
	f.mu.Unlock()
}

// lastApplied returns the index of the last command in the store, and a channel that is
// closed when it increases.
func (f *fsm) lastApplied() (uint64, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.applied, f.appliedChanged.Changed()
}

// Snapshot is never called at the same time as Apply.
func (f *fsm) Snapshot() (hraft.FSMSnapshot, error) {
	if f.tooNew != nil {
		return nil, f.tooNew
	}

	f.unsavedBytes.Store(0)
	applied, _ := f.lastApplied()
	return &fsmSnapshot{applied: applied, Snapshot: f.store.Snapshot()}, nil
}

// Restore replaces the store. The library calls it at start, and when the leader sends
// a snapshot because its log no longer has the entries that this member needs.
func (f *fsm) Restore(r io.ReadCloser) error {
	defer func() { _ = r.Close() }()
	var head [8]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return fmt.Errorf("raft: snapshot: %w", err)
	}

	if err := f.store.Restore(r); err != nil {
		return fmt.Errorf("raft: snapshot: %w", err)
	}

	f.unsavedBytes.Store(0)
	f.setApplied(binary.BigEndian.Uint64(head[:]))
	return nil
}

// fsmSnapshot is the index of the last command and the store's snapshot.
type fsmSnapshot struct {
	applied uint64
	*kv.Snapshot
}

func (s *fsmSnapshot) Persist(sink hraft.SnapshotSink) error {
	_, err := sink.Write(binary.BigEndian.AppendUint64(nil, s.applied))
	if err == nil {
		_, err = s.WriteTo(sink)
	}

	if err != nil {
		_ = sink.Cancel()
		return fmt.Errorf("raft: snapshot: %w", err)
	}

	return sink.Close()
}

func (s *fsmSnapshot) Release() {}
