package postgrescdc

import (
	"bufio"
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/postgres/capture"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
)

// session is a replication connection, which also runs statements until it streams. See dialSession for
// the exception.
type session struct {
	*source
	conn   *pgx.Conn
	buffer *bufio.Reader // what has arrived
}

// dialSession opens an ordinary connection for a snapshot that is split. Its ranges never stream, and would
// use up max_wal_senders, which is 10 by default.
func (s *source) dialSession(ctx context.Context) (*pgx.Conn, *bufio.Reader, error) {
	if s.config.Partitions <= 1 {
		return s.dial.ConnectReplication(ctx)
	}

	conn, err := s.connectForQueries(ctx)
	return conn, nil, err
}

func (s *source) connect(ctx context.Context) (*session, error) {
	conn, buffer, err := s.dialSession(ctx)
	if dial.Code(err) == dial.CodeNoRights {
		return nil, s.explainRefusedSession(ctx, err)
	}

	if err != nil {
		return nil, s.wrapError("connect", err)
	}

	if major := dial.MajorVersion(conn); major < minVersion {
		_ = conn.Close(ctx)
		return nil, connectors.Permanent(s.describe("connect", fmt.Errorf("the server has version %d, and postgres_cdc needs PostgreSQL %d or later", major, minVersion)),
			"upgrade the server, or read the table with sqlx")
	}

	return &session{source: s, conn: conn, buffer: buffer}, nil
}

// explainRefusedSession asks over an ordinary connection how a role gets the right to read changes.
func (s *source) explainRefusedSession(ctx context.Context, refusal error) error {
	conn, err := s.connectForQueries(ctx)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)

	provider, _ := dial.FindProvider(ctx, conn) // the usual advice is better than none
	return connectors.Permanent(s.describe("connect", dial.ShortenConnectError(refusal)), asHint(provider.ReplicationFix(dial.Quote(s.dial.User()))))
}

// minVersion is the first version that says whether a slot has lost changes.
const minVersion = 13

// prepare checks that everything after a position is still there. It replaces a zero position
// by the first one.
func (s *session) prepare(ctx context.Context, claim connectors.Claim, from *position) error {
	// The slot reads the publication as it was at the time of a change. So it must exist
	// before the slot.
	if err := s.preparePublication(ctx, claim.Log, *from); err != nil {
		return err
	}

	if _, err := s.requireAllRows(ctx, s.conn); err != nil {
		return err
	}

	isFirst := from.number == 0
	if s.config.Consume == "snapshot" {
		if isFirst {
			*from = position{number: 1, backfill: &changes.Backfill{}}
		}

		return nil
	}

	if err := s.prepareSlot(ctx, from); err != nil {
		return err
	}

	if isFirst && s.config.Consume == "capture_all" {
		from.backfill = &changes.Backfill{}
	}

	return s.slotError("check", s.slot().LogWarnings(ctx, s.conn, claim.Log))
}

func (s *source) slot() capture.Slot {
	return capture.Slot{Name: s.config.SlotName, MayBeForeign: true}
}

func (s *source) logOptions(from capture.LSN) capture.LogOptions {
	return capture.LogOptions{Server: s.dial, Slot: s.slot(), Publications: []string{s.config.Publication}, From: from, ReportPace: s.config.StatusInterval}
}

// slotError is wrapError for what the slot and its log return. verb is what failed, such as "read".
func (s *source) slotError(verb string, err error) error {
	if err == nil {
		return nil
	}

	operation := verb + " slot " + s.config.SlotName
	switch _, isForeign := errors.AsType[capture.ForeignReaderError](err); {
	case isForeign:
		return connectors.Permanent(s.describe(operation, err), "stop the other program, or set another slot_name")
	case errors.Is(err, capture.ErrNoPublication):
		return s.publicationGap()
	case errors.Is(err, capture.ErrSlotLost):
		return s.gapWithHint(err, remedy.SlotUnusable(s.spec, s.config.SlotName))
	case errors.Is(err, db.ErrUnreadable):
		return fault.WithHint(s.describe(operation, err), "if this repeats, "+remedy.SlotUnusable(s.spec, s.config.SlotName))
	case errors.Is(err, connectors.ErrGap):
		return s.gap(err)
	case errors.Is(err, capture.ErrDisconnected):
		return connectors.Connection(s.describe(operation, err))
	}

	return s.wrapError(operation, err)
}

