package postgrescdc

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/relay"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

// copier makes batches of the first copy.
//
// To leave out the changes that the copied rows have, the position must list each view. So a copy can't take a
// snapshot for each page. It keeps one until a session waits for it, a migration makes it useless, or the
// output stalls. Then it continues with a new view, as it does after a crash.
type copier struct {
	throttle *relay.Throttle
	names    map[uint32]string // the copyName of each table of the last view

	fetcher *fetcher      // nil between two views
	tables  []copiedTable // that were not finished when the view began
	stamps  keyStamps
	batches changes.Copy
	reading context.Context // of the present Read

	page    *page
	offset  int // of the next row in page
	row     db.Row
	scratch changeRows
}

// keyStamps are by copyName.
type keyStamps map[string]changes.KeyStamp

func (k keyStamps) addTo(state *changes.Backfill) *changes.Backfill {
	stamped := *state
	if stamp, ok := k[state.Table]; ok || state.Done {
		stamped.Stamp = stamp
	}

	return &stamped
}

// CopyRows returns the next rows. After the last ones, the position says that the copy is done.
func (r *reader) CopyRows(ctx context.Context) (*message.Batch, error) {
	if r.copier == nil {
		shares := int64(max(1, r.config.Partitions))
		r.copier = &copier{throttle: relay.NewThrottle((int64(r.config.MaxRate) + shares - 1) / shares)}
	}

	for attempt := 1; ; attempt++ {
		batch, err := r.readView(ctx)
		if !errors.Is(err, errAltered) && !errors.Is(err, errStalled) && !errors.Is(err, dial.ErrGaveWay) {
			return batch, err
		}

		if r.copier.fetcher = nil; attempt == maxAttempts {
			return nil, err
		}

		if r.needsOneView() && r.next.backfill.Table != "" && attempt == 1 {
			r.claim.Log.Warn("the copy gave way to a migration and continues with a newer snapshot, so a row whose key has changed may arrive twice or never "+
				"(consume: capture_all has no such limit)", "table", r.next.backfill.Table)
		}
	}
}

func (r *reader) readView(ctx context.Context) (*message.Batch, error) {
	c := r.copier
	if c.fetcher == nil {
		if err := r.openView(ctx); err != nil {
			return nil, r.wrapError("copy the tables", err)
		}
	}

	wait.Wake(c.fetcher.progress)
	c.reading = ctx
	batch, err := c.batches.Read(ctx)
	r.next.backfill, r.next.number = c.stamps.addTo(c.batches.State), c.batches.Number
	if c.batches.State.Done {
		r.closeCopier()
	}

	return batch, err
}

// openView adds a view to the position, and starts to fetch its rows.
func (r *reader) openView(ctx context.Context) error {
	conn, err := r.connectForQueries(ctx)
	if err != nil {
		return err
	}

	if err := dial.GiveWay(ctx, conn, r.session.lend, func(ctx context.Context) error { return r.beginView(ctx, conn) }); err != nil {
		dial.CloseConn(conn)
		return err
	}

	if err := r.witnessCopy(ctx); err != nil {
		dial.CloseConn(conn)
		return err
	}

	c, stamps := r.copier, keyStamps{}
	for _, table := range c.tables {
		stamps[table.copyName] = table.keyStamp()
	}

	start, notes, state := r.next.lsn, r.next.serverNotes, r.next.backfill
	c.stamps, c.page = stamps, &page{}
	c.batches = changes.Copy{
		Pages: c, Pool: r.Pool, Adder: r.Adder, WrapError: r.wrapError,
		PageRows: 1, // pages differ in size, so only an empty one ends a table
		State:    state, Number: r.next.number, Version: state.Views[len(state.Views)-1].Version,
		Tables: lists.Map(c.tables, copiedTable.nameAndKey),
		At: func(state *changes.Backfill, number int64) message.Position {
			return position{lsn: start, number: number, backfill: stamps.addTo(state), serverNotes: notes}.encode()
		},
	}

	c.fetcher = &fetcher{reader: r, conn: conn, throttle: c.throttle, patience: r.patience(), progress: make(chan struct{}, 1), pages: make(chan *page)}
	go c.fetcher.run(r.Life, c.tables, state)
	return nil
}

