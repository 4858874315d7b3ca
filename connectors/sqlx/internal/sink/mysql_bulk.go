package sink

import (
	"context"
	"database/sql"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/message"
)

// MariaDB spends a third of an INSERT on parsing it, so many rows at once go through LOAD DATA. That is only
// an attempt: if the server objects to anything, it is undone, and INSERT decides which rows are bad.

const (
	// minBulkRows is how many rows make up for the three more round trips of LOAD DATA.
	minBulkRows = 1000
	// insertsAfterObjection is how many transactions use INSERT after LOAD DATA was undone. Bad rows often
	// come together.
	insertsAfterObjection = 16

	setBulkSavepoint      = "SAVEPOINT mqb_bulk"
	returnToBulkSavepoint = "ROLLBACK TO SAVEPOINT mqb_bulk"

	// literalFormat describes the rows of an INSERT as a file, so that both statements use the same bytes.
	literalFormat = ` FIELDS TERMINATED BY ',' OPTIONALLY ENCLOSED BY '''' ESCAPED BY '\\' LINES STARTING BY '(' TERMINATED BY '),' `
)

// allowsBulk reports whether LOAD DATA may write to a table. These are left out:
//   - MySQL, whose LOAD DATA has other rules, and is off by default
//   - tables with AUTO_INCREMENT: LOAD DATA would lock the counter, and leave large gaps in it
//   - views, which hide such a column
//   - tables with triggers, whose refusal of a row would cost the connection
func allowsBulk(ctx context.Context, conn *sql.Conn, t *tableinfo.Table) (allows bool, err error) {
	if slices.ContainsFunc(t.Columns, func(column tableinfo.Column) bool { return !loadsLikeInsert(column.Type.Column) }) {
		return false, nil
	}

	err = conn.QueryRowContext(ctx, `SELECT @@local_infile AND VERSION() LIKE '%MariaDB%' AND EXISTS (SELECT 1 FROM information_schema.tables
		WHERE table_schema = COALESCE(NULLIF(?, ''), DATABASE()) AND table_name = ? AND engine = 'InnoDB' AND auto_increment IS NULL)
		AND NOT EXISTS (SELECT 1 FROM information_schema.triggers
		WHERE event_object_schema = COALESCE(NULLIF(?, ''), DATABASE()) AND event_object_table = ? AND event_manipulation = 'INSERT')`,
		t.Source.Schema, t.Source.Table, t.Source.Schema, t.Source.Table).Scan(&allows)
	return allows, err
}

// loadsLikeInsert reports whether the literals of a column mean the same in a file. LOAD DATA reads each
// value as text, so it doesn't know b'01' or _binary'…', and the year 0 would become 2000.
func loadsLikeInsert(column *message.Column) bool {
	switch column.Type {
	case message.TypeInt:
		return mysql.BaseType(column.Native) != "year"
	case message.TypeDecimal, message.TypeFloat, message.TypeText, message.TypeEnum, message.TypeJSON, message.TypeUUID,
		message.TypeDate, message.TypeTime, message.TypeTimestamp, message.TypeInstant:
		return true
	}

	return false
}

// writeBulk writes rows [i, j), with LOAD DATA where enough of them have the same columns.
func (w *literalWriter) writeBulk(ctx context.Context, txn *tx.Txn, i, j int) (err error) {
	for i < j && err == nil {
		end, isLoaded := txn.SameKind(i, j), false
		if end-i >= minBulkRows && w.bulkPause == 0 && !w.sink.avoidsBulk.Load() {
			isLoaded, err = w.tryLoadData(ctx, txn, i, end)
		}

		if err == nil && !isLoaded {
			err = w.insertRows(ctx, txn, i, end)
		}

		i = end
	}

	return err
}

// tryLoadData writes all of rows [i, j), which have the same kind, or none.
func (w *literalWriter) tryLoadData(ctx context.Context, txn *tx.Txn, i, j int) (isLoaded bool, err error) {
	if err := w.exec(ctx, setBulkSavepoint); err != nil {
		return false, err
	}

	target := w.plan.Load().target
	columns := dialect.MySQL.QuoteNames(target.ColumnNames(target.ColumnsOf(txn.Kind(i)))...)
	rows := txn.Encoded(i, j)
	added, warnings, err := mysql.LoadData(ctx, w.conn, rows, "INTO TABLE "+target.Table.Name+" CHARACTER SET "+charsetOf(rows)+literalFormat+"("+columns+")")
	if closed, ok := errors.AsType[*mysql.LoadError](err); ok && w.isObjection(closed.Refusal) {
		w.sink.avoidsBulk.Store(true) // or each new connection would end at the same row
	}

	switch {
	case err == nil && warnings == 0 && added == int64(j-i):
		return true, nil
	case err != nil && !w.isObjection(err):
		return false, err // such as a deadlock, which has ended the transaction
	}

	w.bulkPause = insertsAfterObjection
	return false, w.exec(ctx, returnToBulkSavepoint)
}

// isObjection reports whether LOAD DATA would fail again.
func (w *literalWriter) isObjection(err error) bool {
	class := w.sink.Dialect.Classify(err)
	return class == connectors.ClassData || class == connectors.ClassPermanent || mysql.Code(err) == mysql.CodeLoadDisabled
}

// charsetOf returns the simplest character set of a text. The server reads ASCII faster, since it has no long characters.
func charsetOf(text []byte) string {
	var seen uint64
	for ; len(text) >= 8; text = text[8:] {
		seen |= binary.LittleEndian.Uint64(text)
	}

	for _, c := range text {
		seen |= uint64(c)
	}

	if seen&0x8080808080808080 == 0 {
		return "ascii"
	}

	return "utf8mb4"
}
