package mysqlcdc

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/internal/lists"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/message"
)

// checkCopy finds what would stop a copy.
func (s *server) checkCopy(ctx context.Context, listed []capture.Listed) error {
	for _, table := range listed {
		if !table.HasRows() {
			continue
		}

		if _, err := s.describeCopied(ctx, s.DB, table); err != nil {
			return err
		}
	}

	return nil
}

// checkAdded reports tables with rows that were added to the route after the copy had passed them.
func (r *reader) checkAdded(ctx context.Context, added []capture.Listed) error {
	for _, table := range added {
		name := capture.QuoteTable(table.Name)
		if !table.HasRows() || r.next.backfill.IsCopying() && name > r.next.backfill.Table {
			continue
		}

		var hasRows bool
		if err := r.DB.QueryRowContext(ctx, "SELECT EXISTS (SELECT 1 FROM "+name+")").Scan(&hasRows); err != nil {
			return r.WrapError("read "+name, err)
		}

		if hasRows {
			return r.GapOr(fmt.Errorf("%s was added to tables, and the first copy didn't read its rows: %w", table.Name, connectors.ErrGap), "read it with a route of its own; or ")
		}
	}

	return nil
}

// describeCopied returns a table that can be copied. If db is in a transaction, the table can't be
// altered or replaced until its end.
func (s *server) describeCopied(ctx context.Context, db dial.Querier, table capture.Listed) (*capture.Table, error) {
	// This also fails if the user may read only some columns. information_schema would hide the others.
	name := capture.QuoteTable(table.Name)
	if _, err := db.ExecContext(ctx, "SELECT * FROM "+name+" LIMIT 0"); err != nil {
		return nil, s.WrapError("copy "+name, err)
	}

	present, err := s.ReadTable(ctx, table.Name)
	if err != nil {
		return nil, err
	}

	refuse := func(why, remedy string) (*capture.Table, error) {
		return nil, connectors.Permanent(s.Describe("copy the tables", errors.New(name+" "+why)), remedy+", leave it out of tables, or set consume: capture_new")
	}
	switch {
	case table.Kind == dial.KindVersioned:
		return refuse("has system versioning, so its changes include its history", "read it with the sqlx input")
	case len(present.Key) == 0:
		return refuse("has no primary key, so the copy could not resume", "add a primary key")
	case present.HasGeometryInKey():
		return refuse("has a geometry in its primary key, which has no order", "change its primary key")
	}

	return present, nil
}

// copier reads the rows of the first copy, in one transaction.
type copier struct {
	life    wait.Lifetime // of its queries
	conn    *sql.Conn
	tables  []copiedTable // that were not finished when it began
	batches changes.Copy

	page    *sql.Rows // the latest one
	opened  int       // its table, in tables
	table   *table
	row     binlog.Row
	targets []any
	change  changes.Change
}

// copyAttempts is how often a copy begins again because a table was created at that moment.
const copyAttempts = 5

var errTableCreated = errors.New("a table was created while the copy began")

// listCopied returns the tables of the copy, in its order.
func (s *server) listCopied(ctx context.Context) ([]capture.Listed, error) {
	tables, err := s.listTables(ctx)
	if err != nil {
		return nil, err
	}

	if err := s.checkNames(tables, nil); err != nil {
		return nil, err
	}

	return slices.DeleteFunc(tables, func(t capture.Listed) bool { return !t.HasRows() }), nil
}

