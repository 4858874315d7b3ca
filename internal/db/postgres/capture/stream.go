package capture

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/fault"
	"github.com/mqbridge/mqb/message"
)

const reportPace, silenceLimit, closeTimeout = 250 * time.Millisecond, 2 * time.Minute, 200 * time.Millisecond

// stream implements db.Stream with the entries of a Log.
type stream struct {
	*source
	slotName string
	log      *Log
	restore  func() // of Log.InterruptWith
	entry    *Entry // the last one

	relations map[uint32]*streamedTable
	views     map[db.View]*view
	event     db.Event
	// truncated has the tables of a TRUNCATE that have no event yet.
	truncated []*SentTable
	selected  [2]db.Row
	position  []byte
	received  LSN // everything before it was received
}

func (s *source) Follow(ctx context.Context, slot string, from db.Position) (db.Stream, error) {
	conn, buffer, err := s.Config.ConnectReplication(ctx)
	if err != nil {
		return nil, s.WrapError("connect", err)
	}

	opened := &stream{
		source: s, slotName: slot, entry: &Entry{}, received: parseLSN(string(from)),
		relations: map[uint32]*streamedTable{}, views: map[db.View]*view{},
	}
	if _, err = conn.Exec(ctx, postgres.SessionSettings); err == nil {
		opened.log, err = OpenLog(ctx, conn, buffer, LogOptions{
			Slot: Slot{Name: slot}, Publications: publicationNames(slot), From: opened.received, ReportPace: reportPace, SilenceLimit: silenceLimit,
		})
	}

	if err != nil {
		postgres.CloseConn(conn)
		return nil, s.WrapError("read slot "+slot, err)
	}

	opened.restore = sync.OnceFunc(opened.log.InterruptWith(ctx))
	return opened, nil
}

func (s *stream) Confirm(position db.Position) { s.log.Confirm(parseLSN(string(position))) }

func (s *stream) Close() error {
	s.restore()
	s.log.Close(closeTimeout)
	return nil
}

func (s *stream) IsIn(text db.View) bool {
	parsed := s.views[text]
	if parsed == nil {
		parsed = parseView(text)
		s.views[text] = parsed
	}

	return parsed.has(uint64(s.entry.Commit), s.entry.Transaction)
}

func (s *stream) Next(ctx context.Context) (*db.Event, error) {
	for {
		isReady, err := s.step(ctx)
		switch {
		case err != nil && ctx.Err() != nil:
			return nil, ctx.Err()
		case errors.Is(err, ErrDisconnected):
			return nil, fault.Connection(fmt.Errorf("source: %w", err))
		case err != nil:
			return nil, s.WrapError("read slot "+s.slotName, err)
		case isReady:
			return &s.event, nil
		}
	}
}

// step handles one entry, and reports whether it has made an event.
func (s *stream) step(ctx context.Context) (isReady bool, err error) {
	if len(s.truncated) > 0 {
		table := s.truncated[0]
		s.truncated = s.truncated[1:]
		return true, s.makeChange(ctx, &Entry{Op: message.OpTruncate, Table: table})
	}

	entry, err := s.log.Next()
	if err != nil {
		return false, err
	}

	switch s.entry = entry; entry.Kind {
	case EntryChange:
		return true, s.makeChange(ctx, entry)
	case EntryCommit, EntryKeepalive:
		return s.makeCommit(entry.End) || entry.Kind == EntryCommit, nil
	case EntryTable:
		s.relations[entry.Table.RelationID] = &streamedTable{sent: entry.Table}
	case EntryTruncate:
		s.truncated = entry.Truncated
	}

	return false, nil
}

// makeCommit reports whether the position has moved.
func (s *stream) makeCommit(end LSN) bool {
	hasMoved := end > s.received
	s.received = max(s.received, end)
	s.position = AppendLSN(s.position[:0], s.received)
	s.event = db.Event{Kind: db.EventCommit, Position: s.position}
	return hasMoved
}

func (s *stream) makeChange(ctx context.Context, change *Entry) error {
	table := s.relations[change.Table.RelationID]
	if table.version == nil {
		if err := s.describeStreamed(ctx, table); err != nil {
			return err
		}
	}

	switch {
	case change.Leaf != nil && table.lacksPartition(change.Leaf.RelationID):
		s.event = db.Event{Kind: db.EventRewritten, Table: table.version, Reason: partitionDropped}
	case !table.isSelected:
		s.event = db.Event{Kind: db.EventRewritten, Table: table.version, Reason: "it was renamed to a table that is left out"}
	default:
		s.event = db.Event{Kind: db.EventChange, Table: table.version, Op: change.Op, Old: table.pick(change.Old, &s.selected[0]), New: table.pick(change.New, &s.selected[1])}
	}

	return nil
}
