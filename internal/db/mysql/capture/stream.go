package capture

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/go-mysql-org/go-mysql/replication"
	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/fault"
	"github.com/mqbridge/mqb/message"
)

const (
	// heartbeat is how often an idle server shows that it is still there.
	heartbeat = 2 * time.Second
	// maxCached bounds the views, the names of other tables and the XA transactions that a stream remembers.
	maxCached = 4096
)

// stream turns the events of the log into those of a sync. It keeps no rows, so a transaction may have any size.
type stream struct {
	*server
	source *source
	log    *Log
	// checksumBytes end each event, except those in unpacked.
	checksumBytes int
	unpacked      []*replication.BinlogEvent

	history     binlog.History // without the open transaction
	transaction transaction
	views       map[db.View]*knownView

	tables map[binlog.Name]*followed
	// logged finds tables by their names as the log spells them. It has nil for those that aren't synced.
	logged  map[string]*followed
	nameKey []byte
	// altered has the tables with an unreported alteration, and note the same for a position.
	altered map[binlog.Name]*followed
	note    []byte
	// prepared has the tables that each prepared XA transaction has changed.
	prepared  map[string][]*followed
	scope     string
	hasWarned bool

	// Next returns the queued events first, and then the rows.
	queue    []db.Event
	returned int
	rows     pendingRows

	// These are reused for each event.
	event         db.Event
	before, after binlog.Row
	old, new      db.Row
	position      []byte
}

type transaction struct {
	binlog.Begin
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
	table *followed
	op    message.Op
	sent  *replication.RowsEvent
	data  []byte
}

// Follow leaves the stream of an earlier run alone in MySQL, where any number of them may read. MariaDB ends it.
func (s *source) Follow(ctx context.Context, slot string, from db.Position) (db.Stream, error) {
	server, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}

	history, note, err := parsePosition(string(from))
	if err == nil && history.IsMariaDB() != server.IsMariaDB {
		err = fmt.Errorf("the position belongs to a server of %s: %w", flavor(history.IsMariaDB()), checkpoint.ErrForeign)
	}

	if err != nil {
		return nil, report.Gap(err)
	}

	if err := server.CheckPosition(ctx, history); err != nil {
		return nil, err
	}

	st := &stream{
		server: server, source: s, history: history, views: map[db.View]*knownView{}, tables: map[binlog.Name]*followed{},
		logged: map[string]*followed{}, altered: map[binlog.Name]*followed{}, prepared: map[string][]*followed{}, scope: scopeOf(server),
	}
	st.resumePrepared(from)
	if err := st.resumeAlterations(ctx, note); err != nil {
		return nil, err
	}

	// Real servers usually have small ids.
	if st.log, err = server.OpenLog(ctx, uint32(xxh3.HashString(slot))|1<<31, heartbeat, history); err != nil {
		return nil, err
	}

	return st, nil
}

// resumeAlterations takes over what an earlier stream has read but not reported.
func (s *stream) resumeAlterations(ctx context.Context, note string) error {
	if note == "" || note == goalNote {
		return nil
	}

	var alterations []*alteration
	if err := json.Unmarshal([]byte(note), &alterations); err != nil {
		return report.Gap(fmt.Errorf("the position is malformed: %w: %w", err, checkpoint.ErrForeign))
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
		if len(s.rows.data) > 0 {
			return s.nextChange()
		}

		if err := s.receive(ctx); err != nil {
			return nil, report.WrapError("read the binary log", err)
		}
	}
}

func (s *stream) receive(ctx context.Context) error {
	if len(s.unpacked) > 0 {
		event := s.unpacked[0]
		s.unpacked[0], s.unpacked = nil, s.unpacked[1:]
		return s.handleEvent(ctx, event, 0)
	}

	event, err := s.log.GetEvent(ctx)
	if err != nil {
		return err
	}

	return s.handleEvent(ctx, event, s.checksumBytes)
}

func (s *stream) handleEvent(ctx context.Context, event *replication.BinlogEvent, checksumBytes int) (err error) {
	switch sent := event.Event.(type) {
	case *replication.FormatDescriptionEvent:
		if s.checksumBytes = 0; sent.ChecksumAlgorithm == replication.BINLOG_CHECKSUM_ALG_CRC32 {
			s.checksumBytes = replication.BinlogChecksumLength
		}

		s.log.SetFormat(event.RawData)
	case *replication.GTIDEvent, *replication.GtidTaggedLogEvent, *replication.MariadbGTIDEvent:
		return s.begin(event)
	case *replication.QueryEvent:
		return s.handleStatement(ctx, sent)
	case *replication.ExecuteLoadQueryEvent:
		return s.handleStatement(ctx, binlog.LoadStatement(sent, event.RawData))
	case *replication.TableMapEvent:
		if table := s.findLogged(sent); table != nil {
			table.setMap(sent, event.RawData[:len(event.RawData)-checksumBytes])
		}
	case *replication.RowsEvent:
		return s.handleRows(ctx, event.Header.EventType, sent)
	case *replication.XIDEvent:
		s.commit()
	case *replication.TransactionPayloadEvent:
		s.unpacked, err = s.log.Unpack(sent)
	case *replication.GenericEvent:
		switch event.Header.EventType {
		case replication.XA_PREPARE_LOG_EVENT:
			s.prepareXA(len(sent.Data) > 0 && sent.Data[0] != 0)
		case replication.INCIDENT_EVENT:
			return report.Gap(ErrIncident)
		}
	}

	return err
}

