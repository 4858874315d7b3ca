package sqltarget

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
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

func (t *mysqlTarget) Check(ctx context.Context, tables []db.Placement) ([]db.Problem, error) {
	var found problems
	s, err := t.connect(ctx, 0)
	database := mysqlSyntax.QuoteName(t.config.Database())
	switch dial.Code(err) {
	case codeNoSuchDatabase:
		found.add("CREATE DATABASE "+database+";", "the target has no database %s", t.config.Database())
		return found, nil
	case codeDatabaseDenied: // the server doesn't tell whether it exists
		found.add(fmt.Sprintf("CREATE DATABASE IF NOT EXISTS %s; GRANT %s ON %[1]s.* TO %[3]s;", database, strings.Join(neededRights(), ", "), mysqlSyntax.QuoteName(t.config.User())),
			"user %s may not use the target's database %s", t.config.User(), t.config.Database())
		return found, nil
	}

	if err != nil {
		return nil, err
	}

	defer s.Close()

	for _, check := range []func(context.Context, *problems, []db.Placement) error{s.checkSettings, s.checkRights, s.checkTables} {
		if err := check(ctx, &found, tables); err != nil {
			return nil, s.wrap(err, "check "+t.config.Address(), db.Name{})
		}
	}

	return found, nil
}

func (s *mysqlSession) checkSettings(ctx context.Context, found *problems, tables []db.Placement) error {
	var flush, syncBinlog int
	var hasBinlog bool
	var readOnly, format string
	err := s.schema.QueryRowContext(ctx, "SELECT @@innodb_flush_log_at_trx_commit, @@sync_binlog, @@log_bin, @@binlog_format, @@read_only").
		Scan(&flush, &syncBinlog, &hasBinlog, &format, &readOnly)
	if err != nil {
		return err
	}

	set := "SET PERSIST "
	if s.server.isMariaDB {
		set = "SET GLOBAL "
	}

	if flush != 1 {
		found.add(set+"innodb_flush_log_at_trx_commit = 1;", "innodb_flush_log_at_trx_commit is %d, so the target may lose commits in a crash", flush)
	}

	if hasBinlog && syncBinlog != 1 {
		found.add(set+"sync_binlog = 1;", "sync_binlog is %d, so the target may lose commits in a power cut", syncBinlog)
	}

	if hasBinlog && format == "STATEMENT" {
		found.add(set+"binlog_format = 'ROW';", "the target's binlog_format is STATEMENT, which can't log the sync's writes")
	}

	if readOnly != "0" && readOnly != "OFF" {
		found.add("SET GLOBAL read_only = OFF;", "the target is read-only")
	}

	found.checkNames(tables, func(name db.Name) string {
		if name.Schema = s.databaseOf(name); s.server.foldsNames {
			return strings.ToLower(s.quoteTable(name))
		}

		return s.quoteTable(name)
	})
	return nil
}

func (s *mysqlSession) checkRights(ctx context.Context, found *problems, tables []db.Placement) error {
	var account string
	if err := s.schema.QueryRowContext(ctx, "SELECT CURRENT_USER()").Scan(&account); err != nil {
		return err
	}

	at := max(strings.LastIndexByte(account, '@'), 0)
	grantee := s.QuoteName(account[:at]) + "@" + s.QuoteName(strings.TrimPrefix(account[at:], "@"))

	own := s.target.config.Database()
	databases := []string{own}
	hasKeyless := false
	for _, table := range tables {
		databases, hasKeyless = append(databases, s.databaseOf(table.Name)), hasKeyless || len(table.From.Key) == 0
	}

	slices.Sort(databases)
	for _, database := range slices.Compact(databases) {
		needed := probes
		if hasKeyless && database == own {
			needed = append(slices.Clone(probes), temporaryProbe)
		}

		var missing []string
		for _, probe := range needed {
			_, err := s.schema.ExecContext(ctx, fmt.Sprintf(probe.statement, s.quoteTable(db.Name{Schema: database, Table: db.OwnPrefix + "never_created"})))
			switch dial.Code(err) {
			case codeDatabaseDenied, codeTableDenied, codeColumnDenied:
				missing = append(missing, probe.right)
			case 0:
				if err != nil {
					return err
				}
			}
		}

		if rights := strings.Join(missing, ", "); rights != "" {
			found.add(fmt.Sprintf("GRANT %s ON %s.* TO %s;", rights, s.QuoteName(database), grantee), "user %s lacks %s on the target's database %s", account, rights, database)
		}
	}

	return nil
}

