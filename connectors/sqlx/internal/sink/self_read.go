package sink

import (
	"cmp"
	"context"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/syntax"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/loop"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/message"
)

var _, _ loop.Tables = (*PostgresSink)(nil), (*literalSink)(nil)

// writtenName returns the table of an output as SQL, or "" for a statement that names none.
func writtenName(cfg *config.Endpoint) string {
	if cfg.InsertQuery == "" {
		return cfg.QuotedTable()
	}

	names, _ := cfg.ChangedTables()
	return cmp.Or(names...)
}

// describeWrites returns what the configuration says about a written table. It returns nil for another system, and
// for a table without a name.
func describeWrites(cfg *config.Endpoint, system message.System, name string) *loop.Table {
	if name == "" || cfg.Dialect().System() != system {
		return nil
	}

	return &loop.Table{HasOwnSQL: cfg.InsertQuery != "", HasKey: cfg.Key != nil}
}

// listedTable is the loop.Output of one table that a list of statements changes.
type listedTable struct {
	name   string
	locate func(ctx context.Context, system message.System, name string) (*loop.Table, error)
}

func (t listedTable) WrittenTable(ctx context.Context, system message.System) (*loop.Table, error) {
	return t.locate(ctx, system, t.name)
}

// furtherTables returns the tables of a list after the first one.
func furtherTables(cfg *config.Endpoint, table listedTable) (tables []loop.Output) {
	names, _ := cfg.ChangedTables()
	for _, table.name = range names[min(1, len(names)):] {
		tables = append(tables, table)
	}

	return tables
}

// resolveSQL follows the search path. A missing table gets the schema in which it would be created.
const resolveSQL = `SELECT coalesce(nspname::text, parts[cardinality(parts) - 1], current_schema(), ''), parts[cardinality(parts)]
	FROM parse_ident($1) parts LEFT JOIN pg_class c ON c.oid = to_regclass($1) LEFT JOIN pg_namespace n ON n.oid = relnamespace`

// WrittenTable implements loop.Output.
func (s *PostgresSink) WrittenTable(ctx context.Context, system message.System) (*loop.Table, error) {
	return s.locateTable(ctx, system, writtenName(s.Config))
}

// FurtherTables implements loop.Tables.
func (s *PostgresSink) FurtherTables() []loop.Output {
	return furtherTables(s.Config, listedTable{locate: s.locateTable})
}

func (s *PostgresSink) locateTable(ctx context.Context, system message.System, name string) (*loop.Table, error) {
	table := describeWrites(s.Config, system, name)
	if table == nil {
		return nil, nil
	}

	return table, s.Inspect(ctx, func(conn *pgx.Conn) (err error) {
		if table.Site, err = postgres.Locate(ctx, conn); err != nil {
			return err
		}

		return conn.QueryRow(ctx, resolveSQL, name).Scan(&table.Name.Schema, &table.Name.Table)
	})
}

// WrittenTable implements loop.Output.
func (s *literalSink) WrittenTable(ctx context.Context, system message.System) (*loop.Table, error) {
	return s.locateTable(ctx, system, writtenName(s.Config))
}

// FurtherTables implements loop.Tables.
func (s *literalSink) FurtherTables() []loop.Output {
	return furtherTables(s.Config, listedTable{locate: s.locateTable})
}

func (s *literalSink) locateTable(ctx context.Context, system message.System, name string) (*loop.Table, error) {
	table := describeWrites(s.Config, system, name)
	if table == nil || s.Dialect != dialect.MySQL {
		return nil, nil
	}

	pool, err := s.DB.Connect()
	if err != nil {
		return nil, err
	}
	defer pool.Close()

	var version string
	if err := pool.QueryRowContext(ctx, "SELECT VERSION()").Scan(&version); err != nil {
		return nil, err
	}

	table.Site, err = mysql.Locator{DB: pool, IsMariaDB: strings.Contains(version, "MariaDB")}.Locate(ctx)
	table.Name = table.Site.Resolve(db.Name(s.statementTable(&syntax.Statement{Table: name})))
	return table, err
}
