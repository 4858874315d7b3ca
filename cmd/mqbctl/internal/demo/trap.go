package demo

import (
	"context"
	"encoding/json"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/file"
)

// trap freezes a node between the check of its gate and its commit. A node that is frozen anywhere else
// finds its gate closed when it wakes up, and never tries to write.
//
// A trap is a file. The node springs it by removing the file, so it springs once, and the demo can
// take it back.
type trap struct {
	workspace workspace
	node      string
}

// trappedCommit is the commit that a frozen node is about to write.
type trappedCommit struct {
	Key   string
	Epoch uint64
}

func (t trap) path() string       { return t.workspace.path(t.node + ".trap") }
func (t trap) commitPath() string { return t.workspace.path(t.node + ".commit") }

func (t trap) set() error { return os.WriteFile(t.path(), nil, 0o600) }

// take removes the trap, and reports whether it was set.
func (t trap) take() bool { return os.Remove(t.path()) == nil }

// setOnSignal sets the trap whenever this process gets SIGUSR1.
func (t trap) setOnSignal() {
	requests := make(chan os.Signal, 1)
	signal.Notify(requests, syscall.SIGUSR1)
	go func() {
		for range requests {
			_ = t.set()
		}
	}()
}

// spring stops this process with SIGSTOP, and returns after SIGCONT.
func (t trap) spring(commit trappedCommit) error {
	text, err := json.Marshal(commit)
	if err != nil {
		return err
	}

	if err := os.WriteFile(t.commitPath(), text, 0o600); err != nil {
		return err
	}

	woken := make(chan os.Signal, 1)
	signal.Notify(woken, syscall.SIGCONT)
	defer signal.Stop(woken)
	if err := syscall.Kill(os.Getpid(), syscall.SIGSTOP); err != nil {
		return err
	}

	<-woken // Kill may return before this thread is stopped
	return nil
}

// takeCommit returns the commit of a stopped node, or nil if something else has stopped it.
func (t trap) takeCommit() (commit *trappedCommit) {
	text, err := os.ReadFile(t.commitPath()) // limited by the node, which writes one commit
	if err != nil || os.Remove(t.commitPath()) != nil || json.Unmarshal(text, &commit) != nil {
		return nil
	}

	return commit
}

// storeType returns the type of file:// stores, with the trap.
func (t trap) storeType() checkpoint.Type {
	return checkpoint.NewType(file.Type().StoreType, func(ctx context.Context, url string) (*trappedStore, error) {
		store, err := file.Open(ctx, url)
		return &trappedStore{Store: store, trap: t}, err
	})
}

// trappedStore delays a write, and leaves each decision to the real store. Its calls can't be canceled,
// like requests that are on their way to a server.
type trappedStore struct {
	*file.Store
	trap   trap
	epochs sync.Map // of the last write, by key
}

func (s *trappedStore) Load(ctx context.Context, key string) (checkpoint.Record, error) {
	return s.Store.Load(context.WithoutCancel(ctx), key)
}

func (s *trappedStore) Swap(ctx context.Context, key string, expected uint64, rec checkpoint.Record) error {
	// The first write of an epoch is its claim. A later one with an intent is about to publish records.
	lastEpoch, _ := s.epochs.Swap(key, rec.Epoch)
	if lastEpoch == rec.Epoch && len(rec.Intents) > 0 && s.trap.take() {
		if err := s.trap.spring(trappedCommit{Key: key, Epoch: rec.Epoch}); err != nil {
			return err
		}
	}

	return s.Store.Swap(context.WithoutCancel(ctx), key, expected, rec)
}
