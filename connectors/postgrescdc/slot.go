package postgrescdc

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/cenkalti/backoff/v5"
	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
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
	if err != nil {
		return nil, s.wrapError("connect", err)
	}

	if major := majorVersion(conn); major < minVersion {
		_ = conn.Close(ctx)
		return nil, connectors.Permanent(s.describe("connect", fmt.Errorf("the server has version %d, and postgres_cdc needs PostgreSQL %d or later", major, minVersion)),
			"upgrade the server, or read the table with sqlx")
	}

	return &session{source: s, conn: conn, buffer: buffer}, nil
}

// minVersion is the first version that says whether a slot has lost changes.
const minVersion = 13

// majorVersion reads a version such as "15.4 (Debian 15.4-1)" or "18beta1".
func majorVersion(conn *pgx.Conn) (major int) {
	_, _ = fmt.Sscanf(conn.PgConn().ParameterStatus("server_version"), "%d", &major)
	return major
}

// prepare checks that everything after a position is still there. It replaces a zero position
// by the first one.
func (s *session) prepare(ctx context.Context, claim connectors.Claim, from *position) error {
	// The slot reads the publication as it was at the time of a change. So it must exist
	// before the slot.
	if err := s.preparePublication(ctx, claim.Log, *from); err != nil {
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

	return nil
}

// stream lets the server send the changes after a position. end is where its log ends now.
func (s *session) stream(ctx context.Context, from pglogrepl.LSN) (end pglogrepl.LSN, err error) {
	if end, err = s.logEnd(ctx); err != nil {
		return 0, err
	}

	if end < from {
		return 0, s.gap(fmt.Errorf("the server's log ends at %s, before the position %s: a server without the last changes has taken over: %w", end, from, connectors.ErrGap))
	}

	names := strings.ReplaceAll(pgx.Identifier{s.config.Publication}.Sanitize(), "'", "''")
	options := pglogrepl.StartReplicationOptions{PluginArgs: []string{"proto_version '1'", "publication_names '" + names + "'"}}
	pace := backoff.NewExponentialBackOff()
	pace.InitialInterval, pace.MaxInterval = 5*time.Millisecond, 200*time.Millisecond
	_, err = backoff.Retry(ctx, func() (struct{}, error) {
		if err := s.endPreviousReader(ctx); err != nil {
			return struct{}{}, backoff.Permanent(err)
		}

		err := pglogrepl.StartReplication(ctx, s.conn.PgConn(), s.config.SlotName, from, options)
		if err != nil && dial.Code(err) != codeInUse {
			err = backoff.Permanent(err)
		}

		return struct{}{}, err
	}, backoff.WithBackOff(pace), backoff.WithMaxElapsedTime(setupTimeout))
	return end, s.wrapError("start reading slot "+s.config.SlotName, err)
}

// endPreviousReader ends the session of the previous owner. A frozen one would keep the slot
// for up to a minute.
func (s *session) endPreviousReader(ctx context.Context) error {
	reader, foreign, err := dial.SlotSession(ctx, s.conn, s.config.SlotName)
	switch {
	case foreign != "":
		return connectors.Permanent(s.describe("start reading slot "+s.config.SlotName, fmt.Errorf("%q is reading it", foreign)),
			"stop the other program, or set another slot_name")
	case err != nil || reader == "":
		return err
	}

	return dial.EndSession(ctx, s.conn, reader)
}

// slotState is the slot as the server shows it.
type slotState struct {
	plugin, database, walStatus string
	confirmed                   pglogrepl.LSN
}

// findSlot returns nil if the slot doesn't exist.
func (s *session) findSlot(ctx context.Context) (*slotState, error) {
	var slot slotState
	var confirmed string
	err := s.conn.QueryRow(ctx, `SELECT coalesce(plugin, ''), coalesce(database, ''), coalesce(wal_status, ''), coalesce(confirmed_flush_lsn::text, '')
		FROM pg_replication_slots WHERE slot_name = $1`, s.config.SlotName).Scan(&slot.plugin, &slot.database, &slot.walStatus, &confirmed)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, nil
	}

	slot.confirmed = parseLSN(confirmed)
	if err == nil && (slot.plugin != "pgoutput" || slot.database != s.conn.Config().Database) {
		return nil, connectors.Permanent(s.describe("read slot "+s.config.SlotName, fmt.Errorf("it has the plugin %q and the database %q", slot.plugin, slot.database)),
			"set another slot_name")
	}

	return &slot, err
}

