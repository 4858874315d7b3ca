package mysqlcdc

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/internal/cdc"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// reader is the cdc.Feed of one run.
type reader struct {
	*server
	*cdc.Reader
	claim connectors.Claim
	share changes.Share // of a snapshot

	stream *capture.Log
	tail   capture.Tail // while the tables are copied
	// hasLearnedMark means that the stored position has none.
	hasLearnedMark bool

	entry         *capture.Entry // whose handling was interrupted
	mapped        map[*capture.TableMap]*table
	catalog       map[binlog.Name]*capture.Table
	next          position // of the next change
	transaction   transaction
	pending       pendingRows
	positions     *batchPositions // of the batch that is being filled
	failed        error
	sawStatements bool // that changed rows

	// These are reused for each change.
	row, before binlog.Row
	change      changes.Change

	copier *copier          // while the tables are copied
	views  []binlog.History // what the runs of the copy saw
	target binlog.History   // where exit_on_empty ends

	// typesAtTarget has what the catalog said about tables that the log has not altered since.
	typesAtTarget map[string]capture.ColumnTypes
}

var _ interface {
	connectors.Reader
	cdc.Feed
} = (*reader)(nil)

// transaction is the transaction whose changes are being received.
type transaction struct {
	isOpen  bool
	gtid    binlog.GTID
	mark    binlog.Mark
	time    int64  // of its commit, in milliseconds since 1970
	text    string // of gtid, once it is needed
	number  int64  // lowest number of its changes
	changes int64  // received so far
	skip    int64  // the changes that an earlier run has read
	// isPartlyCopied means that only some runs of the initial copy saw this transaction.
	isPartlyCopied bool
	dropped        []string   // of the position after it
	types          knownTypes // likewise
}

// pendingRows are changes that are not in a batch yet.
type pendingRows struct {
	table        *table
	capture.Rows // a truncate has only Op
}

func newReader(server *server, claim connectors.Claim, from position) *reader {
	r := &reader{server: server, claim: claim, mapped: map[*capture.TableMap]*table{}, catalog: map[binlog.Name]*capture.Table{}, next: from}
	r.Reader = cdc.NewReader(r, claim, cdc.Options{Prefix: "mysql.", SplitsKeyChanges: r.config.SplitKeyChange, Consume: server.config.Consume, StatusInterval: server.config.StatusInterval})
	return r
}

// start finds out where to begin, and makes sure that the server still has everything after that point.
// reads are the tables of the position.
func (r *reader) start(ctx context.Context, reads map[string][]string) error {
	isSnapshot := r.config.Consume == "snapshot"
	if !isSnapshot {
		if err := r.conn.CheckSettings(); err != nil {
			return err
		}
	}

	if err := r.checkTables(ctx, reads); err != nil {
		return err
	}

	switch {
	case r.next.number == 0:
		present, err := r.conn.Present(ctx)
		if err != nil {
			return err
		}

		r.next = position{history: present, number: firstNumber(present)}
		if r.config.Consume != "capture_new" {
			r.next.backfill = &changes.Backfill{}
		}
	case !isSnapshot:
		if err := r.conn.CheckPosition(ctx, r.next.history); err != nil {
			return err
		}
	}

	if isSnapshot || r.next.backfill.IsCopying() {
		return r.conn.CheckMark(ctx, r.next.mark)
	}

	return r.Follow(ctx)
}

