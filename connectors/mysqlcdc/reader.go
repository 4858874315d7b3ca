package mysqlcdc

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/go-mysql-org/go-mysql/replication"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

const (
	// eventsAhead is how many events are received in advance. The server limits each to 8 KiB, unless a row is larger.
	eventsAhead = 64
	// closeTimeout bounds the attempt to end the session on the server.
	closeTimeout = 500 * time.Millisecond
)

// reader makes batches of what the server streams.
type reader struct {
	*server
	claim connectors.Claim
	pool  *message.Pool
	adder *changes.Adder

	syncer *replication.BinlogSyncer
	stream *replication.BinlogStreamer
	parser *replication.BinlogParser // for compressed transactions
	format []byte                    // of the log, for parser

	reading     sync.Mutex
	events      []*replication.BinlogEvent // received
	charsets    map[uint64]string          // by collation
	described   map[uint64]*table
	next        position // of the next change
	begun       bool     // the first batch was returned
	transaction transaction
	pending     pendingRows
	positions   *batchPositions // of the batch that is being filled
	scratch     struct{ key, oldKey []byte }
	failed      error

	copier    *copier       // while the tables are copied
	views     []history     // what the runs of the copy saw
	copied    []copiedTable // for comparisons with copied rows
	target    history       // where exit_on_empty ends
	lastBatch time.Time

	life wait.Lifetime
}

// transaction is the transaction whose changes are being received.
type transaction struct {
	isOpen  bool
	isBlock bool // it ends with a COMMIT, not with its first statement
	isXA    bool
	gtid    gtid
	text    string // of gtid, once it is needed
	number  int64  // lowest number of its changes
	changes int64  // received so far
	skip    int64  // the changes that an earlier run has read
	// isPartlyCopied means that only some runs of the initial copy saw this transaction.
	isPartlyCopied bool
}

// pendingRows are changes that are not in a batch yet.
type pendingRows struct {
	table     *table
	operation string
	rows      [][]any // pairs of an old and a new row for updates; none for a truncate
	skipped   [][]int // columns that are missing in the rows
	row       int     // the next one
}

func newReader(server *server, claim connectors.Claim, from position) *reader {
	return &reader{
		server: server, claim: claim, pool: message.NewPool(claim.Budget, changes.BatchBytes), adder: changes.NewAdder(claim, "mysql."),
		described: map[uint64]*table{}, next: from, begun: !claim.Record.Position.IsZero(),
		life: wait.NewLifetime(),
	}
}

// start finds out where to begin, and makes sure that the server still has everything after that point.
func (r *reader) start(ctx context.Context) error {
	isSnapshot := r.config.Consume == "snapshot"
	if !isSnapshot {
		if err := r.checkSettings(); err != nil {
			return err
		}
	}

	switch {
	case r.next.number == 0:
		present, err := r.present(ctx)
		if err != nil {
			return err
		}

		r.next = position{history: present, number: firstNumber(present)}
		if r.config.Consume != "capture_new" {
			r.next.backfill = &changes.Backfill{}
		}
	case !isSnapshot:
		if err := r.checkPosition(ctx, r.next); err != nil {
			return err
		}
	}

	if isSnapshot || r.next.backfill.IsCopying() {
		return nil
	}

	return r.startStreaming(ctx)
}

// startStreaming lets the server send the changes after the position.
func (r *reader) startStreaming(ctx context.Context) (err error) {
	if r.target, err = r.present(ctx); err != nil {
		return err
	}

	if r.charsets, err = r.readCharsets(ctx); err != nil {
		return err
	}

	if metadata := r.settings["binlog_row_metadata"]; metadata != "FULL" {
		r.claim.Log.Warn("the binary log has no names of columns, so an ALTER TABLE may give older changes wrong ones (set binlog_row_metadata = FULL)", "binlog_row_metadata", metadata)
	}

	r.syncer, r.stream, err = r.openStream(ctx, r.serverID(r.claim), r.next.history)
	r.lastBatch = time.Now()
	return err
}

