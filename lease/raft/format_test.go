package raft

import (
	"io"
	"strings"
	"testing"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/mqbridge/mqb/lease"
)

// wantRefused checks that the directory of a stopped member doesn't open. The second attempt
// shows that the first one left the newer state there.
func wantRefused(t *testing.T, member *node, message string) {
	t.Helper()
	for range 2 {
		engine, err := Open(member.options)
		if err == nil {
			_ = engine.Close()
		}

		if !isTooNew(err) || !strings.Contains(err.Error(), message) {
			t.Errorf("got %v, want %q", err, message)
		}
	}
}

func TestMemberStopsAtALogEntryOfANewerRelease(t *testing.T) {
	t.Parallel()
	member := newNode(t, "n1", t.TempDir(), Options{})
	put(t, member, "/a", "before")
	library := member.raft.Load()
	if err := library.Apply([]byte{2, 1}, time.Minute).Error(); err != nil {
		t.Fatal(err)
	}

	if _, err := member.Txn(t.Context(), nil, []lease.Op{lease.Put("/a", []byte("after"))}); err == nil {
		t.Error("it skipped the entry and applied the next one")
	}

	if err := library.Snapshot().Error(); err == nil {
		t.Error("a snapshot replaced the entry")
	}

	member.stop()
	wantRefused(t, member, "an entry of the coordinator's log has format version 2")
}

func TestSnapshotOfANewerReleaseIsNotReplacedByAnOlderOne(t *testing.T) {
	t.Parallel()
	member := newNode(t, "n1", t.TempDir(), Options{})
	put(t, member, "/a", "before")
	if err := member.raft.Load().Snapshot().Error(); err != nil {
		t.Fatal(err)
	}

	member.stop()

	snapshots, err := hraft.NewFileSnapshotStore(member.options.DataDir, 2, io.Discard)
	if err != nil {
		t.Fatal(err)
	}

	_, transport := hraft.NewInmemTransport("n1")
	sink, err := snapshots.Create(hraft.SnapshotVersionMax, 100, 100, hraft.Configuration{}, 1, transport)
	if err != nil {
		t.Fatal(err)
	}

	_, _ = sink.Write([]byte("8 bytes mqbkv\x00\x00\x02 and anything"))
	if err := sink.Close(); err != nil {
		t.Fatal(err)
	}

	wantRefused(t, member, "the snapshot of the coordinator has format version 2")
}
