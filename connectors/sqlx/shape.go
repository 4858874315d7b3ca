package sqlx

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

// shape is a digest of what a run assumes about a table: which table the name means, its
// columns, their types and defaults. Rows are encoded for it. In binary format the server
// would even read the bytes of one type as another. So each transaction checks the shape in
// the round trip of its COMMIT. Until then, its rows lock the table against ALTER TABLE. If
// the table was altered, the run ends, and the next one reads the table again.
type shape struct {
	table  string // as SQL; "" if unknown, which disables the check
	digest int64
}

// digestSQL returns the digest of table $1.
const digestSQL = `SELECT coalesce(hashtextextended(string_agg(concat_ws(' ', attrelid, attnum, atttypid, atttypmod, attcollation,
	atthasdef, attidentity, attgenerated, quote_ident(attname)), ' ' ORDER BY attnum), 0), 0)
	FROM pg_attribute WHERE attrelid = to_regclass($1::text) AND attnum > 0 AND NOT attisdropped`

// shapeSQL fails with a division by zero unless table $1 has the digest $2. Then the COMMIT
// after it in the same round trip commits nothing.
const shapeSQL = `SELECT 1/CASE WHEN (` + digestSQL + `) = $2::text::bigint THEN 1 ELSE 0 END`

var shapeCheck = postgres.NewStatement(shapeSQL, nil, nil)

// addCheck adds the check to a batch.
func (s shape) addCheck(batch *pgconn.Batch, conn *postgres.Conn) {
	conn.Queue(batch, shapeCheck, s.checkArgs(), nil)
}

// readShape must be called before the table is read. Then the first transaction notices a
// change in between.
func readShape(ctx context.Context, conn *pgx.Conn, table string) (shape, error) {
	s := shape{table: table}
	return s, conn.QueryRow(ctx, digestSQL, table).Scan(&s.digest)
}

func (s shape) checkArgs() [][]byte {
	return [][]byte{[]byte(s.table), strconv.AppendInt(nil, s.digest, 10)}
}

func (w *writer) tableShape() shape {
	if target := w.target.Load(); target != nil {
		return target.table.shape
	}

	return w.plan.shape
}

// writtenShapes returns the shapes of all tables that a transaction writes to.
func (w *writer) writtenShapes(txn *tx.Txn) []shape {
	var all []shape
	if shape := w.tableShape(); txn.Rows() > 0 && shape.table != "" {
		all = append(all, shape)
	}

	if letters := txn.DeadLetters(); letters != nil {
		all = append(all, letters.Session().(*writer).writtenShapes(letters)...)
	}

	return all
}

var errAltered = errors.New("was altered while the route ran: this transaction was not written, and the route reads the table again")

// checkShapes returns an error if a table of the transaction has changed since its rows were encoded. In
// that case, an error of the server doesn't mean that a row is bad. It must be called
// outside of a transaction.
func (w *writer) checkShapes(ctx context.Context, txn *tx.Txn) error {
	for _, shape := range w.writtenShapes(txn) {
		if err := w.checkShape(ctx, shape); err != nil {
			return err
		}
	}

	return nil
}

func (w *writer) checkShape(ctx context.Context, shape shape) error {
	err := w.pg.ExecParams(ctx, shapeSQL, shape.checkArgs(), nil, nil, nil).Read().Err
	if postgres.Code(err) == postgres.CodeDivisionByZero {
		return fmt.Errorf("table %s %w", shape.table, errAltered)
	}

	return err
}

const opCheckTable = "look at the table"

// CheckTable implements tx.TableChecker. Close interrupts it.
func (w *writer) CheckTable() error {
	shape := w.tableShape()
	if shape.table == "" {
		return nil
	}

	return w.withConnection(context.Background(), func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, statementTimeout)
		defer cancel()

		if err := w.checkShape(ctx, shape); err != nil {
			return w.wrapError(opCheckTable, err)
		}

		return nil
	})
}