// Read implements connectors.Reader. It holds none of the memory budget while it waits.
func (r *reader) Read(ctx context.Context) (*message.Batch, error) {
	r.reading.Lock()
	defer r.reading.Unlock()

	ctx, cancel := r.life.Limit(ctx)
	defer cancel()

	if !r.begun {
		// An empty batch makes the start durable. Otherwise a crash before the first change would
		// lose the changes until the next start.
		batch, err := changes.EmptyBatch(ctx, r.pool, message.Position{}, r.encodePosition(r.next))
		r.begun = err == nil
		return batch, err
	}

	if r.next.backfill.IsCopying() {
		if batch, err := r.copyRows(ctx); err != nil || batch != nil {
			return batch, err
		}
	}

	if r.config.Consume == "snapshot" {
		return nil, connectors.ErrEndOfInput
	}

	if r.stream == nil {
		if err := r.startStreaming(ctx); err != nil {
			return nil, err
		}
	}

	for {
		batch, err := r.readChanges(ctx)
		if err != nil || batch.Read > 0 || batch.End.Compare(batch.From) > 0 {
			return batch, err
		}

		batch.Release() // its changes were in the copied rows
	}
}

func (r *reader) readChanges(ctx context.Context) (*message.Batch, error) {
	for r.pending.table == nil {
		if r.claim.Spec.ExitOnEmpty && !r.transaction.isOpen && r.next.history.contains(r.target) {
			return nil, connectors.ErrEndOfInput
		}

		if r.isIdle() {
			return r.moveIdlePosition(ctx)
		}

		if err := r.receive(ctx); err != nil {
			return nil, err
		}
	}

	batch, err := r.pool.Get(ctx)
	if err != nil {
		return nil, err
	}

	batch.From = r.encodePosition(r.next)
	if err := r.fillBatch(ctx, batch); err != nil {
		batch.Release()
		return nil, err
	}

	batch.End = r.encodePosition(r.next)
	r.lastBatch = time.Now()
	return batch, nil
}

// fillBatch moves changes into the batch until it is full or nothing more has arrived. The server
// sends a transaction without pauses, so a batch never ends inside one for lack of changes, and
// its end includes the commit.
func (r *reader) fillBatch(ctx context.Context, batch *message.Batch) error {
	r.positions = r.newBatchPositions(r.next.history)
	batch.Positions = r.positions
	defer func() { r.positions = nil }()
	if r.transaction.isOpen {
		r.positions.transactions = append(r.positions.transactions, batchTransaction{r.transaction.gtid, r.next.backfill})
	}

	for {
		if r.pending.table != nil {
			added, err := r.addPending(ctx, batch)
			if err != nil || !added {
				return err
			}
		}

		if !r.transaction.isOpen && (r.adder.IsFull(batch) || len(r.positions.transactions) >= r.claim.Spec.BatchSize || !r.hasArrived()) {
			return nil
		}

		if err := r.receive(ctx); err != nil {
			return nil // the next Read returns it
		}
	}
}

// isIdle reports whether the binary log has grown, but without changes for us.
func (r *reader) isIdle() bool {
	return !r.transaction.isOpen && time.Since(r.lastBatch) >= r.config.StatusInterval && firstNumber(r.next.history) > r.next.number
}

// moveIdlePosition returns an empty batch, which moves the position to the end of the log. So the
// server may delete old logs that have no changes to our tables.
func (r *reader) moveIdlePosition(ctx context.Context) (*message.Batch, error) {
	end := r.next
	end.number = firstNumber(end.history)
	batch, err := changes.EmptyBatch(ctx, r.pool, r.encodePosition(r.next), r.encodePosition(end))
	if err == nil {
		r.next, r.lastBatch = end, time.Now()
	}

	return batch, err
}

// hasArrived reports whether receive would not wait.
func (r *reader) hasArrived() bool {
	if len(r.events) == 0 {
		r.events = r.stream.DumpEvents()
	}

	return len(r.events) > 0
}

// receive takes one event of the server. Changes become pending.
func (r *reader) receive(ctx context.Context) error {
	if r.failed != nil {
		return r.failed
	}

	if !r.hasArrived() {
		event, err := r.stream.GetEvent(ctx)
		if err != nil && ctx.Err() != nil {
			return ctx.Err()
		}

		if err != nil {
			r.failed = r.wrapError("read the binary log", err)
			return r.failed
		}

		r.events = append(r.events, event)
	}

	event := r.events[0]
	r.events = r.events[1:]
	if err := r.handleEvent(ctx, event); err != nil {
		if ctx.Err() != nil {
			r.events = append([]*replication.BinlogEvent{event}, r.events...) // a look-up was interrupted
			return ctx.Err()
		}

		r.failed = r.wrapError("read the binary log", err)
	}

	return r.failed
}

