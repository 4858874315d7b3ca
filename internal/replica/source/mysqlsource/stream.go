package mysqlsource

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"sync/atomic"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/message"
)

// maxCached bounds the views and the XA transactions that a stream remembers.
const maxCached = 4096

// stream turns the entries of the log into the events of a sync. It keeps no rows, so a transaction may have any size.
type stream struct {
	*server
	source *source
	log    *capture.Log

	history     binlog.History // without the open transaction
	last        binlog.Mark    // of history, once the stream has read a transaction
	transaction transaction
	views       map[db.View]*knownView

	tables map[binlog.Name]*followed
	// altered has the tables with an unreported alteration, and note the same for a position.
	altered map[binlog.Name]*followed
	note    []byte
	// prepared has the tables that each prepared XA transaction has changed.
	prepared  map[string][]*followed
	scope     string
	hasWarned bool
	// lastRename has a db.Position.
	lastRename atomic.Value
	// These have the watched cascades.
	parents      map[binlog.Name]*parent
	linksByChild map[binlog.Name][]link

	// Next returns the queued events first, and then the rows.
	queue    []db.Event
	returned int
	rows     pendingRows

	// These are reused for each event.
	event         db.Event
	before, after binlog.Row
	old, new      db.Row
	referenced    db.Row
	position      []byte
	evidence      []byte
}

type transaction struct {
	gtid binlog.GTID
	// number counts the transactions of the stream from 1.
	number uint64
	isOpen bool
	xid    string
	// touched has the tables with rows in it.
	touched []*followed
}

type knownView struct {
	history binlog.History
	isValid bool
	// isIn is the answer for the transaction with this number.
	number uint64
	isIn   bool
}

// pendingRows are the rows of an event that Next hasn't returned yet.
type pendingRows struct {
	// table is nil if they aren't synced, and parent if they don't cascade.
	table  *followed
	parent *parent
	isXA   bool
	capture.Rows
}

// Follow leaves the stream of an earlier run alone in MySQL, where any number of them may read. MariaDB ends it.
func (s *source) Follow(ctx context.Context, slot string, from db.Position) (db.Stream, error) {
	server, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}

	history, note, err := server.checkedPosition(ctx, from)
	if err != nil {
		return nil, err
	}

	if err := server.CheckMark(ctx, s.lastRead()); err != nil {
		return nil, leaveToProve(err)
	}

	st := &stream{
		server: server, source: s, history: history, views: map[db.View]*knownView{}, tables: map[binlog.Name]*followed{},
		altered: map[binlog.Name]*followed{}, prepared: map[string][]*followed{}, scope: scopeOf(server),
		parents: map[binlog.Name]*parent{}, linksByChild: map[binlog.Name][]link{},
	}
	st.resumePrepared(from)
	if err := st.resumeAlterations(ctx, note); err != nil {
		return nil, err
	}

	if st.log, err = server.OpenLog(ctx, serverIDOf(slot), capture.Heartbeat, history, st.isWanted); err != nil {
		return nil, err
	}

	return st, nil
}

// checkedPosition parses a position after which the server has everything.
func (s *server) checkedPosition(ctx context.Context, from db.Position) (history binlog.History, note string, err error) {
	history, note, err = parsePosition(string(from))
	if err == nil && history.IsMariaDB() != s.IsMariaDB {
		err = fmt.Errorf("the position belongs to a server of %s: %w", flavor(history.IsMariaDB()), checkpoint.ErrForeign)
	}

	if err != nil {
		return history, "", report.Gap(err)
	}

	return history, note, s.CheckPosition(ctx, history)
}

// serverIDOf avoids the small ids that real servers usually have.
func serverIDOf(slot string) uint32 { return uint32(xxh3.HashString(slot)) | 1<<31 }

// resumeAlterations takes over what an earlier stream has read but not reported.
func (s *stream) resumeAlterations(ctx context.Context, note string) error {
	if note == "" || note == goalNote {
		return nil
	}

	var alterations []*alteration
	if err := json.Unmarshal([]byte(note), &alterations); err != nil {
		return report.Gap(fmt.Errorf("%w: the position is malformed: %w: %w", db.ErrUnreadable, err, checkpoint.ErrForeign))
	}

	for _, pending := range alterations {
		if table := s.find(binlog.Name(pending.Table)); table != nil {
			if err := s.observe(ctx, table, pending); err != nil {
				return report.WrapError("read the columns of "+table.name.String(), err)
			}
		}
	}

	s.endStep()
	return nil
}

func (s *stream) Next(ctx context.Context) (*db.Event, error) {
	for {
		if s.returned < len(s.queue) {
			s.returned++
			return &s.queue[s.returned-1], nil
		}

		s.queue, s.returned = s.queue[:0], 0
		if len(s.rows.Data) > 0 {
			if event, err := s.nextChange(); event != nil || err != nil {
				return event, err
			}

			continue
		}

		if err := s.receive(ctx); err != nil {
			return nil, report.WrapError("read the binary log", err)
		}
	}
}