// beginView leaves conn in a transaction that has a snapshot and no locks.
func (r *reader) beginView(ctx context.Context, conn *pgx.Conn) (err error) {
	if _, err := conn.Exec(ctx, beginViewSQL); err != nil {
		return err
	}

	// The statement takes the snapshot first, and then looks where the log ends.
	var snapshot, until string
	if err := conn.QueryRow(ctx, `SELECT pg_current_snapshot()::text, CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_insert_lsn() END::text`).
		Scan(&snapshot, &until); err != nil {
		return err
	}

	if r.copier.tables, err = r.remainingTables(ctx, conn); err != nil {
		return err
	}

	if err := r.watcher.watchTables(ctx, conn); err != nil {
		return err
	}

	state := r.next.backfill.Resume(snapshot, until)
	view := &state.Views[len(state.Views)-1]
	view.Order = state.Stamp.Order
	view.Version = int64(parseLSN(until)) - 1 // the next change may begin where the log ends
	if r.config.Consume == "snapshot" {
		state.Views = []changes.View{*view} // only changes need the others
	}

	r.next.backfill = state
	_, err = conn.Exec(ctx, unlockSQL)
	return err
}

// remainingTables checks and describes the tables of the partition that are not finished.
func (r *reader) remainingTables(ctx context.Context, conn *pgx.Conn) ([]copiedTable, error) {
	tables, err := r.copiedTables(ctx, conn)
	if err != nil {
		return nil, err
	}

	if err := r.keepOrder(tables); err != nil {
		return nil, err
	}

	state := r.next.backfill
	if err := r.split().CheckTables(r.share, state, lists.Map(tables, func(t copiedTable) string { return t.copyName })); err != nil {
		return nil, err
	}

	tables = slices.DeleteFunc(tables, func(t copiedTable) bool { return t.copyName < state.Table || !r.share.Reads(t.copyName) })
	for i := range tables {
		if err := r.prepareTable(ctx, conn, &tables[i]); err != nil {
			return nil, err
		}
	}

	return tables, nil
}

func (r *reader) prepareTable(ctx context.Context, conn *pgx.Conn, table *copiedTable) (err error) {
	if err := r.checkReadable(ctx, conn, table); err != nil {
		return err
	}

	if _, err := conn.Exec(ctx, unlockSQL); err != nil {
		return err
	}

	if table.bounds, err = r.split().Bounds(r.share, table.nameAndKey(), table.keyOrder()); err != nil {
		return err
	}

	if err := r.checkLastKey(table); err != nil {
		return err
	}

	return r.wrapError("describe table "+table.QuotedName, r.describeRelation(ctx, conn, table.relation, table.catalogTable))
}

// needsOneView reports whether only a single view has each row once. Without changes, nothing repairs a row whose key
// moves from one view to another. Ranges don't promise that.
func (r *reader) needsOneView() bool {
	return r.config.Consume == "snapshot" && r.config.Partitions <= 1
}

// minPatience is how long a stalled output keeps a snapshot. That doubles with each KiB of views, so that
// an output that always stalls can't fill the position.
const minPatience = 3 * time.Second

func (r *reader) patience() time.Duration {
	// Without its key, a change doesn't tell which view has its row.
	hidesKey := slices.ContainsFunc(r.copier.tables, func(t copiedTable) bool { return len(t.selected) > len(t.relation.columns) })
	if r.needsOneView() || hidesKey && r.config.Consume != "snapshot" {
		return math.MaxInt64
	}

	views, _ := json.Marshal(r.next.backfill.Views)
	return minPatience << min(len(views)>>10, 20)
}

// closeCopier waits for the fetcher, which ends with the last page or with the reader's life.
func (r *reader) closeCopier() {
	if r.copier != nil && r.copier.fetcher != nil {
		for range r.copier.fetcher.pages {
			continue
		}
	}

	r.copier = nil
}

func (c *copier) OpenPage(table int, _ changes.RowKey) error {
	if c.page.isLast && c.page.table == &c.tables[table] {
		return nil
	}

	select {
	case next, ok := <-c.fetcher.pages:
		if !ok {
			return c.fetcher.err
		}

		c.page, c.offset = next, 0
		return nil
	case <-c.reading.Done():
		return c.reading.Err()
	}
}

func (c *copier) NextRow() (bool, error) {
	if c.offset == len(c.page.data) {
		return false, nil
	}

	c.row, c.offset = c.page.appendRow(c.row[:0], c.offset)
	return true, nil
}

func (*copier) ClosePage() error { return nil }

// published returns the values of the row that belong into its payload.
func (c *copier) published() db.Row { return c.row[:len(c.page.table.relation.columns)] }

func (c *copier) AppendRow(dst []byte) []byte {
	return c.page.table.relation.encoder.AppendRow(dst, c.published())
}

func (c *copier) AddKey(to *changes.RowPositions) {
	for _, i := range c.page.table.keyColumns {
		to.AddValue(c.row[i])
	}
}

func (c *copier) Change() changes.Change {
	c.scratch.after = c.published()
	return c.page.table.relation.change("", &c.scratch)
}
