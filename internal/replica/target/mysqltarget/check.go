package mysqltarget

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/replica/target/sqltarget"
)

// probe is a statement that needs a right, and that fails in any case. Its error tells whether the user has the
// right. The server's lists of rights would leave out roles and patterns.
type probe struct{ right, statement string }

var (
	probes = []probe{
		{"SELECT", "SELECT 1 FROM %s"},
		{"INSERT", "INSERT INTO %s VALUES (1)"},
		{"UPDATE", "UPDATE %s SET a = 1"},
		{"DELETE", "DELETE FROM %s"},
		{"CREATE", "CREATE TABLE %s (a int, a int)"},
		{"DROP", "DROP TABLE %s"},
		{"ALTER", "ALTER TABLE %s DROP COLUMN a"},
	}
	// temporaryProbe is for deletes in tables without a key.
	temporaryProbe = probe{"CREATE TEMPORARY TABLES", "CREATE TEMPORARY TABLE %s (a int, a int)"}
)

func neededRights() (rights []string) {
	for _, probe := range probes {
		rights = append(rights, probe.right)
	}

	return append(rights, temporaryProbe.right)
}

// checker finds what would stop a sync, or spoil its rows. It changes nothing.
type checker struct {
	sqltarget.Syntax
	target *target
	server mysqlServer
	conn   *sql.Conn
	ddl    *ddlBuilder
	// shared has the checks that SQLite needs too.
	shared *sqltarget.Session
}

func (t *target) Check(ctx context.Context, tables []db.Placement) ([]db.Problem, error) {
	var found sqltarget.Problems
	s, err := t.connect(ctx, 0)
	database := sqltarget.MySQL.QuoteName(t.config.Database())
	switch mysql.Code(err) {
	case codeNoSuchDatabase:
		found.Add("CREATE DATABASE "+database+";", "the target has no database %s", t.config.Database())
		return t.checkServer(ctx, found)
	case codeDatabaseDenied: // the server doesn't tell whether it exists
		found.Add(fmt.Sprintf("CREATE DATABASE IF NOT EXISTS %s; GRANT %s ON %[1]s.* TO %[3]s;", database, strings.Join(neededRights(), ", "), sqltarget.MySQL.QuoteName(t.config.User())),
			"user %s may not use the target's database %s", t.config.User(), t.config.Database())
		return t.checkServer(ctx, found)
	}

	if err != nil {
		return nil, err
	}

	defer s.Close()

	c := &checker{Syntax: s.Syntax, target: t, server: s.server, conn: s.schema, ddl: s.ddl, shared: s.Session}
	for _, check := range []func(context.Context, *sqltarget.Problems, []db.Placement) error{c.checkSettings, c.checkRights, c.checkTables} {
		if err := check(ctx, &found, tables); err != nil {
			return nil, s.Wrap(err, "check "+t.config.Address(), db.Name{})
		}
	}

	return found, nil
}

// checkServer adds the problems that show without the database.
func (t *target) checkServer(ctx context.Context, found sqltarget.Problems) ([]db.Problem, error) {
	pool, err := t.config.WithoutDatabase().Pool()
	if err != nil {
		return nil, err
	}
	defer pool.Close()

	err = checkSettings(ctx, pool, &found)
	return found, sqltarget.Classified(err, classifyMySQL)
}

func (c *checker) checkSettings(ctx context.Context, found *sqltarget.Problems, tables []db.Placement) error {
	found.CheckNames(tables, c.identify)
	return checkSettings(ctx, c.conn, found)
}

func checkSettings(ctx context.Context, server mysql.Asker, found *sqltarget.Problems) error {
	provider, err := mysql.FindProvider(ctx, server)
	if err != nil {
		return err
	}

	flushes, err := mysql.FindLazyFlushes(ctx, server)
	if err != nil {
		return err
	}

	for _, lazy := range flushes {
		found.Add(provider.SettingFix(lazy.Setting, "1"), "%s is %d, so the target may lose commits in %s", lazy.Setting, lazy.Value, lazy.Accident)
	}

	var hasBinlog bool
	var readOnly, format string
	if err := server.QueryRowContext(ctx, "SELECT @@log_bin, @@binlog_format, @@read_only").Scan(&hasBinlog, &format, &readOnly); err != nil {
		return err
	}

	if hasBinlog && format == "STATEMENT" {
		found.Add(provider.SettingFix("binlog_format", "'ROW'"), "the target's binlog_format is STATEMENT, which can't log the sync's writes")
	}

	if readOnly != "0" && readOnly != "OFF" {
		found.Add(provider.SettingFix("read_only", "OFF"), "the target is read-only")
	}

	return nil
}

// identify returns the same for all names of one table.
func (c *checker) identify(name db.Name) string {
	if name.Schema = c.target.databaseOf(name); c.server.foldsNames {
		return strings.ToLower(c.QuotePlaced(name))
	}

	return c.QuotePlaced(name)
}

