package mysqlcdc

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/internal/cdc"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/internal/db/relay"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
)

// checkCopy finds what would stop a copy.
func (s *server) checkCopy(ctx context.Context, listed []capture.Listed) error {
	for _, table := range listed {
		if !table.HasRows() {
			continue
		}

		if _, err := s.describeCopied(ctx, table); err != nil {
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
		if err := r.conn.DB.QueryRowContext(ctx, "SELECT EXISTS (SELECT 1 FROM "+name+")").Scan(&hasRows); err != nil {
			return r.WrapError("read "+name, err)
		}

		if hasRows {
			return r.GapWithHint(fmt.Errorf("%s was added to tables, and the first copy didn't read its rows: %w", table.Name, connectors.ErrGap), remedy.TableAdded(r.spec))
		}
	}

	return nil
}

// describeCopied returns a table that can be copied.
func (s *server) describeCopied(ctx context.Context, table capture.Listed) (*capture.Table, error) {
	// This also fails if the user may read only some columns. information_schema would hide the others.
	name := capture.QuoteTable(table.Name)
	if _, err := s.conn.DB.ExecContext(ctx, "SELECT * FROM "+name+" LIMIT 0"); err != nil {
		return nil, s.WrapError("copy "+name, err)
	}

	present, err := s.conn.ReadTable(ctx, table.Name)
	switch {
	case err != nil:
		return nil, err
	case len(present.Columns) == 0:
		return nil, s.WrapError("copy "+name, capture.ErrDropped)
	case table.Kind == dial.KindVersioned:
		return nil, s.refuseCopy(present, "has system versioning, so its changes include its history", "read it with the sqlx input")
	}

	return present, s.checkKey(present)
}

func (s *server) checkKey(table *capture.Table) error {
	switch {
	case len(table.Key) == 0:
		return s.refuseCopy(table, "has no primary key, so the copy could not resume", "add a primary key")
	case table.HasGeometryInKey():
		return s.refuseCopy(table, "has a geometry in its primary key, which has no order", "change its primary key")
	}

	return nil
}

func (s *server) refuseCopy(table *capture.Table, why, remedy string) error {
	problem := errors.New(capture.QuoteTable(table.Name) + " " + why)
	return connectors.Permanent(s.Describe("copy the tables", problem), remedy+", leave it out of tables, or set consume: capture_new")
}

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

// listAtView returns the tables that exist after some transactions. The rows of later ones are read as changes.
func (r *reader) listAtView(ctx context.Context) (tables []capture.Listed, seen binlog.History, err error) {
	if tables, err = r.listCopied(ctx); r.config.Consume == "snapshot" {
		return tables, r.next.history, err
	}

	for err == nil {
		before := tables
		if seen, err = r.conn.Present(ctx); err != nil {
			break
		}

		if tables, err = r.listCopied(ctx); slices.Equal(tables, before) {
			break
		}
	}

	return tables, seen, err
}

// openCopier finds the remaining tables, and adds the view of the run to the position.
func (r *reader) openCopier(ctx context.Context) error {
	listed, seen, err := r.listAtView(ctx)
	if err != nil {
		return err
	}

	if err := r.markCopied(ctx); err != nil {
		return err
	}

	tables, err := r.remainingTables(ctx, listed)
	if err != nil {
		return err
	}

	if len(r.next.backfill.Views) == 0 && !changes.RepeatsCopied(r.claim.Spec) {
		r.next.history = seen.Clone() // the copied rows include all earlier changes
	}

	if len(r.next.backfill.Views) == 0 && r.config.watchesTypes() {
		r.next.types = r.next.types.with(r.typesOf(lists.Map(tables, func(t copiedTable) *capture.Table { return t.Table })))
	}

	r.next.backfill = r.next.backfill.Resume(seen.String(), "")
	shares := int64(max(r.config.Partitions, 1))
	r.copier = &copier{
		reader: r, session: r.conn.NewSession(r.claim.Log), tables: tables, views: r.next.backfill.Views,
		throttle: relay.NewThrottle((int64(r.config.MaxRate) + shares - 1) / shares),
	}
	r.copier.resume()
	return nil
}

// remainingTables describes the tables of the partition that are not finished.
func (r *reader) remainingTables(ctx context.Context, listed []capture.Listed) (tables []copiedTable, err error) {
	names := lists.Map(listed, func(table capture.Listed) string { return capture.QuoteTable(table.Name) })
	if err := r.split().CheckTables(r.share, r.next.backfill, names); err != nil {
		return nil, err
	}

	for i, name := range names {
		if name < r.next.backfill.Table || !r.share.Reads(name) {
			continue
		}

		present, err := r.describeCopied(ctx, listed[i])
		if err != nil {
			return nil, err
		}

		table, err := r.shareOf(present)
		if err != nil {
			return nil, err
		}

		tables = append(tables, table)
	}

	return tables, nil
}

// shareOf returns the part of a table that the partition reads.
func (r *reader) shareOf(present *capture.Table) (table copiedTable, err error) {
	table = newCopiedTable(present, r.next.isByColumns)
	table.bounds, err = r.split().Bounds(r.share, table.nameAndKey(), table.keyOrder())
	return table, err
}

// checkMigration judges what has happened to a table between two of its rows. With capture_all, the log tells
// about its values later.
func (r *reader) checkMigration(before, present *capture.Table) error {
	if !present.HasOrderOf(before) {
		return fmt.Errorf("the key of %s was altered while it was copied: %w", present.Name, connectors.ErrGap)
	}

	if conversion := before.Types().ConversionTo(present.Types()); conversion != "" && r.config.Consume == "snapshot" {
		return r.applyOnRewrite(cdc.Converted, "rows of "+present.String()+" may have changed after they were copied, since "+conversion)
	}

	return nil
}

func (r *reader) wrapCopyError(operation string, err error) error {
	if _, hasHint := errors.AsType[*fault.Error](err); !hasHint && errors.Is(err, connectors.ErrGap) {
		return r.GapWithHint(err, remedy.CopyBroken(r.spec))
	}

	return r.WrapError(operation, err)
}

func (r *reader) closeCopier() {
	if r.copier != nil {
		r.copier.interrupt()
		r.copier.session.Close()
		r.copier = nil
	}
}

// CopyRows returns the next rows of the first copy.
func (r *reader) CopyRows(ctx context.Context) (*message.Batch, error) {
	if r.copier == nil {
		if err := r.openCopier(ctx); err != nil {
			return nil, err
		}
	}

	batch, err := r.copier.read(ctx)
	for errors.Is(err, capture.ErrGaveWay) {
		batch, err = r.copier.read(ctx)
	}

	if err != nil {
		return nil, err
	}

	throttle := r.copier.throttle
	if r.next.backfill.Done {
		r.closeCopier()
	}

	_ = throttle.Wait(ctx, int64(len(batch.Arena))) // the position is after the batch, even if ctx ends
	return batch, nil
}
