package capture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/go-mysql-org/go-mysql/replication"

	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

// maxMaps bounds the names of tables that a decoder remembers.
const maxMaps = 4096

// EntryKind says what an Entry means.
type EntryKind uint8

const (
	// EntryNone is an event without a meaning for the reader, such as a heartbeat.
	EntryNone EntryKind = iota
	// EntryBegin begins a transaction. If the previous one has no EntryEnd, a crash of the server has rolled it back.
	EntryBegin
	// EntryRows has changes of a wanted table.
	EntryRows
	// EntryStatement has a statement, which may concern any table.
	EntryStatement
	// EntryUndo says that the transaction has taken back some of its EntryRows. The server logs such rows only if the
	// transaction has also done something that can't be undone.
	EntryUndo
	// EntryPrepare ends the rows of an XA transaction. A later statement commits them, unless IsCommitted is set.
	EntryPrepare
	// EntryEnd ends a transaction.
	EntryEnd
)

// Entry is a step of a Log.
type Entry struct {
	Kind EntryKind
	// Transaction is the one that the entry belongs to.
	Transaction binlog.Begin
	// Mark is that of the transaction. It may still be zero at EntryBegin.
	Mark binlog.Mark
	// CommitMillis is the time of its commit, since 1970. Only MySQL 8 logs more than the second, and the time on the
	// first server if this one is a replica.
	CommitMillis int64
	Rows         Rows
	// Statement has folded names of tables. Query is its text in UTF-8.
	Statement   binlog.Statement
	Query       string
	Session     binlog.Session
	IsCommitted bool
}

// decoder turns the events of the binary log into entries.
type decoder struct {
	server   *Server
	isWanted func(binlog.Name) bool
	entry    Entry

	// received has the events that wait. The first unpacked of them are those of a compressed transaction.
	received []*replication.BinlogEvent
	unpacked int
	// checksumBytes end each event that wasn't unpacked.
	checksumBytes int

	// maps finds tables by their names as the log spells them. It has nil for those that aren't wanted.
	maps    map[string]*TableMap
	nameKey []byte

	// isEnding means that the last entry was the last of its transaction.
	isOpen, isEnding bool
	// rowEntries counts those of the transaction, and savepoints has that count for each savepoint.
	rowEntries int
	savepoints map[string]int
}

var errIncident = fmt.Errorf("the server reports that changes are missing in its log, for example since they exceeded max_binlog_stmt_cache_size: %w", fault.ErrGap)

// decodeNext reads the first received event. After an error, that event stays.
func (d *decoder) decodeNext(ctx context.Context) (err error) {
	event := d.received[0]
	d.entry.Mark.Observe(event)
	if sent, ok := event.Event.(*replication.TransactionPayloadEvent); ok {
		d.entry.Kind = EntryNone
		d.received, d.unpacked = slices.Concat(sent.Events, d.received[1:]), len(sent.Events)
		return nil
	}

	if d.entry.Kind, err = d.decode(ctx, event); err == nil {
		d.received[0], d.received, d.unpacked = nil, d.received[1:], max(0, d.unpacked-1)
	}

	return err
}

