package postgrescdc

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/message"
)

// closeTimeout is how long a closing reader waits for the server to take its last report.
const closeTimeout = 500 * time.Millisecond

// confirmPoll is how often Finish looks at the slot.
const confirmPoll = 20 * time.Millisecond

// A reader that is more than backlogAge behind lets changes gather for backlogPause. Otherwise the
// server would spend most of its time on waking the reader for each small transaction.
const backlogAge, backlogPause = 100 * time.Millisecond, time.Millisecond

// reader makes batches of what the server streams.
type reader struct {
	*session
	claim connectors.Claim
	pool  *message.Pool
	adder *changes.Adder
	share changes.Share // of a snapshot

	reading      sync.Mutex // held while the connection is read
	relations    map[uint32]*relation
	descriptions map[uint32]*message.Table // the latest one of each relation
	domains      map[uint32]uint32         // their base types
	next         position                  // of the next change
	begun        bool                      // the first batch was returned
	transaction  transaction
	pending      []byte // a change that is not in a batch yet; valid until the next message
	scratch      changeRows
	failed       error
	received     pglogrepl.LSN // everything before was received
	target       pglogrepl.LSN // where exit_on_empty ends
	lastBatch    time.Time
	hasBacklog   bool

	copier  *copier   // while the tables are copied
	catalog *pgx.Conn // see withCatalog

	tables    tableList
	members   []member // that tables was made of
	nextWatch time.Time
	// sentTables is the list in the position of the last batch.
	sentTables string

	isStreaming atomic.Bool
	writing     sync.Mutex
	confirmed   atomic.Uint64 // LSN up to which all changes are durable

	life       wait.Lifetime
	background sync.WaitGroup
}

// transaction is the transaction whose changes are being received.
type transaction struct {
	isOpen  bool
	lsn     pglogrepl.LSN // of its commit
	lsnText []byte
	changes int64 // received so far
	skip    int64 // the changes that an earlier run has read
	version int64 // of the last change that was received

	number uint32 // the server's transaction id
	// isPartlyCopied means that only some runs of the initial copy saw this transaction.
	isPartlyCopied bool
}

func newReader(session *session, claim connectors.Claim, from position) *reader {
	r := &reader{
		session: session, claim: claim, pool: message.NewPool(claim.Budget, changes.BatchBytes), adder: changes.NewAdder(claim, "postgres."),
		relations: map[uint32]*relation{}, descriptions: map[uint32]*message.Table{}, domains: map[uint32]uint32{},
		tables: decodeTableList(from.tables), sentTables: from.tables,
		next: from, begun: !claim.Record.Position.IsZero(), life: wait.NewLifetime(),
	}
	r.confirmed.Store(uint64(from.lsn))
	return r
}

// startStreaming follows the copy of the tables, if there is one.
func (r *reader) startStreaming(ctx context.Context) (err error) {
	if r.target, err = r.stream(ctx, r.next.lsn); err != nil {
		return err
	}

	r.lastBatch = time.Now()
	r.isStreaming.Store(true)
	r.background.Go(r.reportPeriodically)
	return nil
}

// Read implements connectors.Reader. It holds none of the memory budget while it waits.
func (r *reader) Read(ctx context.Context) (*message.Batch, error) {
	r.reading.Lock()
	defer r.reading.Unlock()

	ctx, cancel := r.life.Limit(ctx)
	defer cancel()
	defer r.interruptWith(ctx)()

	batch, err := r.readBatch(ctx)
	if err == nil {
		r.sentTables = r.next.tables
	}

	return batch, err
}

