package mysqlcdc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"

	"github.com/mqbridge/mqb/connectors"
	dial "github.com/mqbridge/mqb/internal/dial/mysql"
	"github.com/mqbridge/mqb/internal/dial/mysql/binlog"
	"github.com/mqbridge/mqb/internal/dial/sqlrows"
)

// readSettings reads the settings that concern the binary log. Old servers lack some of them.
func (s *server) readSettings(ctx context.Context) error {
	var name, value string
	s.settings = map[string]string{}
	rows := sqlrows.Query(ctx, s.db, `SHOW GLOBAL VARIABLES WHERE variable_name IN ('version', 'log_bin', 'gtid_mode',
		'binlog_format', 'binlog_row_image', 'binlog_row_metadata', 'binlog_row_value_options', 'lower_case_table_names',
		'innodb_native_foreign_keys', 'gtid_slave_pos', 'log_slave_updates')`)
	if err := rows.Each([]any{&name, &value}, func() { s.settings[name] = value }); err != nil {
		return err
	}

	s.isMariaDB = strings.Contains(s.settings["version"], "MariaDB")
	if s.ignoresCase = s.settings["lower_case_table_names"] != "0"; s.ignoresCase {
		s.tables = s.tables.lower()
	}

	return s.checkVersion()
}

func (s *server) checkVersion() error {
	product, lowest, version := "MySQL", []int{5, 7}, []int{0, 0}
	if s.isMariaDB {
		product, lowest = "MariaDB", []int{10, 2}
	}

	if _, err := fmt.Sscanf(s.settings["version"], "%d.%d", &version[0], &version[1]); err != nil || slices.Compare(version, lowest) >= 0 {
		return nil
	}

	problem := fmt.Errorf("mysql_cdc needs %s %d.%d or later, and the server has version %s", product, lowest[0], lowest[1], s.settings["version"])
	return connectors.Permanent(s.describe("check the server", problem), "upgrade the server")
}

// has reports whether a table is one of ours.
func (s *server) has(schema, table []byte) bool {
	if s.ignoresCase {
		schema, table = bytes.ToLower(schema), bytes.ToLower(table)
	}

	return s.tables.has(schema, table)
}

// fold returns a name in the spelling that the server compares.
func (s *server) fold(name binlog.Name) binlog.Name {
	if s.ignoresCase {
		return binlog.Name{Schema: strings.ToLower(name.Schema), Table: strings.ToLower(name.Table)}
	}

	return name
}

// isOurs reports whether a folded name is that of one of our tables, or of a database that has one.
func (s *server) isOurs(name binlog.Name) bool {
	tables, ok := s.tables[name.Schema]
	return ok && (tables == nil || name.Table == "" || tables[name.Table])
}

// checkSettings refuses a server whose binary log lacks something.
func (s *server) checkSettings() error {
	for _, setting := range []struct{ name, want, remedy string }{
		{"log_bin", "ON", "start the server with log_bin"},
		{"gtid_mode", "ON", "set enforce_gtid_consistency = ON and gtid_mode = ON, and restart the server"},
		{"binlog_format", "ROW", "SET GLOBAL binlog_format = 'ROW', and reconnect the applications"},
		{"binlog_row_image", "FULL", "SET GLOBAL binlog_row_image = 'FULL', and reconnect the applications"},
		{"binlog_row_value_options", "", "SET GLOBAL binlog_row_value_options = '', and reconnect the applications"},
	} {
		if value, ok := s.settings[setting.name]; ok && !strings.EqualFold(value, setting.want) {
			return connectors.Permanent(s.describe("check the server", fmt.Errorf("%s is %s", setting.name, value)), setting.remedy)
		}
	}

	return nil
}

// present returns the transactions in the binary log, and those before it.
func (s *server) present(ctx context.Context) (history, error) {
	if s.isMariaDB {
		return s.readHistory(ctx, "gtid_binlog_pos")
	}

	return s.readHistory(ctx, "gtid_executed")
}

func (s *server) readHistory(ctx context.Context, variable string) (history, error) {
	text, err := s.readVariable(ctx, variable)
	if err != nil {
		return history{}, err
	}

	if !s.isMariaDB && hasTags(text) {
		return history{}, connectors.Permanent(s.describe("read "+variable, errors.New("the server has transactions whose GTIDs have tags")), "read from a server without them")
	}

	set, err := parseHistory(text, s.isMariaDB)
	return set, s.wrapError("read "+variable, err)
}