func (d *decoder) decode(ctx context.Context, event *replication.BinlogEvent) (EntryKind, error) {
	switch sent := event.Event.(type) {
	case *replication.FormatDescriptionEvent:
		if d.checksumBytes = 0; sent.ChecksumAlgorithm == replication.BINLOG_CHECKSUM_ALG_CRC32 {
			d.checksumBytes = replication.BinlogChecksumLength
		}

		clear(d.maps) // the server may have restarted, and renumbered its tables
	case *replication.MariadbGTIDEvent:
		d.entry.CommitMillis = int64(event.Header.Timestamp) * 1000
		return d.begin(binlog.BeginOfMariaDB(sent)), nil
	case *replication.GTIDEvent:
		if event.Header.EventType == replication.ANONYMOUS_GTID_EVENT {
			return EntryNone, d.refuse("a transaction has no GTID", "set gtid_mode = ON")
		}

		d.entry.CommitMillis = cmp.Or(int64(sent.OriginalCommitTimestamp/1000), int64(event.Header.Timestamp)*1000)

		return d.begin(binlog.BeginOfMySQL(sent)), nil
	case *replication.GtidTaggedLogEvent:
		return EntryNone, d.refuse("a transaction has a GTID with a tag", "write without tags in gtid_next")
	case *replication.QueryEvent:
		return d.decodeStatement(ctx, sent)
	case *replication.ExecuteLoadQueryEvent:
		return d.decodeStatement(ctx, binlog.LoadStatement(sent, event.RawData))
	case *replication.TableMapEvent:
		d.mapTable(sent, event.RawData)
	case *replication.RowsEvent:
		return d.decodeRows(event.Header.EventType, sent)
	case *replication.XIDEvent:
		return d.end(), nil
	case *replication.GenericEvent:
		switch event.Header.EventType {
		case replication.XA_PREPARE_LOG_EVENT: // MySQL also logs XA COMMIT … ONE PHASE in this way
			d.entry.IsCommitted, d.isEnding = len(sent.Data) > 0 && sent.Data[0] != 0, true
			return EntryPrepare, nil
		case replication.INCIDENT_EVENT:
			return EntryNone, d.server.report.Gap(errIncident)
		}
	}

	return EntryNone, nil
}

func (d *decoder) refuse(problem, remedy string) error {
	return fault.Permanent(d.server.report.Describe("read the binary log", errors.New(problem)), remedy)
}

func (d *decoder) begin(begin binlog.Begin) EntryKind {
	if len(d.maps) > maxMaps {
		clear(d.maps)
	}

	clear(d.savepoints)
	d.entry.Transaction, d.isOpen, d.rowEntries = begin, true, 0
	return EntryBegin
}

func (d *decoder) end() EntryKind {
	if d.isEnding = false; !d.isOpen {
		return EntryNone
	}

	d.isOpen = false
	return EntryEnd
}

func (d *decoder) decodeStatement(ctx context.Context, sent *replication.QueryEvent) (EntryKind, error) {
	transaction := &d.entry.Transaction
	if string(sent.Query) == "BEGIN" {
		transaction.IsBlock = true
		return EntryNone, nil
	}

	if err := d.parseStatement(ctx, sent); err != nil {
		return EntryNone, err
	}

	savepoint := strings.ToLower(d.entry.Statement.Savepoint)
	switch d.entry.Statement.Verb {
	case "COMMIT", "XA COMMIT", "XA ROLLBACK":
		d.isEnding = true
	case "SAVEPOINT":
		d.savepoints[savepoint] = d.rowEntries
	case "ROLLBACK":
		if d.isEnding = savepoint == ""; d.rowEntries > d.savepoints[savepoint] {
			return EntryUndo, nil
		}
	case "XA START":
		transaction.IsXA, transaction.IsBlock = true, true
	}

	d.isEnding = d.isEnding || !transaction.IsBlock
	return EntryStatement, nil
}

func (d *decoder) parseStatement(ctx context.Context, sent *replication.QueryEvent) error {
	query, session := string(sent.Query), binlog.ParseSession(sent.StatusVars)
	if session.Collation != 0 && !utf8.ValidString(query) { // those that the server writes itself are always UTF-8
		charset, err := d.server.CharsetOf(ctx, session.Collation)
		if err != nil {
			return err
		}

		query = charset.Decode(query)
	}

	statement := binlog.ParseStatement(query, string(sent.Schema), session)
	for i, effect := range statement.Effects {
		statement.Effects[i].Table = d.server.Fold(effect.Table)
	}

	if altered := statement.Alteration; altered != nil {
		altered.Table = d.server.Fold(altered.Table)
	}

	d.entry.Statement, d.entry.Query, d.entry.Session = statement, query, session
	return nil
}
