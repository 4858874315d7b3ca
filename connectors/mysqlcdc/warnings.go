package mysqlcdc

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Warnings implements connectors.Warner.
func (s *source) Warnings(ctx context.Context) ([]string, error) {
	server, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer server.conn.DB.Close()

	listed, err := server.listTables(ctx)
	if err != nil {
		return nil, err
	}

	warnings, err := server.warnings(ctx, listed)
	for i, warning := range warnings {
		warnings[i] = fmt.Sprintf("route %s: MySQL: %s", s.spec.Name, warning)
	}

	return warnings, err
}

// TableColumns implements connectors.ColumnLister.
func (s *source) TableColumns(ctx context.Context, name string) (columns []string, err error) {
	server, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer server.conn.DB.Close()

	listed, err := server.listTables(ctx)
	if err != nil {
		return nil, err
	}

	for _, candidate := range listed {
		if name != candidate.Table && name != candidate.String() {
			continue
		}

		table, err := server.conn.ReadTable(ctx, candidate.Name)
		if err != nil {
			return nil, err
		}

		for _, column := range table.Columns {
			columns = append(columns, column.Name)
		}
	}

	return columns, nil
}

func (s *server) warnings(ctx context.Context, listed []capture.Listed) (warnings []string, err error) {
	if len(s.config.Tables) == 0 && s.conn.HidesTables(ctx, s.dial.Database()) {
		effect := "the copy leaves out"
		if s.config.Consume == "capture_new" {
			effect = "the check for unlogged cascades leaves out"
		}

		warnings = append(warnings, effect+" the tables that the user may not read (GRANT SELECT on the whole database, or set tables)")
	}

	if s.config.Consume == "snapshot" {
		return warnings, nil
	}

	unlogged, err := s.logWarnings(ctx)
	if err != nil {
		return nil, err
	}

	warnings = append(warnings, unlogged...)
	for _, table := range listed {
		if table.Kind == dial.KindView {
			continue
		}

		found, err := s.tableWarnings(ctx, table)
		if err != nil {
			return nil, s.WrapError("check "+table.String(), err)
		}

		warnings = append(warnings, found...)
	}

	return warnings, nil
}

// logWarnings returns what the options of the server keep out of the log, or delete from it.
func (s *server) logWarnings(ctx context.Context) (warnings []string, err error) {
	if short, err := s.conn.CheckRetention(ctx); err != nil {
		return nil, err
	} else if short != nil {
		warnings = append(warnings, short.What+" ("+strings.TrimPrefix(short.Fix, "-- ")+")")
	}

	if s.conn.Settings.OmitsReplicated() {
		warnings = append(warnings, "the server doesn't log what it gets from its primary (start it with log_slave_updates)")
	}

	filters, err := s.conn.ReadFilters(ctx)
	if filters.IsHidden {
		warnings = append(warnings, capture.HiddenFilters+" (GRANT REPLICATION CLIENT ON *.* to the user)")
	}

	for _, schema := range slices.Sorted(maps.Keys(s.tables)) {
		if filters.Omits(schema) {
			warnings = append(warnings, "the server doesn't log the database "+schema+" (start it without binlog_do_db and binlog_ignore_db)")
		}
	}

	return warnings, err
}

// tableWarnings returns what the log lacks for a table.
func (s *server) tableWarnings(ctx context.Context, table capture.Listed) (warnings []string, err error) {
	create, err := s.conn.ShowCreate(ctx, table.Name)
	if err != nil {
		return nil, err
	}

	warn := func(what string) { warnings = append(warnings, table.String()+" "+what) }
	if create == "" {
		warn("can't be checked for unlogged cascades, since the user may not read all its columns (GRANT SELECT on the table)")
	}

	if !s.conn.Settings.LogsCascades() && binlog.HasCascade(create) {
		warn("has a foreign key with CASCADE or SET NULL, and the server doesn't log the rows that it changes" +
			" (use mqbctl sync, which applies them, or MySQL 9.6 or later with innodb_native_foreign_keys = OFF)")
	}

	if table.Kind == dial.KindVersioned {
		warn("has system versioning, so its deletes arrive as updates and its history as inserts (filter them by the end of their period)")
	}

	if s.config.Consume == "capture_all" && table.IgnoresSnapshots() {
		warn("has the engine " + table.Engine + ", so changes during the first copy may arrive twice (use InnoDB)")
	}

	if s.conn.Settings["binlog_row_metadata"] == "FULL" || !strings.Contains(create, "?") {
		return warnings, nil
	}

	present, err := s.conn.ReadTable(ctx, table.Name)
	for _, column := range present.Columns {
		if _, isExact, err := s.conn.ReadLabels(ctx, table.Name, &column.Column); err != nil {
			return nil, err
		} else if !isExact {
			warn("has a ? in the labels of column " + column.Name + ", which is also how the server shows emoji (set binlog_row_metadata = FULL)")
		}
	}

	return warnings, err
}

// warnOfOldRows follows a change without its old row. The server's binlog_row_image is FULL, but a session may have its own.
func (r *reader) warnOfOldRows(t *table) {
	if t.lackedBefore {
		return
	}

	t.lackedBefore = true
	columns := lists.Map(t.description.Columns, func(column message.Column) string { return column.Name })
	r.OldRows.Warn(r.claim.Log, route.PartialTable{
		Name: t.description.QualifiedName(), Columns: columns, Key: lists.Map(t.key, func(i int) string { return t.columns[i].Name }),
		Fix: "set binlog_row_image = FULL in all sessions",
	})
}
