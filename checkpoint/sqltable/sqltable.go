// Package sqltable has what the stores in MySQL and SQLite share: a table with one row per record. A
// conditional UPDATE compares and writes in one step.
package sqltable

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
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
	body, err := t.readLocked(ctx, key)
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return checkpoint.Record{}, checkpoint.ErrNotFound
	case err != nil:
		return checkpoint.Record{}, t.wrapError("load", key, err)
	}

	return checkpoint.Decode(body)
}

// readLocked reads in its own transaction, since a server need not lock outside of one. It always ends
// the transaction: a lock timeout undoes only the statement.
func (t *Table) readLocked(ctx context.Context, key string) (body []byte, err error) {
	transaction, err := t.DB.BeginTx(ctx, nil)
	if err != nil {
		return nil, err
	}

	err = transaction.QueryRowContext(ctx, "SELECT record FROM "+t.Name+" WHERE `key` = ?"+t.Lock, key).Scan(&body)
	return body, errors.Join(err, transaction.Rollback())
}

// recordArgs returns the parameters of an INSERT.
func recordArgs(key string, expected uint64, rec checkpoint.Record) ([]any, error) {
	body, err := checkpoint.EncodeSwap(key, expected, rec)
	if err != nil {
		return nil, err
	}

	return []any{int64(rec.Epoch), rec.Run, int64(rec.Version), body, key}, nil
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

	statement := "INSERT INTO " + t.Name + " (epoch, run, version, record, `key`) VALUES (?, ?, ?, ?, ?)"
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

	switch {
	case err != nil:
		return t.wrapError("swap", key, err)
	case rows == 0:
		return fmt.Errorf("swap %s: %w: the record is gone", key, checkpoint.ErrRegressed)
	}

	return checkpoint.ErrConflict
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
	rows := sqlrows.Query(ctx, t.DB, "SELECT `key`, record FROM "+t.Name+" WHERE `key` >= ? AND `key` < ? ORDER BY `key`", prefix, prefix+highestRune)
	err = rows.Each([]any{&entry.Key, &body}, func() {
		entry.Record, entry.Err = checkpoint.Decode(body)
		entries = append(entries, entry)
	})
	if err != nil {
		return nil, t.wrapError("list", prefix, err)
	}

	return entries, nil
}
