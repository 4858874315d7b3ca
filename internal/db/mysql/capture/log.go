package capture

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/go-mysql-org/go-mysql/client"
	"github.com/go-mysql-org/go-mysql/replication"

	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/fault"
)

const (
	// eventsAhead is how many events are received in advance. The server limits each to 8 KiB, unless a row is larger.
	eventsAhead = 64
	// closeTimeout bounds the attempt to end the session on the server.
	closeTimeout = 500 * time.Millisecond
)

// Log is a session in which the server sends its binary log.
type Log struct {
	*replication.BinlogStreamer
	server *Server
	syncer *replication.BinlogSyncer
	parser *replication.BinlogParser // for compressed transactions
	format []byte                    // of the log, for parser
}

// OpenLog lets the server send everything after some transactions.
func (s *Server) OpenLog(ctx context.Context, serverID uint32, heartbeat time.Duration, after binlog.History) (*Log, error) {
	config, err := s.config.Replication(ctx, s.DB, dial.ReplicationOptions{ServerID: serverID, IsMariaDB: s.IsMariaDB, Heartbeat: heartbeat, Events: eventsAhead})
	if err != nil {
		return nil, s.report.WrapError("connect", err)
	}

	set, err := after.Set()
	if err != nil {
		return nil, s.report.WrapError("start reading the binary log", err)
	}

	config.Option = allowPauses
	log := &Log{server: s, syncer: replication.NewBinlogSyncer(config)}
	if log.BinlogStreamer, err = log.syncer.StartSyncGTID(set); err != nil {
		log.Close()
		return nil, s.report.WrapError("start reading the binary log", err)
	}

	return log, nil
}

// allowPauses keeps the session while a slow output takes no events. The server would give up after a minute.
func allowPauses(conn *client.Conn) error {
	_, err := conn.Execute("SET SESSION net_write_timeout = 3600")
	return err
}

// ProbeLog checks the replication privilege, for which the only way is to start a reader. This one has its own
// server id, so that it doesn't disconnect another reader.
func (s *Server) ProbeLog(ctx context.Context, heartbeat time.Duration, after binlog.History) error {
	log, err := s.OpenLog(ctx, 1<<31|rand.Uint32(), heartbeat, after) // #nosec G404 -- the number only has to be rare
	if err == nil {
		log.Close()
	}

	return err
}

// Close also ends the session on the server, which would notice only at its next event.
func (l *Log) Close() {
	if session := l.syncer.LastConnectionID(); session > 0 {
		ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
		defer cancel()
		_, _ = l.server.DB.ExecContext(ctx, fmt.Sprintf("KILL %d", session))
	}

	l.syncer.Close()
}

// SetFormat takes the bytes of a format description, which Unpack needs.
func (l *Log) SetFormat(event []byte) { l.format, l.parser = event, nil }

// Unpack returns the events of a compressed transaction. The library decodes them without our
// settings, so they are decoded again.
func (l *Log) Unpack(sent *replication.TransactionPayloadEvent) ([]*replication.BinlogEvent, error) {
	if l.parser == nil {
		l.parser = replication.NewBinlogParser()
		l.parser.SetRowsEventDecodeFunc(dial.KeepRowData)
		format := slices.Clone(l.format)
		format[len(format)-5] = byte(replication.BINLOG_CHECKSUM_ALG_OFF) // only the whole transaction has a checksum
		if _, err := l.parser.Parse(format); err != nil {
			return nil, err
		}
	}

	events := make([]*replication.BinlogEvent, len(sent.Events))
	for i, event := range sent.Events {
		var err error
		if events[i], err = l.parser.Parse(event.RawData); err != nil {
			return nil, err
		}
	}

	return events, nil
}

// ReadBegin reads an event with a GTID of any kind.
func (s *Server) ReadBegin(event *replication.BinlogEvent) (binlog.Begin, error) {
	problem, remedy := "a transaction has a GTID with a tag", "write without tags in gtid_next"
	switch sent := event.Event.(type) {
	case *replication.MariadbGTIDEvent:
		return binlog.BeginOfMariaDB(sent), nil
	case *replication.GTIDEvent:
		if event.Header.EventType != replication.ANONYMOUS_GTID_EVENT {
			return binlog.BeginOfMySQL(sent), nil
		}

		problem, remedy = "a transaction has no GTID", "set gtid_mode = ON"
	}

	return binlog.Begin{}, fault.Permanent(s.report.Describe("read the binary log", errors.New(problem)), remedy)
}

// ErrIncident is the meaning of an incident event.
var ErrIncident = fmt.Errorf("the server reports that changes are missing in its log, for example since they exceeded max_binlog_stmt_cache_size: %w", fault.ErrGap)

// ReadQuery returns a statement in UTF-8, and the settings of its session.
func (s *Server) ReadQuery(ctx context.Context, sent *replication.QueryEvent) (string, binlog.Session, error) {
	query, session := string(sent.Query), binlog.ParseSession(sent.StatusVars)
	if session.Collation == 0 || utf8.ValidString(query) { // those that the server writes itself are always UTF-8
		return query, session, nil
	}

	charset, err := s.CharsetOf(ctx, session.Collation)
	return charset.Decode(query), session, err
}

// LacksValues reports whether a new row has columns that are neither logged with it nor with
// the old one. Consumers would mistake them for NULL. A deleted row needs only its key.
func LacksValues(sent *replication.RowsEvent, columns int) bool {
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
