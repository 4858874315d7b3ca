package capture

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/go-mysql-org/go-mysql/client"
	gomysql "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"

	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

const (
	// Heartbeat is how often an idle server shows that it is still there, unless a route chooses otherwise.
	Heartbeat = 2 * time.Second
	// closeTimeout bounds the attempt to end the session on the server.
	closeTimeout = 500 * time.Millisecond
	// allowPauses keeps the session while a slow output takes no events. The server would give up after a minute.
	allowPauses = "SET SESSION net_write_timeout = 3600"
)

// Log is a session in which the server sends its binary log.
type Log struct {
	decoder
	syncer   *replication.BinlogSyncer
	receiver *receiver

	// life ends with Close, or when the server shuts down.
	life   wait.Lifetime
	endRun func(bug error)
	// isWaiting means that the reader has taken all events.
	isWaiting atomic.Bool
}

// OpenLog lets the server send everything after some transactions. isWanted picks the tables whose rows are read,
// by their folded names.
func (s *Server) OpenLog(ctx context.Context, serverID uint32, heartbeat time.Duration, after binlog.History, isWanted func(binlog.Name) bool) (*Log, error) {
	set, err := after.Set()
	if err != nil {
		return nil, s.report.WrapError("start reading the binary log", err)
	}

	log, err := s.newLog(ctx, serverID, heartbeat, allowPauses)
	if err != nil {
		return nil, err
	}

	log.isWanted = isWanted
	return log.started(log.syncer.StartSyncGTID(set))
}

// OpenSideLog opens a log beside the one of a stream. It has its own server id, so that it doesn't disconnect another reader.
func (s *Server) OpenSideLog(ctx context.Context, after binlog.History) (*Log, error) {
	serverID := 1<<31 | rand.Uint32() // #nosec G404 -- the number only has to be rare
	if !s.IsMariaDB {
		return s.OpenLog(ctx, serverID, Heartbeat, after, nil)
	}

	// StartSyncGTID would ask for the strict mode, which refuses to start after a GTID that never existed.
	log, err := s.newLog(ctx, serverID, Heartbeat, allowPauses+", @slave_connect_state = '"+after.String()+"'")
	if err != nil {
		return nil, err
	}

	return log.started(log.syncer.StartSync(gomysql.Position{}))
}

func (s *Server) newLog(ctx context.Context, serverID uint32, heartbeat time.Duration, setup string) (*Log, error) {
	config, err := s.config.Replication(ctx, s.DB, dial.ReplicationOptions{ServerID: serverID, IsMariaDB: s.IsMariaDB, Heartbeat: heartbeat})
	if err != nil {
		return nil, s.report.WrapError("connect", err)
	}

	config.Option = func(conn *client.Conn) error {
		_, err := conn.Execute(setup)
		return err
	}

	log := &Log{decoder: decoder{server: s, maps: map[string]*TableMap{}, savepoints: map[string]int{}}, life: wait.NewLifetime()}
	log.endRun = panics.Supervisor(ctx)
	log.receiver = newReceiver(log.life, &config)
	log.syncer = replication.NewBinlogSyncer(config)
	return log, nil
}

func (l *Log) started(streamer *replication.BinlogStreamer, err error) (*Log, error) {
	if err != nil {
		l.Close()
		return nil, l.server.report.WrapError("start reading the binary log", err)
	}

	go l.receiver.awaitFailure(streamer)
	if l.server.IsMariaDB {
		go l.leaveAtShutdown()
	}

	return l, nil
}

// leaveAtShutdown disconnects once the server accepts no more sessions. MariaDB doesn't stop while it is
// sending an event, and a reader with a blocked output takes none.
func (l *Log) leaveAtShutdown() {
	defer panics.Recover(l.endRun)

	for wait.Sleep(l.life, time.Second) == nil {
		if l.isWaiting.Load() {
			continue
		}

		if err := l.server.DB.PingContext(l.life); err != nil && dial.Code(err) == 0 && l.life.Err() == nil {
			l.life.End()
			l.syncer.Close()
		}
	}
}

// SkipRows makes the log leave out the rows of all tables.
func (l *Log) SkipRows() { l.isWanted = func(binlog.Name) bool { return false } }

// AwaitEvent returns when an event has arrived.
func (l *Log) AwaitEvent(ctx context.Context) (err error) {
	if len(l.received) > 0 {
		return nil
	}

	l.isWaiting.Store(true)
	defer l.isWaiting.Store(false)

	l.received, err = l.receiver.nextGroup(ctx)
	if err != nil && l.life.Err() != nil {
		return fmt.Errorf("the server has stopped: %w", gomysql.ErrBadConn)
	}

	if malformed, ok := errors.AsType[*replication.EventError](err); ok { // its text may quote values of the event
		return fmt.Errorf("the %s before offset %d can't be decoded", malformed.Header.EventType, malformed.Header.LogPos)
	}

	return err
}

// ProbeLog checks the replication privilege, for which the only way is to start a reader.
func (s *Server) ProbeLog(ctx context.Context, after binlog.History) error {
	log, err := s.OpenSideLog(ctx, after)
	if err == nil {
		log.Close()
	}

	return err
}

// Close also ends the session on the server, which would notice only at its next event.
func (l *Log) Close() {
	l.life.End()
	if session := l.syncer.LastConnectionID(); session > 0 {
		ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
		defer cancel()

		l.server.requestKill(ctx, uint64(session), isSendingLog)
	}

	l.syncer.Close()
}

// HasArrived reports whether Next would not wait for the server.
func (l *Log) HasArrived() bool {
	return len(l.received) > 0 || len(l.receiver.groups) > 0 || l.isEnding
}

// Next waits for an entry, which is valid until the next call. If ctx ends, a later call continues at the same place.
func (l *Log) Next(ctx context.Context) (*Entry, error) {
	if l.isEnding {
		l.entry.Kind = l.end()
		return &l.entry, nil
	}

	if err := l.AwaitEvent(ctx); err != nil {
		return nil, err
	}

	if err := l.decodeNext(ctx); err != nil {
		return nil, err
	}

	return &l.entry, nil
}

// nextMark skips to the next transaction. It is used instead of Next.
func (l *Log) nextMark(ctx context.Context) (binlog.Mark, error) {
	for {
		if err := l.AwaitEvent(ctx); err != nil {
			return binlog.Mark{}, err
		}

		event := l.received[0]
		if l.received = l.received[1:]; l.entry.Mark.Observe(event) {
			return l.entry.Mark, nil
		}
	}
}
