// Package capture reads a logical replication slot of PostgreSQL, and proves that the server still has the history that was
// read. It serves both the input postgres_cdc and the source of a sync.
package capture

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

const (
	// gatherPause lets changes gather while the reader is behind by more than backlogAge. Otherwise the server
	// would spend much of its time on waking the reader.
	backlogAge, gatherPause = 100 * time.Millisecond, time.Millisecond
	// answerPause is the least time between two answers. A server that shuts down asks again at once.
	answerPause = 20 * time.Millisecond
	// reportTimeout ends a report that the server doesn't take.
	reportTimeout = 2 * time.Minute
)

var (
	// ErrNoPublication says that a publication didn't exist at the time of a change.
	ErrNoPublication = fmt.Errorf("its publication was dropped: %w", fault.ErrGap)
	// ErrDisconnected says that the server has ended the stream, or has stopped answering.
	ErrDisconnected = errors.New("the server ended the stream")
)

// LogOptions say what a Log reads.
type LogOptions struct {
	Server       *postgres.Config
	Slot         Slot
	Publications []string
	From         LSN
	// ReportPace is how often the server learns what is durable. It answers with the end of its log.
	ReportPace time.Duration
	// SilenceLimit, unless it is 0, ends a Log whose server has stopped answering.
	SilenceLimit time.Duration
}

// Log reads the transactions of a slot. Other goroutines than its reader may call Confirm and Report.
type Log struct {
	options LogOptions
	conn    *pgconn.PgConn
	buffer  *bufio.Reader
	decoder Decoder
	monitor *monitor
	// hasAnyBytes means that the server sends text unchecked.
	hasAnyBytes bool

	writing    sync.Mutex
	confirmed  atomic.Uint64
	reported   LSN // under the monitor's limit
	lastAnswer time.Time
	// waits counts each start and each end of a wait for the server, so it is odd while the reader waits.
	waits      atomic.Uint64
	cutBy      atomic.Pointer[error]
	life       wait.Lifetime
	background sync.WaitGroup
}

// OpenLog ends the slot's previous reader, and returns fault.ErrGap unless the slot has all changes after From.
// conn and buffer are from postgres.Config.ConnectReplication. After a success, they belong to the Log.
func OpenLog(ctx context.Context, conn *pgx.Conn, buffer *bufio.Reader, options LogOptions) (*Log, error) {
	return openLogAt(ctx, conn, buffer, options, options.From, false)
}

// openLogAt reads from another place than the one that it checks. withMessages adds the transactions that have only a message.
func openLogAt(ctx context.Context, conn *pgx.Conn, buffer *bufio.Reader, options LogOptions, from LSN, withMessages bool) (*Log, error) {
	watcher := &monitor{server: options.Server}
	if err := watcher.inspect(ctx, conn); err != nil {
		return nil, err
	}

	names := postgres.QuoteList(options.Publications)
	start := pglogrepl.StartReplicationOptions{PluginArgs: []string{"proto_version '1'", "publication_names " + postgres.QuoteText(names)}}
	if withMessages && postgres.MajorVersion(conn) >= 15 { // earlier versions send empty transactions anyway
		start.PluginArgs = append(start.PluginArgs, "messages 'true'")
	}

	err := options.Slot.whenFree(ctx, conn, func() error {
		if err := options.Slot.Check(ctx, conn, options.From); err != nil {
			return err
		}

		return startUnchecked(ctx, conn.PgConn(), func() error { return pglogrepl.StartReplication(ctx, conn.PgConn(), options.Slot.Name, from, start) })
	})
	if err != nil {
		return nil, err
	}

	log := &Log{options: options, conn: conn.PgConn(), buffer: buffer, monitor: watcher, life: wait.NewLifetime()}
	log.hasAnyBytes = postgres.StoresAnyBytes(log.conn)
	log.background.Go(log.keepReporting)
	log.background.Go(log.keepMonitoring)
	return log, nil
}

// Next waits for an entry. Only after an interruption may it be called again despite an error.
func (l *Log) Next() (*Entry, error) {
	if l.decoder.age > backlogAge && !l.HasBuffered() {
		time.Sleep(gatherPause)
	}

	l.waits.Add(1)
	received, err := l.conn.Frontend().Receive()
	l.waits.Add(1)

	switch received := received.(type) {
	case *pgproto3.CopyData:
		entry, err := l.decoder.Decode(received.Data)
		if err == nil && l.decoder.wantsReport {
			err = l.answer()
		}

		return entry, err
	case *pgproto3.NoticeResponse:
		if received.Routine == "LoadPublications" { // since version 18, the server skips the changes of a missing one
			err = ErrNoPublication
		}
	case *pgproto3.ErrorResponse:
		err = explainStreamError(pgconn.ErrorResponseToPgError(received))
	case *pgproto3.CopyDone, *pgproto3.CommandComplete:
		err = ErrDisconnected
	}

	l.decoder.entry.Kind = EntryOther
	return &l.decoder.entry, l.explainCut(err)
}

func explainStreamError(err *pgconn.PgError) error {
	switch err.Code {
	case postgres.CodeUndefinedObject:
		return ErrNoPublication
	case postgres.CodeInternal:
		// For example, the server's decoder may never get past a rewrite that was rolled back to a savepoint.
		return fmt.Errorf("%w: the server can't decode it: %w", db.ErrUnreadable, err)
	}

	return err
}

