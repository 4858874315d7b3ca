package capture

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/fault"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/message"
)

const (
	// reportPace is how often the server learns what is durable. It answers with the end of its log.
	reportPace = 250 * time.Millisecond
	// silenceLimit ends a stream whose server has stopped answering.
	silenceLimit = 2 * time.Minute
	// gatherPause lets changes gather while the stream is behind by more than backlogAge. Otherwise the server
	// would spend much of its time on waking the reader.
	backlogAge, gatherPause = 100 * time.Millisecond, time.Millisecond
)

// stream implements db.Stream with the messages of pgoutput, in version 1.
type stream struct {
	*source
	slotName string
	conn     *pgx.Conn
	buffer   *bufio.Reader

	relations map[uint32]*streamedTable
	// lastDescribed is the last of them. Before the first change of a partition, the server describes the root and then the partition.
	lastDescribed uint32
	views         map[db.View]*view
	event         db.Event
	// truncated has the tables of a TRUNCATE that have no event yet.
	truncated []uint32
	sent      [2]db.Row // the old and the new row, with all columns of the message
	selected  [2]db.Row
	position  []byte

	isInside    bool
	hasBacklog  bool
	commit      uint64 // of the transaction
	transaction uint32
	received    uint64 // everything before it was received

	confirmed atomic.Uint64
	// waits counts each start and each end of a wait for the server, so it is odd while the stream waits.
	waits      atomic.Uint64
	isSilent   atomic.Bool
	life       wait.Lifetime
	background sync.WaitGroup
}

func (s *source) Follow(ctx context.Context, slot string, from db.Position) (db.Stream, error) {
	conn, buffer, err := s.Config.ConnectReplication(ctx)
	if err != nil {
		return nil, s.WrapError("connect", err)
	}

	start := parseLSN(string(from))
	if err := startReplication(ctx, conn, slot, from); err != nil {
		postgres.CloseConn(conn)
		return nil, s.WrapError("read slot "+slot, err)
	}

	opened := &stream{
		source: s, slotName: slot, conn: conn, buffer: buffer, received: uint64(start), life: wait.LifetimeWithin(ctx),
		relations: map[uint32]*streamedTable{}, views: map[db.View]*view{},
	}
	opened.background.Go(opened.report)
	return opened, nil
}

func startReplication(ctx context.Context, conn *pgx.Conn, slot string, from db.Position) error {
	if _, err := conn.Exec(ctx, postgres.SessionSettings); err != nil {
		return err
	}

	names := publicationNames(slot)
	options := pglogrepl.StartReplicationOptions{PluginArgs: []string{"proto_version '1'", "publication_names '" + names[0] + "," + names[1] + "'"}}
	return whenSlotIsFree(ctx, conn, slot, func() error {
		if err := checkSlot(ctx, conn, slot, from); err != nil {
			return err
		}

		return pglogrepl.StartReplication(ctx, conn.PgConn(), slot, parseLSN(string(from)), options)
	})
}

// report is the only writer of the connection. When it ends, it interrupts the reader.
func (s *stream) report() {
	defer func() { _ = s.conn.PgConn().Conn().SetReadDeadline(time.Unix(1, 0)) }()

	waits, since := s.waits.Load(), time.Now()
	for range wait.Poll(s.life, reportPace) {
		if now := s.waits.Load(); now != waits || now%2 == 0 {
			waits, since = now, time.Now()
		}

		if s.isSilent.Store(time.Since(since) > silenceLimit); s.isSilent.Load() || s.sendReport(true) != nil {
			return
		}
	}
}

// sendReport says nothing about the position until there is a confirmed one. The stream may have begun after
// the position that staging tables need.
func (s *stream) sendReport(wantsAnswer bool) error {
	_ = s.conn.PgConn().Conn().SetWriteDeadline(time.Now().Add(silenceLimit))
	return pglogrepl.SendStandbyStatusUpdate(context.Background(), s.conn.PgConn(),
		pglogrepl.StandbyStatusUpdate{WALWritePosition: pglogrepl.LSN(s.confirmed.Load()), ReplyRequested: wantsAnswer})
}

func (s *stream) Confirm(position db.Position) {
	s.confirmed.Store(uint64(parseLSN(string(position))))
}

// closeTimeout is how long Close waits for the server to take the last report and to free the slot.
const closeTimeout = 200 * time.Millisecond

