package sink

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/encode"
	"github.com/mqbridge/mqb/connectors/tx"
)

// upsertSorted writes rows [i, j) one by one in the order of their keys, after the statement in the argument first.
//
// With a version, partitions share keys. Rows of several kinds need several statements, and if each sorted only its
// own rows, the partitions would lock the keys in different orders and deadlock again and again.
func (w *postgresWriter) upsertSorted(ctx context.Context, x *encode.Target, txn *tx.Txn, i, j int, first string) error {
	if err := w.exec(ctx, joinStatements(first, "DELETE FROM "+x.NumberedTable())); err != nil {
		return err
	}

	sorted, err := w.sortByKey(ctx, x, txn, i, j)
	if err != nil {
		return err
	}

	if w.sortedQueue == nil || w.sortedQueue.target != x {
		w.sortedQueue = &pipeline{writer: w, target: x}
	}

	for _, row := range sorted {
		if err := w.sortedQueue.AddUpserts(ctx, txn, row, row+1); err != nil {
			return err
		}
	}

	return w.sortedQueue.Flush(ctx)
}

// sortByKey returns the indexes of rows [i, j). The server sorts them, so that the order is that of an upsert from COPY.
func (w *postgresWriter) sortByKey(ctx context.Context, x *encode.Target, txn *tx.Txn, i, j int) (sorted []int, err error) {
	byKind := map[encode.RowKind][]int{}
	for row := i; row < j; row++ {
		byKind[txn.Kind(row)] = append(byKind[txn.Kind(row)], row)
	}

	w.stagedRows += j - i
	for _, kind := range slices.Sorted(maps.Keys(byKind)) {
		var encoded bytes.Buffer
		for _, row := range byKind[kind] {
			encoded.Write(txn.Encoded(row, row+1))
		}

		if _, err := w.pg.CopyFrom(ctx, encode.CopyStream(kind, &encoded), x.CopyStatement(kind, true).Copy); err != nil {
			return nil, err
		}

		sorted = append(sorted, byKind[kind]...)
	}

	rows, _ := w.conn.Query(ctx, x.KeyRanksSQL(), pgx.QueryExecModeExec) // CollectRows returns the error
	ranks, err := pgx.CollectRows(rows, pgx.RowTo[int])
	if err != nil {
		return nil, err
	}

	rankOf := make([]int, j-i)
	for n, row := range sorted {
		rankOf[row-i] = ranks[n]
	}

	slices.SortFunc(sorted, func(a, b int) int { return cmp.Or(rankOf[a-i]-rankOf[b-i], a-b) })
	return sorted, nil
}
