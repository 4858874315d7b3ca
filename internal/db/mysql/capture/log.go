package capture

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/go-mysql-org/go-mysql/client"
	"github.com/go-mysql-org/go-mysql/replication"

	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
)

const (
	// eventsAhead is how many events are received in advance. The server limits each to 8 KiB, unless a row is larger.
	eventsAhead = 64
	// closeTimeout bounds the attempt to end the session on the server.
	closeTimeout = 500 * time.Millisecond
)

// Log is a session in which the server sends its binary log.
type Log struct {
	decoder
	syncer   *replication.BinlogSyncer
	streamer *replication.BinlogStreamer
}

// OpenLog lets the server send everything after some transactions. isWanted picks the tables whose rows are read,
// by their folded names.
func (s *Server) OpenLog(ctx context.Context, serverID uint32, heartbeat time.Duration, after binlog.History, isWanted func(binlog.Name) bool) (*Log, error) {
	config, err := s.config.Replication(ctx, s.DB, dial.ReplicationOptions{ServerID: serverID, IsMariaDB: s.IsMariaDB, Heartbeat: heartbeat, Events: eventsAhead})
	if err != nil {
		return nil, s.report.WrapError("connect", err)
	}

	set, err := after.Set()
	if err != nil {
		return nil, s.report.WrapError("start reading the binary log", err)
	}

	config.Option = allowPauses
	log := &Log{
		decoder: decoder{server: s, isWanted: isWanted, maps: map[string]*TableMap{}, savepoints: map[string]int{}},
		syncer:  replication.NewBinlogSyncer(config),
	}
	if log.streamer, err = log.syncer.StartSyncGTID(set); err != nil {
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
	log, err := s.OpenLog(ctx, 1<<31|rand.Uint32(), heartbeat, after, nil) // #nosec G404 -- the number only has to be rare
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

// HasArrived reports whether Next would not wait for the server.
func (l *Log) HasArrived() bool {
	if len(l.received) == 0 {
		l.received = l.streamer.DumpEvents()
	}

	return len(l.received) > 0 || l.isEnding
}

// Next waits for an entry, which is valid until the next call. If ctx ends, a later call continues at the same place.
func (l *Log) Next(ctx context.Context) (*Entry, error) {
	if l.isEnding {
		l.entry.Kind = l.end()
		return &l.entry, nil
	}

	if !l.HasArrived() {
		event, err := l.streamer.GetEvent(ctx)
		if err != nil {
			return nil, err
		}

		l.received = append(l.received, event)
	}

	if err := l.decodeNext(ctx); err != nil {
		return nil, err
	}

	return &l.entry, nil
}
