package mysql

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"
)

// ReplicationOptions configures a connection that reads the binary log.
type ReplicationOptions struct {
	// ServerID identifies the reader. The server ends an older reader with the same id.
	ServerID  uint32
	IsMariaDB bool
	// Heartbeat is how often an idle server sends a heartbeat.
	Heartbeat time.Duration
}

// Replication returns the settings of a reader of the binary log. db is a pool of the same
// server. It tells whether the server accepts TLS.
func (c *Config) Replication(ctx context.Context, db Querier, options ReplicationOptions) (replication.BinlogSyncerConfig, error) {
	host, port, err := net.SplitHostPort(c.cfg.Addr)
	if err != nil {
		return replication.BinlogSyncerConfig{}, err
	}

	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return replication.BinlogSyncerConfig{}, fmt.Errorf("mysql: port %q: %w", port, err)
	}

	settings := c.cfg.TLS
	switch unverified := (&tls.Config{InsecureSkipVerify: true}); c.cfg.TLSConfig { // #nosec G402 -- as ssl-mode says
	case "skip-verify":
		settings = unverified
	case "preferred":
		var name, cipher string
		if err := db.QueryRowContext(ctx, `SHOW SESSION STATUS LIKE 'Ssl_cipher'`).Scan(&name, &cipher); err != nil {
			return replication.BinlogSyncerConfig{}, err
		}

		if cipher != "" {
			settings = unverified
		}
	}

	password := c.cfg.Passwd
	if c.iam != nil {
		if password, err = c.iam.Token(ctx); err != nil {
			return replication.BinlogSyncerConfig{}, err
		}
	}

	flavor := gomysql.MySQLFlavor
	if options.IsMariaDB {
		flavor = gomysql.MariaDBFlavor
	}

	var dialed atomic.Bool
	dialOnce := func(ctx context.Context, network, address string) (net.Conn, error) {
		if dialed.Swap(true) { // to end its own session, which could take as long as the server is frozen
			return nil, errors.New("a reader of the binary log connects only once")
		}

		return c.cfg.DialFunc(ctx, network, address)
	}

	return replication.BinlogSyncerConfig{
		ServerID: options.ServerID, Flavor: flavor, Localhost: "mqb",
		Host: host, Port: uint16(number), User: c.cfg.User, Password: password, TLSConfig: settings, Dialer: dialOnce,
		HeartbeatPeriod: options.Heartbeat, ReadTimeout: 3*options.Heartbeat + c.cfg.Timeout,
		// A reader that resumes by itself could repeat or skip changes.
		DisableRetrySync:    true,
		VerifyChecksum:      true,
		DiscardGTIDSet:      true,
		Logger:              slog.New(slog.DiscardHandler),
		RowsEventDecodeFunc: keepRowData,
	}, nil
}

// keepRowData decodes only the header of an event with rows. RowData returns the rest.
func keepRowData(event *replication.RowsEvent, data []byte) error {
	start, err := event.DecodeHeader(data)
	event.Rows = [][]any{{data[start:]}}
	return err
}

// RowData returns the rows of an event for binlog.Row.Decode.
func RowData(kind replication.EventType, event *replication.RowsEvent) ([]byte, error) {
	data := event.Rows[0][0].([]byte)
	switch kind {
	case replication.MARIADB_WRITE_ROWS_COMPRESSED_EVENT_V1, replication.MARIADB_UPDATE_ROWS_COMPRESSED_EVENT_V1, replication.MARIADB_DELETE_ROWS_COMPRESSED_EVENT_V1:
		return gomysql.DecompressMariadbData(data)
	}

	return data, nil
}

// ReplicationCode returns the error number that the server sent to a reader of the binary log,
// or 0.
func ReplicationCode(err error) uint16 {
	if sent, ok := errors.AsType[*gomysql.MyError](err); ok {
		return sent.Code
	}

	return 0
}

// IsReplicationLost reports whether a reader of the binary log lost its connection.
func IsReplicationLost(err error) bool {
	return IsLost(err) || errors.Is(err, gomysql.ErrBadConn) || errors.Is(err, replication.ErrSyncClosed)
}
