package capture

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

// After a failover or a restore, the log has other transactions at the same places. A promotion begins a new
// timeline, but a restored disk doesn't. In both cases, the slot is at or before the place where the histories part.
// A plain restart moves the slot back too, so only the transactions after it tell the difference.
//
// A proof reads them on a connection of its own and confirms nothing, so the next start finds the same gap.

// Transaction identifies a commit across histories.
type Transaction struct {
	Commit LSN    `json:"commit"`
	ID     uint32 `json:"id,omitempty"`
	// Time is in microseconds since 2000, by the clock of the server.
	Time int64 `json:"time"`
}

// end is the least length of a log that has the transaction.
func (t Transaction) end() LSN {
	if t.ID == 0 {
		return t.Commit
	}

	return t.Commit + 1
}

// History is stored beside a position, and says which log that belongs to. Prove fills in what is missing.
type History struct {
	// Timeline is 0 for a standby, whose timeline can change while it is read.
	Timeline int32 `json:"timeline,omitempty"`
	// Last is the last transaction with changes up to the position. Empty ones don't count, since only some versions
	// send them. Without an ID, it only says that all such transactions were before its Commit and its Time.
	Last Transaction `json:"last,omitzero"`
	// Copied covers the rows of a copy, which are ahead of the position.
	Copied Witness `json:"copied,omitzero"`
}

// These expressions have the unit of Transaction.Time.
const (
	clockSQL   = `(extract(epoch FROM clock_timestamp() - '2000-01-01 00:00+00') * 1000000)::int8`
	StartedSQL = `(extract(epoch FROM pg_postmaster_start_time() - '2000-01-01 00:00+00') * 1000000)::int8`
)

// These times are for a log without settings of its own: the replay of a proof, and the stream of a sync.
const ReportPace, SilenceLimit, CloseTimeout = 250 * time.Millisecond, 2 * time.Minute, 200 * time.Millisecond

// proof compares a History with the log.
type proof struct {
	LogOptions
	History
	conn *pgx.Conn
}

// Prove returns fault.ErrGap unless the server has all that was delivered up to options.From, and all changes after
// it. It returns where to continue, which is earlier if a new primary lacks only a part of the log without changes.
// conn is a replication connection. Prove may end the slot's reader.
func Prove(ctx context.Context, conn *pgx.Conn, options LogOptions, known History) (LSN, History, error) {
	var now, started int64
	var isStandby bool
	if err := conn.QueryRow(ctx, "SELECT "+clockSQL+", "+StartedSQL+", pg_is_in_recovery()").Scan(&now, &started, &isStandby); err != nil {
		return 0, known, err
	}

	p := &proof{LogOptions: options, History: known, conn: conn}
	isLearning := known.Last == Transaction{}
	if isLearning {
		p.Last = Transaction{Commit: p.From, Time: now}
	}

	err := p.followTimeline(ctx)
	if err == nil {
		err = p.Slot.Check(ctx, conn, p.From)
	}

	if err == nil && !isLearning {
		err = p.findLast(ctx)
	}

	// The server decodes all the log of a copy to find its witness, so only a restart is worth that.
	if err == nil && p.Copied.ID != 0 && p.Copied.Until > p.From && p.Copied.Started != started {
		err = p.findWitness(ctx)
	}

	if isStandby {
		p.Timeline = 0
	}

	return p.From, p.History, err
}

// Inspect is the part of Prove that doesn't take the slot from its reader.
func Inspect(ctx context.Context, conn *pgx.Conn, options LogOptions, known History) error {
	p := &proof{LogOptions: options, History: known, conn: conn}
	if err := p.followTimeline(ctx); err != nil {
		return err
	}

	return p.Slot.Check(ctx, conn, p.From)
}

func (p *proof) followTimeline(ctx context.Context) error {
	timeline, fork, err := findFork(ctx, p.conn, p.Timeline)
	if err != nil {
		return err
	}

	if delivered := max(p.Last.end(), p.Copied.Until); fork < delivered {
		return otherHistory("the server's log doesn't have timeline %d up to %s", p.Timeline, delivered)
	}

	p.Timeline, p.From = timeline, min(p.From, fork)
	return nil
}

// findLast requires that the last transaction comes again, and no other one before the position.
func (p *proof) findLast(ctx context.Context) error {
	last, from, until := p.Last, p.Last.Commit, max(p.From, p.Last.end())
	if last.ID == 0 {
		from = 0
	}

	var isFound bool
	var unknown LSN
	confirmed, err := p.replay(ctx, from, until, false, func(entry *Entry) (isDone bool) {
		switch sent := entry.Changed; {
		case sent == last:
			isFound = true
		case sent.Commit >= last.Commit || sent.Time > last.Time:
			unknown = sent.Commit
		}

		return unknown != 0 || isFound && until == last.end()
	})

	switch {
	case err != nil:
		return err
	case unknown != 0:
		return otherHistory("the server's log has an unread transaction at %s, before the position %s", unknown, p.From)
	case !isFound && last.ID != 0 && confirmed <= last.Commit:
		return otherHistory("the server's log lacks transaction %d, which was read at %s", last.ID, last.Commit)
	}

	return nil
}

func (p *proof) findWitness(ctx context.Context) error {
	var isFound bool
	confirmed, err := p.replay(ctx, p.Copied.From, p.Copied.Until, true, func(entry *Entry) (isDone bool) {
		isFound = entry.Transaction == p.Copied.ID && entry.Time <= p.Copied.Time
		return isFound
	})
	if err == nil && !isFound && confirmed <= p.Copied.From {
		return otherHistory("the server's log lacks the state at %s, from which rows were copied", p.Copied.From)
	}

	return err
}

// replay visits the entries of the transactions that were committed between two places. It returns the place of the
// slot, before which the server sends nothing.
func (p *proof) replay(ctx context.Context, from, until LSN, withMessages bool, visit func(*Entry) (isDone bool)) (confirmed LSN, err error) {
	if confirmed, err = p.readConfirmed(ctx); err != nil || confirmed >= until {
		return confirmed, err
	}

	if err := checkLogEnd(ctx, p.conn, until); err != nil {
		return 0, err
	}

	conn, buffer, err := p.Server.ConnectReplication(ctx)
	if err != nil {
		return 0, err
	}

	options := p.LogOptions
	options.ReportPace, options.SilenceLimit = ReportPace, SilenceLimit
	log, err := openLogAt(ctx, conn, buffer, options, max(from, confirmed), withMessages)
	if err != nil {
		postgres.CloseConn(conn)
		return 0, err
	}
	defer log.Close(CloseTimeout)
	defer log.InterruptWith(ctx)()

	for {
		entry, err := log.Next()
		switch {
		case ctx.Err() != nil:
			return 0, ctx.Err()
		case err != nil:
			return 0, err
		case max(entry.Commit, entry.End) >= until || visit(entry):
			return p.readConfirmed(ctx) // the previous reader may have moved the slot before it was ended
		}
	}
}

func (p *proof) readConfirmed(ctx context.Context) (LSN, error) {
	state, err := p.Slot.Find(ctx, p.conn)
	if state == nil {
		return 0, err
	}

	return state.Confirmed, nil
}

func otherHistory(format string, args ...any) error {
	return fmt.Errorf("%s: the server was restored, or one without the last changes has taken over: %w", fmt.Sprintf(format, args...), fault.ErrGap)
}
