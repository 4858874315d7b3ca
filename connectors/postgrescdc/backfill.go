package postgrescdc

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/lists"
	"github.com/mqbridge/mqb/message"
)

// copier reads the rows of the first copy, in one transaction.
type copier struct {
	conn    *pgx.Conn
	tables  []copiedTable   // that were not finished when it began
	life    context.Context // of its queries
	batches changes.Copy

	page     *pgconn.ResultReader // the latest one
	scratch  changeRows
	relation *relation
	key      []int // columns of the page
}

// copyAttempts is how often a copy begins again because a table was altered at that moment.
const copyAttempts = 5

// openCopier begins a transaction, locks the tables, and adds its view to the position.
func (r *reader) openCopier(ctx context.Context) error {
	conn, err := r.connectForQueries(ctx)
	if err != nil {
		return err
	}

	r.copier = &copier{conn: conn, life: r.Life}
	if _, err := conn.Exec(ctx, "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY"); err != nil {
		return r.wrapError("copy the tables", err)
	}

	// The statement takes the snapshot first, and then looks where the log ends.
	var snapshot, until string
	if err := conn.QueryRow(ctx, `SELECT pg_current_snapshot()::text, CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_insert_lsn() END::text`).
		Scan(&snapshot, &until); err != nil {
		return r.wrapError("copy the tables", err)
	}

	if r.copier.tables, err = r.remainingTables(ctx, conn); err != nil {
		return err
	}

	if err := r.watchTables(ctx, conn); err != nil {
		return err
	}

	r.next.backfill = r.next.backfill.Resume(snapshot, until)
	version := int64(parseLSN(until)) - 1 // the next change may begin where the log ends
	r.next.backfill.Views[len(r.next.backfill.Views)-1].Version = version

	start, notes := r.next.lsn, r.next.serverNotes
	r.copier.batches = changes.Copy{
		Pages: r.copier, PageRows: pageRows, Pool: r.Pool, Adder: r.Adder, WrapError: r.wrapError,
		State: r.next.backfill, Number: r.next.number, Version: version,
		Tables: lists.Map(r.copier.tables, copiedTable.nameAndKey),
		At: func(state *changes.Backfill, number int64) message.Position {
			return position{lsn: start, number: number, backfill: state, serverNotes: notes}.encode()
		},
	}

	return nil
}

// remainingTables locks and describes the tables of the partition that are not finished.
func (r *reader) remainingTables(ctx context.Context, conn *pgx.Conn) ([]copiedTable, error) {
	tables, err := r.copiedTables(ctx, conn)
	if err != nil {
		return nil, err
	}

	state := r.next.backfill
	if err := r.split().CheckTables(r.share, state, lists.Map(tables, func(t copiedTable) string { return t.QuotedName })); err != nil {
		return nil, err
	}

	tables = slices.DeleteFunc(tables, func(t copiedTable) bool { return t.QuotedName < state.Table || !r.share.Reads(t.QuotedName) })
	for i := range tables {
		table := &tables[i]
		if err := r.lockTable(ctx, conn, table); err != nil {
			return nil, err
		}

		if err := r.restrictTable(ctx, table); err != nil {
			return nil, err
		}

		if _, _, ok := table.bindKey(state.Key); !ok && table.QuotedName == state.Table {
			return nil, r.copyGap(fmt.Errorf("the key of %s was changed while its first copy was interrupted: %w", table.QuotedName, connectors.ErrGap))
		}

		if err := r.describeRelation(ctx, conn, table.relation, table.catalogTable); err != nil {
			return nil, r.wrapError("describe table "+table.QuotedName, err)
		}
	}

	return tables, nil
}

func (r *reader) closeCopier() {
	if r.copier != nil {
		_ = r.copier.conn.PgConn().Conn().Close() // don't wait for the rest of the page
		_ = r.copier.conn.Close(context.Background())
		r.copier = nil
	}
}

// CopyRows returns the next rows. After the last ones, the position says that the copy is done.
func (r *reader) CopyRows(ctx context.Context) (*message.Batch, error) {
	for attempt := 1; r.copier == nil; attempt++ {
		if err := r.openCopier(ctx); err != nil {
			r.closeCopier()
			if !errors.Is(err, errAltered) || attempt == copyAttempts {
				return nil, err
			}
		}
	}

	c := r.copier
	defer context.AfterFunc(ctx, func() { _ = c.conn.PgConn().Conn().Close() })()
	batch, err := c.batches.Read(ctx)
	r.next.backfill, r.next.number = c.batches.State, c.batches.Number
	if c.batches.State.Done {
		r.closeCopier()
	}

	return batch, err
}

func (c *copier) OpenPage(index int, after changes.RowKey) error {
	table := &c.tables[index]
	query, values, types := table.pageQuery(after)
	c.page = c.conn.PgConn().ExecParams(c.life, query, values, types, nil, nil)
	c.relation = table.relation
	c.key = lists.Map(table.Key, func(column dial.KeyColumn) int { return slices.Index(table.selected, column.Name) })
	return nil
}

func (c *copier) NextRow() (bool, error) { return c.page.NextRow(), nil }

func (c *copier) ClosePage() error {
	_, err := c.page.Close()
	return err
}

// published returns the values of the row that belong into its payload.
func (c *copier) published() [][]byte { return c.page.Values()[:len(c.relation.columns)] }

func (c *copier) AppendRow(dst []byte) []byte {
	return c.relation.encoder.AppendRow(dst, c.published())
}

func (c *copier) AddKey(to *changes.RowPositions) {
	for _, i := range c.key {
		to.AddValue(c.page.Values()[i])
	}
}

func (c *copier) Change() changes.Change {
	c.scratch.after = c.published()
	return c.relation.change("", &c.scratch)
}
