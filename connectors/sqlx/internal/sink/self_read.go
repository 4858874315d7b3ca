package sink

import (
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

// describeWrites returns what the configuration says about the written table, and its name as SQL. The table is nil
// for another system, and for a statement that names none.
func describeWrites(cfg *config.Endpoint, system message.System) (table *loop.Table, name string) {
	if name = cfg.QuotedTable(); cfg.InsertQuery != "" {
		name, _ = syntax.ChangedTable(syntax.SplitWords(cfg.InsertQuery, cfg.Dialect()))
	}

	if name == "" || cfg.Dialect().System() != system {
		return nil, ""
	}

	return &loop.Table{HasOwnSQL: cfg.InsertQuery != "", HasKey: cfg.Key != nil}, name
}

// resolveSQL follows the search path. A missing table gets the schema in which it would be created.
const resolveSQL = `SELECT coalesce(nspname::text, parts[cardinality(parts) - 1], current_schema(), ''), parts[cardinality(parts)]
	FROM parse_ident($1) parts LEFT JOIN pg_class c ON c.oid = to_regclass($1) LEFT JOIN pg_namespace n ON n.oid = relnamespace`

// WrittenTable implements loop.Output.
func (s *PostgresSink) WrittenTable(ctx context.Context, system message.System) (*loop.Table, error) {
	table, name := describeWrites(s.Config, system)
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
	table, name := describeWrites(s.Config, system)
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
