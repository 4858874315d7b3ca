// Package sqltable has what the stores in MySQL and SQLite share: a table with one row per record. A
// conditional UPDATE compares and writes in one step.
package sqltable

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/resume/staleread"
)

// Table implements checkpoint.Store. It owns DB.
type Table struct {
	DB      *sql.DB
	Name    string // quoted
	Address string // for people, see checkpoint.Store.Identity
	// Lock ends a SELECT that has to wait for a pending commit. SQLite needs none: its transactions
	// lock the whole file.
	Lock string
	// Classify wraps an error of the database with the matching one of package checkpoint.
	Classify func(err error) error
	// IsDeadlock reports whether a statement has to be repeated.
	IsDeadlock func(err error) bool
}

// deadlockTries bounds how often a statement is repeated after a deadlock. Two creators
// of the same record can deadlock when a third one rolls back.
const deadlockTries = 8

// Identity implements checkpoint.Store.
func (t *Table) Identity() string { return t.Address }

// Close closes the connections.
func (t *Table) Close() error { return t.DB.Close() }

func (t *Table) wrapError(operation, key string, err error) error {
	return fmt.Errorf("%s %s: %w", operation, key, t.Classify(err))
}

// Load implements checkpoint.Store. A plain read may return the version before a pending commit. This
// one waits for the commit, even if it creates the row.
func (t *Table) Load(ctx context.Context, key string) (checkpoint.Record, error) {
	body, exists, err := t.readLocked(ctx, key, !staleread.IsAllowed(ctx))
	switch {
	case err != nil:
		return checkpoint.Record{}, fmt.Errorf("load %s: %w", key, err)
	case !exists:
		return checkpoint.Record{}, checkpoint.ErrNotFound
	}

	return checkpoint.Decode(body)
}

// readLocked reads in its own transaction, since a server need not lock outside of one.
func (t *Table) readLocked(ctx context.Context, key string, mustConfirm bool) (body []byte, exists bool, err error) {
	err = t.withRollback(ctx, mustConfirm, func(transaction *sql.Tx) error {
		return sqlrows.Query(ctx, transaction, t.lockSQL(), key).Each([]any{&body}, func() { exists = true })
	})

	return body, exists, err
}

func (t *Table) lockSQL() string { return "SELECT record FROM " + t.Name + " WHERE `key` = ?" + t.Lock }

// recordArgs returns the parameters of an INSERT.
func recordArgs(key string, expected uint64, rec checkpoint.Record) ([]any, error) {
	body, err := checkpoint.EncodeSwap(key, expected, rec)
	if err != nil {
		return nil, err
	}

	return []any{int64(rec.Epoch), rec.Run, int64(rec.Version), body, key}, nil
}

func (t *Table) insertSQL() string {
	return "INSERT INTO " + t.Name + " (epoch, run, version, record, `key`) VALUES (?, ?, ?, ?, ?)"
}

// updateSQL has the parameters of an INSERT and the expected version, which it compares itself
// (invariant 1).
func (t *Table) updateSQL() string {
	comparison := "version = ?"
	if !checkpoint.FenceEnabled {
		comparison = "? IS NOT NULL" // uses the parameter without a comparison
	}

	return "UPDATE " + t.Name + " SET epoch = ?, run = ?, version = ?, record = ? WHERE `key` = ? AND " + comparison
}

// countRows returns how many rows a statement has matched, including unchanged ones.
func countRows(result sql.Result, err error) (int64, error) {
	if err != nil {
		return 0, err
	}

	return result.RowsAffected()
}

// SwapIn replaces a record within an open transaction of the same database. It returns
// checkpoint.ErrConflict if the record has another version. The caller must then roll back,
// since an UPDATE of no rows doesn't prevent a COMMIT.
func (t *Table) SwapIn(ctx context.Context, transaction *sql.Conn, key string, expected uint64, rec checkpoint.Record) error {
	args, err := recordArgs(key, expected, rec)
	if err != nil {
		return err
	}

	rows, err := countRows(transaction.ExecContext(ctx, t.updateSQL(), append(args, int64(expected))...))
	if err == nil && rows != 1 {
		err = checkpoint.ErrConflict
	}

	return err
}

// Swap implements checkpoint.Store.
func (t *Table) Swap(ctx context.Context, key string, expected uint64, rec checkpoint.Record) error {
	args, err := recordArgs(key, expected, rec)
	if err != nil {
		return err
	}

	statement := t.insertSQL()
	if expected > 0 {
		statement, args = t.updateSQL(), append(args, int64(expected))
	}

	var rows int64
	for range deadlockTries {
		if rows, err = countRows(t.DB.ExecContext(ctx, statement, args...)); !t.IsDeadlock(err) {
			break
		}
	}

	if err == nil && rows > 0 {
		return nil
	}

	if err == nil {
		err = t.DB.QueryRowContext(ctx, "SELECT COUNT(*) FROM "+t.Name+" WHERE `key` = ?", key).Scan(&rows)
	}

	if err != nil {
		return t.wrapError("swap", key, err)
	}

	if rows > 0 {
		return checkpoint.ErrConflict
	}

	// A replica may have counted.
	switch _, exists, err := t.readLocked(ctx, key, true); {
	case err != nil:
		return fmt.Errorf("swap %s: %w", key, err)
	case exists:
		return checkpoint.ErrConflict
	}

	return fmt.Errorf("swap %s: %w: the record is gone", key, checkpoint.ErrRegressed)
}

// highestRune is the highest Unicode character, which no key contains.
const highestRune = "\U0010FFFF"

// Remove implements checkpoint.Remover.
func (t *Table) Remove(ctx context.Context, prefix string) error {
	if _, err := t.DB.ExecContext(ctx, "DELETE FROM "+t.Name+" WHERE `key` >= ? AND `key` < ?", prefix, prefix+highestRune); err != nil {
		return t.wrapError("remove", prefix, err)
	}

	return nil
}

// List implements checkpoint.Store. It returns committed records and does not lock.
func (t *Table) List(ctx context.Context, prefix string) (entries []checkpoint.Entry, err error) {
	var entry checkpoint.Entry
	var body []byte
	list := func(db sqlrows.Querier) error {
		rows := sqlrows.Query(ctx, db, "SELECT `key`, record FROM "+t.Name+" WHERE `key` >= ? AND `key` < ? ORDER BY `key`", prefix, prefix+highestRune)
		return rows.Each([]any{&entry.Key, &body}, func() {
			entry.Record, entry.Err = checkpoint.Decode(body)
			entries = append(entries, entry)
		})
	}

	if !t.hasServer() || staleread.IsAllowed(ctx) {
		err = t.Classify(list(t.DB))
	} else {
		err = t.withRollback(ctx, true, func(transaction *sql.Tx) error {
			// No record has the empty key, so this locks nothing. But a read-only replica refuses it.
			if _, err := transaction.ExecContext(ctx, t.lockSQL(), ""); err != nil {
				return err
			}

			return list(transaction)
		})
	}

	if err != nil {
		return nil, fmt.Errorf("list %s: %w", prefix, err)
	}

	return entries, nil
}