// openCopier begins a transaction and adds its view to the position.
func (r *reader) openCopier(ctx context.Context) error {
	tables, err := r.listCopied(ctx)
	if err != nil {
		return err
	}

	conn, err := r.DB.Conn(ctx)
	if err != nil {
		return r.WrapError("connect", err)
	}

	r.copier = &copier{conn: conn, life: wait.LifetimeWithin(r.Life)}
	seen := r.next.history
	if r.config.Consume == "snapshot" {
		err = capture.BeginSnapshot(ctx, conn)
	} else {
		seen, err = r.beginKnownSnapshot(ctx, conn, tables)
	}

	if err != nil {
		return r.WrapError("copy the tables", err)
	}

	if r.copier.tables, err = r.remainingTables(ctx, conn, tables); err != nil {
		return err
	}

	if len(r.next.backfill.Views) == 0 && !changes.RepeatsCopied(r.claim.Spec) {
		r.next.history = seen.Clone() // the copied rows include all earlier changes
	}

	if len(r.next.backfill.Views) == 0 && r.config.watchesTypes() {
		r.next.types = r.next.types.with(r.typesOf(lists.Map(r.copier.tables, func(t copiedTable) *capture.Table { return t.Table })))
	}

	r.next.backfill = r.next.backfill.Resume(seen.String(), "")
	start := r.next
	start.history = start.history.Clone() // the reader adds to its own while batches are in flight
	r.copier.batches = changes.Copy{
		Pages: r.copier, PageRows: pageRows, Pool: r.Pool, Adder: r.Adder, WrapError: r.wrapCopyError,
		State: r.next.backfill, Number: r.next.number, Version: firstNumber(seen),
		Tables: lists.Map(r.copier.tables, copiedTable.nameAndKey),
		At: func(state *changes.Backfill, number int64) message.Position {
			return r.encodePosition(position{history: start.history, number: number, backfill: state, isByColumns: start.isByColumns, types: start.types})
		},
	}

	return nil
}

// remainingTables holds and describes the tables of the partition that are not finished.
func (r *reader) remainingTables(ctx context.Context, conn *sql.Conn, listed []capture.Listed) (tables []copiedTable, err error) {
	split, state := r.split(), r.next.backfill
	names := lists.Map(listed, func(table capture.Listed) string { return capture.QuoteTable(table.Name) })
	if err := split.CheckTables(r.share, state, names); err != nil {
		return nil, err
	}

	for i, name := range names {
		if name < state.Table || !r.share.Reads(name) {
			continue
		}

		present, err := r.describeCopied(ctx, conn, listed[i])
		if err != nil {
			return nil, err
		}

		table := newCopiedTable(present, r.next.isByColumns)
		if table.bounds, err = split.Bounds(r.share, table.nameAndKey(), table.keyOrder()); err != nil {
			return nil, err
		}

		tables = append(tables, table)
	}

	return tables, nil
}

func (r *reader) wrapCopyError(operation string, err error) error {
	if errors.Is(err, connectors.ErrGap) {
		return r.Gap(err)
	}

	return r.WrapError(operation, err)
}

// beginKnownSnapshot begins a transaction, and returns the transactions that are visible to it.
func (r *reader) beginKnownSnapshot(ctx context.Context, conn *sql.Conn, tables []capture.Listed) (seen binlog.History, err error) {
	err = r.WhileLocked(ctx, lists.Map(tables, func(table capture.Listed) binlog.Name { return table.Name }), func() (err error) {
		if err := capture.BeginSnapshot(ctx, conn); err != nil {
			return err
		}

		if seen, err = r.Present(ctx); err != nil {
			return err
		}

		// A table may have been created during the wait for the locks. Its first rows would be neither
		// copied nor read as changes.
		listed, err := r.listCopied(ctx)
		if err == nil && !slices.Equal(listed, tables) {
			err = errTableCreated
		}

		return err
	})

	return seen, err
}

func (r *reader) closeCopier() {
	if r.copier == nil {
		return
	}

	r.copier.life.End() // otherwise the driver reads the rest of the page
	if r.copier.page != nil {
		_ = r.copier.page.Close()
	}

	capture.Discard(r.copier.conn)
	r.copier = nil
}

// CopyRows returns the next rows of the first copy.
func (r *reader) CopyRows(ctx context.Context) (*message.Batch, error) {
	for attempt := 1; r.copier == nil; attempt++ {
		if err := r.UnlessBlocked(ctx, r.openCopier); err != nil {
			r.closeCopier()
			if !errors.Is(err, errTableCreated) || attempt == copyAttempts {
				return nil, err
			}
		}
	}

	c := r.copier
	defer func() {
		if ctx.Err() != nil {
			r.closeCopier() // the next call begins another one
		}
	}()
	defer context.AfterFunc(ctx, c.life.End)()
	batch, err := c.batches.Read(ctx)
	r.next.backfill, r.next.number = c.batches.State, c.batches.Number
	if c.batches.State.Done {
		r.closeCopier()
	}

	return batch, err
}

