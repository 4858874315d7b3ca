package postgrescdc

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/connectors/changes"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/relay"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

const (
	// maxPageRows makes the server use the index of the key instead of sorting the table.
	maxPageRows = 50_000
	// pageBytes is the size that a page aims at. It may get twice as large, plus one row.
	pageBytes = 1 << 20
	// guessedRowBytes sizes the first page of a table.
	guessedRowBytes = 512
	// maxDroppedBytes is how much of an oversized result is received before its query is canceled.
	maxDroppedBytes = 8 << 20
)

// A rollback to a savepoint releases the locks that were taken since, and so does an error. The snapshot stays.
const (
	beginViewSQL = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SAVEPOINT unlocked"
	unlockSQL    = "ROLLBACK TO unlocked"
)

var (
	// errAltered means that a snapshot can't read a table any more. After a rewrite, it would see no rows.
	errAltered = errors.New("it was altered during the copy")
	errStalled = errors.New("the output takes no rows")
)

// fetcher reads the pages of one view in a goroutine of its own, one page ahead of the copier. It locks a table
// only while the server sends a page.
type fetcher struct {
	reader   *reader
	conn     *pgx.Conn
	throttle *relay.Throttle
	// patience is how long it keeps the snapshot without news on progress.
	patience time.Duration
	progress chan struct{}

	// pages has no buffer, so the copier is done with a page when it takes the next one.
	pages          chan *page
	err            error // valid when pages is closed
	filling, spare *page
	isFilled       bool
}

// run closes the connection before it waits with the last page.
func (f *fetcher) run(ctx context.Context, tables []copiedTable, from *changes.Backfill) {
	defer close(f.pages)
	defer panics.Recover(func(bug error) { f.err = bug; dial.CloseConn(f.conn) })

	f.filling, f.spare = &page{}, &page{}
	f.err = dial.GiveWay(ctx, f.conn, f.reader.session.lend, func(ctx context.Context) (err error) {
		for i := 0; err == nil && i < len(tables); i++ {
			err = f.fetchTable(ctx, &tables[i], from)
		}

		return err
	})
	dial.CloseConn(f.conn)

	if f.isFilled {
		f.err = cmp.Or(wait.Send(ctx, f.pages, f.filling), f.err)
	}
}

func (f *fetcher) fetchTable(ctx context.Context, table *copiedTable, from *changes.Backfill) error {
	var after changes.RowKey
	if table.copyName == from.Table {
		after = from.Key
	}

	for rowBytes := guessedRowBytes; ; {
		if err := f.handOver(ctx); err != nil {
			return err
		}

		if err := f.fetchPage(ctx, table, after, min(1+f.pageBytes()/rowBytes, maxPageRows)); err != nil {
			return err
		}

		filled := f.filling
		f.isFilled = true
		if err := f.throttle.Wait(ctx, int64(len(filled.data)+filled.dropped)); err != nil || filled.isLast {
			return err
		}

		after, rowBytes = filled.lastKey(), len(filled.data)/filled.rows
	}
}

func (f *fetcher) pageBytes() int { return int(min(pageBytes, f.throttle.ChunkBytes())) }

// handOver waits until the copier takes the filled page, if there is one.
func (f *fetcher) handOver(ctx context.Context) error {
	for f.isFilled {
		select {
		case f.pages <- f.filling:
			f.filling, f.spare, f.isFilled = f.spare, f.filling, false
		case <-f.progress:
		case <-time.After(f.patience):
			return errStalled
		case <-ctx.Done():
			return ctx.Err()
		}
	}

	return nil
}

// fetchPage fills a page that has rows or is the last one. It keeps the rows of a query that had to give way.
func (f *fetcher) fetchPage(ctx context.Context, table *copiedTable, after changes.RowKey, limit int) error {
	for attempt := 1; ; attempt++ {
		*f.filling = page{table: table, data: f.filling.data[:0]}
		hasPolicies, err := f.queryPage(ctx, after, limit)
		if dial.Code(err) == dial.CodeCanceled && attempt < maxAttempts {
			_, err = f.conn.Exec(ctx, unlockSQL)
		}

		if err == nil && hasPolicies {
			err = f.checkPolicies(ctx, table)
		}

		if err != nil || f.filling.rows > 0 || f.filling.isLast {
			return f.reader.explainRead(table, err)
		}
	}
}