func (s *stream) begin(event *replication.BinlogEvent) error {
	begin, err := s.ReadBegin(event)
	if err != nil {
		return err
	}

	previous := s.transaction
	s.transaction = transaction{Begin: begin, number: previous.number + 1, isOpen: true, touched: previous.touched[:0]}
	if previous.isOpen { // a crash of the server has cut it, and rolled it back
		for _, table := range previous.touched {
			s.rewrite(table, rolledBack)
		}
	}

	return nil
}

func (s *stream) commit() {
	if s.transaction.isOpen {
		s.transaction.isOpen = false
		s.history.Add(s.transaction.GTID)
		s.endStep()
	}
}

// endStep queues the alterations whose result is certain by now, and a commit.
func (s *stream) endStep() {
	s.reportAlterations()
	s.position = s.appendNote(s.appendPrepared(appendHistory(s.position[:0], s.history)))
	s.queue = append(s.queue, db.Event{Kind: db.EventCommit, Position: s.position})
}

var operations = map[replication.EnumRowsEventType]message.Op{
	replication.EnumRowsEventTypeInsert: message.OpInsert,
	replication.EnumRowsEventTypeUpdate: message.OpUpdate,
	replication.EnumRowsEventTypeDelete: message.OpDelete,
}

func (s *stream) handleRows(ctx context.Context, kind replication.EventType, sent *replication.RowsEvent) error {
	table := s.findLogged(sent.Table)
	if table == nil || table.rewrittenIn == s.transaction.number {
		return nil
	}

	if table.touchedIn != s.transaction.number {
		table.touchedIn, s.transaction.touched = s.transaction.number, append(s.transaction.touched, table)
	}

	if s.transaction.IsXA { // it may still be rolled back
		return nil
	}

	if table.stored == nil {
		if err := s.describeLogged(ctx, table); err != nil || table.stored == nil {
			return err
		}
	}

	op := operations[sent.Type()]
	if kind == replication.PARTIAL_UPDATE_ROWS_EVENT || LacksValues(sent, len(table.version.all)) || op != message.OpInsert && !table.identifies(sent.ColumnBitmap1) {
		return s.rewriteUnlessMisconfigured(ctx, table, "a session logged only a part of its rows")
	}

	data, err := dial.RowData(kind, sent)
	s.rows = pendingRows{table: table, op: op, sent: sent, data: data}
	return err
}

func (s *stream) nextChange() (*db.Event, error) {
	rows, version := &s.rows, s.rows.table.version
	if err := s.decodeChange(); err != nil {
		return nil, fault.Permanent(report.Describe(fmt.Sprintf("read a row of %s in transaction %s", version.Name, s.transaction.GTID), err), "")
	}

	s.event = db.Event{Kind: db.EventChange, Table: version.Table, Op: rows.op}
	if rows.op != message.OpDelete {
		s.new = appendValues(s.new[:0], &s.after, version.picks)
		s.event.New = s.new
	}

	if rows.op == message.OpDelete || rows.op == message.OpUpdate && s.mayMove(version) {
		s.old = appendValues(s.old[:0], &s.before, version.picks)
		s.event.Old = s.old
	}

	return &s.event, nil
}

func (s *stream) decodeChange() (err error) {
	rows, first := &s.rows, &s.before
	if rows.op == message.OpInsert {
		first = &s.after
	}

	if rows.data, err = first.Decode(rows.table.stored, rows.sent.ColumnBitmap1, rows.data); err != nil || rows.op != message.OpUpdate {
		return err
	}

	if rows.data, err = s.after.Decode(rows.table.stored, rows.sent.ColumnBitmap2, rows.data); err == nil {
		s.after.Complete(&s.before) // a session may log only what has changed
	}

	return err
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

// appendValues appends some columns of a row. One that the log has left out becomes NULL.
func appendValues(dst db.Row, row *binlog.Row, columns []int) db.Row {
	for _, i := range columns {
		value := row.Value(i)
		if row.IsNull(i) || len(value) == 0 {
			value = nil
		}

		dst = append(dst, value)
	}

	return dst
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
		known.number, known.isIn = s.transaction.number, known.isValid && known.history.Has(s.transaction.GTID)
	}

	return known.isIn
}

// Confirm has nothing to do, since the server deletes its log by age.
func (*stream) Confirm(db.Position) {}

func (s *stream) Close() error {
	s.log.Close()
	return nil
}