func (c *copier) OpenPage(table int, after changes.RowKey) error {
	copied := c.tables[table]
	switch {
	case c.table == nil || table != c.opened:
		c.opened, c.table = table, tableOfPresent(copied.Table)
		c.targets = c.row.Targets(c.table.columns)
	case copied.IsOnePage():
		return nil // the closed page has no more rows
	}

	if copied.NeedsSort() { // by default, the server sorts by only the first 1,024 bytes of a value
		if _, err := c.conn.ExecContext(c.life, "SET SESSION max_sort_length = 65536, sort_buffer_size = 16777216"); err != nil {
			return err
		}
	}

	query, err := copied.pageQuery(after)
	if err != nil {
		return err
	}

	c.page, err = c.conn.QueryContext(c.life, query)
	return err
}

func (c *copier) NextRow() (bool, error) {
	if !c.page.Next() {
		return false, c.page.Err()
	}

	return true, c.page.Scan(c.targets...)
}

func (c *copier) ClosePage() error { return errors.Join(c.page.Err(), c.page.Close()) }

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

// skipCopied decides what the next transaction means for the rows that were copied.
func (r *reader) skipCopied() error {
	state := r.next.backfill
	if state == nil {
		return nil
	}

	if r.views == nil {
		for _, view := range state.Views {
			seen, err := binlog.ParseHistory(view.Snapshot, r.IsMariaDB)
			if err != nil {
				return err
			}

			r.views = append(r.views, seen)
		}
	}

	last := r.views[len(r.views)-1]
	if r.next.history.Contains(last) {
		r.next.backfill = nil
		return nil
	}

	r.transaction.isPartlyCopied = last.Has(r.transaction.gtid) && !changes.RepeatsCopied(r.claim.Spec)
	return nil
}

// remaining returns what is new in a change, or "" if the copied rows have all of it.
func (r *reader) remaining(ctx context.Context, row, before *binlog.Row) (operation string, err error) {
	operation = r.pending.Op.String()
	if !r.transaction.isPartlyCopied {
		return operation, nil
	}

	hasNew, err := r.isSeen(ctx, row)
	hasOld := hasNew
	if err == nil && before != nil {
		hasOld, err = r.isSeen(ctx, before)
	}

	return changes.Remaining(operation, hasOld, hasNew), err
}

// isSeen reports whether the view that covers a row sees the current transaction.
func (r *reader) isSeen(ctx context.Context, row *binlog.Row) (bool, error) {
	view, err := r.next.backfill.Covering(func(view *changes.View) (bool, error) { return r.isAfter(ctx, row, view) })
	if err != nil {
		return false, err
	}

	at := slices.IndexFunc(r.next.backfill.Views, func(v changes.View) bool { return v.Snapshot == view.Snapshot })
	return r.views[at].Has(r.transaction.gtid), nil
}

// isAfter reports whether a pending row comes after the beginning of a view.
func (r *reader) isAfter(ctx context.Context, row *binlog.Row, view *changes.View) (bool, error) {
	table := r.pending.table
	name := binlog.Name{Schema: table.description.Schema, Table: table.description.Name}
	if quoted := capture.QuoteTable(name); quoted != view.Table {
		return quoted > view.Table, nil
	}

	present, err := r.presentTable(ctx, name)
	if err != nil {
		return false, err
	}

	if len(present.Key) != len(table.key) {
		return false, r.Gap(fmt.Errorf("%s was altered or dropped while its first copy was interrupted: %w", name, connectors.ErrGap))
	}

	key := changes.RowKey{}
	for _, i := range table.key {
		key[table.columns[i].Name] = string(row.SortValue(i))
	}

	order, err := r.compareKeys(ctx, newCopiedTable(present, r.next.isByColumns), key, view.Key)
	return order > 0, err
}
