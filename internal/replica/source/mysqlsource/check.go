package mysqlsource

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// checker collects problems.
type checker struct {
	*server
	settings capture.Settings
	// user is the account, for GRANT.
	user     string
	problems []db.Problem
}

func (c *checker) refuse(what, fix string) {
	c.problems = append(c.problems, db.Problem{What: what, Fix: fix})
}

func (c *checker) warn(what, fix string) {
	c.problems = append(c.problems, db.Problem{What: what, Fix: fix, IsWarning: true})
}

// asError returns the first problem that isn't a warning.
func (c *checker) asError(operation string) error {
	for _, problem := range c.problems {
		if !problem.IsWarning {
			return fault.Permanent(report.Describe(operation, errors.New(problem.What)), strings.TrimPrefix(problem.Fix, "-- "))
		}
	}

	return nil
}

func (s *server) newChecker(ctx context.Context) (c *checker, err error) {
	c = &checker{server: s}
	if c.settings, err = s.ReadSettings(ctx); err != nil {
		return nil, err
	}

	if err := s.DB.QueryRowContext(ctx, "SELECT CURRENT_USER()").Scan(&c.user); err != nil {
		return nil, err
	}

	if at := strings.LastIndexByte(c.user, '@'); at >= 0 {
		c.user = dial.QuoteName(c.user[:at]) + "@" + dial.QuoteName(c.user[at+1:])
	}

	return c, nil
}

func (s *source) Check(ctx context.Context, _ string, tables []*db.Table) ([]db.Problem, error) {
	server, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}

	c, err := server.newChecker(ctx)
	if err != nil {
		return nil, report.WrapError("check the server", err)
	}

	listed, err := server.listAmong(ctx, tables)
	if err != nil {
		return nil, err
	}

	c.checkSettings()
	if warning, err := c.CheckRetention(ctx); err != nil {
		return nil, report.WrapError("check the server", err)
	} else if warning != nil {
		c.problems = append(c.problems, *warning)
	}

	if err := c.checkLog(ctx); err != nil {
		return nil, report.WrapError("check the server", err)
	}

	if err := c.checkRights(ctx, listed); err != nil {
		return nil, report.WrapError("check the privileges", err)
	}

	if _, err := c.checkTables(ctx, c.DB, listed); err != nil {
		return nil, report.WrapError("check the tables", err)
	}

	return c.problems, nil
}

// requireSettings returns an error if the server's present settings would hide changes.
func (s *server) requireSettings(ctx context.Context) error {
	c, err := s.newChecker(ctx)
	if err != nil {
		return err
	}

	c.checkSettings()
	return c.asError("check the server")
}

func (c *checker) checkSettings() {
	for _, unmet := range c.settings.Unmet() {
		what := unmet.Name + " is " + c.settings[unmet.Name]
		switch {
		case unmet.Name == "log_bin", unmet.Name == "gtid_mode" && c.Provider.IsManaged():
			c.refuse(what, "-- "+c.Remedy(unmet))
		case unmet.Name == "gtid_mode":
			c.refuse(what, c.enableGTIDs())
		default:
			c.refuse(what+", and sessions keep that value until they reconnect", c.Provider.SettingFix(unmet.Name, "'"+unmet.Want+"'"))
		}
	}

	// Without names in the log, the rows before an ALTER TABLE could end up in the wrong columns.
	if metadata, ok := c.settings["binlog_row_metadata"]; !ok {
		c.refuse("the server has version "+c.settings["version"]+", whose log has no names of columns", "-- upgrade to MySQL 8.0 or MariaDB 10.5")
	} else if metadata != "FULL" {
		c.refuse("binlog_row_metadata is "+metadata+", so the log has no names of columns", c.Provider.SettingFix("binlog_row_metadata", "'FULL'"))
	}

	if name := "show_gipk_in_create_table_and_information_schema"; c.settings[name] == "OFF" {
		c.refuse(name+" is OFF, which hides generated primary keys", c.Provider.SettingFix(name, "ON"))
	}

	if c.settings.OmitsReplicated() || c.settings["log_replica_updates"] == "OFF" {
		c.warn("if the server is a replica, it doesn't log what it gets from its primary", "-- restart it with the option log_slave_updates (MariaDB) or log_replica_updates (MySQL)")
	}

	if c.settings["binlog_transaction_compression"] == "ON" {
		c.warn("binlog_transaction_compression is ON, so each transaction has to fit into the memory of the sync", c.Provider.SettingFix("binlog_transaction_compression", "OFF"))
	}
}

// enableGTIDs returns the steps from the present gtid_mode, which changes only one at a time.
func (c *checker) enableGTIDs() string {
	modes := []string{"OFF", "OFF_PERMISSIVE", "ON_PERMISSIVE", "ON"}
	steps := lists.Map(modes[slices.Index(modes, c.settings["gtid_mode"])+1:], func(mode string) string { return c.Provider.SettingFix("gtid_mode", mode) })
	return c.Provider.SettingFix("enforce_gtid_consistency", "ON") + " " + strings.Join(steps, " ")
}

// checkLog tries to read the log.
func (c *checker) checkLog(ctx context.Context) error {
	present, err := c.Present(ctx)
	if errors.Is(err, capture.ErrTags) {
		c.refuse(capture.ErrTags.Error(), "-- read from a server without them")
		return nil
	} else if err != nil {
		return err
	}

	if err := c.ProbeLog(ctx, present); capture.IsDenied(err) {
		c.refuse("the user may not read the binary log", "GRANT REPLICATION SLAVE ON *.* TO "+c.user+";")
	} else if err != nil && len(c.settings.Unmet()) == 0 {
		return err
	}

	return nil
}

