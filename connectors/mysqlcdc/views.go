package mysqlcdc

import (
	"context"
	"slices"
	"sort"
	"strings"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/internal/cdc"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
)

// tableViewPrefix begins the Snapshot of a view that ends with its table.
//
// The view of a run is the moment at which it has listed the tables, and covers all later rows. A table that is read at
// a later moment gets a view of its own. Each view sees all that the earlier ones see.
const tableViewPrefix = "table "

func isTableView(view *changes.View) bool { return strings.HasPrefix(view.Snapshot, tableViewPrefix) }

// addTableView returns the views of a copy that reads the rows after a key in a new snapshot.
func addTableView(views []changes.View, table string, after changes.RowKey, seen binlog.History) []changes.View {
	last, text := views[len(views)-1], seen.String()
	if last.Snapshot == text || last.Table == table && last.Snapshot == tableViewPrefix+text {
		return views
	}

	return append(slices.Clip(views), changes.View{Table: table, Key: after, Snapshot: tableViewPrefix + text})
}

func withViews(state *changes.Backfill, views []changes.View) *changes.Backfill {
	changed := *state
	changed.Views = views
	return &changed
}

// skipCopied decides what the next transaction means for the rows that were copied.
func (r *reader) skipCopied() error {
	state := r.next.backfill
	if state == nil {
		return nil
	}

	if r.views == nil {
		for _, view := range state.Views {
			seen, err := binlog.ParseHistory(strings.TrimPrefix(view.Snapshot, tableViewPrefix), r.conn.IsMariaDB)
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

// findSeen tells which copied rows of a table have the open transaction: none, all, or those after a key.
func (r *reader) findSeen(table binlog.Name) (after changes.RowKey, hasAny bool) {
	if !r.transaction.isPartlyCopied {
		return nil, false
	}

	name := capture.QuoteTable(table)
	first := sort.Search(len(r.views), func(i int) bool { return r.views[i].Has(r.transaction.gtid) })
	for i := first; i < len(r.views); i++ {
		switch view := &r.next.backfill.Views[i]; {
		case r.beginsIn(view, name):
			return view.Key, true
		case !isTableView(view) && view.Table < name:
			return nil, true
		}
	}

	return nil, false
}

func (r *reader) beginsIn(view *changes.View, table string) bool {
	return view.Table == table || r.conn.IgnoresCase && strings.EqualFold(view.Table, table)
}

// wasCopiedLater reports whether the copy of a table began after the open transaction.
func (r *reader) wasCopiedLater(table binlog.Name) bool {
	after, hasAny := r.findSeen(table)
	return hasAny && after == nil
}

// forgetViews lets all further changes of a table pass. For example, a truncate also deletes the rows that were copied after it.
func (r *reader) forgetViews(table binlog.Name) {
	var views []changes.View
	var histories []binlog.History
	name := capture.QuoteTable(table)
	for i, view := range r.next.backfill.Views {
		if r.beginsIn(&view, name) {
			if isTableView(&view) {
				continue
			}

			view.Table, view.Key = view.Table+" ", nil // which sorts before the next table
		}

		views, histories = append(views, view), append(histories, r.views[i])
	}

	r.next.backfill, r.views = withViews(r.next.backfill, views), histories
}

// remaining returns what is new in a change, or "" if the copied rows have all of it.
func (r *reader) remaining(ctx context.Context, row, before *binlog.Row) (operation string, err error) {
	name := binlog.Name{Schema: r.pending.table.description.Schema, Table: r.pending.table.description.Name}
	after, hasAny := r.findSeen(name)
	if after == nil {
		return changes.Remaining(r.pending.Op.String(), hasAny, hasAny), nil
	}

	hasNew, err := r.isAfter(ctx, name, row, after)
	hasOld := hasNew
	if err == nil && before != nil {
		hasOld, err = r.isAfter(ctx, name, before, after)
	}

	return changes.Remaining(r.pending.Op.String(), hasOld, hasNew), err
}

// isAfter reports whether the copy has read a pending row after a key.
func (r *reader) isAfter(ctx context.Context, name binlog.Name, row *binlog.Row, after changes.RowKey) (bool, error) {
	present, err := r.presentTable(ctx, name)
	if err != nil {
		return false, err
	}

	table, key := r.pending.table, changes.RowKey{}
	isSameKey := len(present.Key) == len(table.key)
	for _, i := range table.key {
		logged := &table.columns[i]
		key[logged.Name] = string(row.SortValue(i))
		at := present.Find(logged.Name)
		if isSameKey = isSameKey && at >= 0 && present.Columns[at].IsKey; isSameKey && logged.Charset != nil && logged.Collation != 0 {
			collation, _, err := r.conn.Collation(ctx, logged.Collation)
			if err != nil {
				return false, err
			}

			isSameKey = collation == present.Columns[at].CollationName
		}
	}

	if !isSameKey {
		err := r.applyOnRewrite(cdc.Suspected, name.String()+" was altered or dropped while its first copy was interrupted, so changes may arrive that its copied rows have")
		if err == nil {
			r.forgetViews(name)
		}

		return false, err
	}

	order, err := r.compareKeys(ctx, newCopiedTable(present, r.next.isByColumns), key, after)
	return order > 0, err
}
