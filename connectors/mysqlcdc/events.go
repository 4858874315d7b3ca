package mysqlcdc

import (
	"context"
	"fmt"
	"slices"

	"github.com/go-mysql-org/go-mysql/replication"

	"github.com/mqbridge/mqb/connectors"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
)

// handleEvent follows the transactions. Changes of our tables become pending.
func (r *reader) handleEvent(ctx context.Context, event *replication.BinlogEvent) error {
	switch sent := event.Event.(type) {
	case *replication.FormatDescriptionEvent:
		r.stream.SetFormat(event.RawData)
		clear(r.mapped) // the server has restarted, and renumbered its tables
	case *replication.GTIDEvent, *replication.GtidTaggedLogEvent, *replication.MariadbGTIDEvent:
		begin, err := r.ReadBegin(event)
		if err != nil {
			return err
		}

		return r.begin(begin)
	case *replication.QueryEvent:
		return r.handleStatement(ctx, sent)
	case *replication.ExecuteLoadQueryEvent:
		return r.handleStatement(ctx, binlog.LoadStatement(sent, event.RawData))
	case *replication.TableMapEvent:
		r.mapTable(sent, event.RawData)
	case *replication.XIDEvent:
		r.commit()
	case *replication.TransactionPayloadEvent:
		unpacked, err := r.stream.Unpack(sent)
		r.events = append(unpacked, r.events...)
		return err
	case *replication.RowsEvent:
		return r.handleRows(ctx, event.Header.EventType, sent)
	case *replication.GenericEvent:
		switch event.Header.EventType {
		case replication.XA_PREPARE_LOG_EVENT:
			r.commit()
		case replication.INCIDENT_EVENT:
			return r.Gap(capture.ErrIncident)
		}
	}

	return nil
}

func (r *reader) begin(begin binlog.Begin) error {
	id := begin.GTID
	if r.next.changes > 0 && r.next.inside != id.String() {
		return r.Gap(fmt.Errorf("the position is inside transaction %s, and the server continues with %s: %w", r.next.inside, id, connectors.ErrGap))
	}

	if len(r.mapped) > maxMapped {
		clear(r.mapped)
	}

	r.transaction = transaction{isOpen: true, isBlock: begin.IsBlock, isXA: begin.IsXA, gtid: id, number: firstNumber(r.next.history), skip: r.next.changes, dropped: r.next.dropped}
	if err := r.skipCopied(); err != nil {
		return err
	}

	if r.positions != nil {
		r.positions.transactions = append(r.positions.transactions, batchTransaction{id, r.next.backfill, r.next.dropped, r.next.version})
	}

	return nil
}

func (r *reader) commit() {
	if !r.transaction.isOpen {
		return
	}

	r.next.history.Add(r.transaction.gtid)
	r.next.version = r.lastVersion()
	r.next.inside, r.next.changes, r.next.dropped = "", 0, r.transaction.dropped
	r.transaction.isOpen = false
}

// lastVersion returns the version of the last change that was received in the open transaction.
func (r *reader) lastVersion() int64 {
	return max(r.next.version, r.transaction.number) + r.transaction.changes
}

func (r *reader) handleRows(ctx context.Context, kind replication.EventType, sent *replication.RowsEvent) error {
	switch {
	case !r.has(sent.Table.Schema, sent.Table.Table):
		return nil
	case kind == replication.PARTIAL_UPDATE_ROWS_EVENT:
		return connectors.Permanent(r.Describe("read the binary log", fmt.Errorf("transaction %s has only parts of JSON values", r.transaction.gtid)), "set binlog_row_value_options = ''")
	case r.transaction.isXA:
		return connectors.Permanent(r.Describe("read the binary log", fmt.Errorf("%s.%s was changed in an XA transaction, of which the log doesn't say whether it is committed", sent.Table.Schema, sent.Table.Table)),
			"use plain transactions for this table, then run mqbctl checkpoint reset "+r.spec.Name)
	}

	table, err := r.tableOf(ctx, sent.Table)
	if err != nil {
		return err
	}

	if capture.LacksValues(sent, len(table.prefixes)) {
		return r.Gap(fmt.Errorf("transaction %s changed %s.%s in a session whose binlog_row_image isn't FULL, so the log has only a part of its rows: %w", r.transaction.gtid, sent.Table.Schema, sent.Table.Table, connectors.ErrGap))
	}

	if len(r.transaction.dropped) > 0 {
		if name := r.Fold(binlog.Name{Schema: string(table.schema), Table: string(table.name)}); slices.Contains(r.transaction.dropped, name.String()) {
			if err := r.reportRewrite("changed " + name.String() + ", which was replaced in a session without logging"); err != nil {
				return err
			}

			r.transaction.forgetDropped(name)
		}
	}

	data, err := dial.RowData(kind, sent)
	if len(data) > 0 {
		r.pending = pendingRows{table: table, operation: sent.Type().String(), data: data, logged: sent.ColumnBitmap1, loggedAfter: sent.ColumnBitmap2}
	}

	return err
}
