package mysqlcdc

import (
	"context"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/cdc"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
)

// handleEntry follows the transactions. Changes of our tables become pending.
func (r *reader) handleEntry(ctx context.Context, entry *capture.Entry) error {
	r.transaction.mark, r.transaction.time = entry.Mark, entry.CommitMillis

	switch entry.Kind {
	case capture.EntryBegin:
		return r.begin(entry.Transaction.GTID)
	case capture.EntryRows:
		return r.handleRows(ctx, &entry.Rows, entry.Transaction.IsXA)
	case capture.EntryStatement:
		return r.handleStatement(ctx, entry)
	case capture.EntryUndo:
		return r.Gap(fmt.Errorf("transaction %s took back changes that are in the log, since it also used a temporary table or one without transactions: %w", r.transaction.gtid, connectors.ErrGap))
	case capture.EntryEnd:
		r.commit()
	}

	return nil
}

func (r *reader) begin(id binlog.GTID) error {
	if r.next.changes > 0 && r.next.inside != id.String() {
		return r.Gap(fmt.Errorf("the position is inside transaction %s, and the server continues with %s: %w", r.next.inside, id, connectors.ErrGap))
	}

	if len(r.mapped) > maxMapped {
		clear(r.mapped)
	}

	r.transaction = transaction{isOpen: true, gtid: id, number: firstNumber(r.next.history), skip: cdc.Completed(r.next.changes, r.next.isHalfway), dropped: r.next.dropped, types: r.next.types}
	if err := r.skipCopied(); err != nil {
		return err
	}

	if r.positions != nil {
		r.positions.begin(id, &r.next)
	}

	return nil
}

func (r *reader) commit() {
	r.advanceMark()
	r.next.history.Add(r.transaction.gtid)
	r.next.version = r.lastVersion()
	r.next.inside, r.next.changes, r.next.isHalfway, r.next.dropped = "", 0, false, r.transaction.dropped
	r.next.types, r.transaction.isOpen = r.transaction.types, false
	r.confirmTypes()
}

// lastVersion returns the version of the last change that was received in the open transaction.
func (r *reader) lastVersion() int64 {
	return max(r.next.version, r.transaction.number) + r.transaction.changes*r.KeyChanges.Width()
}

func (r *reader) handleRows(ctx context.Context, rows *capture.Rows, isXA bool) error {
	switch {
	case rows.HasPartialJSON:
		return connectors.Permanent(r.Describe("read the binary log", fmt.Errorf("transaction %s has only parts of JSON values", r.transaction.gtid)), "set binlog_row_value_options = ''")
	case isXA:
		return connectors.Permanent(r.Describe("read the binary log", fmt.Errorf("%s was changed in an XA transaction, of which the log doesn't say whether it is committed", rows.Map.Name)),
			"use plain transactions for this table. Then, "+r.GapHint)
	}

	table, err := r.tableOf(ctx, rows.Map)
	if err != nil {
		return err
	}

	if rows.LacksValues(len(table.prefixes)) {
		return r.Gap(fmt.Errorf("transaction %s changed %s in a session whose binlog_row_image isn't FULL, so the log has only a part of its rows: %w", r.transaction.gtid, rows.Map.Name, connectors.ErrGap))
	}

	if len(r.transaction.dropped) > 0 {
		if name := rows.Map.Folded; slices.Contains(r.transaction.dropped, name.String()) {
			if err := r.reportRewrite(cdc.Rewritten, "changed "+name.String()+", which was replaced in a session without logging"); err != nil {
				return err
			}

			r.transaction.forgetDropped(name)
		}
	}

	if len(rows.Data) > 0 {
		r.pending = pendingRows{table, *rows}
	}

	return nil
}
