package mysqlcdc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/go-mysql-org/go-mysql/replication"

	"github.com/mqbridge/mqb/connectors"
)

// handleEvent follows the transactions. Changes of our tables become pending.
func (r *reader) handleEvent(ctx context.Context, event *replication.BinlogEvent) error {
	switch sent := event.Event.(type) {
	case *replication.FormatDescriptionEvent:
		r.format, r.parser = event.RawData, nil
		clear(r.described) // the server has restarted, and renumbered its tables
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

	r.transaction = transaction{isOpen: true, isBlock: isBlock, gtid: id, number: firstNumber(r.next.history), skip: r.next.changes}
	if err := r.skipCopied(); err != nil {
		return err
	}

	if r.positions != nil {
		r.positions.transactions = append(r.positions.transactions, batchTransaction{id, r.next.backfill})
	}

	return nil
}

func (r *reader) commit() {
	if !r.transaction.isOpen {
		return
	}

	r.next.history.add(r.transaction.gtid)
	r.next.inside, r.next.changes = "", 0
	r.transaction.isOpen = false
}

var (
	comment   = regexp.MustCompile(`(?s)/\*.*?\*/|--\s[^\n]*\n|#[^\n]*\n`)
	firstWord = regexp.MustCompile(`^\s*(\w+)`)
	truncated = regexp.MustCompile("(?i)^\\s*TRUNCATE\\s+(?:TABLE\\s+)?(?:(?:[`\"]([^`\"]+)[`\"]|([^`\"\\s.;]+))\\s*\\.\\s*)?(?:[`\"]([^`\"]+)[`\"]|([^`\"\\s.;]+))")
)

// changedSchema returns which of our databases a statement may have changed, or "". The statement ran
// in a database, and may name others.
func (r *reader) changedSchema(sent *replication.QueryEvent) string {
	if r.hasSchema(sent.Schema) {
		return string(sent.Schema)
	}

	for schema := range r.tables {
		if regexp.MustCompile("(?i)\\b" + regexp.QuoteMeta(schema) + "[`\"]?\\s*\\.").Match(sent.Query) {
			return schema
		}
	}

	return ""
}

// wordOf returns the first word of a statement, in capitals. It is "" before a comment.
func wordOf(query string) string {
	match := firstWord.FindStringSubmatch(query)
	if match == nil {
		return ""
	}

	return strings.ToUpper(match[1])
}

// handleStatement follows transactions, and finds changes that come as statements.
func (r *reader) handleStatement(ctx context.Context, sent *replication.QueryEvent) error {
	query := string(sent.Query)
	word := wordOf(query)
	if word == "" || word == "TRUNCATE" {
		query = comment.ReplaceAllString(query, " ")
		word = wordOf(query)
	}

	switch word {
	case "BEGIN":
		r.transaction.isBlock = true
		return nil
	case "COMMIT":
		r.commit()
		return nil
	case "ROLLBACK":
		if !strings.Contains(strings.ToUpper(query), " TO ") { // a savepoint
			r.commit()
		}

		return nil
	case "XA":
		r.transaction.isXA = strings.Contains(strings.ToUpper(query), "START")
		r.transaction.isBlock = r.transaction.isBlock || r.transaction.isXA
	case "INSERT", "UPDATE", "DELETE", "REPLACE", "LOAD", "WITH":
		if schema := r.changedSchema(sent); schema != "" {
			return r.gap(fmt.Errorf("transaction %s changed rows of database %s with binlog_format = STATEMENT, so the log has no rows: %w", r.transaction.gtid, schema, connectors.ErrGap))
		}
	case "TRUNCATE":
		if match := truncated.FindStringSubmatch(query); match != nil {
			schema, name := match[1]+match[2], match[3]+match[4]
			schema = cmp.Or(schema, string(sent.Schema))

			if r.ignoresCase {
				schema, name = strings.ToLower(schema), strings.ToLower(name)
			}

			if r.has([]byte(schema), []byte(name)) {
				if r.transaction.isPartlyCopied {
					return r.gap(fmt.Errorf("%s.%s was truncated while its first copy was interrupted: %w", schema, name, connectors.ErrGap))
				}

				r.pending = pendingRows{table: &table{schema: []byte(schema), name: []byte(name)}, operation: "truncate"}
				return nil // the transaction ends after it
			}
		}
	}

	if !r.transaction.isBlock {
		r.commit()
	}

	return nil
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

	if lacksValues(sent) {
		return r.gap(fmt.Errorf("transaction %s changed %s.%s in a session whose binlog_row_image isn't FULL, so the log has only a part of its rows: %w", r.transaction.gtid, sent.Table.Schema, sent.Table.Table, connectors.ErrGap))
	}

	table, err := r.describeTable(ctx, sent.Table)
	if err != nil {
		return err
	}

	r.pending = pendingRows{table: table, operation: sent.Type().String(), rows: sent.Rows, skipped: sent.SkippedColumns}
	return nil
}

// lacksValues reports whether a new row has columns that are neither logged with it nor with
// the old one. Consumers would mistake them for NULL. A deleted row needs only its key.
func lacksValues(sent *replication.RowsEvent) bool {
	isUpdate := sent.Type() == replication.EnumRowsEventTypeUpdate
	if sent.Type() == replication.EnumRowsEventTypeDelete {
		return false
	}

	for i, skipped := range sent.SkippedColumns {
		if isUpdate && i%2 == 0 { // the old row
			continue
		}

		if slices.ContainsFunc(skipped, func(column int) bool { return !isUpdate || slices.Contains(sent.SkippedColumns[i-1], column) }) {
			return true
		}
	}

	return false
}

// unpack replaces a compressed transaction by its events. The library decodes them without our
// settings, such as the time zone, so they are decoded again.
func (r *reader) unpack(sent *replication.TransactionPayloadEvent) error {
	if r.parser == nil {
		r.parser = replication.NewBinlogParser()
		r.parser.SetTimestampStringLocation(time.UTC)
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