func (c *checker) checkRights(ctx context.Context, tables []capture.Listed) error {
	c.checkHidden(ctx)

	filters, err := c.ReadFilters(ctx)
	if err != nil {
		return err
	}

	if filters.IsHidden {
		c.warn(capture.HiddenFilters, "GRANT REPLICATION CLIENT ON *.* TO "+c.user+";")
	}

	for i, table := range tables {
		if i > 0 && tables[i-1].Schema == table.Schema {
			continue
		}

		if filters.Omits(table.Schema) {
			c.refuse("the server doesn't log the database "+table.Schema, "-- restart it without the options binlog_do_db and binlog_ignore_db")
		}

		// The server checks the privilege before it looks for the table, so this locks nothing.
		missing := capture.QuoteTable(binlog.Name{Schema: table.Schema, Table: db.OwnPrefix + "no such table"})
		_, err := c.DB.ExecContext(ctx, "LOCK TABLES "+missing+" READ")
		if dial.Code(err) == capture.CodeDatabaseDenied {
			c.refuse("the user may not lock the tables of "+table.Schema+", which a copy does for a moment", c.grant("LOCK TABLES", table.Schema))
		} else if dial.Code(err) == 0 && err != nil {
			return err
		}
	}

	return nil
}

// checkHidden warns of the tables that information_schema silently leaves out.
func (c *checker) checkHidden(ctx context.Context) {
	schemas := []string{c.database}
	for _, pattern := range c.selection.Tables {
		if schema, _, isQualified := strings.Cut(pattern, "."); isQualified && strings.Contains(pattern, "*") && !slices.Contains(schemas, schema) {
			schemas = append(schemas, schema)
		}
	}

	for _, schema := range schemas {
		if c.HidesTables(ctx, schema) {
			c.warn("the sync leaves out the tables of "+schema+" that the user may not read", c.grant("SELECT", strings.ReplaceAll(schema, "*", "%")))
		}
	}
}

func (c *checker) grant(privilege, schema string) string {
	return fmt.Sprintf("GRANT %s ON %s.* TO %s;", privilege, dial.QuoteName(schema), c.user)
}

// checkTables also returns the tables as they are now. If a session holds the tables, it has to be the one that
// reads them. Another one would queue behind an ALTER TABLE that waits for the first.
func (c *checker) checkTables(ctx context.Context, session dial.Querier, listed []capture.Listed) ([]*capture.Table, error) {
	tables, err := c.readListed(ctx, listed)
	if err != nil {
		return nil, err
	}

	for i, table := range tables {
		create, err := c.ShowCreate(ctx, table.Name)
		if err != nil {
			return nil, err
		}

		// This also fails if the user may read only some columns. information_schema would hide the others.
		quoted := capture.QuoteTable(table.Name)
		if _, err := session.ExecContext(ctx, "SELECT * FROM "+quoted+" LIMIT 0"); capture.IsDenied(err) || err == nil && create == "" {
			c.refuse("the user may not read all columns of "+table.String(), "GRANT SELECT ON "+quoted+" TO "+c.user+";")
		} else if err != nil && dial.Code(err) != dial.CodeNoSuchTable {
			return nil, err
		}

		c.checkColumns(table)
		c.checkStorage(table, listed[i])
	}

	return tables, nil
}

func (c *checker) checkColumns(table *capture.Table) {
	isSynced := func(column capture.Column) bool { return c.hasColumn(table.Name, column.Name) }
	if len(table.Columns) > 0 && len(table.Key) == 0 && !slices.ContainsFunc(table.Columns, isSynced) {
		c.refuse("all columns of "+table.String()+" are left out", "-- leave out the table instead")
	}

	for _, i := range table.KeyColumns() {
		if column := table.Columns[i]; !isSynced(column) {
			c.refuse("column "+column.Name+" of "+table.String()+" is left out, and belongs to its key", "-- include the column, or leave out the table")
		}
	}

	for _, column := range table.Columns {
		if column.Scale > 0 && strings.Contains(column.ColumnType, "mariadb-5.3") {
			c.refuse("column "+column.Name+" of "+table.String()+" has the format of MariaDB 5.3, whose size the log doesn't say",
				"ALTER TABLE "+capture.QuoteTable(table.Name)+" FORCE;")
		}

		// A row has only the text of an enum, which is empty for both.
		if isSynced(column) && dial.BaseType(column.ColumnType) == "enum" && slices.Contains(column.Labels, "") {
			c.warn("column "+column.Name+" of "+table.String()+" has the label '', so any invalid value (number 0) arrives as that label",
				"-- to find such rows, run SELECT * FROM "+capture.QuoteTable(table.Name)+" WHERE "+dial.QuoteName(column.Name)+" = 0")
		}
	}
}

func (c *checker) checkStorage(table *capture.Table, listed capture.Listed) {
	toInnoDB := "ALTER TABLE " + capture.QuoteTable(table.Name) + " ENGINE = InnoDB;"
	hasEngine := table.String() + " has the engine " + listed.Engine
	switch {
	case listed.Kind == dial.KindVersioned:
		c.refuse(table.String()+" has system versioning, so its changes include its history", "-- leave out the table")
	case slices.Contains([]string{"FEDERATED", "MRG_MYISAM", "BLACKHOLE", "CONNECT", "SPIDER"}, strings.ToUpper(listed.Engine)):
		c.refuse(hasEngine+", so its rows and its changes in the log may differ", "-- leave out the table")
	case listed.IgnoresSnapshots() && len(table.Key) == 0:
		c.refuse(hasEngine+" and no key, so changes during its copy would arrive twice", toInnoDB)
	case listed.IgnoresSnapshots():
		c.warn(hasEngine+", which has no transactions, so the target may briefly be ahead of the other tables", toInnoDB)
	}
}
