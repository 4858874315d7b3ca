package sqltable

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
)

// waitsForReplicasSQL has a row if commits wait for other servers, as in semi-synchronous replication or in a group.
const waitsForReplicasSQL = `SHOW GLOBAL VARIABLES WHERE Value NOT IN ('OFF', '')
	AND Variable_name IN ('rpl_semi_sync_master_enabled', 'rpl_semi_sync_source_enabled', 'group_replication_group_name')`

// barrierKey names the row that is written to confirm a read. Unlike the key of a record, it has no slash.
const barrierKey = "-barrier"

// hasServer is false for SQLite, which has no replicas.
func (t *Table) hasServer() bool { return t.Lock != "" }

// withRollback calls read in a transaction, and classifies its error. It always ends the transaction: a lock
// timeout undoes only the statement.
//
// A deposed primary still answers reads, but its replicas confirm no write. So with mustConfirm, a write follows on the
// same connection. If the server waits for no replica, that would prove nothing, and is left out.
func (t *Table) withRollback(ctx context.Context, mustConfirm bool, read func(*sql.Tx) error) error {
	conn, err := t.DB.Conn(ctx)
	if err != nil {
		return t.Classify(err)
	}
	defer conn.Close()

	transaction, err := conn.BeginTx(ctx, nil)
	if err != nil {
		return t.Classify(err)
	}

	waitsForReplicas := false
	if err = read(transaction); err == nil && mustConfirm && t.hasServer() {
		err = sqlrows.Query(ctx, transaction, waitsForReplicasSQL).Each([]any{new(any), new(any)}, func() { waitsForReplicas = true })
	}

	if err = errors.Join(err, transaction.Rollback()); err != nil || !waitsForReplicas {
		return t.Classify(err)
	}

	return t.writeBarrier(ctx, conn)
}

// writeBarrier is a single statement, so a process that freezes holds no lock.
func (t *Table) writeBarrier(ctx context.Context, conn *sql.Conn) error {
	args, err := recordArgs(barrierKey, 0, checkpoint.Record{V: 1, Version: 1, Tombstone: true})
	if err != nil {
		return err
	}

	if _, err := conn.ExecContext(ctx, t.insertSQL()+" ON DUPLICATE KEY UPDATE version = version + 1", args...); err != nil {
		return fmt.Errorf("the server's replicas didn't confirm that it is the primary: %w", err)
	}

	return nil
}