// prepareSlot creates the slot at the first start, and checks later that it still has
// everything after the position.
func (s *session) prepareSlot(ctx context.Context, from *position) error {
	slot, err := s.findSlot(ctx)
	if err != nil {
		return s.wrapError("find slot "+s.config.SlotName, err)
	}

	isFirst := from.number == 0
	switch {
	case slot == nil && !isFirst:
		return s.gap(fmt.Errorf("the slot was dropped, and with it the changes since %s: %w", from.lsn, connectors.ErrGap))
	case slot == nil && !s.config.CreateSlot:
		return connectors.Permanent(s.describe("find slot "+s.config.SlotName, errors.New("it does not exist")), "create it, or set create_slot: true")
	case slot == nil:
		if slot, err = s.createSlot(ctx); err != nil {
			return err
		}
	case slot.walStatus == "lost":
		return s.gap(fmt.Errorf("the server has deleted changes that were not read yet; max_slot_wal_keep_size is too small: %w", connectors.ErrGap))
	case !isFirst && slot.confirmed > from.lsn:
		return s.gap(fmt.Errorf("the slot is at %s, after the position %s: another program has read it, or it was created again: %w", slot.confirmed, from.lsn, connectors.ErrGap))
	}

	if isFirst {
		*from = position{lsn: slot.confirmed, number: int64(slot.confirmed)}
	}

	return nil
}

// createSlot waits for all transactions that are running.
func (s *session) createSlot(ctx context.Context) (*slotState, error) {
	if err := s.checkLogLevel(ctx); err != nil {
		return nil, err
	}

	var start, failover string
	if majorVersion(s.conn) >= 17 {
		failover = ", failover => " + dial.WaitsForStandbysSQL
	}

	if err := s.conn.QueryRow(ctx, "SELECT lsn::text FROM pg_create_logical_replication_slot($1, 'pgoutput'"+failover+")", s.config.SlotName).Scan(&start); err != nil {
		return nil, s.wrapError("create slot "+s.config.SlotName, err)
	}

	return &slotState{confirmed: parseLSN(start)}, nil
}

func (s *session) checkLogLevel(ctx context.Context) error {
	var level string
	if err := s.conn.QueryRow(ctx, "SELECT current_setting('wal_level')").Scan(&level); err != nil {
		return s.wrapError("read wal_level", err)
	}

	if level != "logical" {
		return connectors.Permanent(s.describe("check the server", errors.New("wal_level is "+level)), "set wal_level = logical in postgresql.conf and restart the server")
	}

	return nil
}

// logEnd returns the end of the durable log.
func (s *session) logEnd(ctx context.Context) (pglogrepl.LSN, error) {
	var end string
	err := s.conn.QueryRow(ctx, "SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END::text").Scan(&end)
	return parseLSN(end), s.wrapError("read the end of the log", err)
}

// check finds what would stop a run or lose changes. It changes nothing.
func (s *session) check(ctx context.Context) error {
	if err := s.checkLogLevel(ctx); err != nil {
		return err
	}

	slot, err := s.findSlot(ctx)
	if err != nil {
		return s.wrapError("find slot "+s.config.SlotName, err)
	}

	if slot == nil && !s.config.CreateSlot {
		return connectors.Permanent(s.describe("find slot "+s.config.SlotName, errors.New("it does not exist")), "create it, or set create_slot: true")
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

	if s.config.Consume == "capture_new" {
		return nil
	}

	return s.checkCopy(ctx, conn)
}
