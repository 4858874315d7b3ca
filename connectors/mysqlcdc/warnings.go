package mysqlcdc

import (
	"context"
	"fmt"
	"slices"
	"strings"

	dial "github.com/mqbridge/mqb/internal/dial/mysql"
	"github.com/mqbridge/mqb/internal/dial/mysql/binlog"
)

// Warnings implements connectors.Warner.
func (s *source) Warnings(ctx context.Context) ([]string, error) {
	server, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer server.db.Close()

	listed, err := server.listTables(ctx)
	if err != nil {
		return nil, err
	}

	warnings, err := server.warnings(ctx, listed)
	for i, warning := range warnings {
		warnings[i] = fmt.Sprintf("route %s: mysql_cdc: %s", s.spec.Name, warning)
	}

	return warnings, err
}

func (s *server) warnings(ctx context.Context, listed []listedTable) (warnings []string, err error) {
	if s.config.Consume != "capture_new" && len(s.config.Tables) == 0 {
		// Only a user who may read all of the database learns that a table doesn't exist.
		if _, err := s.db.ExecContext(ctx, "SELECT 1 FROM `mqb: no such table`"); dial.Code(err) == codeTableDenied {
			warnings = append(warnings, "the copy leaves out the tables that the user may not read (GRANT SELECT on the whole database, or set tables)")
		}
	}

	if s.config.Consume != "snapshot" && s.settings["gtid_slave_pos"] != "" && s.settings["log_slave_updates"] == "OFF" {
		warnings = append(warnings, "the server doesn't log what it gets from its primary (start it with log_slave_updates)")
	}

	for _, table := range listed {
		if s.config.Consume == "snapshot" || table.kind == kindView {
			continue
		}

		found, err := s.tableWarnings(ctx, table)
		if err != nil {
			return nil, s.wrapError("check "+table.String(), err)
		}

		warnings = append(warnings, found...)
	}

	return warnings, nil
}

// tableWarnings returns what the log lacks for a table. information_schema of MariaDB would hide the
// foreign keys from a user who may only read.
func (s *server) tableWarnings(ctx context.Context, table listedTable) (warnings []string, err error) {
	var name, create string
	err = s.db.QueryRowContext(ctx, "SHOW CREATE TABLE "+quoteTable(table.Name)).Scan(&name, &create)
	if code := dial.Code(err); err != nil && code != codeTableDenied && code != dial.CodeNoSuchTable {
		return nil, err
	}

	warn := func(what string) { warnings = append(warnings, table.String()+" "+what) }
	if s.settings["innodb_native_foreign_keys"] != "OFF" && binlog.HasCascade(create) {
		warn("has a foreign key with CASCADE or SET NULL, and the server doesn't log the rows that it changes" +
			" (change them in the application, or use MySQL 9.6 or later with innodb_native_foreign_keys = OFF)")
	}

	if table.kind == kindVersioned {
		warn("has system versioning, so its deletes arrive as updates and its history as inserts (filter them by the end of their period)")
	}

	if s.config.Consume == "capture_all" && slices.Contains([]string{"MyISAM", "Aria", "MEMORY", "CSV", "ARCHIVE"}, table.engine) {
		warn("has the engine " + table.engine + ", so changes during the first copy may arrive twice (use InnoDB)")
	}

	if s.settings["binlog_row_metadata"] == "FULL" || !strings.Contains(create, "?") {
		return warnings, nil
	}

	present, err := s.readTable(ctx, table.Name)
	for _, column := range present.columns {
		if column.HasLabels() && strings.Contains(column.sqlType, "?") {
			warn("has a ? in the labels of column " + column.Name + ", which is also how the server shows emoji (set binlog_row_metadata = FULL)")
		}
	}

	return warnings, err
}
