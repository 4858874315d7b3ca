package postgrescdc

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/internal/cdc"
	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
)

// sees reports whether a transaction had been committed when a view began. The snapshot is that
// of pg_current_snapshot. The log has only the lower 32 bits of the transaction id.
func sees(view *changes.View, transaction uint32) bool {
	parts := strings.SplitN(view.Snapshot, ":", 3)
	oldest, _ := strconv.ParseInt(parts[0], 10, 64)
	next, _ := strconv.ParseInt(parts[1], 10, 64)
	number := next + int64(int32(transaction-uint32(next)))
	return number < oldest || number < next && !slices.Contains(strings.Split(parts[2], ","), strconv.FormatInt(number, 10))
}

// passCopiedVersions gives a transaction higher versions than the copied rows that lack it. If it was open
// when a view began, its changes are before that view in the log.
func (r *reader) passCopiedVersions(transactionNumber uint32) {
	state := r.next.backfill
	if state == nil || r.transaction.skip == math.MaxInt64 {
		return
	}

	for i := range state.Views {
		if view := &state.Views[i]; r.transaction.lsn >= parseLSN(state.Until) || !sees(view, transactionNumber) {
			r.transaction.version = max(r.transaction.version, view.Version)
		}
	}

	r.next.version = r.transaction.version
}

// skipCopied decides what a transaction means for the rows that were copied.
func (r *reader) skipCopied(transactionNumber uint32) {
	state := r.next.backfill
	switch {
	case state == nil:
	case r.transaction.lsn >= parseLSN(state.Until):
		r.next.backfill = nil
	case changes.RepeatsCopied(r.claim.Spec):
	case sees(&state.Views[0], transactionNumber): // so do all later ones
		r.transaction.skip = math.MaxInt64
	case sees(&state.Views[len(state.Views)-1], transactionNumber):
		r.transaction.isPartlyCopied = true
		r.transaction.firstView = slices.IndexFunc(state.Views, func(view changes.View) bool { return sees(&view, transactionNumber) })
	}

	r.transaction.number = transactionNumber
}

// wasCopied reports whether the copied row already has the change in scratch.
func (r *reader) wasCopied(ctx context.Context, relation *relation, operation *string) (bool, error) {
	rows := &r.scratch
	hasNew, err := r.isSeen(ctx, relation, rows.current())
	hasOld := hasNew
	if err == nil && *operation == "update" && len(rows.before) > 0 {
		hasOld, err = r.isSeen(ctx, relation, rows.before)
	}

	if err != nil {
		return false, err
	}

	remaining := changes.Remaining(*operation, hasOld, hasNew)
	switch {
	case remaining == *operation:
	case remaining == "delete":
		rows.after = rows.after[:0]
	case remaining == "insert":
		if slices.ContainsFunc(rows.after, db.IsUnchanged) {
			return false, r.copyGap(fmt.Errorf("a row of %s got another key while the first copy was interrupted, and the change lacks its large values: %w", relation.table, connectors.ErrGap))
		}

		rows.before = rows.before[:0]
	}

	*operation = remaining
	return remaining == "", nil
}

// wasTruncateCopied reports whether all copied rows of a table are newer than its truncate. If only some are, the
// truncate removes them too, and the changes after it bring them back.
func (r *reader) wasTruncateCopied(relation *relation) bool {
	if !r.transaction.isPartlyCopied {
		return false
	}

	_, order := r.locateTable(relation)
	if order == 0 {
		state := *r.next.backfill
		state.Truncated = append(slices.Clip(state.Truncated), relation.oid)
		r.next.backfill = &state
	}

	return order > 0
}

// locateTable returns the first view that sees the current transaction, as all later ones do. order is negative
// if the output has no rows of the table from these views, positive if it has only such rows, and otherwise 0.
func (r *reader) locateTable(relation *relation) (view *changes.View, order int) {
	state := r.next.backfill
	view = &state.Views[r.transaction.firstView]
	if slices.Contains(state.Truncated, relation.oid) {
		return view, -1
	}

	return view, strings.Compare(cmp.Or(state.Names[relation.oid], relation.quotedName), view.Table)
}

// isSeen reports whether the view that covers a row sees the current transaction.
func (r *reader) isSeen(ctx context.Context, relation *relation, row db.Row) (bool, error) {
	view, order := r.locateTable(relation)
	if order != 0 {
		return order > 0, nil
	}

	if relation.catalog.OID == 0 {
		return true, nil // it was dropped, and the route has warned that it gets no more changes
	}

	key := changes.RowKey{}
	for _, i := range relation.key {
		key[relation.columns[i].Name] = string(row[i])
	}

	isAfter, err := r.isAfter(ctx, relation.catalog, key, view)
	return isAfter, r.wrapError("compare a change with the copied rows", err)
}

// isAfter reports whether a row comes after the beginning of a view in its table. Only the server knows the
// order of all types.
func (r *reader) isAfter(ctx context.Context, table *catalogTable, key changes.RowKey, view *changes.View) (isAfter bool, err error) {
	start, types, isSameKey := table.bindKey(view.Key)
	row, _, hasKey := table.bindKey(key)
	if !isSameKey || !hasKey {
		return false, r.copyGap(fmt.Errorf("%s changed while its first copy was interrupted, and the change lacks the key that the copy used: %w", view.Table, connectors.ErrGap))
	}

	if len(types) == 1 && (types[0] == pgtype.Int2OID || types[0] == pgtype.Int4OID || types[0] == pgtype.Int8OID) {
		number, err := strconv.ParseInt(string(row[0]), 10, 64)
		first, firstErr := strconv.ParseInt(string(start[0]), 10, 64)
		if err == nil && firstErr == nil {
			return number > first, nil
		}
	}

	if len(types) == 1 && types[0] == pgtype.UUIDOID {
		return string(row[0]) > string(start[0]), nil
	}

	if view.Order != 0 && view.Order != table.keyStamp().Order && cdc.Rewritten.Stops(r.config.Consume, r.config.OnRewrite) {
		return false, r.reportReordered(table)
	}

	// The empty half of the union gives the values the collations of the columns.
	places := make([]string, len(row))
	for i := range places {
		places[i] = "$" + strconv.Itoa(len(start)+i+1)
	}

	sql := fmt.Sprintf("SELECT FROM (SELECT %s FROM %s WHERE false UNION ALL SELECT %s) changed WHERE %s",
		dial.QuoteList(table.keyNames()), table.from(), strings.Join(places, ", "), table.afterKey())
	err = r.catalog.use(ctx, func(conn *pgx.Conn) error {
		tag, err := conn.PgConn().ExecParams(ctx, sql, slices.Concat(start, row), slices.Concat(types, types), nil, nil).Close()
		isAfter = tag.RowsAffected() > 0
		return err
	})
	return isAfter, err
}
