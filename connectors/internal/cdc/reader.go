// Package cdc has what the inputs that read the log of a SQL database share: how changes become batches, and what
// a route does about rows that change without changes in the log.
package cdc

import (
	"context"
	"sync"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

// Feed is the first copy and the log of one database. A Reader calls one method at a time.
type Feed interface {
	// Position is that of the next row or change.
	Position() message.Position
	// IsCopying reports whether the first copy is unfinished.
	IsCopying() bool
	// CopyRows returns the next batch of the first copy.
	CopyRows(ctx context.Context) (*message.Batch, error)

	// Follow opens the log unless it is open. It precedes each batch of changes, and each wait for one.
	Follow(ctx context.Context) error
	// Receive waits for one event, whose changes become pending. It repeats an error, unless that came from ctx.
	Receive(ctx context.Context) error
	// HasPending reports whether received changes are not in a batch yet.
	HasPending() bool
	// IsInside reports whether the end of a transaction has yet to be received.
	IsInside() bool
	// HasMore reports whether the batch can take another transaction without a wait.
	HasMore() bool

	// BeginBatch sets the Positions of a batch. Transactions that begin before end is called belong to it.
	BeginBatch(batch *message.Batch) (end func())
	// AddPending returns false if some pending changes have to wait for the next batch. They also stay after an error.
	AddPending(ctx context.Context, batch *message.Batch) (added bool, err error)

	// HasLogGrown reports whether the received log ends after the position, without changes for the route.
	HasLogGrown() bool
	// SkipToEnd moves the position to that end.
	SkipToEnd()
	// IsDrained reports whether all that the log had at its opening was received. If mustSave is true, the
	// position has news that the next run needs.
	IsDrained(ctx context.Context) (isDrained, mustSave bool, err error)
}

// Reader makes batches of a Feed. The Feed embeds it, and adds Settle and Close to be a connectors.Reader.
type Reader struct {
	Pool       *message.Pool
	Adder      *changes.Adder
	KeyChanges KeyChanges
	OldRows    *OldRows
	// Life ends a Read. Reading is held during one.
	Life    wait.Lifetime
	Reading sync.Mutex

	feed        Feed
	options     Options
	exitOnEmpty bool
	hasBegun    bool // the first batch was returned
	lastBatch   time.Time
}

// Options are the settings of a Reader.
type Options struct {
	// Prefix begins the names of metadata, such as "postgres.".
	Prefix  string
	Consume string
	// SplitsKeyChanges is split_key_change.
	SplitsKeyChanges bool
	// StatusInterval is how often the position moves while the tables are idle.
	StatusInterval time.Duration
}

// NewReader returns the reader of one run.
func NewReader(feed Feed, claim connectors.Claim, options Options) *Reader {
	return &Reader{
		Pool: message.NewPool(claim.Budget, changes.BatchBytes), Adder: changes.NewAdder(claim, options.Prefix), Life: wait.NewLifetime(),
		KeyChanges: newKeyChanges(claim, options), OldRows: NewOldRows(claim.Spec),
		feed: feed, options: options, exitOnEmpty: claim.Spec.ExitOnEmpty, hasBegun: !claim.Record.Position.IsZero(), lastBatch: time.Now(),
	}
}

// Lag implements connectors.Reader. Only the server knows it.
func (*Reader) Lag() int64 { return -1 }

// Read implements connectors.Reader. It holds none of the memory budget while it waits.
func (r *Reader) Read(ctx context.Context) (*message.Batch, error) {
	r.Reading.Lock()
	defer r.Reading.Unlock()

	ctx, cancel := r.Life.Limit(ctx)
	defer cancel()

	batch, err := r.readBatch(ctx)
	if err == nil {
		r.hasBegun, r.lastBatch = true, time.Now()
	}

	return batch, err
}

func (r *Reader) readBatch(ctx context.Context) (*message.Batch, error) {
	switch {
	case !r.hasBegun:
		// An empty batch makes the start durable. Otherwise the run after a crash could start later, unnoticed.
		return changes.EmptyBatch(ctx, r.Pool, message.Position{}, r.feed.Position())
	case r.feed.IsCopying():
		return r.feed.CopyRows(ctx)
	case r.options.Consume == "snapshot":
		return nil, connectors.ErrEndOfInput
	}

	for {
		batch, err := r.readChanges(ctx)
		if err != nil || batch.Read > 0 || batch.End.Compare(batch.From) > 0 {
			return batch, err
		}

		batch.Release() // its changes were in the copied rows
	}
}

func (r *Reader) readChanges(ctx context.Context) (*message.Batch, error) {
	if err := r.awaitNews(ctx); err != nil {
		return nil, err
	}

	batch, err := r.Pool.Get(ctx)
	if err != nil {
		return nil, err
	}

	// After an error, the batch ends before the pending change. The next Read tries that again.
	batch.From = r.feed.Position()
	if !r.feed.HasPending() {
		r.feed.SkipToEnd() // once that is durable, the server can delete old parts of its log
	} else if err := r.fillBatch(ctx, batch); err != nil && batch.Read == 0 {
		batch.Release()
		return nil, err
	}

	batch.End = r.feed.Position()
	return batch, nil
}

// awaitNews returns when a change is pending, or when the position should move without one.
func (r *Reader) awaitNews(ctx context.Context) error {
	for {
		if err := r.feed.Follow(ctx); err != nil || r.feed.HasPending() {
			return err
		}

		if !r.feed.IsInside() {
			if isDue, err := r.isMoveDue(ctx); isDue || err != nil {
				return err
			}
		}

		if err := r.feed.Receive(ctx); err != nil {
			return err
		}
	}
}

func (r *Reader) isMoveDue(ctx context.Context) (bool, error) {
	if r.exitOnEmpty {
		switch isDrained, mustSave, err := r.feed.IsDrained(ctx); {
		case err != nil:
			return false, err
		case isDrained && mustSave && r.feed.HasLogGrown():
			return true, nil
		case isDrained:
			return false, connectors.ErrEndOfInput
		}
	}

	return time.Since(r.lastBatch) >= r.options.StatusInterval && r.feed.HasLogGrown(), nil
}

// fillBatch moves changes into the batch until it is full or nothing more has arrived. The server sends a
// transaction without pauses, so a batch never ends inside one for lack of changes, and its end includes the commit.
func (r *Reader) fillBatch(ctx context.Context, batch *message.Batch) error {
	defer r.feed.BeginBatch(batch)()

	for {
		if r.feed.HasPending() {
			if added, err := r.feed.AddPending(ctx, batch); err != nil || !added {
				return err
			}
		}

		if !r.feed.IsInside() && (r.Adder.IsFull(batch) || !r.feed.HasMore()) {
			return nil
		}

		if err := r.feed.Receive(ctx); err != nil {
			return nil // the next Read returns it
		}
	}
}
