package mysqlcdc

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/go-mysql-org/go-mysql/replication"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// reader makes batches of what the server streams.
type reader struct {
	*server
	claim connectors.Claim
	pool  *message.Pool
	adder *changes.Adder
	share changes.Share // of a snapshot

	stream *capture.Log

	reading       sync.Mutex
	events        []*replication.BinlogEvent // received
	mapped        map[uint64]*mappedTable    // by their numbers in the log
	catalog       map[binlog.Name]*capture.Table
	next          position // of the next change
	begun         bool     // the first batch was returned
	transaction   transaction
	pending       pendingRows
	positions     *batchPositions // of the batch that is being filled
	failed        error
	sawStatements bool // that changed rows

	// These are reused for each change.
	row, before binlog.Row
	change      changes.Change

	copier    *copier          // while the tables are copied
	views     []binlog.History // what the runs of the copy saw
	target    binlog.History   // where exit_on_empty ends
	lastBatch time.Time

	life wait.Lifetime
}

// transaction is the transaction whose changes are being received.
type transaction struct {
	isOpen  bool
	isBlock bool // it ends with a COMMIT, not with its first statement
	isXA    bool
	gtid    binlog.GTID
	text    string // of gtid, once it is needed
	number  int64  // lowest number of its changes
	changes int64  // received so far
	skip    int64  // the changes that an earlier run has read
	// isPartlyCopied means that only some runs of the initial copy saw this transaction.
	isPartlyCopied bool
	dropped        []string         // of the position after it
	savepoints     map[string]int64 // the changes before each
}

// pendingRows are changes that are not in a batch yet.
type pendingRows struct {
	table     *table
	operation string
	data      []byte // pairs of an old and a new row for updates; empty for a truncate
	// logged has a bit for each column of the rows, and loggedAfter for those after an update.
	logged, loggedAfter []byte
}

func newReader(server *server, claim connectors.Claim, from position) *reader {
	return &reader{
		server: server, claim: claim, pool: message.NewPool(claim.Budget, changes.BatchBytes), adder: changes.NewAdder(claim, "mysql."),
		mapped: map[uint64]*mappedTable{}, catalog: map[binlog.Name]*capture.Table{}, next: from, begun: !claim.Record.Position.IsZero(),
		life: wait.NewLifetime(),
	}
}

// start finds out where to begin, and makes sure that the server still has everything after that point.
// reads are the tables of the position.
func (r *reader) start(ctx context.Context, reads map[string][]string) error {
	isSnapshot := r.config.Consume == "snapshot"
	if !isSnapshot {
		if err := r.CheckSettings(); err != nil {
			return err
		}
	}

	if err := r.checkTables(ctx, reads); err != nil {
		return err
	}

	switch {
	case r.next.number == 0:
		present, err := r.Present(ctx)
		if err != nil {
			return err
		}

		r.next = position{history: present, number: firstNumber(present)}
		if r.config.Consume != "capture_new" {
			r.next.backfill = &changes.Backfill{}
		}
	case !isSnapshot:
		if err := r.CheckPosition(ctx, r.next.history); err != nil {
			return err
		}
	}

	if isSnapshot || r.next.backfill.IsCopying() {
		return nil
	}

	return r.startStreaming(ctx)
}

// checkTables checks the tables that are new to the route. The others may have been dropped, which the
// log will tell.
func (r *reader) checkTables(ctx context.Context, reads map[string][]string) error {
	known := parseFilter(reads)
	if r.IgnoresCase {
		known = known.lower()
	}

	if known.String() == r.tables.String() {
		return nil
	}

	listed, err := r.listTables(ctx)
	if err != nil {
		return err
	}

	// Positions of earlier versions have no tables, so a missing one may have been dropped, too.
	if err := r.checkNames(listed, known); err != nil && reads == nil && r.next.number > 0 {
		r.claim.Log.Warn("a table is missing", "error", err)
	} else if err != nil {
		return err
	}

	listed = slices.DeleteFunc(listed, func(t capture.Listed) bool {
		name := r.Fold(t.Name)
		return known.has([]byte(name.Schema), []byte(name.Table))
	})
	if reads != nil && r.config.Consume != "capture_new" {
		if err := r.checkAdded(ctx, listed); err != nil {
			return err
		}
	}

	warnings, err := r.warnings(ctx, listed)
	for _, warning := range warnings {
		r.claim.Log.Warn(warning)
	}

	return err
}

