package raft

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// storage keeps the library's log, term and vote on disk.
type storage interface {
	hraft.LogStore
	hraft.StableStore
	io.Closer
}

var errSealed = errors.New("raft: the member is closing")

// disk measures how long the writes to a storage take. The library's leader keeps
// sending heartbeats while a write hangs, so no other member would replace it. Safe for
// concurrent use.
type disk struct {
	storage
	// ctx ends when the member closes.
	ctx context.Context
	// hangTimeout is how long a write may take before the disk counts as hanging.
	hangTimeout time.Duration

	sealed atomic.Bool // refuses all further writes

	mu           sync.Mutex
	openWrites   int       // number of writes that have not returned
	lastProgress time.Time // time of the last successful write, or start of the oldest open one
	lastFailure  error     // error of the last write, nil if it succeeded
	failedAt     time.Time
	lastTime     time.Duration // of the last successful write
	averageTime  time.Duration // moving average of the time of a write
}

func (d *disk) timeWrite(write func() error) error {
	d.beginWrite()
	defer d.endWrite()
	return d.tryWrite(write)
}

func (d *disk) beginWrite() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.openWrites == 0 {
		d.lastProgress = time.Now()
	}

	d.openWrites++
}

func (d *disk) endWrite() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.openWrites--
}

// tryWrite runs write once and records the result.
func (d *disk) tryWrite(write func() error) error {
	if d.sealed.Load() {
		return errSealed
	}

	began := time.Now()
	err := hook.Fault("raft-disk")
	if err == nil {
		err = write()
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	d.lastFailure = err
	if err != nil {
		d.failedAt = time.Now()
	} else {
		d.lastProgress = time.Now()
		// One slow write may only mean that the process was frozen. It must not delay the next election.
		took := d.lastProgress.Sub(began)
		d.averageTime += (min(took, d.lastTime) - d.averageTime) / 4
		d.lastTime = took
	}

	return err
}

// writeTime returns the current average time of a write.
func (d *disk) writeTime() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.averageTime
}

// hangError returns an error while a write hangs.
func (d *disk) hangError() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	waited := time.Since(d.lastProgress)
	switch {
	case d.openWrites == 0 || waited <= d.hangTimeout:
		return nil
	case d.lastFailure != nil:
		return d.refusedError()
	}

	return fmt.Errorf("the disk has not finished a write for %v", waited.Round(time.Second/10))
}

// healthError returns an error if the disk hangs, or refused a write recently. The
// member should not lead then. After hangTimeout it may try again.
func (d *disk) healthError() error {
	if err := d.hangError(); err != nil {
		return err
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	if d.lastFailure != nil && time.Since(d.failedAt) < d.hangTimeout {
		return d.refusedError()
	}

	return nil
}

func (d *disk) refusedError() error { return fmt.Errorf("the disk refuses writes: %w", d.lastFailure) }

func (d *disk) StoreLog(log *hraft.Log) error { return d.StoreLogs([]*hraft.Log{log}) }

func (d *disk) StoreLogs(logs []*hraft.Log) error {
	return d.timeWrite(func() error { return d.storage.StoreLogs(logs) })
}

func (d *disk) DeleteRange(first, last uint64) error {
	return d.timeWrite(func() error { return d.storage.DeleteRange(first, last) })
}

func (d *disk) Set(key, value []byte) error {
	return d.timeWrite(func() error { return d.storage.Set(key, value) })
}

// keyTerm is the key under which the library stores the current term.
var keyTerm = []byte("CurrentTerm")

// termRetry is the pause between attempts to store a term.
const termRetry = 250 * time.Millisecond

// SetUint64 retries until the term is stored, because the library panics otherwise. A
// full disk therefore counts as a hanging disk.
func (d *disk) SetUint64(key []byte, value uint64) error {
	set := func() error { return d.storage.SetUint64(key, value) }
	if !bytes.Equal(key, keyTerm) {
		return d.timeWrite(set)
	}

	d.beginWrite()
	defer d.endWrite()
	for d.tryWrite(set) != nil {
		if wait.Sleep(d.ctx, termRetry) != nil {
			// The member is closing, and the library continues with a term that is not
			// on disk. It must not store votes or entries of that term.
			d.sealed.Store(true)
			return nil
		}
	}

	return nil
}