// findSlot returns nil if the slot doesn't exist and may be missing.
func (s *source) findSlot(ctx context.Context, conn *pgx.Conn, mayBeMissing bool) (*capture.SlotState, error) {
	slot, err := s.slot().Find(ctx, conn)
	switch {
	case err != nil:
		return nil, s.slotError("find", err)
	case slot == nil && !mayBeMissing:
		return nil, connectors.Permanent(s.describe("find slot "+s.config.SlotName, errors.New("it does not exist")), "create it, or set create_slot: true")
	case slot != nil && (slot.Plugin != "pgoutput" || slot.Database != conn.Config().Database):
		return nil, connectors.Permanent(s.describe("read slot "+s.config.SlotName, fmt.Errorf("it has the plugin %q and the database %q", slot.Plugin, slot.Database)),
			"set another slot_name")
	}

	return slot, nil
}

// prepareSlot creates the slot at the first start, and checks later that it still has
// everything after the position.
func (s *session) prepareSlot(ctx context.Context, from *position) error {
	isFirst := from.number == 0
	slot, err := s.findSlot(ctx, s.conn, s.config.CreateSlot || !isFirst)
	if err == nil && slot == nil && isFirst {
		slot, err = s.createSlot(ctx)
	}

	if err != nil {
		return err
	}

	if isFirst {
		*from = position{lsn: slot.Confirmed, number: int64(slot.Confirmed)}
	}

	return s.proveHistory(ctx, from)
}

func (s *session) createSlot(ctx context.Context) (*capture.SlotState, error) {
	if err := s.checkLogLevel(ctx); err != nil {
		return nil, err
	}

	if _, err := s.slot().Create(ctx, s.conn); err != nil {
		return nil, s.slotError("create", err)
	}

	return s.findSlot(ctx, s.conn, false)
}

func (s *session) checkLogLevel(ctx context.Context) error {
	var level string
	if err := s.conn.QueryRow(ctx, "SELECT current_setting('wal_level')").Scan(&level); err != nil {
		return s.wrapError("read wal_level", err)
	}

	if level == "logical" {
		return nil
	}

	provider, _ := dial.FindProvider(ctx, s.conn) // the usual advice is better than none
	return connectors.Permanent(s.describe("check the server", errors.New("wal_level is "+level)), asHint(provider.LogicalFix()))
}

// logEnd returns the end of the durable log.
func (s *session) logEnd(ctx context.Context) (capture.LSN, error) {
	end, err := capture.LogEnd(ctx, s.conn)
	return end, s.wrapError("read the end of the log", err)
}

// check finds what would stop a run or lose changes. It changes nothing.
func (s *session) check(ctx context.Context) error {
	if err := s.checkLogLevel(ctx); err != nil {
		return err
	}

	if _, err := s.findSlot(ctx, s.conn, s.config.CreateSlot); err != nil {
		return err
	}

	oid, err := s.findPublication(ctx, s.conn)
	if err != nil {
		return err
	}

	if _, err := s.checkPublication(ctx, oid != 0); err != nil {
		return err
	}

	return s.checkTables(ctx)
}

// checkTables checks the tables that the publication has already.
func (s *source) checkTables(ctx context.Context) error {
	conn, err := s.connectForQueries(ctx)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)

	members, err := listMembers(ctx, conn, s.config.Publication)
	if err != nil {
		return s.wrapError("read publication "+s.config.Publication, err)
	}

	if bare := withoutIdentity(members); bare != "" {
		return connectors.Permanent(s.describe("check publication "+s.config.Publication, errors.New("no replica identity in "+bare+", so the server refuses updates and deletes there")),
			"add a primary key, run ALTER TABLE … REPLICA IDENTITY FULL, or publish only inserts")
	}

	if _, err := s.requireAllRows(ctx, conn); err != nil || s.config.Consume == "capture_new" {
		return err
	}

	return s.checkCopy(ctx, conn)
}