// startStreaming lets the server send the changes after the position.
func (r *reader) startStreaming(ctx context.Context) (err error) {
	if r.target, err = r.Present(ctx); err != nil {
		return err
	}

	if metadata := r.Settings["binlog_row_metadata"]; metadata != "FULL" {
		r.claim.Log.Warn("the binary log has no names of columns, so an ALTER TABLE may give older changes wrong ones (set binlog_row_metadata = FULL)", "binlog_row_metadata", metadata)
	}

	r.stream, err = r.OpenLog(ctx, r.serverID(r.claim), r.config.StatusInterval, r.next.history)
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
		return r.copyRows(ctx)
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
		if r.claim.Spec.ExitOnEmpty && !r.transaction.isOpen && r.next.history.Contains(r.target) {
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
	r.positions = r.newBatchPositions(r.next)
	batch.Positions = r.positions
	defer func() { r.positions = nil }()
	if r.transaction.isOpen {
		r.positions.transactions = append(r.positions.transactions, batchTransaction{r.transaction.gtid, r.next.backfill, r.next.dropped, r.next.version})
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
			r.failed = r.WrapError("read the binary log", err)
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

		r.failed = r.WrapError("read the binary log", err)
	}

	return r.failed
}

// addPending adds the pending changes to the batch. It returns false if some of them have to wait
// for the next batch.
func (r *reader) addPending(ctx context.Context, batch *message.Batch) (added bool, err error) {
	for more := true; more; more = len(r.pending.data) > 0 {
		isSkipped := r.transaction.changes < r.transaction.skip
		if !isSkipped && r.adder.IsFull(batch) {
			return false, nil
		}

		row, before, rest, err := r.decodeChange()
		if err != nil {
			table := r.pending.table
			return false, connectors.Permanent(r.Describe(fmt.Sprintf("read a row of %s.%s in transaction %s", table.schema, table.name, r.transaction.gtid), err), "")
		}

		if isSkipped {
			r.transaction.changes++
		} else if added, err := r.addChange(ctx, batch, row, before); err != nil || !added {
			return false, err
		}

		r.pending.data = rest
	}

	if !r.transaction.isBlock { // a statement that is a transaction of its own
		r.commit()
	}

	r.pending = pendingRows{}
	return true, nil
}

// decodeChange returns the rows of the next pending change, and the data after it. A truncate has no rows,
// and only an update has an old one.
func (r *reader) decodeChange() (row, before *binlog.Row, rest []byte, err error) {
	pending := &r.pending
	switch pending.operation {
	case "truncate":
		return nil, nil, nil, nil
	case "insert", "delete":
		rest, err = r.row.Decode(pending.table.columns, pending.logged, pending.data)
		return &r.row, nil, rest, err
	}

	if rest, err = r.before.Decode(pending.table.columns, pending.logged, pending.data); err != nil {
		return nil, nil, nil, err
	}

	if rest, err = r.row.Decode(pending.table.columns, pending.loggedAfter, rest); err != nil {
		return nil, nil, nil, err
	}

	r.row.Complete(&r.before) // a session may log only what has changed
	return &r.row, &r.before, rest, nil
}

// addChange adds the next pending change to the batch.
func (r *reader) addChange(ctx context.Context, batch *message.Batch, row, before *binlog.Row) (added bool, err error) {
	pending := &r.pending
	if r.transaction.text == "" {
		r.transaction.text = r.transaction.gtid.String()
	}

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
	if row == nil {
		batch.Arena = append(batch.Arena, "{}"...)
	} else {
		batch.Arena = pending.table.appendRow(batch.Arena, row)
	}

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

func (r *reader) addMetadata(batch *message.Batch, operation string, row, before *binlog.Row) {
	table, change := r.pending.table, &r.change
	table.describeRow(change, row)
	change.Operation = operation
	if before != nil {
		change.OldKey = table.appendKey(change.OldKey, before)
	}

	if before != nil && !table.isWhole(before) || operation == "delete" && !table.isWhole(row) {
		change.Description = table.withoutBefore
	}

	r.adder.AddMetadata(batch, *change)
	for i := 0; before != nil && i < len(table.prefixes); i++ {
		if old := before.Value(i); len(old) > 0 && !bytes.Equal(old, row.Value(i)) {
			batch.NoteBefore(i, old)
		}
	}

	batch.AddText("mysql.gtid", r.transaction.text)
	changes.AddVersion(batch, r.lastVersion()+1)
	if r.config.SourceMetadata {
		batch.AddText(route.SourcePrefix+"mysql_gtid", r.transaction.text)
		batch.AddMeta(route.SourcePrefix+"mysql_ordinal", strconv.AppendInt(make([]byte, 0, 20), r.transaction.changes, 10))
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
	if r.stream != nil {
		r.stream.Close()
	}

	return r.DB.Close()
}
