package mysqlsource

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/internal/db/relay"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

const (
	// firstChunkRows are read before the size of a row is known.
	firstChunkRows = 100
	maxChunkRows   = 50_000
)

// rangeRows are db.ViewedRows.
type rangeRows struct {
	snapshot *snapshot
	table    *db.Table
	part     db.Range
	view     db.View
}

func (r *rangeRows) View() db.View { return r.view }

func (r *rangeRows) Each(ctx context.Context, each func(db.Row) error) error {
	var part keyRange
	if err := json.Unmarshal([]byte(r.part), &part); err != nil && r.part != "" {
		return report.Gap(fmt.Errorf("a range of %s is malformed: %w: %w", r.table.ID, err, fault.ErrGap))
	}

	return relay.Each(ctx, each, func(ctx context.Context, queue *relay.Queue) error {
		return r.snapshot.use(r.table, func(session *capture.Session, table *copiedTable) error {
			if r.part == "" && (!table.hasChunks() || r.table.IsReadWhole) {
				return r.readWhole(ctx, session, table, queue)
			}

			return table.readChunks(ctx, session, part, queue)
		})
	})
}

// hasChunks reports whether the server can seek to a key.
func (t *copiedTable) hasChunks() bool {
	return len(t.Key) > 0 && !t.IsOnePage() && !t.HasGeometryInKey()
}

// isReadableIn reports whether a later version still has the key and the synced columns. The log tells all
// else that has happened, such as an added column or a truncate.
func (t *copiedTable) isReadableIn(present *capture.Table) bool {
	return present.HasOrderOf(t.Table) && !slices.ContainsFunc(t.columns, func(column capture.Column) bool {
		at := present.Find(column.Name)
		return at < 0 || !reflect.DeepEqual(present.Columns[at], column)
	})
}

// readChunks reads each chunk in a transaction of its own.
func (t *copiedTable) readChunks(ctx context.Context, session *capture.Session, part keyRange, queue *relay.Queue) error {
	for limit := int64(firstChunkRows); ; {
		where, err := t.Between(part.After, part.Through)
		if err != nil {
			return report.Gap(err)
		}

		var count int64
		err = session.Read(ctx, t.Name, func(hold *capture.Hold) (err error) {
			if queue.Discard(); !t.isReadableIn(hold.Table) {
				return capture.ErrAltered
			}

			count, part.After, err = hold.ReadRows(t.columns, fmt.Sprintf("%s LIMIT %d", t.SortedQuery(t.columns, where), limit), queue.WriteRow)
			return err
		})
		if err != nil {
			return err
		}

		size := queue.Size()
		if err := queue.Flush(ctx); err != nil || count < limit {
			return err
		}

		limit = min(count*relay.ThrottleOf(ctx).ChunkBytes()/size+1, maxChunkRows)
	}
}

// readWhole reads a table with one query, ahead of the target. It can't resume after it has given way.
func (r *rangeRows) readWhole(ctx context.Context, session *capture.Session, table *copiedTable, queue *relay.Queue) error {
	needsView := r.snapshot.needsView && (len(table.Key) == 0 || r.table.IsReadWhole)
	hold, err := session.Hold(ctx, table.Name, needsView)
	if err != nil {
		return err
	}

	if !table.isReadableIn(hold.Table) {
		return hold.Release(capture.ErrAltered)
	}

	if needsView {
		if err := r.adoptView(hold, table); err != nil {
			return hold.Release(err)
		}
	}

	queue.ReadsAhead = true
	chunkBytes := relay.ThrottleOf(ctx).ChunkBytes()
	_, _, err = hold.ReadRows(table.columns, "SELECT "+capture.Selected(table.columns)+" FROM "+capture.QuoteTable(table.Name), func(row db.Row) error {
		if err := queue.WriteRow(row); err != nil || queue.Size() < chunkBytes {
			return err
		}

		return queue.Flush(hold)
	})
	if err := hold.Release(err); err != nil {
		return err
	}

	return queue.Flush(ctx)
}

// adoptView checks the table again, since the sync skips all statements in the view.
func (r *rangeRows) adoptView(hold *capture.Hold, table *copiedTable) error {
	listed, err := r.snapshot.server.listAmong(hold, []*db.Table{r.table})
	if err != nil {
		return err
	}

	present, err := r.snapshot.server.describeChecked(hold, hold.Conn, listed)
	if err != nil {
		return err
	}

	if !reflect.DeepEqual(present, []*capture.Table{table.Table}) {
		return capture.ErrAltered
	}

	r.view = db.View(appendHistory(nil, hold.View))
	return nil
}