// checkTables checks the tables that are new to the route. The others may have been dropped, which the
// log will tell.
func (r *reader) checkTables(ctx context.Context, reads map[string][]string) error {
	known := parseFilter(reads)
	if r.conn.IgnoresCase {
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
		name := r.conn.Fold(t.Name)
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

// Follow lets the server send the changes after the position.
func (r *reader) Follow(ctx context.Context) (err error) {
	if r.stream != nil {
		return nil
	}

	if err := r.checkHistory(ctx); err != nil {
		return err
	}

	if err := r.readMissingTypes(ctx); err != nil {
		return err
	}

	if r.target, err = r.conn.Present(ctx); err != nil {
		return err
	}

	r.confirmTypes()
	if metadata := r.conn.Settings["binlog_row_metadata"]; metadata != "FULL" {
		r.claim.Log.Warn("the binary log has no names of columns, so an ALTER TABLE may give older changes wrong ones (set binlog_row_metadata = FULL)", "binlog_row_metadata", metadata)
	}

	r.stream, err = r.conn.OpenLog(ctx, r.serverID(r.claim), r.config.StatusInterval, r.next.history, r.isOurs)
	return err
}

func (r *reader) Position() message.Position { return r.encodePosition(r.next) }

func (r *reader) IsCopying() bool { return r.next.backfill.IsCopying() }

func (r *reader) HasPending() bool { return r.pending.table != nil }

func (r *reader) IsInside() bool { return r.transaction.isOpen }

func (r *reader) HasMore() bool {
	return len(r.positions.transactions) < r.claim.Spec.BatchSize && r.stream.HasArrived()
}

func (r *reader) HasLogGrown() bool { return firstNumber(r.next.history) > r.next.number }

func (r *reader) SkipToEnd() { r.next.number = firstNumber(r.next.history) }

func (r *reader) IsDrained(context.Context) (isDrained, mustSave bool, err error) {
	return r.next.history.Contains(r.target), r.hasLearnedMark, nil
}

func (r *reader) BeginBatch(batch *message.Batch) (end func()) {
	r.positions = r.newBatchPositions(r.next)
	if batch.Positions = r.positions; r.transaction.isOpen {
		r.positions.begin(r.transaction.gtid, &r.next)
	}

	return func() { r.positions = nil }
}

func (r *reader) Receive(ctx context.Context) (err error) {
	if r.failed != nil {
		return r.failed
	}

	if r.entry == nil {
		r.entry, err = r.stream.Next(ctx)
	}

	if err == nil {
		err = r.handleEntry(ctx, r.entry)
	}

	if err != nil && ctx.Err() != nil {
		return ctx.Err()
	}

	r.entry, r.failed = nil, r.WrapError("read the binary log", err)
	return r.failed
}

func (r *reader) AddPending(ctx context.Context, batch *message.Batch) (added bool, err error) {
	for more := true; more; more = len(r.pending.Data) > 0 {
		isSkipped := r.transaction.changes < r.transaction.skip
		if !isSkipped && r.Adder.IsFull(batch) {
			return false, nil
		}

		row, before, rest, err := r.decodeChange()
		if err != nil {
			return false, err
		}

		if isSkipped {
			r.transaction.changes++
		} else if added, err := r.addChange(ctx, batch, row, before); err != nil || !added {
			return false, err
		}

		r.pending.Data = rest
	}

	r.pending = pendingRows{}
	return true, nil
}

// decodeChange returns the rows of the next pending change, and the data after it. A truncate has no rows,
// and only an update has an old one.
func (r *reader) decodeChange() (row, before *binlog.Row, rest []byte, err error) {
	pending := &r.pending
	switch pending.Op {
	case message.OpTruncate:
		return nil, nil, nil, nil
	case message.OpInsert:
		row = &r.row
	case message.OpDelete:
		row = &r.before
	default:
		row, before = &r.row, &r.before
	}

	rest, err = r.stream.DecodeChange(&pending.Rows, pending.table.columns, &r.before, &r.row)
	return row, before, rest, err
}

// addChange adds the next pending change to the batch.
func (r *reader) addChange(ctx context.Context, batch *message.Batch, row, before *binlog.Row) (added bool, err error) {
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
	case before != nil && r.splits(row, before):
		return r.addHalves(ctx, batch, row, before)
	}

	return r.addMessage(ctx, batch, operation, row, before, cdc.Whole)
}

// splits also finishes an update that an earlier run has split, even if the setting is off now.
func (r *reader) splits(row, before *binlog.Row) bool {
	if !r.KeyChanges.NeedsKeys() && !r.next.isHalfway {
		return false
	}

	table, change := r.pending.table, &r.change
	change.Table, change.Key, change.OldKey = table.name, table.appendKey(change.Key[:0], row), table.appendKey(change.OldKey[:0], before)

	return r.KeyChanges.Splits(*change, table.isWhole(row)) || r.next.isHalfway
}

// addHalves adds the halves of an update that weren't read yet.
func (r *reader) addHalves(ctx context.Context, batch *message.Batch, row, before *binlog.Row) (added bool, err error) {
	if !r.next.isHalfway {
		if added, err := r.addMessage(ctx, batch, "delete", before, nil, cdc.OldHalf); !added || r.Adder.IsFull(batch) {
			return false, err
		}
	}

	return r.addMessage(ctx, batch, "insert", row, nil, cdc.NewHalf)
}

func (r *reader) addMessage(ctx context.Context, batch *message.Batch, operation string, row, before *binlog.Row, half cdc.Half) (added bool, err error) {
	pending := &r.pending
	number := max(r.next.number, r.transaction.number)
	start := len(batch.Arena)
	if row == nil {
		batch.Arena = append(batch.Arena, "{}"...)
	} else {
		batch.Arena = pending.table.appendRow(batch.Arena, row)
	}

	added, isMessage, err := r.Adder.AddPayload(ctx, batch, start, number, func() string {
		return fmt.Sprintf("%s.%s in transaction %s, change %d", pending.table.schema, pending.table.name, r.transaction.text, r.transaction.changes+1)
	})
	if err != nil || !added {
		return added, err
	}

	if isMessage {
		r.addMetadata(batch, operation, row, before, half)
	}

	r.advanceMark()
	r.positions.transactions[len(r.positions.transactions)-1].mark = r.next.mark
	r.next.inside, r.next.changes, r.next.isHalfway, r.next.number = r.transaction.text, r.transaction.changes+1, half == cdc.OldHalf, number+1
	r.positions.Add(transactionPart{len(r.positions.transactions) - 1, r.next.isHalfway, r.transaction.text}, number, r.transaction.changes)
	r.transaction.changes = cdc.Completed(r.next.changes, r.next.isHalfway)

	return true, nil
}

func (r *reader) addMetadata(batch *message.Batch, operation string, row, before *binlog.Row, half cdc.Half) {
	table, change, offset := r.pending.table, &r.change, r.KeyChanges.Offset(half)
	table.describeRow(change, row)
	change.Operation = operation
	if before != nil {
		change.OldKey = table.appendKey(change.OldKey, before)
	}

	if before != nil && !table.isWhole(before) || operation == "delete" && !table.isWhole(row) {
		change.Description = table.withoutBefore
		r.warnOfOldRows(table)
	}

	r.Adder.AddMetadata(batch, *change)
	r.KeyChanges.Label(batch, half)
	for i := 0; before != nil && i < len(table.prefixes); i++ {
		if old := before.Value(i); len(old) > 0 && !bytes.Equal(old, row.Value(i)) {
			batch.NoteBefore(i, old)
		}
	}

	batch.SetTime(r.transaction.time)
	batch.AddText("mysql.gtid", r.transaction.text)
	changes.AddVersion(batch, r.lastVersion()+1+offset)
	if r.config.SourceMetadata {
		batch.AddText(route.SourcePrefix+"mysql_gtid", r.transaction.text)
		batch.AddMeta(route.SourcePrefix+"mysql_ordinal", strconv.AppendInt(make([]byte, 0, 20), r.transaction.changes*r.KeyChanges.Width()+offset, 10))
	}
}

// Settle implements connectors.Reader. The server doesn't need to know.
func (r *reader) Settle(context.Context, message.Position) error { return nil }

// Close implements connectors.Reader.
func (r *reader) Close() error {
	r.Life.End()
	r.Reading.Lock()
	defer r.Reading.Unlock()
	r.closeCopier()
	r.tail.Close()
	if r.stream != nil {
		r.stream.Close()
	}

	return r.conn.DB.Close()
}
