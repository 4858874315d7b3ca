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
	dial "github.com/mqbridge/mqb/internal/dial/postgres"
)

// session is a replication connection, which also runs statements until it streams.
type session struct {
	*source
	conn   *pgx.Conn
	buffer *bufio.Reader // what has arrived
}

func (s *source) connect(ctx context.Context) (*session, error) {
	conn, buffer, err := s.dial.ConnectReplication(ctx)
	if err != nil {
		return nil, s.wrapError("connect", err)
	}

	return &session{source: s, conn: conn, buffer: buffer}, nil
}

// prepare checks that everything after a position is still there. It replaces a zero position
// by the first one.
func (s *session) prepare(ctx context.Context, claim connectors.Claim, from *position) error {
	// The slot reads the publication as it was at the time of a change. So it must exist
	// before the slot.
	if err := s.preparePublication(ctx); err != nil {
		return err
	}

	isFirst := from.number == 0
	if s.config.Consume == "snapshot" {
		if isFirst {
			*from = position{number: 1, backfill: &changes.Backfill{}}
		}

		return nil
	}

	if bare, err := s.tablesWithoutIdentity(ctx); err != nil {
		return err
	} else if bare != "" {
		claim.Log.Warn("the server refuses updates and deletes in tables without a replica identity (add a primary key)", "tables", bare)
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

// codeInUse means that another session has the slot.
const codeInUse = "55006"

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

// preparePublication checks the publication, and creates or extends it on request.
func (s *session) preparePublication(ctx context.Context) error {
	exists, missing, err := s.checkPublication(ctx)
	if err != nil || exists && len(missing) == 0 {
		return err
	}

	name := pgx.Identifier{s.config.Publication}.Sanitize()
	statement := "CREATE PUBLICATION " + name + " FOR ALL TABLES"
	switch {
	case exists:
		statement = "ALTER PUBLICATION " + name + " ADD TABLE " + strings.Join(missing, ", ")
	case len(missing) > 0:
		statement = "CREATE PUBLICATION " + name + " FOR TABLE " + strings.Join(missing, ", ")
	}

	_, err = s.conn.Exec(ctx, statement)
	return s.wrapError("prepare publication "+s.config.Publication, err)
}

// checkPublication returns the tables that the publication lacks and should have. It changes
// nothing.
func (s *session) checkPublication(ctx context.Context) (exists bool, missing []string, err error) {
	wrap := func(err error) error { return s.wrapError("prepare publication "+s.config.Publication, err) }
	if err := s.conn.QueryRow(ctx, "SELECT EXISTS (SELECT FROM pg_publication WHERE pubname = $1)", s.config.Publication).Scan(&exists); err != nil {
		return false, nil, wrap(err)
	}

	if !s.config.CreatePublication {
		if !exists {
			err = connectors.Permanent(s.describe("find publication "+s.config.Publication, errors.New("it does not exist")),
				"run CREATE PUBLICATION "+pgx.Identifier{s.config.Publication}.Sanitize()+" FOR TABLE …, or set create_publication: true")
		}

		return exists, nil, err
	}

	for _, table := range s.config.PublicationTables {
		var included bool
		name := pgx.Identifier(strings.Split(table, ".")).Sanitize()
		if err := s.conn.QueryRow(ctx, `SELECT EXISTS (SELECT FROM pg_publication p WHERE p.pubname = $1
			AND (p.puballtables OR EXISTS (SELECT FROM pg_publication_rel r WHERE r.prpubid = p.oid AND r.prrelid = $2::regclass)))`, s.config.Publication, name).Scan(&included); err != nil {
			return exists, nil, wrap(err)
		}

		if !included {
			missing = append(missing, name)
		}
	}

	if exists && len(missing) == 0 {
		return exists, nil, nil
	}

	scope := "n.nspname NOT IN ('pg_catalog', 'information_schema')"
	if len(missing) > 0 {
		escaped := strings.ReplaceAll(strings.Join(missing, "\x00"), "'", "''")
		scope = "c.oid IN ('" + strings.ReplaceAll(escaped, "\x00", "'::regclass, '") + "'::regclass)"
	}

	// The applications of the user would get errors as soon as such a table is published.
	var bare string
	if err := s.conn.QueryRow(ctx, `SELECT coalesce(string_agg(c.oid::regclass::text, ', '), '') FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
		WHERE c.relkind IN ('r', 'p') AND c.relpersistence = 'p' AND `+scope+` AND `+lacksIdentity+`
			AND NOT EXISTS (SELECT FROM pg_publication p WHERE p.pubname = $1 AND NOT p.pubupdate AND NOT p.pubdelete)`, s.config.Publication).Scan(&bare); err != nil {
		return exists, nil, wrap(err)
	}

	if bare != "" {
		return exists, nil, connectors.Permanent(s.describe("prepare publication "+s.config.Publication, errors.New("no replica identity in "+bare+", so the server would refuse updates and deletes there")),
			"add a primary key, run ALTER TABLE … REPLICA IDENTITY FULL, or name other tables in publication_tables")
	}

	return exists, missing, nil
}

// lacksIdentity is true for a table c whose old rows the log can't identify.
const lacksIdentity = `(c.relreplident = 'n' OR c.relreplident = 'd' AND NOT EXISTS (SELECT FROM pg_index i WHERE i.indrelid = c.oid AND i.indisprimary))`

// tablesWithoutIdentity lists the tables in which the server refuses updates and deletes
// because of the publication.
func (s *session) tablesWithoutIdentity(ctx context.Context) (tables string, err error) {
	err = s.conn.QueryRow(ctx, `SELECT coalesce(string_agg(c.oid::regclass::text, ', '), '')
		FROM pg_publication p JOIN pg_publication_tables t USING (pubname)
		JOIN pg_class c ON c.oid = format('%I.%I', t.schemaname, t.tablename)::regclass
		WHERE p.pubname = $1 AND (p.pubupdate OR p.pubdelete) AND `+lacksIdentity, s.config.Publication).Scan(&tables)
	return tables, s.wrapError("read publication "+s.config.Publication, err)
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

	var start string
	if err := s.conn.QueryRow(ctx, "SELECT lsn::text FROM pg_create_logical_replication_slot($1, 'pgoutput')", s.config.SlotName).Scan(&start); err != nil {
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

	if _, _, err := s.checkPublication(ctx); err != nil {
		return err
	}

	bare, err := s.tablesWithoutIdentity(ctx)
	if err == nil && bare != "" {
		err = connectors.Permanent(s.describe("check publication "+s.config.Publication, errors.New("no replica identity in "+bare+", so the server refuses updates and deletes there")),
			"add a primary key, run ALTER TABLE … REPLICA IDENTITY FULL, or publish only inserts")
	}

	return err
}
