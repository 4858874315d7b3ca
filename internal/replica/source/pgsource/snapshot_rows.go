package pgsource

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/relay"
	"github.com/mqbridge/mqb/message"
)

var (
	_ postgres.CopiedRows = (*snapshotRows)(nil)
	_ db.ViewedRows       = (*snapshotRows)(nil)

	errAltered = fmt.Errorf("%w: the table was altered, truncated or rewritten", db.ErrInterrupted)
	errAwaited = fmt.Errorf("%w: a table without a usable key needs one snapshot, and another session waited for its end", db.ErrInterrupted)
)

// snapshotRows reads a range in chunks of pages.
type snapshotRows struct {
	snapshot *snapshot
	table    *db.Table
	part     db.Range
	view     db.View

	// format is the format of COPY, or "" for single values.
	format string
	queue  *relay.Queue
	guard  *guard
}

func (s *snapshot) Rows(table *db.Table, part db.Range) db.Rows {
	return &snapshotRows{snapshot: s, table: table, part: part}
}

func (r *snapshotRows) View() db.View { return r.view }

func (r *snapshotRows) Each(ctx context.Context, each func(db.Row) error) error {
	return relay.Each(ctx, each, r.produce)
}

// HasPortableBinary reports whether the binary form of all columns is the same on each server.
func (r *snapshotRows) HasPortableBinary() bool {
	for i, column := range r.table.Columns {
		isOther := column.Type == message.TypeOther || column.Element != nil && column.Element.Type == message.TypeOther
		if isOther || len(postgres.DetailsOf(r.table, i).Needs) > 0 {
			return false
		}
	}

	return true
}

// CopyTo writes the rows in a format of COPY.
func (r *snapshotRows) CopyTo(ctx context.Context, to io.Writer, format string) error {
	if r.format = format; format != "binary" {
		return relay.Copy(ctx, to, r.produce)
	}

	if _, err := to.Write(binaryHeader); err != nil {
		return err
	}

	if err := relay.Copy(ctx, to, r.produce); err != nil {
		return err
	}

	_, err := to.Write(binaryTrailer)
	return err
}

func (r *snapshotRows) produce(ctx context.Context, queue *relay.Queue) error {
	r.queue, r.guard = queue, newGuard(r.table, r.snapshot.relations[postgres.OIDOf(r.table)])
	read := r.readInManySnapshots
	if r.table.NeedsOneSnapshot() {
		read = r.readInOneSnapshot
	}

	err := read(ctx)
	if code := postgres.Code(err); hasMoved(err) || code == postgres.CodeUndefinedColumn || code == postgres.CodeNoSchema {
		err = errAltered
	}

	return r.snapshot.WrapError("copy "+r.table.Name.String(), err)
}

// readInManySnapshots reads each chunk in a transaction of its own.
func (r *snapshotRows) readInManySnapshots(ctx context.Context) error {
	size := r.snapshot.sizeOf(r.table)
	pages := pageRange{end: size.total().pages + sparePages}
	if _, err := fmt.Sscanf(string(r.part), pageRangeFormat, &pages.first, &pages.end); err != nil && r.part != "" {
		return r.readKeyRange(ctx)
	}

	return r.readPages(ctx, size, pages, func(chunk *pageRange) error {
		return r.snapshot.use(ctx, func(ctx context.Context, conn *pgx.Conn) error {
			return r.readChunk(ctx, conn, chunk, beginReading, "ROLLBACK")
		})
	})
}

func (r *snapshotRows) readKeyRange(ctx context.Context) error {
	err := r.snapshot.use(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		return r.receive(ctx, conn, beginReading, string(r.part), "ROLLBACK")
	})
	if err != nil {
		return err
	}

	return r.queue.Flush(ctx)
}

// readInOneSnapshot locks the table only for each chunk.
func (r *snapshotRows) readInOneSnapshot(ctx context.Context) error {
	r.queue.ReadsAhead = true
	return r.snapshot.use(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		if r.view != "" {
			return errAwaited
		}

		seen, err := r.snapshot.readMoment(ctx, conn, []*db.Table{r.table})
		if err != nil {
			return err
		}

		if len(seen.tables) == 0 || seen.tables[0].Storage != r.table.Storage {
			return errAltered
		}

		r.view = seen.view
		size := seen.sizeOf(r.table)
		return r.readPages(ctx, size, pageRange{end: size.total().pages}, func(chunk *pageRange) error {
			return r.snapshot.untilUnlocked(ctx, func() error { return r.readChunk(ctx, conn, chunk, releaseLocks+"; ", releaseLocks) })
		})
	})
}

// readPages hands over one chunk after the other. read may shorten a chunk.
func (r *snapshotRows) readPages(ctx context.Context, size tableSize, pages pageRange, read func(chunk *pageRange) error) error {
	for pages.first < pages.end {
		chunk := pageRange{pages.first, min(pages.end, pages.first+size.pagesWith(relay.ThrottleOf(ctx).ChunkBytes(), pages.first))}
		if err := read(&chunk); err != nil {
			return err
		}

		if err := r.queue.Flush(ctx); err != nil {
			return err
		}

		pages.first = chunk.end
	}

	return nil
}

// scanOnlyPages keeps the planner from reading the whole table for each chunk.
const scanOnlyPages = "SET LOCAL enable_seqscan = off; SET LOCAL enable_tidscan = on; SET LOCAL max_parallel_workers_per_gather = 0; "

// readChunk halves a chunk that has given way, so that it fits between two migrations at last.
func (r *snapshotRows) readChunk(ctx context.Context, conn *pgx.Conn, chunk *pageRange, begin, end string) error {
	err := r.receive(ctx, conn, begin+scanOnlyPages, chunk.condition(postgres.MajorVersion(conn)), end)
	switch postgres.Code(err) {
	case postgres.CodeCanceled:
		chunk.end -= (chunk.end - chunk.first) / 2
	case postgres.CodeDivisionByZero:
		if _, err := conn.Exec(ctx, end); err != nil {
			return err
		}

		if isIntact, err := r.guard.followRenames(ctx, conn); !isIntact {
			return cmp.Or(err, errAltered)
		}

		return postgres.ErrGaveWay
	}

	return err
}

// receive sends the query in one message with the statements around it, so the server releases the lock by itself.
func (r *snapshotRows) receive(ctx context.Context, conn *pgx.Conn, begin, condition, end string) error {
	r.queue.Discard()
	begin, query := begin+r.guard.check(), r.guard.query(condition)
	if r.format != "" {
		var to io.Writer = r.queue
		if r.format == "binary" {
			to = newBareRows(to, r.table)
		}

		_, err := conn.PgConn().CopyTo(ctx, to, begin+"COPY ("+query+") TO STDOUT (FORMAT "+r.format+"); "+end)
		return err
	}

	return eachRowOfAll(conn.PgConn().Exec(ctx, begin+query+"; "+end), r.queue.WriteRow)
}

func eachRowOfAll(results *pgconn.MultiResultReader, each func(db.Row) error) error {
	for results.NextResult() {
		if err := postgres.EachRow(results.ResultReader(), each); err != nil {
			return cmp.Or(err, results.Close())
		}
	}

	return results.Close()
}