// HasBuffered reports whether at least a part of the next entry has arrived.
func (l *Log) HasBuffered() bool {
	return l.buffer.Buffered() > 0 || l.conn.Frontend().ReadBufferLen() > 0
}

// InterruptWith makes a waiting Next return a timeout when ctx ends. An entry that has arrived in part is not lost.
// Call restore before the next InterruptWith, and before Close.
func (l *Log) InterruptWith(ctx context.Context) (restore func()) {
	interrupted := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(interrupted)
		_ = l.conn.Conn().SetReadDeadline(time.Unix(1, 0))
	})

	return sync.OnceFunc(func() {
		if !stop() {
			<-interrupted
			_ = l.conn.Conn().SetReadDeadline(time.Time{})
		}
	})
}

// Confirm lets the server delete its log before a place, with the next report. Until the first call, reports
// name no place: the caller may still need changes from before From.
func (l *Log) Confirm(durable LSN) { l.confirmed.Store(uint64(durable)) }

// Report tells the server at once what is confirmed.
func (l *Log) Report() error { return l.explainCut(l.sendReport(false)) }

func (l *Log) answer() error {
	time.Sleep(answerPause - min(answerPause, time.Since(l.lastAnswer)))
	l.decoder.wantsReport, l.lastAnswer = false, time.Now()
	return l.Report()
}

func (l *Log) sendReport(wantsAnswer bool) error {
	l.writing.Lock()
	defer l.writing.Unlock()

	_ = l.conn.Conn().SetWriteDeadline(time.Now().Add(reportTimeout))
	confirmed, limit := LSN(l.confirmed.Load()), LSN(l.monitor.limit.Load())
	var reports []byte
	if limit != noLimit {
		// The server doesn't count a standby whose last report names no place. One write has both reports, so that a
		// process can't freeze between them.
		if allowed := min(confirmed, limit); allowed > l.reported {
			reports, l.reported = appendReport(reports, allowed, false), allowed
		}

		confirmed = 0
	}

	return l.conn.Frontend().SendUnbufferedEncodedCopyData(appendReport(reports, confirmed, wantsAnswer))
}

// appendReport appends a standby status update. pglogrepl can only send one at a time.
func appendReport(dst []byte, durable LSN, wantsAnswer bool) []byte {
	const length = 38
	dst = append(dst, 'd', 0, 0, 0, length, pglogrepl.StandbyStatusUpdateByteID)
	for range 3 { // written, flushed and applied
		dst = binary.BigEndian.AppendUint64(dst, uint64(durable))
	}

	dst = binary.BigEndian.AppendUint64(dst, uint64(time.Since(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)).Microseconds()))
	if wantsAnswer {
		return append(dst, 1)
	}

	return append(dst, 0)
}

// keepReporting keeps the connection alive while the reader is busy, and asks where the log ends while the tables are idle.
func (l *Log) keepReporting() {
	defer panics.Recover(l.cut)

	waits, since := l.waits.Load(), time.Now()
	for range wait.Poll(l.life, l.options.ReportPace) {
		if now := l.waits.Load(); now != waits || now%2 == 0 {
			waits, since = now, time.Now()
		}

		if limit := l.options.SilenceLimit; limit > 0 && time.Since(since) > limit {
			l.cut(fmt.Errorf("%w: it has sent nothing for %v", ErrDisconnected, limit))
			return
		}

		_ = l.sendReport(true) // Next fails too, and may have the server's reason
	}
}

func (l *Log) keepMonitoring() {
	defer panics.Recover(l.cut)
	defer l.monitor.close()

	for wait.Sleep(l.life, monitorPace) == nil {
		if err := l.monitor.poll(l.life); err != nil && l.life.Err() == nil {
			l.cut(err)
			return
		}
	}
}

// cut closes the connection, even if the reader is busy.
func (l *Log) cut(reason error) {
	l.cutBy.Store(&reason)
	_ = l.conn.Conn().Close()
}

func (l *Log) explainCut(err error) error {
	if reason := l.cutBy.Load(); err != nil && reason != nil {
		return *reason
	}

	return err
}

// Close waits up to a timeout until the server has taken the last report and has freed the slot. Next must have returned.
func (l *Log) Close(timeout time.Duration) {
	l.life.End()
	socket := l.conn.Conn()
	cut := time.AfterFunc(timeout, func() { _ = socket.Close() })
	defer cut.Stop()
	defer socket.Close()

	l.background.Wait()
	if l.confirmed.Load() > l.monitor.limit.Load() { // otherwise short runs might never move the slot
		ctx, cancel := context.WithTimeout(context.Background(), monitorPace)
		defer cancel()
		defer l.monitor.close()

		cut.Reset(monitorPace + timeout)
		_ = l.monitor.poll(ctx)
	}

	if l.Report() != nil {
		return
	}

	l.writing.Lock()
	defer l.writing.Unlock()

	l.conn.Frontend().Send(&pgproto3.Terminate{})
	if l.conn.Frontend().Flush() == nil {
		_, _ = io.Copy(io.Discard, socket)
	}
}
