package mysqlcdc

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/internal/cdc"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/internal/db/relay"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

const (
	// pageRows is how many rows one query returns. A copy that pauses takes fewer, since it may have to read them again.
	pageRows      = 10_000
	shortPageRows = 1000

	// stallInterval is how often a copy looks whether the output still takes rows. Each stall adds a view to the
	// position, whose size is limited. So the interval doubles after stallsPerDoubling of them.
	stallInterval     = 500 * time.Millisecond
	stallsPerDoubling = 32
)

// copier is the changes.Pages of the first copy. It reads each table in a snapshot of its own. It gives that up if
// another session waits or the output stalls, and resumes in a new one.
type copier struct {
	reader   *reader
	session  *capture.Session
	throttle *relay.Throttle
	views    []changes.View

	life    wait.Lifetime // of its queries
	tables  []copiedTable // that were not finished when it resumed
	opened  int           // in tables
	batches changes.Copy

	hold *capture.Hold // of the opened table, until its last row
	// steps is odd while the copier waits for the server.
	steps, stalls atomic.Int64

	page     *sql.Rows
	pageSize int // so far
	pageErr  error
	table    *table
	row      binlog.Row
	targets  []any
	change   changes.Change
}

// resume continues at the position of the reader.
func (c *copier) resume() {
	r := c.reader
	c.life, c.tables, c.opened, c.table = wait.LifetimeWithin(r.Life), c.tables[c.opened:], 0, nil
	c.batches = changes.Copy{
		Pages: c, PageRows: pageRows, Pool: r.Pool, Adder: r.Adder, WrapError: r.wrapCopyError, At: c.positionMaker(),
		State: r.next.backfill, Number: r.next.number, Version: firstNumber(r.next.history), Tables: lists.Map(c.tables, copiedTable.nameAndKey),
	}
	if c.throttle != nil || c.stalls.Load() > 0 {
		c.batches.PageRows = shortPageRows
	}
}

// interrupt frees all that the copier holds in the server.
func (c *copier) interrupt() {
	c.life.End() // otherwise the driver reads the rest of the page
	_ = c.ClosePage()
	_ = c.release(nil)
}

func (c *copier) release(err error) error {
	if c.hold != nil {
		err, c.hold = c.hold.Release(err), nil
	}

	return err
}

func (c *copier) positionMaker() func(*changes.Backfill, int64) message.Position {
	start := c.reader.next
	start.history = start.history.Clone() // the reader adds to its own while batches are in flight
	return func(state *changes.Backfill, number int64) message.Position {
		at := start
		at.backfill, at.number = c.withLastViews(state), number
		return c.reader.encodePosition(at)
	}
}

// withLastViews gives the end of the copy the views that found no more rows. They no longer change then.
func (c *copier) withLastViews(state *changes.Backfill) *changes.Backfill {
	if state.Done {
		return withViews(state, c.views)
	}

	return state
}

// read returns the next batch. It can be called again after capture.ErrGaveWay, and after ctx has ended.
func (c *copier) read(ctx context.Context) (*message.Batch, error) {
	stop := context.AfterFunc(ctx, c.life.End)
	batch, err := c.batches.Read(ctx)
	c.reader.next.backfill, c.reader.next.number = c.withLastViews(c.batches.State), c.batches.Number

	if !stop() || ctx.Err() != nil || errors.Is(err, capture.ErrGaveWay) {
		c.interrupt()
		c.resume()
	}

	return batch, err
}

func (c *copier) OpenPage(table int, after changes.RowKey) (err error) {
	c.steps.Add(1)
	defer c.steps.Add(1)

	if c.table == nil || table != c.opened {
		c.opened = table
		err = c.openTable(after)
	}

	if err != nil || c.hold == nil { // the table is gone, or its only page was read
		return c.release(err)
	}

	query, err := c.tables[table].pageQuery(after, c.batches.PageRows)
	if err == nil {
		c.page, err = c.hold.Conn.QueryContext(c.hold, query)
	}

	if err != nil {
		return c.release(err)
	}

	c.pageSize, c.pageErr = 0, nil
	return nil
}

// openTable begins a snapshot for the rows after a key.
func (c *copier) openTable(after changes.RowKey) (err error) {
	r, copied := c.reader, &c.tables[c.opened]
	followsLog := r.config.Consume != "snapshot"
	c.hold, err = c.session.Hold(c.life, copied.Name, followsLog)
	switch {
	case errors.Is(err, capture.ErrDropped) && followsLog:
		return nil // the log tells what has happened
	case errors.Is(err, capture.ErrDropped):
		return r.applyOnRewrite(cdc.Rewritten, copied.Name.String()+" was dropped or renamed before all its rows were copied")
	case err != nil:
		return err
	}

	present := c.hold.Table
	if err = r.checkKey(present); err == nil && after != nil {
		err = r.checkMigration(copied.Table, present)
	}

	if err != nil {
		return err
	}

	if *copied, err = r.shareOf(present); err != nil {
		return err
	}

	c.table, c.batches.Tables[c.opened] = tableOfPresent(present), copied.nameAndKey()
	c.targets = c.row.Targets(c.table.columns)
	go c.giveWayOnStall(c.hold)
	if !followsLog {
		return nil
	}

	c.views = addTableView(c.views, copied.name, after, c.hold.View)
	c.batches.State, c.batches.Version = withViews(c.batches.State, c.views), firstNumber(c.hold.View)
	if err := r.markCopied(c.life); err != nil {
		return cmp.Or(c.release(nil), err) // it must not pass for giving way
	}

	c.batches.At = c.positionMaker()
	return nil
}

func (c *copier) giveWayOnStall(hold *capture.Hold) {
	interval := stallInterval << (c.stalls.Load() / stallsPerDoubling)
	for before := c.steps.Load(); wait.Sleep(hold, interval) == nil; before = c.steps.Load() {
		if before%2 == 0 && c.steps.Load() == before {
			c.stalls.Add(1)
			hold.GiveWay()
		}
	}
}

// NextRow leaves its errors to ClosePage, so that the rows before them are delivered.
func (c *copier) NextRow() (bool, error) {
	c.steps.Add(1)
	defer c.steps.Add(1)

	if c.page == nil || c.pageErr != nil || !c.page.Next() {
		return false, nil
	}

	c.pageSize, c.pageErr = c.pageSize+1, c.page.Scan(c.targets...)
	return c.pageErr == nil, nil
}

func (c *copier) ClosePage() error {
	if c.page == nil {
		return nil
	}

	err := cmp.Or(c.pageErr, c.page.Err(), c.page.Close())
	if c.page = nil; err != nil || c.pageSize < c.batches.PageRows || c.tables[c.opened].IsOnePage() {
		return c.release(err)
	}

	return nil
}

func (c *copier) AppendRow(dst []byte) []byte { return c.table.appendRow(dst, &c.row) }

func (c *copier) AddKey(to *changes.RowPositions) {
	for _, part := range c.tables[c.opened].Order {
		to.AddValue(c.row.SortValue(part.Column))
	}
}

func (c *copier) Change() changes.Change {
	c.table.describeRow(&c.change, &c.row)
	return c.change
}