func (s *mysqlSession) checkTables(ctx context.Context, found *problems, tables []db.Placement) error {
	unknownCollations := map[string]bool{}
	for _, placed := range tables {
		checkName(found, "table "+placed.From.Name.String(), placed.Name.Table)
		for _, column := range placed.From.Columns {
			checkName(found, "column "+column.Name+" of "+placed.From.Name.String(), column.Name)
		}

		existing, err := s.checkExisting(ctx, found, placed)
		switch {
		case err != nil:
		case existing != nil:
			err = s.checkExistingTable(ctx, found, placed, existing)
		case placed.From.System == s.system:
			s.checkCollations(found, placed.From, unknownCollations)
		}

		if err != nil {
			return err
		}
	}

	return nil
}

func checkName(found *problems, what, name string) {
	if utf8.RuneCountInString(name) > maxNameChars || strings.HasSuffix(name, " ") || strings.ContainsFunc(name, func(r rune) bool { return r > 0xFFFF }) {
		found.add("-- leave it out of the sync, or rename it", "the target doesn't allow the name of %s", what)
	}
}

// checkCollations warns once of each collation that the target lacks.
func (s *mysqlSession) checkCollations(found *problems, from *db.Table, reported map[string]bool) {
	for _, column := range from.Columns {
		if _, collation := splitDetails(column.Details); collation != "" && !s.server.knows(column.Details) && !reported[collation] {
			reported[collation] = true
			found.warn("-- to choose another one, create the tables before the sync",
				"the target has no collation %s, so columns such as %s of %s get %s, which tells upper from lower case", collation, column.Name, from.Name, s.server.exactCollation)
		}
	}
}

func (s *mysqlSession) checkExistingTable(ctx context.Context, found *problems, placed db.Placement, existing *table) error {
	database, name := s.databaseOf(placed.Name), placed.Name.Table

	var engine, trigger string
	err := sqlrows.Query(ctx, s.schema, `SELECT engine FROM information_schema.tables WHERE table_schema = ? AND table_name = ?
		AND engine NOT IN (SELECT engine FROM information_schema.engines WHERE transactions = 'YES')`, database, name).
		Each([]any{&engine}, func() {
			found.add("ALTER TABLE "+existing.quoted+" ENGINE = InnoDB;", "table %s has the engine %s, which has no transactions", placed.Name, engine)
		})
	if err != nil {
		return err
	}

	for _, i := range s.lenientKey(placed.From, existing) {
		key := existing.find(placed.From.Columns[i].Name)
		attributes, _ := s.attributesOf(ctx, existing, key)
		found.warn(fmt.Sprintf("ALTER TABLE %s MODIFY COLUMN %s %s %s%s;", existing.quoted, key.quoted, key.Native, s.server.detailsOf(placed.From, i), attributes),
			"the key %s of table %s takes some different texts for equal, so the sync stops if the source has two of them", key.Name, placed.Name)
	}

	return sqlrows.Query(ctx, s.schema, "SELECT trigger_name FROM information_schema.triggers WHERE event_object_schema = ? AND event_object_table = ?", database, name).
		Each([]any{&trigger}, func() { found.warnOfTrigger(placed.Name, s.QuoteName(database)+"."+s.QuoteName(trigger)) })
}