func (r *reader) readBatch(ctx context.Context) (*message.Batch, error) {
	if !r.begun {
		// An empty batch makes the start durable. Otherwise nobody would notice that the slot
		// was dropped before the first change.
		batch, err := changes.EmptyBatch(ctx, r.pool, message.Position{}, r.next.encode())
		r.begun = err == nil
		return batch, err
	}

	if r.next.backfill.IsCopying() {
		return r.copyRows(ctx)
	}

	if r.config.Consume == "snapshot" {
		return nil, connectors.ErrEndOfInput
	}

	if !r.isStreaming.Load() {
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
	if r.hasBacklog && r.pending == nil && !r.hasBuffered() {
		time.Sleep(backlogPause)
	}

	for {
		if err := r.watchIfDue(ctx); err != nil {
			return nil, err
		}

		if r.pending != nil {
			break
		}

		if r.claim.Spec.ExitOnEmpty && !r.transaction.isOpen && r.received >= r.target {
			return r.endInput(ctx)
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

	batch.From = r.next.encode()
	// After an error, the batch ends before the pending change. The next Read tries that again.
	if err := r.fillBatch(ctx, batch); err != nil && batch.Read == 0 {
		batch.Release()
		return nil, err
	}

	batch.End = r.next.encode()
	r.lastBatch = time.Now()
	return batch, nil
}

// endInput ends a run with exit_on_empty. The next run must compare the tables with the present ones.
func (r *reader) endInput(ctx context.Context) (*message.Batch, error) {
	if err := r.watchNow(ctx); err != nil {
		return nil, err
	}

	if r.next.tables != r.sentTables && r.hasLogGrown() {
		return r.moveIdlePosition(ctx)
	}

	return nil, connectors.ErrEndOfInput
}

// fillBatch moves changes into the batch until it is full or nothing more has arrived. The
// server sends a transaction without pauses, so a batch never ends inside one for lack of
// changes, and its end includes the commit.
func (r *reader) fillBatch(ctx context.Context, batch *message.Batch) error {
	positions := newBatchPositions()
	batch.Positions = positions
	for {
		if r.pending != nil {
			added, err := r.addPending(ctx, batch, positions)
			if err != nil || !added {
				return err
			}

			r.pending = nil
		}

		if !r.transaction.isOpen && (r.adder.IsFull(batch) || !r.hasBuffered()) {
			return nil
		}

		if err := r.receive(ctx); err != nil {
			return nil // the next Read returns it
		}
	}
}

func (r *reader) hasBuffered() bool {
	return r.buffer.Buffered() > 0 || r.conn.PgConn().Frontend().ReadBufferLen() > 0
}

// hasLogGrown reports whether the server's log has grown, but without changes for us.
func (r *reader) hasLogGrown() bool {
	return !r.transaction.isOpen && r.received > r.next.lsn && int64(r.received) > r.next.number
}

func (r *reader) isIdle() bool {
	return r.hasLogGrown() && time.Since(r.lastBatch) >= r.config.StatusInterval
}

// moveIdlePosition returns an empty batch, which moves the position to the end of the log.
// The slot follows once that is durable, and the server can delete old parts of its log.
func (r *reader) moveIdlePosition(ctx context.Context) (*message.Batch, error) {
	end := position{lsn: r.received, number: int64(r.received), version: r.next.version, backfill: r.next.backfill, tables: r.next.tables}
	batch, err := changes.EmptyBatch(ctx, r.pool, r.next.encode(), end.encode())
	if err == nil {
		r.next, r.lastBatch = end, time.Now()
	}

	return batch, err
}

// interruptWith makes a blocked receive return when ctx ends. Call the returned function before
// calling interruptWith again.
func (r *reader) interruptWith(ctx context.Context) (restore func()) {
	conn := r.conn.PgConn().Conn()
	interrupted := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(interrupted)
		_ = conn.SetReadDeadline(time.Unix(1, 0))
	})
	return func() {
		if !stop() {
			<-interrupted
			_ = conn.SetReadDeadline(time.Time{})
		}
	}
}

// receive takes one message from the server. A change becomes pending.
func (r *reader) receive(ctx context.Context) error {
	if r.failed != nil {
		return r.failed
	}

	received, err := r.conn.PgConn().Frontend().Receive()
	if timeout, ok := errors.AsType[net.Error](err); ok && timeout.Timeout() && ctx.Err() != nil {
		return ctx.Err() // a message that has arrived in part is not lost
	}

	if err == nil {
		err = r.handleMessage(received)
	}

	if err != nil {
		r.failed = r.wrapError("read slot "+r.config.SlotName, err)
	}

	return r.failed
}

func (r *reader) handleMessage(received pgproto3.BackendMessage) error {
	switch received := received.(type) {
	case *pgproto3.CopyData:
		switch received.Data[0] {
		case pglogrepl.PrimaryKeepaliveMessageByteID:
			return r.handleKeepalive(received.Data[1:])
		case pglogrepl.XLogDataByteID:
			data, err := pglogrepl.ParseXLogData(received.Data[1:])
			if err != nil {
				return err
			}

			return r.handleLogData(data.WALData, data.WALStart, data.ServerTime)
		}
	case *pgproto3.NoticeResponse:
		// Since version 18, the server skips the changes for which it finds no publication.
		if received.Routine == "LoadPublications" {
			return r.publicationGap()
		}
	case *pgproto3.ErrorResponse:
		if received.Code == codeUndefinedObject {
			return r.publicationGap()
		}

		return pgconn.ErrorResponseToPgError(received)
	case *pgproto3.CopyDone:
		return connectors.Connection(errors.New("the server ended the stream"))
	}

	return nil
}

func (r *reader) handleKeepalive(data []byte) error {
	keepalive, err := pglogrepl.ParsePrimaryKeepaliveMessage(data)
	if err != nil {
		return err
	}

	if !r.transaction.isOpen {
		r.received = max(r.received, keepalive.ServerWALEnd)
	}

	if keepalive.ReplyRequested {
		return r.report(false)
	}

	return nil
}

func (r *reader) handleLogData(data []byte, at pglogrepl.LSN, sentAt time.Time) error {
	switch pglogrepl.MessageType(data[0]) {
	case pglogrepl.MessageTypeInsert, pglogrepl.MessageTypeUpdate, pglogrepl.MessageTypeDelete, pglogrepl.MessageTypeTruncate:
		changes := int64(1)
		if pglogrepl.MessageType(data[0]) == pglogrepl.MessageTypeTruncate && len(data) > 4 {
			changes = int64(binary.BigEndian.Uint32(data[1:])) // one for each table
		}

		if r.transaction.skip != math.MaxInt64 {
			r.transaction.version = max(r.transaction.version+1, int64(at))
		}

		if r.transaction.changes+changes <= r.transaction.skip {
			r.transaction.changes += changes
		} else {
			r.pending = data
		}

		return nil
	}

	parsed, err := pglogrepl.Parse(data)
	if err != nil {
		return err
	}

	switch parsed := parsed.(type) {
	case *pglogrepl.BeginMessage:
		r.transaction = transaction{isOpen: true, lsn: parsed.FinalLSN, lsnText: []byte(parsed.FinalLSN.String())}
		switch {
		case parsed.FinalLSN < r.next.lsn:
			r.transaction.skip = math.MaxInt64
		case parsed.FinalLSN == r.next.lsn:
			r.transaction.skip = r.next.changes
		}

		r.transaction.version = r.next.version
		r.passCopiedVersions(parsed.Xid)
		r.skipCopied(parsed.Xid)
	case *pglogrepl.CommitMessage:
		r.transaction.isOpen = false
		r.hasBacklog = sentAt.Sub(parsed.CommitTime) > backlogAge // both by the clock of the server
		r.received = max(r.received, parsed.TransactionEndLSN)
		if parsed.TransactionEndLSN > r.next.lsn {
			r.next.lsn, r.next.changes, r.next.version = parsed.TransactionEndLSN, 0, r.transaction.version
		}
	case *pglogrepl.TypeMessage:
		r.addDomain(parsed)
	case *pglogrepl.RelationMessage:
		r.relations[parsed.RelationID] = r.newRelation(parsed)
	}

	return nil
}

// Settle tells the server that it can delete its log up to the position.
func (r *reader) Settle(_ context.Context, settled message.Position) error {
	at, err := decodePosition(settled)
	if err != nil {
		return err
	}

	r.confirmed.Store(max(r.confirmed.Load(), uint64(at.lsn)))
	if !r.isStreaming.Load() {
		return nil
	}

	return r.report(false)
}

// Finish implements connectors.Finisher. The server doesn't answer a report, so it waits until the slot has moved.
func (r *reader) Finish(ctx context.Context) error {
	if !r.isStreaming.Load() {
		return nil
	}

	r.reading.Lock()
	defer r.reading.Unlock()

	const query = `SELECT confirmed_flush_lsn >= $2::text::pg_lsn FROM pg_replication_slots WHERE slot_name = $1`
	action, durable := "confirm slot "+r.config.SlotName, pglogrepl.LSN(r.confirmed.Load()).String()
	for {
		var hasMoved bool
		err := r.withCatalog(ctx, func(conn *pgx.Conn) error {
			return conn.QueryRow(ctx, query, r.config.SlotName, durable).Scan(&hasMoved)
		})
		if err != nil || hasMoved {
			return r.wrapError(action, err)
		}

		if err := r.report(false); err != nil {
			return err
		}

		if err := wait.Sleep(ctx, confirmPoll); err != nil {
			return r.wrapError(action, err)
		}
	}
}

// report tells the server what is durable. The server answers on request with the end of its
// log.
func (r *reader) report(requestAnswer bool) error {
	r.writing.Lock()
	defer r.writing.Unlock()

	err := pglogrepl.SendStandbyStatusUpdate(r.life, r.conn.PgConn(), pglogrepl.StandbyStatusUpdate{
		WALWritePosition: pglogrepl.LSN(r.confirmed.Load()), ReplyRequested: requestAnswer,
	})
	return r.wrapError("report to slot "+r.config.SlotName, err)
}

// reportPeriodically keeps the connection alive while the output is slow, and learns where the log
// ends while the tables are idle.
func (r *reader) reportPeriodically() {
	for range wait.Poll(r.life, r.config.StatusInterval) {
		if err := r.report(true); err != nil {
			return // Read fails, too
		}
	}
}

// Lag is unknown to the reader. Backlogs asks the server.
func (r *reader) Lag() int64 { return -1 }

// Close implements connectors.Reader. It waits a moment until the server has taken the last
// report. Otherwise the server would keep its log for longer than needed.
func (r *reader) Close() error {
	r.life.End()
	r.reading.Lock()
	defer r.reading.Unlock()
	r.background.Wait()
	r.closeCopier()
	if r.catalog != nil {
		_ = r.catalog.Close(context.Background())
	}

	if !r.isStreaming.Load() {
		return r.conn.Close(context.Background())
	}

	conn := r.conn.PgConn().Conn()
	_ = conn.SetDeadline(time.Now().Add(closeTimeout))
	r.conn.PgConn().Frontend().Send(&pgproto3.Terminate{})
	if err := r.conn.PgConn().Frontend().Flush(); err == nil {
		_, _ = io.Copy(io.Discard, conn)
	}

	if err := r.conn.Close(context.Background()); err != nil && !errors.Is(err, net.ErrClosed) {
		r.claim.Log.Debug("the connection did not close in order", "error", err)
	}

	return nil
}
