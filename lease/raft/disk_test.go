package raft

import (
	"context"
	"log/slog"
	"sync"
	"syscall"
	"testing"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/mqbridge/mqb/lease"
)

// faultyDisk is a storage whose writes hang, fail or take long on demand.
type faultyDisk struct {
	storage

	mu    sync.Mutex
	hang  chan struct{} // non-nil while writes hang; closed when they continue
	err   error
	delay time.Duration
}

func newFaultyDisk(storage storage) storage { return &faultyDisk{storage: storage} }

// faultyDiskOf returns the disk of a node that was opened with Options.harm = sick.
func faultyDiskOf(node *node) *faultyDisk { return node.disk.storage.(*faultyDisk) }

func (d *faultyDisk) setHanging(hangs bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.hang != nil {
		close(d.hang)
		d.hang = nil
	}

	if hangs {
		d.hang = make(chan struct{})
	}
}

func (d *faultyDisk) setFailure(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.err = err
}

func (d *faultyDisk) setDelay(delay time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.delay = delay
}

func (d *faultyDisk) delayWrite(write func() error) error {
	d.mu.Lock()
	hang, err, delay := d.hang, d.err, d.delay
	d.mu.Unlock()
	if hang != nil {
		<-hang
	}

	if err != nil {
		return err
	}

	if delay > 0 {
		<-time.After(delay)
	}

	return write()
}

func (d *faultyDisk) StoreLogs(logs []*hraft.Log) error {
	return d.delayWrite(func() error { return d.storage.StoreLogs(logs) })
}

func (d *faultyDisk) DeleteRange(first, last uint64) error {
	return d.delayWrite(func() error { return d.storage.DeleteRange(first, last) })
}

func (d *faultyDisk) Set(key, value []byte) error {
	return d.delayWrite(func() error { return d.storage.Set(key, value) })
}

func (d *faultyDisk) SetUint64(key []byte, value uint64) error {
	return d.delayWrite(func() error { return d.storage.SetUint64(key, value) })
}

// putUntilCommitted retries, because a leader may lose its leadership on a busy
// machine.
func putUntilCommitted(t *testing.T, node *node, key, value string) {
	t.Helper()
	waitUntil(t, "a commit", func() bool {
		_, err := node.Txn(t.Context(), nil, []lease.Op{lease.Put(key, []byte(value))})
		return err == nil
	})
}

// proposeWrite proposes a write without waiting for it.
func proposeWrite(t *testing.T, node *node) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, _ = node.Txn(ctx, nil, []lease.Op{lease.Put("/touch", nil)})
	}()
	t.Cleanup(func() { cancel(); <-done })
}

// The library's leader blocks in the write while it still sends heartbeats.
func TestALeaderWhoseDiskHangsIsReplaced(t *testing.T) {
	t.Parallel()
	nodes := newCluster(t, 3, Options{wrapStorage: newFaultyDisk, HeartbeatTimeout: 500 * time.Millisecond, WriteTimeout: time.Second})
	old, rest := waitForLeader(t, nodes)
	put(t, old, "/x", "1")

	faultyDiskOf(old).setHanging(true)
	t.Cleanup(func() { faultyDiskOf(old).setHanging(false) })
	began := time.Now()
	proposeWrite(t, old)
	waitUntil(t, "a successor", func() bool {
		name, _ := rest[0].Leader()
		return name != "" && name != old.options.Node
	})
	putUntilCommitted(t, rest[0], "/x", "2")
	t.Logf("the successor committed %v after the disk hung", time.Since(began))

	faultyDiskOf(old).setHanging(false)
	if value := get(t, old, "/x"); value != "2" {
		t.Fatalf("after its disk recovered the old leader reads %q", value)
	}
}

// The library panics if it cannot store a term, and each election starts a new term.
func TestALeaderWhoseDiskIsFullIsReplacedAndDoesNotPanic(t *testing.T) {
	t.Parallel()
	nodes := newCluster(t, 3, Options{wrapStorage: newFaultyDisk, HeartbeatTimeout: 500 * time.Millisecond, WriteTimeout: time.Second})
	old, rest := waitForLeader(t, nodes)
	put(t, old, "/x", "1")

	faultyDiskOf(old).setFailure(syscall.ENOSPC)
	proposeWrite(t, old)
	waitUntil(t, "a successor", func() bool {
		name, _ := rest[0].Leader()
		return name != "" && name != old.options.Node
	})
	putUntilCommitted(t, rest[0], "/x", "2")

	faultyDiskOf(old).setFailure(nil)
	if value := get(t, old, "/x"); value != "2" {
		t.Fatalf("after its disk recovered the old leader reads %q", value)
	}
}

