// Package capture reads the rows and changes of MySQL and MariaDB. It follows the binary log by GTIDs, and creates
// nothing on the server.
//
// A Server and its Log say what has happened, and serve both the input mysql_cdc and the source of a sync.
package capture

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"

	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

// Server is a pool of connections for statements. It is safe for concurrent use.
type Server struct {
	DB      *sql.DB
	Catalog dial.Catalog
	// Settings are those at the time of Connect.
	Settings               Settings
	IsMariaDB, IgnoresCase bool
	Provider               dial.Provider

	config *dial.Config
	report Reporter

	mu         sync.Mutex
	charsets   map[string]*binlog.Charset
	collations map[uint64]collation // once they are needed
}

// Connect reads the settings of a server. The caller closes DB.
func Connect(ctx context.Context, config *dial.Config, report Reporter) (*Server, error) {
	db, err := config.WithoutLimits().Pool()
	if err != nil {
		return nil, report.WrapError("connect", err)
	}

	s := &Server{DB: db, Catalog: dial.Catalog{DB: db}, config: config, report: report, charsets: map[string]*binlog.Charset{}}
	if s.Settings, err = s.ReadSettings(ctx); err == nil {
		s.Provider, err = dial.FindProvider(ctx, db)
	}

	if s.report.provider = s.Provider; err != nil {
		_ = db.Close()
		return nil, report.WrapError("connect", err)
	}

	s.IsMariaDB, s.IgnoresCase = strings.Contains(s.Settings["version"], "MariaDB"), s.Settings["lower_case_table_names"] != "0"
	return s, nil
}

// Settings are the global variables that concern the binary log. Old servers lack some of them.
type Settings map[string]string

// ReadSettings returns the present settings.
func (s *Server) ReadSettings(ctx context.Context) (Settings, error) {
	var name, value string
	settings := Settings{}
	rows := sqlrows.Query(ctx, s.DB, `SHOW GLOBAL VARIABLES WHERE variable_name IN ('version', 'log_bin', 'gtid_mode',
		'binlog_format', 'binlog_row_image', 'binlog_row_metadata', 'binlog_row_value_options', 'lower_case_table_names',
		'innodb_native_foreign_keys', 'gtid_slave_pos', 'log_slave_updates', 'log_replica_updates', 'binlog_expire_logs_seconds',
		'binlog_transaction_compression', 'show_gipk_in_create_table_and_information_schema')`)
	return settings, rows.Each([]any{&name, &value}, func() { settings[name] = value })
}

// Requirement is a setting without which the binary log lacks something.
type Requirement struct{ Name, Want string }

var requirements = []Requirement{
	{"log_bin", "ON"}, {"gtid_mode", "ON"}, {"binlog_format", "ROW"}, {"binlog_row_image", "FULL"}, {"binlog_row_value_options", ""},
}

// Unmet returns the requirements of all readers that the settings don't meet.
func (s Settings) Unmet() (unmet []Requirement) {
	for _, required := range requirements {
		if value, ok := s[required.Name]; ok && !strings.EqualFold(value, required.Want) {
			unmet = append(unmet, required)
		}
	}

	return unmet
}

// LogsCascades reports whether the log has the rows that foreign keys change.
func (s Settings) LogsCascades() bool { return s["innodb_native_foreign_keys"] == "OFF" }

// OmitsReplicated reports whether a MariaDB replica doesn't log what it gets from its primary.
func (s Settings) OmitsReplicated() bool {
	return s["gtid_slave_pos"] != "" && s["log_slave_updates"] == "OFF"
}

// CheckSettings refuses a server whose binary log lacks something.
func (s *Server) CheckSettings() error {
	unmet := s.Settings.Unmet()
	if len(unmet) == 0 {
		return nil
	}

	return fault.Permanent(s.report.Describe("check the server", fmt.Errorf("%s is %s", unmet[0].Name, s.Settings[unmet[0].Name])), s.Remedy(unmet[0]))
}

// Remedy says how to meet a requirement.
func (s *Server) Remedy(unmet Requirement) string {
	switch {
	case unmet.Name == "log_bin":
		return s.Provider.LogHint()
	case unmet.Name == "gtid_mode" && s.Provider.IsManaged():
		return s.Provider.SettingHint("enforce_gtid_consistency and then gtid_mode", "ON") + "; gtid_mode may have to pass through OFF_PERMISSIVE and ON_PERMISSIVE"
	case unmet.Name == "gtid_mode":
		return "set enforce_gtid_consistency = ON and gtid_mode = ON, and restart the server"
	}

	return s.Provider.SettingHint(unmet.Name, "'"+unmet.Want+"'") + ", and reconnect the applications"
}

// Fold returns a name in the spelling that the server compares.
func (s *Server) Fold(name binlog.Name) binlog.Name {
	if s.IgnoresCase {
		return binlog.Name{Schema: strings.ToLower(name.Schema), Table: strings.ToLower(name.Table)}
	}

	return name
}

// ErrTags means that the server uses a kind of GTIDs that isn't supported.
var ErrTags = errors.New("the server has transactions whose GTIDs have tags")

// Present returns the transactions in the binary log, and those before it.
func (s *Server) Present(ctx context.Context) (binlog.History, error) {
	if s.IsMariaDB {
		return s.readHistory(ctx, "gtid_binlog_pos")
	}

	return s.readHistory(ctx, "gtid_executed")
}

func (s *Server) readHistory(ctx context.Context, variable string) (binlog.History, error) {
	text, err := s.readVariable(ctx, variable)
	if err != nil {
		return binlog.History{}, err
	}

	if !s.IsMariaDB && hasTags(text) {
		return binlog.History{}, fault.Permanent(s.report.Describe("read "+variable, ErrTags), "read from a server without them")
	}

	set, err := binlog.ParseHistory(text, s.IsMariaDB)
	return set, s.report.WrapError("read "+variable, err)
}

// readVariable reads a variable whose value may be long. SHOW VARIABLES would cut it.
func (s *Server) readVariable(ctx context.Context, name string) (value string, err error) {
	err = s.DB.QueryRowContext(ctx, "SELECT @@global."+name).Scan(&value)
	return value, s.report.WrapError("read "+name, err)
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
