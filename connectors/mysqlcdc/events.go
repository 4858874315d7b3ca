package mysqlcdc

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/go-mysql-org/go-mysql/replication"

	"github.com/mqbridge/mqb/connectors"
	dial "github.com/mqbridge/mqb/internal/dial/mysql"
	"github.com/mqbridge/mqb/internal/dial/mysql/binlog"
)

// handleEvent follows the transactions. Changes of our tables become pending.
func (r *reader) handleEvent(ctx context.Context, event *replication.BinlogEvent) error {
	switch sent := event.Event.(type) {
	case *replication.FormatDescriptionEvent:
		r.format, r.parser = event.RawData, nil
		clear(r.mapped) // the server has restarted, and renumbered its tables
	case *replication.GTIDEvent:
		if event.Header.EventType == replication.ANONYMOUS_GTID_EVENT {
			return connectors.Permanent(r.describe("read the binary log", errors.New("a transaction has no GTID")), "set gtid_mode = ON")
		}

		return r.begin(gtid{server: [16]byte(sent.SID), number: uint64(sent.GNO)}, false)
	case *replication.GtidTaggedLogEvent:
		return connectors.Permanent(r.describe("read the binary log", errors.New("a transaction has a GTID with a tag")), "write without tags in gtid_next")
	case *replication.MariadbGTIDEvent:
		if err := r.begin(gtid{domain: sent.GTID.DomainID, origin: sent.GTID.ServerID, number: sent.GTID.SequenceNumber}, !sent.IsStandalone()); err != nil {
			return err
		}

		const preparedXA = 64 // the library has no name for this flag
		r.transaction.isXA = sent.Flags&preparedXA != 0
	case *replication.QueryEvent:
		return r.handleStatement(ctx, sent)
	case *replication.ExecuteLoadQueryEvent:
		return r.handleStatement(ctx, binlog.LoadStatement(sent, event.RawData))
	case *replication.TableMapEvent:
		r.mapTable(sent, event.RawData)
	case *replication.XIDEvent:
		r.commit()
	case *replication.TransactionPayloadEvent:
		return r.unpack(sent)
	case *replication.RowsEvent:
		return r.handleRows(ctx, event.Header.EventType, sent)
	case *replication.GenericEvent:
		switch event.Header.EventType {
		case replication.XA_PREPARE_LOG_EVENT:
			r.commit()
		case replication.INCIDENT_EVENT:
			return r.gap(fmt.Errorf("the server reports that changes are missing in its log, for example since they exceeded max_binlog_stmt_cache_size: %w", connectors.ErrGap))
		}
	}

	return nil
}

func (r *reader) begin(id gtid, isBlock bool) error {
	if r.next.changes > 0 && r.next.inside != id.String() {
		return r.gap(fmt.Errorf("the position is inside transaction %s, and the server continues with %s: %w", r.next.inside, id, connectors.ErrGap))
	}

	if len(r.mapped) > maxMapped {
		clear(r.mapped)
	}

	r.transaction = transaction{isOpen: true, isBlock: isBlock, gtid: id, number: firstNumber(r.next.history), skip: r.next.changes, dropped: r.next.dropped}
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

	r.next.history.add(r.transaction.gtid)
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
		return connectors.Permanent(r.describe("read the binary log", fmt.Errorf("transaction %s has only parts of JSON values", r.transaction.gtid)), "set binlog_row_value_options = ''")
	case r.transaction.isXA:
		return connectors.Permanent(r.describe("read the binary log", fmt.Errorf("%s.%s was changed in an XA transaction, of which the log doesn't say whether it is committed", sent.Table.Schema, sent.Table.Table)),
			"use plain transactions for this table, then run mqbctl checkpoint reset "+r.spec.Name)
	}

	table, err := r.tableOf(ctx, sent.Table)
	if err != nil {
		return err
	}

	if lacksValues(sent, len(table.prefixes)) {
		return r.gap(fmt.Errorf("transaction %s changed %s.%s in a session whose binlog_row_image isn't FULL, so the log has only a part of its rows: %w", r.transaction.gtid, sent.Table.Schema, sent.Table.Table, connectors.ErrGap))
	}

	if len(r.transaction.dropped) > 0 {
		if name := r.fold(binlog.Name{Schema: string(table.schema), Table: string(table.name)}); slices.Contains(r.transaction.dropped, name.String()) {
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

// lacksValues reports whether a new row has columns that are neither logged with it nor with
// the old one. Consumers would mistake them for NULL. A deleted row needs only its key.
func lacksValues(sent *replication.RowsEvent, columns int) bool {
	if sent.Type() == replication.EnumRowsEventTypeDelete {
		return false
	}

	has := func(logged []byte, i int) bool { return i/8 < len(logged) && logged[i/8]&(1<<(i%8)) != 0 }
	for i := range columns {
		if !has(sent.ColumnBitmap1, i) && !has(sent.ColumnBitmap2, i) {
			return true
		}
	}

	return false
}

// unpack replaces a compressed transaction by its events. The library decodes them without our
// settings, so they are decoded again.
func (r *reader) unpack(sent *replication.TransactionPayloadEvent) error {
	if r.parser == nil {
		r.parser = replication.NewBinlogParser()
		r.parser.SetRowsEventDecodeFunc(dial.KeepRowData)
		format := slices.Clone(r.format)
		format[len(format)-5] = byte(replication.BINLOG_CHECKSUM_ALG_OFF) // only the whole transaction has a checksum
		if _, err := r.parser.Parse(format); err != nil {
			return err
		}
	}

	events := make([]*replication.BinlogEvent, 0, len(sent.Events)+len(r.events))
	for _, event := range sent.Events {
		decoded, err := r.parser.Parse(event.RawData)
		if err != nil {
			return err
		}

		events = append(events, decoded)
	}

	r.events = append(events, r.events...)
	return nil
}
