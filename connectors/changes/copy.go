package changes

import (
	"cmp"
	"context"
	"fmt"

	"github.com/mqbridge/mqb/message"
)

// Pages reads the rows of tables in the order of their keys, with one query for each page.
type Pages interface {
	// OpenPage asks for the rows after a key, or for the first ones. table is an index of Copy.Tables.
	OpenPage(table int, after RowKey) error
	// NextRow moves to the next row of the page. It may leave an error to ClosePage.
	NextRow() (bool, error)
	ClosePage() error

	// AppendRow appends the row as a JSON object.
	AppendRow(dst []byte) []byte
	// AddKey adds the values of the row's key.
	AddKey(to *RowPositions)
	// Change describes the row until the next call.
	Change() Change
}

// Table is a table to copy.
type Table struct {
	Name string // quoted, with its schema
	Key  []string
}

// Copy makes batches of the rows of the first copy.
type Copy struct {
	Pages    Pages
	PageRows int     // of a full page
	Tables   []Table // that are not finished, sorted by name
	Pool     *message.Pool
	Adder    *Adder
	// At returns the position of a state. Other goroutines call it, even after the copy.
	At        func(state *Backfill, number int64) message.Position
	WrapError func(operation string, err error) error
	// Version is that of all rows, see AddVersion.
	Version int64

	// State and Number say where the next batch begins.
	State  *Backfill
	Number int64

	table   int // that is being read
	rows    int // of the page, so far
	hasPage bool
	held    bool // the last row is not in a batch yet
	failed  error
}

// Read returns the next rows. The position of the last batch says that the copy is done, and so does
// State after it. Otherwise the next run would copy newer rows instead of reading their changes.
func (c *Copy) Read(ctx context.Context) (*message.Batch, error) {
	if err := c.findRow(ctx); err != nil {
		return nil, err
	}

	if !c.held {
		return c.finishWithoutRows(ctx)
	}

	batch, err := c.Pool.Get(ctx)
	if err != nil {
		return nil, err
	}

	table := c.Tables[c.table]
	positions := &RowPositions{At: c.At, Start: c.State, Number: c.Number, Table: table.Name, Columns: table.Key}
	batch.From, batch.Positions = c.At(c.State, c.Number), positions
	if err := c.fillBatch(ctx, batch, positions); err != nil {
		batch.Release()
		return nil, err
	}

	c.State, c.Number = positions.End(), positions.Next()
	// Look ahead. The next Read returns an error of this.
	if c.findRow(ctx) == nil && !c.held {
		positions.isLast = true
		c.State = positions.End()
	}

	batch.End = c.At(c.State, c.Number)
	return batch, nil
}

// findRow holds the next row, unless all tables are finished.
func (c *Copy) findRow(ctx context.Context) error {
	for c.failed == nil && !c.held && c.table < len(c.Tables) {
		if err := c.advance(); err != nil {
			c.failed = c.readError(ctx, err)
		}
	}

	return c.failed
}

// finishWithoutRows returns an empty last batch. It uses up a number, since a position must rise.
func (c *Copy) finishWithoutRows(ctx context.Context) (*message.Batch, error) {
	done := c.State.Finish()
	batch, err := EmptyBatch(ctx, c.Pool, c.At(c.State, c.Number), c.At(done, c.Number+1))
	if err == nil {
		c.State, c.Number = done, c.Number+1
	}

	return batch, err
}

func (c *Copy) readError(ctx context.Context, err error) error {
	return c.WrapError("copy "+c.Tables[c.table].Name, cmp.Or(ctx.Err(), err))
}

// advance takes the next row of the table. After the last one, it moves to the next page or
// table, without a row.
func (c *Copy) advance() (err error) {
	if !c.hasPage {
		var after RowKey
		if c.State.Table == c.Tables[c.table].Name {
			after = c.State.Key
		}

		if err := c.Pages.OpenPage(c.table, after); err != nil {
			return err
		}

		c.hasPage, c.rows = true, 0
	}

	if c.held, err = c.Pages.NextRow(); err != nil || c.held {
		return err
	}

	c.hasPage = false
	if err = c.Pages.ClosePage(); err == nil && c.rows < c.PageRows {
		c.table++
	}

	return err
}

// fillBatch adds rows until the batch is full or the page ends.
func (c *Copy) fillBatch(ctx context.Context, batch *message.Batch, positions *RowPositions) error {
	place := func() string {
		row := c.Pages.Change()
		if len(row.Key) > 0 {
			return nameRow(fmt.Sprintf("%s.%s", row.Schema, row.Table), row.KeyColumns, row.Key)
		}

		return fmt.Sprintf("%s.%s, the row after %v", row.Schema, row.Table, c.State.Key)
	}

	for c.held && !c.Adder.IsFull(batch) {
		start := len(batch.Arena)
		batch.Arena = c.Pages.AppendRow(batch.Arena)
		added, isMessage, err := c.Adder.AddPayload(ctx, batch, start, positions.Next(), place)
		if err != nil || !added {
			return err
		}

		c.Pages.AddKey(positions)
		positions.EndRow()
		if isMessage {
			c.Adder.AddMetadata(batch, c.Pages.Change())
			AddVersion(batch, c.Version)
		}

		c.rows++
		if c.held, err = c.Pages.NextRow(); err != nil {
			return c.readError(ctx, err)
		}
	}

	return nil
}
