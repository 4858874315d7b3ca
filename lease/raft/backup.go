package raft

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	hraft "github.com/hashicorp/raft"

	"github.com/mqbridge/mqb/internal/lib/durable"
	"github.com/mqbridge/mqb/lease/kv"
)

// Backup writes the group's state with a checksum. It includes everything that was
// acknowledged before the call. Any member can write it while the group runs.
func (e *Engine) Backup(ctx context.Context, w io.Writer) error {
	if err := e.catchUp(ctx); err != nil {
		return fmt.Errorf("raft: backup: %w", err)
	}

	if _, err := e.store.Snapshot().WriteTo(w); err != nil {
		return fmt.Errorf("raft: backup: %w", err)
	}

	return nil
}

// ErrNotEmpty is returned by Restore if the directory already holds state.
var ErrNotEmpty = errors.New("raft: the directory holds a member's state")

// Restore creates a group with one member, node, from a backup. dir must be empty or
// absent. All members of the old group must be stopped for good, or two groups would
// run the same routes.
//
// Restore drops all leases, because their owners are gone. The epoch counters are those
// of the backup. If a checkpoint store has seen a higher epoch, its refusal raises the
// counter (see package checkpoint).
func Restore(dir, node, address string, r io.Reader) error {
	if err := restoreState(dir, node, address, r); err != nil {
		return fmt.Errorf("raft: restore into %s: %w", dir, err)
	}

	return nil
}

func restoreState(dir, node, address string, r io.Reader) error {
	if node == "" || address == "" {
		return errors.New("the node name or the address is empty")
	}

	entries, err := os.ReadDir(dir)
	switch {
	case err == nil && len(entries) > 0:
		return ErrNotEmpty
	case err != nil && !errors.Is(err, os.ErrNotExist):
		return err
	}

	store := kv.New(kv.Options{})
	defer store.Close()
	if err := store.Restore(r); err != nil {
		return err
	}

	for id := range store.Leases() {
		store.Revoke(id)
	}

	// Write to a temporary directory and rename it at the end. A member must not start
	// from an incomplete restore.
	if err := os.MkdirAll(filepath.Dir(dir), 0o700); err != nil {
		return err
	}

	tmp, err := os.MkdirTemp(filepath.Dir(dir), ".restore-")
	if err != nil {
		return err
	}

	defer func() { _ = os.RemoveAll(tmp) }()
	if err := writeSnapshot(tmp, node, address, store); err != nil {
		return err
	}

	if err := os.Remove(dir); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}

	if err := os.Rename(tmp, dir); err != nil {
		return err
	}

	return durable.SyncDir(filepath.Dir(dir))
}

// writeSnapshot writes the store as a raft snapshot at index 1, with node as the only
// member. A member without a log starts from this snapshot.
func writeSnapshot(dir, node, address string, store *kv.Store) error {
	snaps, err := hraft.NewFileSnapshotStore(dir, 1, io.Discard)
	if err != nil {
		return err
	}

	const first, term = 1, 1
	self := hraft.Server{Suffrage: hraft.Voter, ID: hraft.ServerID(node), Address: hraft.ServerAddress(address)}
	// Create uses the transport only to encode the configuration for the oldest
	// protocol version.
	_, trans := hraft.NewInmemTransport(self.Address)
	sink, err := snaps.Create(hraft.SnapshotVersionMax, first, term, hraft.Configuration{Servers: []hraft.Server{self}}, first, trans)
	if err != nil {
		return err
	}

	snapshot := fsmSnapshot{applied: first, Snapshot: store.Snapshot()}
	return snapshot.Persist(sink)
}
