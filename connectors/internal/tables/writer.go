package tables

import (
	"context"
	"errors"
	"sync"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

// Writer is the writer of an output without transactions. Each table gets its messages in one write, in their order.
type Writer struct {
	tables *Set[connectors.PlainWriter]
	spare  sync.Pool // of *message.Batch
	life   wait.Lifetime
}

// NewWriter returns a writer for tables whose own writers are concurrent, and hold nothing that needs Close.
func NewWriter(tables *Set[connectors.PlainWriter]) *Writer {
	return &Writer{tables: tables, life: wait.NewLifetime(), spare: sync.Pool{New: func() any { return message.NewBatch() }}}
}

// Close implements connectors.Writer.
func (w *Writer) Close() error { return w.life.Close() }

// WritesConcurrently implements connectors.ConcurrentWriter.
func (w *Writer) WritesConcurrently() {}

// Write implements connectors.PlainWriter.
func (w *Writer) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	ctx, cancel := w.life.Limit(ctx)
	defer cancel()

	var refused connectors.RowsError
	var order []connectors.PlainWriter
	messages := map[connectors.PlainWriter][]int{}
	err := w.tables.Split(ctx, batch, i, j, &refused, func(table connectors.PlainWriter, from, end int) error {
		if messages[table] == nil {
			order = append(order, table)
		}

		for m := from; m < end; m++ {
			messages[table] = append(messages[table], m)
		}

		return nil
	})
	if err != nil {
		return err
	}

	part := w.spare.Get().(*message.Batch)
	defer w.spare.Put(part)

	for _, table := range order {
		part.Clear()
		for _, m := range messages[table] {
			part.AppendFrom(batch, m)
		}

		if err := AddRefused(&refused, table.Write(ctx, part, 0, part.Len()), messages[table]); err != nil {
			return err
		}
	}

	return refused.AsError()
}

// AddRefused adds the rows of a *connectors.RowsError to refused, and returns any other error. indexes has the
// new index of each row, or is nil if they stay.
func AddRefused(refused *connectors.RowsError, err error, indexes []int) error {
	bad, ok := errors.AsType[*connectors.RowsError](err)
	if !ok {
		return err
	}

	for _, row := range bad.Rows {
		if indexes != nil {
			row.Index = indexes[row.Index]
		}

		refused.Rows = append(refused.Rows, row)
	}

	return nil
}
