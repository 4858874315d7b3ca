package pgsource

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/postgres/capture"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/message"
)

// stream implements db.Stream with the entries of a Log.
type stream struct {
	*source
	slotName string
	server   *provenServer
	log      *capture.Log
	restore  func()         // of Log.InterruptWith
	entry    *capture.Entry // the last one

	stamper stamper
	// relations has the Table for the events of each table that was changed since its last description.
	relations map[uint32]*db.Table
	views     map[db.View]*view
	event     db.Event
	// truncated has the tables of a TRUNCATE that have no event yet.
	truncated []*capture.SentTable
	// hasChange means that entry is a change that has no event yet.
	hasChange bool
	position  []byte
	evidence  []byte
	received  capture.LSN // everything before it was received
}

func (s *source) Follow(ctx context.Context, slot string, from db.Position) (db.Stream, error) {
	conn, buffer, err := s.Config.ConnectReplication(ctx)
	if err != nil {
		return nil, s.WrapError("connect", err)
	}

	opened := &stream{
		source: s, slotName: slot, entry: &capture.Entry{}, received: capture.LSNOf(string(from)),
		relations: map[uint32]*db.Table{}, views: map[db.View]*view{},
	}
	if _, err = conn.Exec(ctx, postgres.SessionSettings); err == nil {
		opened.server, err = s.requireProven(ctx, conn)
	}

	if err == nil {
		opened.log, err = capture.OpenLog(ctx, conn, buffer, s.logOptions(slot, from))
	}

	if err != nil {
		postgres.CloseConn(conn)
		return nil, s.slotError(slot, err)
	}

	opened.restore = sync.OnceFunc(opened.log.InterruptWith(ctx))
	return opened, nil
}

func (s *source) logOptions(slot string, from db.Position) capture.LogOptions {
	return capture.LogOptions{
		Server: s.Config, Slot: capture.Slot{Name: slot}, Publications: publicationNames(slot), From: capture.LSNOf(string(from)),
		ReportPace: capture.ReportPace, SilenceLimit: capture.SilenceLimit,
	}
}

func (s *source) slotError(slot string, err error) error {
	if errors.Is(err, capture.ErrDisconnected) {
		return fault.Connection(fmt.Errorf("source: %w", err))
	}

	return s.WrapError("read slot "+slot, err)
}

func (s *stream) Confirm(position db.Position) { s.log.Confirm(capture.LSNOf(string(position))) }

// Stamp implements db.Stamper.
func (s *stream) Stamp(ctx context.Context) (string, error) {
	err := s.query(ctx, "look for altered tables", func(conn *pgx.Conn) error { return s.stamper.read(ctx, conn) })
	return s.stamper.stamp, err
}

func (s *stream) Close() error {
	s.restore()
	s.log.Close(capture.CloseTimeout)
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
		isReady, err := s.step()
		switch {
		case err != nil && ctx.Err() != nil:
			return nil, ctx.Err()
		case err != nil:
			return nil, s.slotError(s.slotName, err)
		case isReady:
			return &s.event, nil
		}
	}
}

// step handles one entry, and reports whether it has made an event.
func (s *stream) step() (isReady bool, err error) {
	if s.hasChange {
		s.hasChange = false
		s.makeChange(s.entry)
		return true, nil
	}

	if len(s.truncated) > 0 {
		table := s.truncated[0]
		s.truncated = s.truncated[1:]
		s.makeChange(&capture.Entry{Op: message.OpTruncate, Table: table})
		return true, nil
	}

	entry, err := s.log.Next()
	if err != nil {
		return false, err
	}

	switch s.entry = entry; entry.Kind {
	case capture.EntryBegin:
		s.stamper.noteBegin(uint64(entry.Commit), entry.Transaction)
	case capture.EntryChange:
		if err := s.log.CheckText(entry, s.Selection); err != nil {
			return false, fault.Permanent(fmt.Errorf("source: %w: %w", db.ErrUnreadable, err), "first "+postgres.EncodingRemedy)
		}

		// The partition may be a synced table of its own before and after, whose rows then miss this change.
		if s.hasChange = entry.Leaf != nil; s.hasChange {
			s.event = db.Event{Kind: db.EventRewritten, Table: s.newLogged(entry.Leaf, nil), Reason: "it was attached to another table"}
		} else {
			s.makeChange(entry)
		}

		return true, nil
	case capture.EntryCommit, capture.EntryKeepalive:
		return s.makeCommit(entry.End) || entry.Kind == capture.EntryCommit, nil
	case capture.EntryTable:
		delete(s.relations, entry.Table.RelationID)
	case capture.EntryTruncate:
		s.truncated = entry.Truncated
	}

	return false, nil
}

// makeCommit reports whether the position has moved.
func (s *stream) makeCommit(end capture.LSN) bool {
	hasMoved := end > s.received
	s.received = max(s.received, end)
	s.stamper.noteEnd(uint64(s.received))
	s.position = capture.AppendLSN(s.position[:0], s.received)
	if s.entry.Changed.ID != 0 {
		s.evidence = appendEvidence(s.evidence[:0], s.server.timeline, s.entry.Changed)
	}

	s.event = db.Event{Kind: db.EventCommit, Position: s.position, Evidence: s.evidence}
	return hasMoved
}

func (s *stream) makeChange(change *capture.Entry) {
	table := s.relations[change.Table.RelationID]
	if table == nil || change.Leaf != nil {
		if table = s.newLogged(change.Table, change.Leaf); change.Leaf == nil {
			s.relations[change.Table.RelationID] = table
		}
	}

	s.event = db.Event{Kind: db.EventChange, Table: table, Op: change.Op, Old: change.Old, New: change.New}
}

func (s *stream) newLogged(table, leaf *capture.SentTable) *db.Table {
	return &db.Table{ID: formatOID(table.RelationID), Logged: &logged{SentTable: table, transaction: s.entry.Transaction, leaf: leaf}}
}