// addPending adds the pending changes to the batch. It returns false if some of them have to wait
// for the next batch.
func (r *reader) addPending(ctx context.Context, batch *message.Batch) (added bool, err error) {
	pending := &r.pending
	step := 1
	if pending.operation == "update" {
		step = 2
	}

	for pending.row < max(len(pending.rows), 1) {
		if r.transaction.changes < r.transaction.skip {
			r.transaction.changes++
			pending.row += step
			continue
		}

		if r.adder.IsFull(batch) {
			return false, nil
		}

		if added, err := r.addChange(ctx, batch); err != nil || !added {
			return false, err
		}

		pending.row += step
	}

	if pending.operation == "truncate" { // a transaction of its own
		r.commit()
	}

	r.pending = pendingRows{}
	return true, nil
}

// addChange adds the next pending change to the batch.
func (r *reader) addChange(ctx context.Context, batch *message.Batch) (added bool, err error) {
	pending := &r.pending
	if r.transaction.text == "" {
		r.transaction.text = r.transaction.gtid.String()
	}

	row, before, skipped := pending.next()
	operation, err := r.remaining(ctx, row, before)
	switch {
	case err != nil:
		return false, err
	case operation == "":
		r.transaction.changes++
		return true, nil
	case operation == "delete" && before != nil:
		row, before = before, nil
	case operation == "insert":
		before = nil
	}

	number := max(r.next.number, r.transaction.number)
	start := len(batch.Arena)
	batch.Arena = pending.table.appendRow(batch.Arena, row, skipped)

	added, isMessage, err := r.adder.AddPayload(ctx, batch, start, number, func() string {
		return fmt.Sprintf("%s.%s in transaction %s, change %d", pending.table.schema, pending.table.name, r.transaction.text, r.transaction.changes+1)
	})
	if err != nil || !added {
		return added, err
	}

	if isMessage {
		r.addMetadata(batch, operation, row, before)
	}

	r.positions.Add(len(r.positions.transactions)-1, number, r.transaction.changes)
	r.transaction.changes++
	r.next.inside, r.next.changes, r.next.number = r.transaction.text, r.transaction.changes, number+1
	return true, nil
}

// next returns the rows of the next change, and which of their columns are missing. A truncate
// has no rows, and only an update has an old one.
func (p *pendingRows) next() (row, before []any, skipped []int) {
	switch {
	case len(p.rows) == 0:
		return nil, nil, nil
	case p.operation != "update":
		return p.rows[p.row], nil, p.skipped[p.row]
	}

	before, row = p.rows[p.row], p.rows[p.row+1]
	for _, i := range p.skipped[p.row+1] { // a session may log only what has changed
		row[i] = before[i]
	}

	return row, before, p.skipped[p.row]
}

func (r *reader) addMetadata(batch *message.Batch, operation string, row, before []any) {
	table := r.pending.table
	change := changes.Change{Operation: operation, Schema: table.schema, Table: table.name}
	if len(table.key) > 0 && row != nil {
		r.scratch.key = table.appendKey(r.scratch.key[:0], row)
		change.Key = r.scratch.key
		if before != nil {
			r.scratch.oldKey = table.appendKey(r.scratch.oldKey[:0], before)
			change.OldKey = r.scratch.oldKey
		}
	}

	r.adder.AddMetadata(batch, change)
	batch.AddText("mysql.gtid", r.transaction.text)
	if r.config.SourceMetadata {
		batch.AddText(route.SourcePrefix+"mysql_gtid", r.transaction.text)
		batch.AddMeta(route.SourcePrefix+"mysql_ordinal", strconv.AppendInt(nil, r.transaction.changes, 10))
	}
}

// Settle implements connectors.Reader. The server doesn't need to know.
func (r *reader) Settle(context.Context, message.Position) error { return nil }

// Lag is unknown to the reader. Backlogs asks the server.
func (r *reader) Lag() int64 { return -1 }

// Close implements connectors.Reader.
func (r *reader) Close() error {
	r.life.End()
	r.reading.Lock()
	defer r.reading.Unlock()
	r.closeCopier()
	if r.syncer != nil {
		r.closeStream(r.syncer)
	}

	return r.db.Close()
}