func TestAMemberWithAFullDiskGrantsNoPreVote(t *testing.T) {
	t.Parallel()
	nodes := newCluster(t, 3, Options{wrapStorage: newFaultyDisk, HeartbeatTimeout: 500 * time.Millisecond, WriteTimeout: time.Minute})
	old, rest := waitForLeader(t, nodes)
	faultyDiskOf(old).setFailure(syscall.ENOSPC)
	defer faultyDiskOf(old).setFailure(nil)

	proposeWrite(t, old)
	library := old.raft.Load()
	waitUntil(t, "the leader resigns", func() bool { return old.disk.healthError() != nil && library.State() != hraft.Leader })

	candidate := rest[0]
	request := hraft.RequestPreVoteRequest{
		RPCHeader: hraft.RPCHeader{ProtocolVersion: hraft.ProtocolVersionMax, ID: []byte(candidate.options.Node), Addr: []byte(candidate.options.Advertise)},
		Term:      library.CurrentTerm() + 1, LastLogTerm: library.CurrentTerm(), LastLogIndex: library.LastIndex(),
	}
	var answer hraft.RequestPreVoteResponse
	err := candidate.transport.RequestPreVote(hraft.ServerID(old.options.Node), hraft.ServerAddress(old.options.Advertise), &request, &answer)
	if err == nil && answer.Granted {
		t.Error("the member has promised a vote that it can't store")
	}

	putUntilCommitted(t, candidate, "/x", "1")
}

func TestAMemberWithAFullDiskCloses(t *testing.T) {
	t.Parallel()
	nodes := newCluster(t, 3, Options{wrapStorage: newFaultyDisk, HeartbeatTimeout: 500 * time.Millisecond, WriteTimeout: time.Second})
	old, rest := waitForLeader(t, nodes)
	faultyDiskOf(old).setFailure(syscall.ENOSPC)
	proposeWrite(t, old)
	waitUntil(t, "a successor", func() bool {
		name, _ := rest[0].Leader()
		return name != "" && name != old.options.Node
	})
	waitUntil(t, "the disk is asked for the new term", func() bool { return old.disk.hangError() != nil })
	mustClose(t, old)
}

// A stop must not wait for a disk that may never answer.
func TestAMemberWhoseDiskHangsCloses(t *testing.T) {
	t.Parallel()
	engine, err := Open(Options{Cluster: "test", Node: "n", DataDir: t.TempDir(), Advertise: "127.0.0.1:1",
		WriteTimeout: 200 * time.Millisecond, Log: slog.New(slog.DiscardHandler), wrapStorage: newFaultyDisk})
	if err != nil {
		t.Fatal(err)
	}

	node := &node{Engine: engine}
	put(t, node, "/x", "1")
	faultyDiskOf(node).setHanging(true)
	proposeWrite(t, node)
	waitUntil(t, "the disk counts as hanging", func() bool { return engine.disk.hangError() != nil })

	closed := make(chan error, 1)
	go func() { closed <- engine.Close() }()
	select {
	case err := <-closed:
		if err == nil {
			t.Error("the member closed as if its disk were healthy")
		}
	case <-time.After(time.Minute):
		t.Error("the member does not close")
	}

	faultyDiskOf(node).setHanging(false)
}

// With a fixed election timeout, the votes would arrive too late.
func TestSlowDisksElectALeader(t *testing.T) {
	t.Parallel()
	// Equivalent to a timeout of 500 ms and writes of 600 ms (two fsyncs of 300 ms).
	nodes := newCluster(t, 3, Options{wrapStorage: newFaultyDisk, HeartbeatTimeout: 250 * time.Millisecond, ElectionTimeout: 250 * time.Millisecond, WriteTimeout: 10 * time.Second})
	old, rest := waitForLeader(t, nodes)
	for _, node := range nodes {
		faultyDiskOf(node).setDelay(300 * time.Millisecond)
	}

	for range 4 { // the members measure their slow disks
		putUntilCommitted(t, old, "/x", "0")
	}

	old.setCut(true)
	began := time.Now()
	waitUntil(t, "a successor", func() bool {
		name, _ := rest[0].Leader()
		return name != "" && name != old.options.Node
	})
	putUntilCommitted(t, rest[0], "/x", "1")
	t.Logf("the successor committed %v after its predecessor was cut off", time.Since(began))
	for _, node := range nodes {
		faultyDiskOf(node).setDelay(0)
	}
}