func (s *stream) Close() error {
	s.life.End()
	socket := s.conn.PgConn().Conn()
	cut := time.AfterFunc(closeTimeout, func() { _ = socket.Close() })
	defer cut.Stop()

	s.background.Wait()
	if s.sendReport(false) == nil {
		_ = socket.SetReadDeadline(time.Time{})
		s.conn.PgConn().Frontend().Send(&pgproto3.Terminate{})
		if s.conn.PgConn().Frontend().Flush() == nil {
			_, _ = io.Copy(io.Discard, socket)
		}
	}

	return socket.Close()
}

func (s *stream) IsIn(text db.View) bool {
	parsed := s.views[text]
	if parsed == nil {
		parsed = parseView(text)
		s.views[text] = parsed
	}

	return parsed.has(s.commit, s.transaction)
}

func (s *stream) Next(ctx context.Context) (*db.Event, error) {
	for {
		isReady, err := s.step(ctx)
		switch {
		case err != nil && ctx.Err() != nil:
			return nil, ctx.Err()
		case err != nil && s.isSilent.Load():
			return nil, fault.Connection(fmt.Errorf("source: the server has sent nothing for %v", silenceLimit))
		case err != nil:
			return nil, s.WrapError("read slot "+s.slotName, err)
		case isReady:
			return &s.event, nil
		}
	}
}

// step handles one message, and reports whether it has made an event.
func (s *stream) step(ctx context.Context) (isReady bool, err error) {
	if len(s.truncated) > 0 {
		oid := s.truncated[0]
		s.truncated = s.truncated[1:]
		return s.makeChange(ctx, oid, message.OpTruncate, nil)
	}

	frontend := s.conn.PgConn().Frontend()
	if s.hasBacklog && s.buffer.Buffered() == 0 && frontend.ReadBufferLen() == 0 {
		time.Sleep(gatherPause)
	}

	s.waits.Add(1)
	received, err := frontend.Receive()
	s.waits.Add(1)

	switch received := received.(type) {
	case *pgproto3.CopyData:
		return s.handleData(ctx, received.Data)
	case *pgproto3.NoticeResponse:
		if received.Routine == "LoadPublications" { // since version 18, the server skips the changes of a missing one
			err = errNoPublication
		}
	case *pgproto3.ErrorResponse:
		if err = pgconn.ErrorResponseToPgError(received); received.Code == postgres.CodeUndefinedObject {
			err = errNoPublication
		}
	case *pgproto3.CopyDone, *pgproto3.CommandComplete:
		err = fault.Connection(errors.New("source: the server ended the stream"))
	}

	return false, err
}

var (
	errNoPublication = fmt.Errorf("its publication was dropped: %w", fault.ErrGap)
	errCutMessage    = errors.New("a message of the server ends too early")
)

// The sizes of a message's fixed parts, with its type.
const keepaliveSize, logDataSize, beginSize, commitSize, changeSize = 18, 25, 21, 26, 5

func (s *stream) handleData(ctx context.Context, data []byte) (isReady bool, err error) {
	if len(data) >= keepaliveSize && data[0] == pglogrepl.PrimaryKeepaliveMessageByteID {
		s.hasBacklog = s.hasBacklog && s.isInside
		return !s.isInside && s.makeCommit(binary.BigEndian.Uint64(data[1:])), nil
	}

	if len(data) < logDataSize+changeSize || data[0] != pglogrepl.XLogDataByteID {
		return false, errCutMessage
	}

	sentAt, data := int64(binary.BigEndian.Uint64(data[17:])), data[logDataSize:]
	switch kind := pglogrepl.MessageType(data[0]); {
	case kind == pglogrepl.MessageTypeBegin && len(data) >= beginSize:
		s.isInside, s.commit, s.transaction = true, binary.BigEndian.Uint64(data[1:]), binary.BigEndian.Uint32(data[17:])
		s.hasBacklog = sentAt-int64(binary.BigEndian.Uint64(data[9:])) > backlogAge.Microseconds() // both by the clock of the server
	case kind == pglogrepl.MessageTypeCommit && len(data) >= commitSize:
		s.isInside = false
		s.makeCommit(binary.BigEndian.Uint64(data[10:]))
		return true, nil
	case kind == pglogrepl.MessageTypeInsert:
		return s.makeChange(ctx, binary.BigEndian.Uint32(data[1:]), message.OpInsert, data[changeSize:])
	case kind == pglogrepl.MessageTypeUpdate:
		return s.makeChange(ctx, binary.BigEndian.Uint32(data[1:]), message.OpUpdate, data[changeSize:])
	case kind == pglogrepl.MessageTypeDelete:
		return s.makeChange(ctx, binary.BigEndian.Uint32(data[1:]), message.OpDelete, data[changeSize:])
	default:
		return false, s.handleRare(data)
	}

	return false, nil
}