// alteredSQL finds out whether the table $1 has lost its name $2, was rewritten, or has a new index for its key.
// The query sees the catalog as it was at the snapshot, and the functions see the present.
const alteredSQL = `SELECT to_regclass($2) IS DISTINCT FROM $1::oid OR EXISTS (SELECT FROM pg_class c
		WHERE c.oid = ANY (ARRAY(SELECT relid::oid FROM pg_partition_tree($1)) || $1) AND relkind = 'r' AND (relfilenode IS DISTINCT FROM pg_relation_filenode(c.oid)
			OR EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND (indisprimary OR indisreplident) AND pg_relation_filenode(indexrelid) IS NULL))),
	row_security_active($1::oid)`

// queryPage locks the table, checks it, reads it and unlocks it, all in one round trip.
func (f *fetcher) queryPage(ctx context.Context, after changes.RowKey, limit int) (hasPolicies bool, err error) {
	table := f.filling.table
	query, values, types := table.pageQuery(after, limit)

	var batch pgconn.Batch
	batch.ExecParams(table.lockSQL(), nil, nil, nil, nil)
	batch.ExecParams(alteredSQL, [][]byte{strconv.AppendUint(nil, uint64(table.OID), 10), []byte(table.QuotedName)}, nil, nil, nil)
	batch.ExecParams(query, values, types, nil, nil)
	batch.ExecParams(unlockSQL, nil, nil, nil, nil)
	results := f.conn.PgConn().ExecBatch(ctx, &batch)

	isAltered := false
	for statement := 0; results.NextResult(); statement++ {
		result := results.ResultReader()
		switch {
		case statement == 0:
			isAltered = !table.hasColumns(result.FieldDescriptions())
		case statement == 1 && result.NextRow():
			isAltered, hasPolicies = isAltered || string(result.Values()[0]) == "t", string(result.Values()[1]) == "t"
		case statement == 2:
			f.receiveRows(ctx, result)
		}

		_, _ = result.Close() // results has the error, too
	}

	if err = results.Close(); isAltered {
		return false, errAltered
	}

	f.filling.isLast = err == nil && f.filling.rows < limit && f.filling.dropped == 0
	return hasPolicies, err
}

// hasColumns reports whether the selected names still mean the same columns, with the same types.
func (t *copiedTable) hasColumns(present []pgconn.FieldDescription) bool {
	return slices.EqualFunc(t.selected, present, func(name string, field pgconn.FieldDescription) bool {
		return t.column(name).Number == int(field.TableAttributeNumber) && t.typeOf(name).Base == field.DataTypeOID
	})
}

func (f *fetcher) receiveRows(ctx context.Context, result *pgconn.ResultReader) {
	for limit := 2 * f.pageBytes(); len(f.filling.data) < limit && result.NextRow(); {
		f.filling.add(result.Values())
	}

	for result.NextRow() {
		for _, value := range result.Values() {
			f.filling.dropped += 1 + len(value)
		}

		if f.filling.dropped > maxDroppedBytes {
			_ = f.conn.PgConn().CancelRequest(ctx) // without it, the query only takes longer
			return
		}
	}
}

// checkPolicies uses another connection. The server applies the present policies, which the snapshot may not see.
func (f *fetcher) checkPolicies(ctx context.Context, table *copiedTable) error {
	return f.reader.catalog.use(ctx, func(conn *pgx.Conn) error {
		var hidesRows bool
		err := conn.QueryRow(ctx, "SELECT EXISTS (SELECT FROM pg_class c WHERE c.oid = $1 AND "+dial.HidesRowsSQL+")", table.OID).Scan(&hidesRows)
		if hidesRows {
			return errAltered
		}

		return err
	})
}