// grantSQL returns the statement that gives the connection's user some rights.
func grantSQL(ctx context.Context, conn *sql.Conn, rights, database string) (string, error) {
	var account string
	err := conn.QueryRowContext(ctx, "SELECT CURRENT_USER()").Scan(&account)
	at := max(strings.LastIndexByte(account, '@'), 0)
	quote := sqltarget.MySQL.QuoteName

	return fmt.Sprintf("GRANT %s ON %s.* TO %s@%s;", rights, quote(database), quote(account[:at]), quote(strings.TrimPrefix(account[at:], "@"))), err
}

func isDenied(err error) bool {
	code := mysql.Code(err)
	return code == codeDatabaseDenied || code == mysql.CodeTableDenied || code == codeColumnDenied
}

func (c *checker) lacks(ctx context.Context, needed probe, database string) (bool, error) {
	_, err := c.conn.ExecContext(ctx, fmt.Sprintf(needed.statement, c.QuotePlaced(db.Name{Schema: database, Table: db.OwnPrefix + "never_created"})))
	if mysql.Code(err) == 0 {
		return false, err
	}

	return isDenied(err), nil
}

func (c *checker) checkRights(ctx context.Context, found *sqltarget.Problems, tables []db.Placement) error {
	own := c.target.config.Database()
	databases := []string{own}
	hasKeyless := false
	for _, table := range tables {
		databases, hasKeyless = append(databases, c.target.databaseOf(table.Name)), hasKeyless || len(table.From.Key) == 0
	}

	slices.Sort(databases)
	for _, database := range slices.Compact(databases) {
		needed := probes
		if hasKeyless && database == own {
			needed = append(slices.Clone(probes), temporaryProbe)
		}

		var missing []string
		for _, probe := range needed {
			if isMissing, err := c.lacks(ctx, probe, database); err != nil {
				return err
			} else if isMissing {
				missing = append(missing, probe.right)
			}
		}

		if rights := strings.Join(missing, ", "); rights != "" {
			grant, err := grantSQL(ctx, c.conn, rights, database)
			if err != nil {
				return err
			}

			found.Add(grant, "user %s lacks %s on the target's database %s", c.target.config.User(), rights, database)
		}
	}

	return nil
}

func (c *checker) checkTables(ctx context.Context, found *sqltarget.Problems, tables []db.Placement) error {
	var present []db.Name
	unknownCollations := map[string]bool{}
	for _, placed := range tables {
		checkName(found, "table "+placed.From.Name.String(), placed.Name.Table)
		for _, column := range placed.From.Columns {
			checkName(found, "column "+column.Name+" of "+placed.From.Name.String(), column.Name)
		}

		existing, err := c.shared.CheckExisting(ctx, found, placed)
		switch {
		case err != nil:
		case existing != nil:
			present = append(present, placed.Name)
			err = c.checkExistingTable(ctx, found, placed, existing)
		case placed.From.System == c.System:
			c.checkCollations(found, placed.From, unknownCollations)
		}

		if err != nil {
			return err
		}
	}

	return c.checkRows(ctx, found, present)
}

func checkName(found *sqltarget.Problems, what, name string) {
	if utf8.RuneCountInString(name) > sqltarget.MaxNameChars || strings.HasSuffix(name, " ") || strings.ContainsFunc(name, func(r rune) bool { return r > 0xFFFF }) {
		found.Add("-- leave it out of the sync, or rename it", "the target doesn't allow the name of %s", what)
	}
}

// checkCollations warns once of each collation that the target lacks.
func (c *checker) checkCollations(found *sqltarget.Problems, from *db.Table, reported map[string]bool) {
	for _, column := range from.Columns {
		if _, collation := sqltarget.SplitDetails(column.Details); collation != "" && !c.server.knows(column.Details) && !reported[collation] {
			reported[collation] = true
			found.Warn("-- to choose another one, create the tables before the sync",
				"the target has no collation %s, so columns such as %s of %s get %s, which tells upper from lower case", collation, column.Name, from.Name, c.server.exactCollation)
		}
	}
}

func (c *checker) checkExistingTable(ctx context.Context, found *sqltarget.Problems, placed db.Placement, existing *sqltarget.Table) error {
	database, name := c.target.databaseOf(placed.Name), placed.Name.Table

	listed, err := c.ddl.catalog.Find(ctx, database, name)
	if err != nil {
		return err
	}

	if listed.LacksTransactions {
		found.AddSpoiling("ALTER TABLE "+existing.Quoted+" ENGINE = InnoDB;", "table %s has the engine %s, which has no transactions", placed.Name, listed.Engine)
	}

	for _, i := range c.shared.LenientKey(placed.From, existing) {
		key := existing.Find(placed.From.Columns[i].Name)
		attributes, _ := c.ddl.attributesOf(ctx, existing, key)
		found.Warn(fmt.Sprintf("ALTER TABLE %s MODIFY COLUMN %s %s %s%s;", existing.Quoted, key.Quoted, key.Native, c.server.detailsOf(placed.From, i), attributes),
			"the key %s of table %s takes some different texts for equal, so the sync stops if the source has two of them", key.Name, placed.Name)
	}

	triggers, err := c.ddl.catalog.Triggers(ctx, database, name)
	for _, trigger := range triggers {
		found.WarnOfTrigger(placed.Name, c.QuoteTable(database, trigger))
	}

	return err
}