func (s *stream) receive(ctx context.Context) error {
	entry, err := s.log.Next(ctx)
	if err != nil {
		return err
	}

	switch entry.Kind {
	case capture.EntryBegin:
		previous := s.transaction
		s.transaction = transaction{gtid: entry.Transaction.GTID, number: previous.number + 1, isOpen: true, touched: previous.touched[:0]}
		if previous.isOpen {
			s.rewriteEach(previous.touched, rolledBack)
		}
	case capture.EntryRows:
		return s.handleRows(ctx, &entry.Rows, entry.Transaction.IsXA)
	case capture.EntryStatement:
		return s.handleStatement(ctx, entry)
	case capture.EntryUndo:
		s.rewriteEach(s.transaction.touched, rolledBack)
	case capture.EntryPrepare:
		s.prepareXA(entry.IsCommitted)
	case capture.EntryEnd:
		s.transaction.isOpen = false
		s.last = capture.Advance(s.last, entry.Mark, s.history)
		s.history.Add(s.transaction.gtid)
		s.endStep()
	}

	return nil
}

// endStep queues the alterations whose result is certain by now, and a commit.
func (s *stream) endStep() {
	if s.reportAlterations(); s.mayHideConversion() {
		return
	}

	s.position = s.appendNote(s.appendPrepared(appendHistory(s.position[:0], s.history)))
	s.evidence = s.last.Append(s.evidence[:0])
	s.queue = append(s.queue, db.Event{Kind: db.EventCommit, Position: s.position, Evidence: s.evidence, LacksColumns: s.hidesColumns()})
}

func (s *stream) handleRows(ctx context.Context, rows *capture.Rows, isXA bool) error {
	parent, err := s.findParent(ctx, rows)
	if err != nil {
		return err
	}

	table, err := s.findChanged(ctx, rows, isXA)
	if table != nil || parent != nil {
		s.rows = pendingRows{table, parent, isXA, *rows}
	}

	return err
}

// findChanged returns the table of some rows if they become changes.
func (s *stream) findChanged(ctx context.Context, rows *capture.Rows, isXA bool) (*followed, error) {
	table := s.find(rows.Map.Folded)
	if table == nil || table.rewrittenIn == s.transaction.number {
		return nil, nil
	}

	if s.touch(table); isXA { // it may still be rolled back
		return nil, nil
	}

	if table.setMap(rows.Map); table.stored == nil {
		if err := s.describeLogged(ctx, table); err != nil || table.stored == nil {
			return nil, err
		}
	}

	if rows.HasPartialJSON || rows.LacksValues(len(table.version.all)) || rows.Op != message.OpInsert && !table.identifies(rows.Logged) {
		return nil, s.rewriteUnlessMisconfigured(ctx, table, "a session logged only a part of its rows")
	}

	return table, nil
}

func (s *stream) touch(table *followed) {
	if table.touchedIn != s.transaction.number {
		table.touchedIn, s.transaction.touched = s.transaction.number, append(s.transaction.touched, table)
	}
}

func (r *pendingRows) columns() []binlog.Column {
	if r.table != nil {
		return r.table.stored
	}

	return r.parent.stored
}

// nextChange decodes a row. It returns nil if the row has no event, or if its events are queued.
func (s *stream) nextChange() (_ *db.Event, err error) {
	rows := &s.rows
	if rows.Data, err = s.log.DecodeChange(&rows.Rows, rows.columns(), &s.before, &s.after); err != nil {
		return nil, err
	}

	isQueued := rows.parent != nil && s.queueReferenced(rows)
	if rows.table == nil {
		return nil, nil
	}

	version := rows.table.version
	s.event = db.Event{Kind: db.EventChange, Table: version.Table, Op: rows.Op}
	if rows.Op != message.OpDelete {
		s.new = capture.AppendValues(s.new[:0], &s.after, version.picks)
		s.event.New = s.new
	}

	if rows.Op == message.OpDelete || rows.Op == message.OpUpdate && s.mayMove(version) {
		s.old = capture.AppendValues(s.old[:0], &s.before, version.picks)
		s.event.Old = s.old
	}

	if isQueued {
		s.queue = append(s.queue, s.event)
		return nil, nil
	}

	return &s.event, nil
}

// mayMove reports whether the update needs its old row.
func (s *stream) mayMove(v *version) bool {
	for _, i := range v.Key {
		if !bytes.Equal(s.before.Value(v.picks[i]), s.after.Value(v.picks[i])) {
			return true
		}
	}

	return len(v.Key) == 0
}

func (s *stream) IsIn(view db.View) bool {
	known := s.views[view]
	if known == nil {
		if len(s.views) >= maxCached {
			clear(s.views)
		}

		history, _, err := parsePosition(string(view))
		known = &knownView{history: history, isValid: err == nil}
		s.views[view] = known
	}

	// Before the first transaction, there are only the alterations of an earlier stream. They may be repeated.
	if known.number != s.transaction.number {
		known.number, known.isIn = s.transaction.number, known.isValid && known.history.Has(s.transaction.gtid)
	}

	return known.isIn
}

// Confirm has nothing to do, since the server deletes its log by age.
func (*stream) Confirm(db.Position) {}

func (s *stream) Close() error {
	s.source.remember(capture.Advance(s.source.lastRead(), s.last, s.history))
	s.log.Close()
	return nil
}
