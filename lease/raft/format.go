package raft

import (
	"errors"
	"io"

	hraft "github.com/hashicorp/raft"

	"github.com/mqbridge/mqb/internal/lib/stateformat"
	"github.com/mqbridge/mqb/lease/kv"
)

// checkFormat refuses a directory with a snapshot or a log entry of a newer release. It must run
// before the library starts, which would fall back to an older snapshot and later delete the newer
// one. Other damage is left to the library.
func checkFormat(logs hraft.LogStore, snapshots hraft.SnapshotStore) error {
	list, _ := snapshots.List()
	for _, meta := range list {
		if err := checkSnapshot(snapshots, meta.ID); isTooNew(err) {
			return err
		}
	}

	first, _ := logs.FirstIndex()
	last, _ := logs.LastIndex()
	for index := first; index <= last; index++ {
		var entry hraft.Log
		if logs.GetLog(index, &entry) != nil || entry.Type != hraft.LogCommand {
			continue
		}

		if err := kv.CheckCommand(entry.Data); err != nil {
			return err
		}
	}

	return nil
}

func checkSnapshot(snapshots hraft.SnapshotStore, id string) error {
	_, content, err := snapshots.Open(id)
	if err != nil {
		return err
	}
	defer content.Close()

	var applied [8]byte // see fsmSnapshot
	if _, err := io.ReadFull(content, applied[:]); err != nil {
		return err
	}

	return kv.CheckSnapshot(content)
}

func isTooNew(err error) bool { return errors.As(err, new(*stateformat.TooNewError)) }
