package postgrescdc

import (
	"cmp"
	"context"
	"errors"
	"math"
	"os"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/internal/cdc"
	"github.com/mqbridge/mqb/internal/db/postgres/capture"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

// closeTimeout is how long a closing reader waits for the server to take its last report.
const closeTimeout = 500 * time.Millisecond

// confirmPoll is how often Finish looks at the slot.
const confirmPoll = 20 * time.Millisecond

// reader is a cdc.Feed. It numbers the changes in the log, and skips those that the output has.
type reader struct {
	*cdc.Reader
	*source
	session *session
	claim   connectors.Claim
	share   changes.Share // of a snapshot

	log       atomic.Pointer[capture.Log] // nil until the copy is done
	confirmed atomic.Uint64               // LSN up to which all changes are durable
	// interrupter is the context that interrupts the log, until restore is called.
	interrupter context.Context
	restore     func()

	relations    map[uint32]*relation
	descriptions map[uint32]*message.Table // the latest one of each relation
	domains      map[uint32]uint32         // their base types
	next         position                  // of the next change
	transaction  transaction
	pending      *capture.Entry  // a change that is not in a batch yet
	positions    *batchPositions // of the batch that is being filled
	scratch      changeRows
	failed       error
	received     capture.LSN // everything before was received
	target       capture.LSN // where exit_on_empty ends

	copier   *copier // while the tables are copied
	catalog  *catalogConn
	watcher  *watcher
	outdated map[uint32]bool // the tables that checkSent has reported
	// sent is what the position of the last batch says about the server.
	sent serverNotes
}

// The engine finds Finisher by type assertion.
var _ interface {
	connectors.Reader
	connectors.Finisher
	cdc.Feed
} = (*reader)(nil)

// transaction is the transaction whose changes are being received.
type transaction struct {
	isOpen  bool
	lsn     capture.LSN // of its commit
	lsnText []byte
	time    int64 // of its commit, in milliseconds since 1970
	changes int64 // received so far
	skip    int64 // the changes that an earlier run has read
	version int64 // of the last change that was received

	number uint32 // the server's transaction id
	// isPartlyCopied means that only some runs of the initial copy saw this transaction.
	isPartlyCopied bool
	firstView      int // that saw it
}

func newReader(session *session, claim connectors.Claim, from position) *reader {
	r := &reader{
		source: session.source, session: session, claim: claim, restore: func() {}, next: from, sent: from.serverNotes,
		catalog: &catalogConn{connect: session.connectForQueries}, outdated: map[uint32]bool{},
		relations: map[uint32]*relation{}, descriptions: map[uint32]*message.Table{}, domains: map[uint32]uint32{},
	}
	r.watcher = &watcher{source: r.source, catalog: r.catalog, log: claim.Log, next: &r.next, tables: decodeTableList(from.Tables), outlines: decodeOutlines(from.Outlines)}
	r.Reader = cdc.NewReader(r, claim, cdc.Options{Prefix: "postgres.", SplitsKeyChanges: r.config.SplitKeyChange, Consume: r.config.Consume, StatusInterval: r.config.StatusInterval})
	r.confirmed.Store(uint64(from.lsn))
	return r
}

// Read implements connectors.Reader.
func (r *reader) Read(ctx context.Context) (*message.Batch, error) {
	batch, err := r.Reader.Read(ctx)
	if err == nil {
		r.sent = r.next.serverNotes
	}

	return batch, err
}

func (r *reader) Position() message.Position { return r.next.encode() }
func (r *reader) IsCopying() bool            { return r.next.backfill.IsCopying() }
func (r *reader) HasPending() bool           { return r.pending != nil }
func (r *reader) IsInside() bool             { return r.transaction.isOpen }
func (r *reader) HasMore() bool              { return r.log.Load().HasBuffered() }

func (r *reader) HasLogGrown() bool {
	return r.received > r.next.lsn && int64(r.received) > r.next.number
}

func (r *reader) SkipToEnd() {
	r.next.lsn, r.next.changes, r.next.isHalfway, r.next.number = r.received, 0, false, int64(r.received)
}

func (r *reader) BeginBatch(batch *message.Batch) (end func()) {
	r.positions = newBatchPositions()
	batch.Positions = r.positions
	return func() {}
}

// IsDrained looks at the tables once more, since the next run must compare them with the present ones.
func (r *reader) IsDrained(ctx context.Context) (isDrained, mustSave bool, err error) {
	if r.received < r.target {
		return false, false, nil
	}

	err = r.watcher.watchNow(ctx)
	return true, r.next.serverNotes != r.sent, err
}

func (r *reader) Follow(ctx context.Context) error {
	if r.log.Load() == nil {
		if err := r.openLog(ctx); err != nil {
			return err
		}
	}

	if r.interrupter != ctx {
		r.restore()
		r.interrupter, r.restore = ctx, r.log.Load().InterruptWith(ctx)
	}

	return r.watcher.watchIfDue(ctx)
}

func (r *reader) openLog(ctx context.Context) (err error) {
	if r.target, err = r.session.logEnd(ctx); err != nil {
		return err
	}

	log, err := capture.OpenLog(ctx, r.session.conn, r.session.buffer, r.logOptions(r.next.lsn))
	if err != nil {
		return r.slotError("start reading", err)
	}

	log.Confirm(capture.LSN(r.confirmed.Load()))
	r.log.Store(log)
	return nil
}

func (r *reader) Receive(ctx context.Context) error {
	if r.failed != nil {
		return r.failed
	}

	entry, err := r.log.Load().Next()
	switch {
	case err == nil:
		r.handleEntry(entry)
	case errors.Is(err, os.ErrDeadlineExceeded) && ctx.Err() != nil:
		return ctx.Err()
	default:
		r.failed = r.slotError("read", err)
	}

	return r.failed
}

func (r *reader) handleEntry(entry *capture.Entry) {
	switch entry.Kind {
	case capture.EntryChange:
		if entry.Leaf != nil {
			r.relations[entry.Table.RelationID].leaf = entry.Leaf
		}

		r.offerChanges(entry, 1)
	case capture.EntryTruncate:
		r.offerChanges(entry, int64(len(entry.Truncated)))
	case capture.EntryBegin:
		r.begin(entry)
	case capture.EntryCommit:
		r.transaction.isOpen, r.received = false, max(r.received, entry.End)
		if entry.End > r.next.lsn {
			r.next.lsn, r.next.changes, r.next.isHalfway, r.next.version = entry.End, 0, false, r.transaction.version
			r.next.Last = cmp.Or(entry.Changed, r.next.Last)
		}
	case capture.EntryKeepalive:
		r.received = max(r.received, entry.End)
	case capture.EntryType:
		r.addDomain(entry.Type)
	case capture.EntryTable:
		r.relations[entry.Table.RelationID] = r.newRelation(entry.Table)
	}
}

func (r *reader) begin(entry *capture.Entry) {
	r.transaction = transaction{isOpen: true, lsn: entry.Commit, lsnText: capture.AppendLSN(r.transaction.lsnText[:0], entry.Commit), version: r.next.version}
	r.transaction.time = entry.CommitMillis()

	switch {
	case entry.Commit < r.next.lsn:
		r.transaction.skip = math.MaxInt64
	case entry.Commit == r.next.lsn:
		r.transaction.skip = cdc.Completed(r.next.changes, r.next.isHalfway)
	}

	r.passCopiedVersions(entry.Transaction)
	r.skipCopied(entry.Transaction)
}

// offerChanges makes an entry pending, unless all its changes are skipped.
func (r *reader) offerChanges(entry *capture.Entry, count int64) {
	if r.transaction.skip != math.MaxInt64 {
		r.transaction.version = max(r.transaction.version+1, int64(entry.At)) + r.KeyChanges.Width() - 1
	}

	if r.transaction.changes+count <= r.transaction.skip {
		r.transaction.changes += count
	} else {
		r.pending = entry
	}
}

// Settle tells the server that it can delete its log up to the position.
func (r *reader) Settle(_ context.Context, settled message.Position) error {
	at, err := decodePosition(settled)
	if err != nil {
		return err
	}

	r.confirmed.Store(max(r.confirmed.Load(), uint64(at.lsn)))
	return r.report()
}

func (r *reader) report() error {
	log := r.log.Load()
	if log == nil {
		return nil
	}

	log.Confirm(capture.LSN(r.confirmed.Load()))
	return r.slotError("report to", log.Report())
}

// Finish implements connectors.Finisher. The server doesn't answer a report, so it waits until the slot has moved.
func (r *reader) Finish(ctx context.Context) error {
	if r.log.Load() == nil {
		return nil
	}

	r.Reading.Lock()
	defer r.Reading.Unlock()

	for durable := capture.LSN(r.confirmed.Load()); ; {
		var slot *capture.SlotState
		err := r.catalog.use(ctx, func(conn *pgx.Conn) (err error) {
			slot, err = r.slot().Find(ctx, conn)
			return err
		})
		if err != nil || slot != nil && slot.Confirmed >= durable {
			return r.slotError("confirm", err)
		}

		if err := r.report(); err != nil {
			return err
		}

		if err := wait.Sleep(ctx, confirmPoll); err != nil {
			return r.slotError("confirm", err)
		}
	}
}

// Close implements connectors.Reader. It waits a moment until the server has taken the last
// report. Otherwise the server would keep its log for longer than needed.
func (r *reader) Close() error {
	r.Life.End()
	r.Reading.Lock()
	defer r.Reading.Unlock()

	r.closeCopier()
	r.catalog.close()

	log := r.log.Load()
	if log == nil {
		return r.session.conn.Close(context.Background())
	}

	r.restore()
	log.Close(closeTimeout)
	return nil
}