func (s *stream) handleRare(data []byte) error {
	parsed, err := pglogrepl.Parse(data)
	switch parsed := parsed.(type) {
	case *pglogrepl.RelationMessage:
		s.relations[parsed.RelationID], s.lastDescribed = &streamedTable{sent: parsed}, parsed.RelationID
	case *pglogrepl.TruncateMessage:
		s.truncated = parsed.RelationIDs
	}

	return err
}

// makeCommit reports whether the position has moved.
func (s *stream) makeCommit(end uint64) bool {
	hasMoved := end > s.received
	s.received = max(s.received, end)
	s.position = strconv.AppendUint(append(strconv.AppendUint(s.position[:0], s.received>>32, 16), '/'), s.received&0xffffffff, 16)
	for i, c := range s.position {
		if c >= 'a' {
			s.position[i] = c - 'a' + 'A'
		}
	}

	s.event = db.Event{Kind: db.EventCommit, Position: s.position}
	return hasMoved
}

func (s *stream) makeChange(ctx context.Context, oid uint32, op message.Op, data []byte) (isReady bool, err error) {
	table := s.relations[oid]
	if table == nil {
		return false, errors.New("the server did not describe the table of a change")
	}

	if table.version == nil {
		if err := s.describeStreamed(ctx, table); err != nil {
			return false, err
		}

		if op != message.OpTruncate && table.lacksPartition(s.lastDescribed) {
			s.event = db.Event{Kind: db.EventRewritten, Table: table.version, Reason: partitionDropped}
			return true, nil
		}
	}

	if !table.isSelected {
		s.event = db.Event{Kind: db.EventRewritten, Table: table.version, Reason: "it was renamed to a table that is left out"}
		return true, nil
	}

	old, new, err := s.readRows(data, len(table.sent.Columns))
	if err != nil {
		return false, err
	}

	if op == message.OpDelete && len(old) == 0 || len(new) == 0 && (op == message.OpInsert || op == message.OpUpdate) {
		return false, errCutMessage
	}

	s.event = db.Event{Kind: db.EventChange, Table: table.version, Op: op, Old: table.pick(old, &s.selected[0]), New: table.pick(new, &s.selected[1])}
	return true, nil
}

// readRows reads the rows of a change. A missing one is empty.
func (s *stream) readRows(data []byte, columns int) (old, new db.Row, err error) {
	for len(data) > 0 && err == nil {
		if data[0] == 'N' {
			new, data, err = readRow(data[1:], columns, &s.sent[1])
		} else { // K has only the key, and O the whole row
			old, data, err = readRow(data[1:], columns, &s.sent[0])
		}
	}

	// A large value that an update didn't change is only in the old row, if at all.
	for i := range min(len(old), len(new)) {
		if db.IsUnchanged(new[i]) && old[i] != nil {
			new[i] = old[i]
		}
	}

	return old, new, err
}

// readRow reads a row into a buffer, and returns the rest of the message. Unlike pglogrepl, it allocates nothing.
func readRow(data []byte, columns int, buffer *db.Row) (row db.Row, rest []byte, err error) {
	if len(data) < 2 || int(binary.BigEndian.Uint16(data)) != columns {
		return nil, nil, errors.New("a row doesn't have the columns that the server described")
	}

	row, data = (*buffer)[:0], data[2:]
	for range columns {
		switch {
		case len(data) > 0 && data[0] == pglogrepl.TupleDataTypeNull:
			row, data = append(row, nil), data[1:]
		case len(data) > 0 && data[0] == pglogrepl.TupleDataTypeToast:
			row, data = append(row, db.Unchanged()), data[1:]
		case len(data) < 5 || uint64(len(data)-5) < uint64(binary.BigEndian.Uint32(data[1:])):
			return nil, nil, errCutMessage
		default:
			end := 5 + int(binary.BigEndian.Uint32(data[1:]))
			row, data = append(row, data[5:end:end]), data[end:]
		}
	}

	*buffer = row
	return row, data, nil
}