// readVariable reads a variable whose value may be long. SHOW VARIABLES would cut it.
func (s *server) readVariable(ctx context.Context, name string) (value string, err error) {
	err = s.db.QueryRowContext(ctx, "SELECT @@global."+name).Scan(&value)
	return value, s.wrapError("read "+name, err)
}

// hasTags reports whether a GTID set has tags (MySQL 8.3). They are names between the intervals.
func hasTags(set string) bool {
	for part := range strings.SplitSeq(set, ",") {
		for i, field := range strings.Split(strings.TrimSpace(part), ":") {
			if i > 0 && strings.Trim(field, "0123456789-") != "" {
				return true
			}
		}
	}

	return false
}

// checkPosition makes sure that the server has everything after a position.
func (s *server) checkPosition(ctx context.Context, from position) error {
	if s.isMariaDB { // it refuses a position whose logs are deleted
		state, err := s.readVariable(ctx, "gtid_binlog_state")
		if err != nil {
			return err
		}

		for _, last := range from.history.domains {
			if !hasOrigin(state, last) {
				return s.gap(fmt.Errorf("the server has never had transaction %s: it has another history, or a server without the last changes has taken over: %w", last, connectors.ErrGap))
			}
		}

		return nil
	}

	purged, err := s.readHistory(ctx, "gtid_purged")
	if err != nil {
		return err
	}

	executed, err := s.readHistory(ctx, "gtid_executed")
	switch {
	case err != nil:
		return err
	case !executed.contains(from.history):
		return s.gap(fmt.Errorf("the server has only the transactions %s, and the position is after %s: it has another history, or a server without the last changes has taken over: %w", executed, from.history, connectors.ErrGap))
	case !from.history.contains(purged):
		return s.gap(fmt.Errorf("the server has deleted changes that were not read yet; binlog_expire_logs_seconds is too small: %w", connectors.ErrGap))
	}

	return nil
}

// check finds what would stop a run. It changes nothing.
func (s *server) check(ctx context.Context) error {
	listed, err := s.listTables(ctx)
	if err != nil {
		return err
	}

	if err := s.checkNames(listed, nil); err != nil {
		return err
	}

	if s.config.Consume != "capture_new" {
		if err := s.checkCopy(ctx, listed); err != nil {
			return err
		}
	}

	if s.config.Consume == "snapshot" {
		return nil
	}

	if err := s.checkSettings(); err != nil {
		return err
	}

	present, err := s.present(ctx)
	if err != nil {
		return err
	}

	// The only way to check the replication privilege is to start a reader. This one has its own server
	// id, so that it doesn't disconnect another reader.
	syncer, _, err := s.openStream(ctx, 1<<31|rand.Uint32(), present) // #nosec G404 -- the number only has to be rare
	if err != nil {
		return err
	}

	s.closeStream(syncer)
	return nil
}

// openStream lets the server send everything after some transactions.
func (s *server) openStream(ctx context.Context, serverID uint32, after history) (*replication.BinlogSyncer, *replication.BinlogStreamer, error) {
	config, err := s.dial.Replication(ctx, s.db, dial.ReplicationOptions{
		ServerID: serverID, IsMariaDB: s.isMariaDB, Heartbeat: s.config.StatusInterval, Events: eventsAhead,
	})
	if err != nil {
		return nil, nil, s.wrapError("connect", err)
	}

	var set gomysql.GTIDSet
	if s.isMariaDB {
		set, err = gomysql.ParseMariadbGTIDSet(after.String())
	} else {
		set = after.clone().mysql
	}

	if err != nil {
		return nil, nil, s.wrapError("start reading the binary log", err)
	}

	syncer := replication.NewBinlogSyncer(config)
	stream, err := syncer.StartSyncGTID(set)
	if err != nil {
		s.closeStream(syncer)
		return nil, nil, s.wrapError("start reading the binary log", err)
	}

	return syncer, stream, nil
}

// closeStream ends a reader and its session on the server, which would notice only at its next
// event.
func (s *server) closeStream(syncer *replication.BinlogSyncer) {
	if session := syncer.LastConnectionID(); session > 0 {
		ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
		defer cancel()
		_, _ = s.db.ExecContext(ctx, fmt.Sprintf("KILL %d", session))
	}

	syncer.Close()
}
