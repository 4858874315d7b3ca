package capture

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cenkalti/backoff/v6"
	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// Slot is a logical replication slot, which may not exist.
type Slot struct {
	Name string
	// MayBeForeign is for a name that a user has chosen. If another application reads the slot, its session is
	// left alone, and the result is a ForeignReaderError.
	MayBeForeign bool
}

// ErrSlotLost means that the server has invalidated a slot, which can never be read again.
var ErrSlotLost = fmt.Errorf("the server has deleted changes that were not read yet; max_slot_wal_keep_size is too small: %w", fault.ErrGap)

// ForeignReaderError is the name of another application that reads a slot.
type ForeignReaderError string

func (e ForeignReaderError) Error() string { return fmt.Sprintf("%q is reading it", string(e)) }

// SlotState is a slot as the server shows it.
type SlotState struct {
	Plugin, Database string
	Confirmed        LSN
	isLost           bool
}

// Find returns nil if the slot doesn't exist.
func (s Slot) Find(ctx context.Context, conn *pgx.Conn) (*SlotState, error) {
	var state SlotState
	err := conn.QueryRow(ctx, `SELECT coalesce(plugin, ''), coalesce(database, ''), coalesce(confirmed_flush_lsn, '0/0')::text, coalesce(wal_status = 'lost', false)
		FROM pg_replication_slots WHERE slot_name = $1`, s.Name).
		Scan(&state.Plugin, &state.Database, &state.Confirmed, &state.isLost)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return nil, nil
	case err != nil:
		return nil, err
	}

	return &state, nil
}

// Create waits for all transactions that are running. A standby can't have a failover slot of its own.
func (s Slot) Create(ctx context.Context, conn *pgx.Conn) (start LSN, err error) {
	failover := ""
	if postgres.MajorVersion(conn) >= 17 {
		failover = ", failover => NOT pg_is_in_recovery()"
	}

	err = conn.QueryRow(ctx, "SELECT lsn::text FROM pg_create_logical_replication_slot($1, 'pgoutput'"+failover+")", s.Name).Scan(&start)
	return start, err
}

// Drop ends the slot's reader first. It may be repeated.
func (s Slot) Drop(ctx context.Context, conn *pgx.Conn) error {
	return s.whenFree(ctx, conn, func() error {
		//advice:none mqb runs this itself
		_, err := conn.Exec(ctx, "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = $1", s.Name)
		return err
	})
}

// Check returns fault.ErrGap unless the slot has all changes after a position.
func (s Slot) Check(ctx context.Context, conn *pgx.Conn, from LSN) error {
	state, err := s.Find(ctx, conn)
	switch {
	case err != nil:
		return err
	case state == nil:
		return fmt.Errorf("the slot was dropped, and with it the changes since %s: %w", from, fault.ErrGap)
	case state.isLost:
		return ErrSlotLost
	case state.Confirmed > from:
		return fmt.Errorf("the slot is at %s, after the position %s: another program has read it, it was created again, or the target was restored: %w", state.Confirmed, from, fault.ErrGap)
	}

	return checkLogEnd(ctx, conn, from)
}

func checkLogEnd(ctx context.Context, conn *pgx.Conn, read LSN) error {
	end, err := LogEnd(ctx, conn)
	if err == nil && end < read {
		return otherHistory("the server's log ends at %s, before the position %s", end, read)
	}

	return err
}

// LogEnd returns the end of the log that a slot can read.
func LogEnd(ctx context.Context, conn *pgx.Conn) (end LSN, err error) {
	err = conn.QueryRow(ctx, "SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END::text").Scan(&end)
	return end, err
}

// slotTimeout bounds the wait for a slot that is still in use.
const slotTimeout = 10 * time.Second

// whenFree ends the reader of the slot and then calls a function. A frozen reader would keep the slot for a minute.
func (s Slot) whenFree(ctx context.Context, conn *pgx.Conn, use func() error) error {
	pace := backoff.NewExponentialBackOff()
	pace.InitialInterval, pace.MaxInterval = 5*time.Millisecond, 200*time.Millisecond
	_, err := wait.Retry(ctx, func() (struct{}, error) {
		err := s.endReader(ctx, conn)
		if err == nil {
			err = use()
		}

		if err != nil && postgres.Code(err) != postgres.CodeInUse {
			err = backoff.Permanent(err)
		}

		return struct{}{}, err
	}, backoff.WithBackOff(pace), backoff.WithMaxElapsedTime(slotTimeout))
	return err
}

func (s Slot) endReader(ctx context.Context, conn *pgx.Conn) error {
	reader, foreign, err := postgres.SlotSession(ctx, conn, s.Name)
	switch {
	case foreign != "" && s.MayBeForeign:
		return ForeignReaderError(foreign)
	case err != nil || reader == "":
		return err
	}

	return postgres.EndSession(ctx, conn, reader)
}
