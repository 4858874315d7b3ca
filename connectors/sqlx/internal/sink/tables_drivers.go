package sink

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/tables"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/internal/db/loop"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
)

// tableDriver is what a tableSet needs from a driver. The caller holds the connection.
type tableDriver interface {
	// openTable returns the writer and the output of one table, which share the session of the run.
	openTable(ctx context.Context, cfg *config.Endpoint, claim connectors.Claim) (*committer, loop.Output, error)
	lookUpTable(ctx context.Context, name dialect.TableName) (*tableinfo.Table, error)
	// queryPairs returns the rows of a query with two columns of text.
	queryPairs(ctx context.Context, query string, args ...any) ([][2]string, error)
}

var tableQueries = map[dialect.Dialect]struct {
	// defaults gives the default schema, and how the server treats letter case.
	defaults string
	// spelling gives the stored form of a schema and a table.
	spelling string
	// links gives the child and the parent of each foreign key in a schema, which it takes linkArgs times. A table whose
	// rows may affect others in another way, such as by a trigger, is its own child.
	links    string
	linkArgs int
}{
	dialect.Postgres: {
		defaults: "SELECT coalesce(current_schema()::text, 'public'), '" + caseMatters + "'",
		links: `SELECT c.relname::text, coalesce(p.relname, c.relname)::text FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
			LEFT JOIN pg_constraint k ON k.conrelid = c.oid AND k.contype = 'f' LEFT JOIN pg_class p ON p.oid = k.confrelid
			WHERE nspname = $1 AND (c.relhastriggers OR c.relhasrules OR c.relhassubclass OR c.relkind = 'f')`,
		linkArgs: 1,
	},
	dialect.MySQL: {
		defaults: "SELECT DATABASE(), @@lower_case_table_names",
		spelling: "SELECT table_schema, table_name FROM information_schema.tables WHERE table_schema = ? AND LOWER(table_name) = LOWER(?)",
		links: `SELECT CAST(table_name AS BINARY), CAST(referenced_table_name AS BINARY) FROM information_schema.key_column_usage
				WHERE table_schema = ? AND referenced_table_name IS NOT NULL
			UNION ALL SELECT event_object_table, event_object_table FROM information_schema.triggers WHERE event_object_schema = ?
			UNION ALL SELECT table_name, table_name FROM information_schema.views WHERE table_schema = ?`,
		linkArgs: 3,
	},
	dialect.SQLite: {
		defaults: "SELECT 'main', '" + caseIgnored + "'",
		spelling: "SELECT ?, name FROM sqlite_master WHERE type IN ('table', 'view') AND name = ? COLLATE NOCASE",
		links: `SELECT c.name, p.name FROM sqlite_master c, pragma_foreign_key_list(c.name) k, sqlite_master p
				WHERE c.type = 'table' AND p.name = k."table" COLLATE NOCASE
			UNION ALL SELECT c.name, c.name FROM sqlite_master t, sqlite_master c WHERE t.type = 'trigger' AND c.name = t.tbl_name COLLATE NOCASE`,
	},
}

func (w *postgresWriter) openTable(ctx context.Context, cfg *config.Endpoint, claim connectors.Claim) (*committer, loop.Output, error) {
	out := *w.sink.Postgres
	out.Config = cfg
	sink := &PostgresSink{Postgres: &out}

	target, err := sink.findTarget(ctx, w.conn)
	if err != nil {
		return nil, nil, err
	}

	table := w.newWriter(sink, claim, plan{}, target)
	table.edits, table.isNamed = cfg.NewEditReader(claim), true
	return &table.committer, sink, nil
}

func (w *postgresWriter) lookUpTable(ctx context.Context, name dialect.TableName) (*tableinfo.Table, error) {
	return tableinfo.ReadPostgresTable(ctx, w.conn, name)
}

func (w *postgresWriter) queryPairs(ctx context.Context, query string, args ...any) ([][2]string, error) {
	rows, err := w.conn.Query(ctx, query, args...)
	if err != nil {
		return nil, err
	}

	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (pair [2]string, err error) {
		err = row.Scan(&pair[0], &pair[1])
		return pair, err
	})
}

// chooseStages decides which tables of this commit get temporary tables: the first few with enough rows for a COPY.
func (w *postgresWriter) chooseStages() {
	w.writers = slices.DeleteFunc(w.writers, func(other *postgresWriter) bool { return other.isNamed })
	for _, table := range w.writtenTables() {
		writer := table.driver.(*postgresWriter)
		writer.stagedRows = 0
		if table.txn.Rows() >= minCopiedRows && len(w.writers) < maxStages {
			w.writers = append(w.writers, writer)
		}
	}
}

// sendTables is sendRows for the tables of a template.
func (w *postgresWriter) sendTables(ctx context.Context, i, j int, first string) error {
	if err := w.exec(ctx, first); err != nil {
		return err
	}

	return w.tables.eachRun(i, j, func(table *namedTable, from, end int) error {
		writer := table.driver.(*postgresWriter)
		writer.singleRowTxns = w.singleRowTxns
		writer.keepsOrder = w.keepsOrder || end-from < minCopiedRows || !slices.Contains(w.writers, writer)
		return writer.sendRows(ctx, table.txn, from, end, "")
	})
}

func (w *literalWriter) openTable(ctx context.Context, cfg *config.Endpoint, claim connectors.Claim) (*committer, loop.Output, error) {
	out := *w.sink.Literal
	out.Config = cfg
	sink := &literalSink{Literal: &out, avoidsBulk: w.sink.avoidsBulk}

	var rows *literalPlan
	err := w.sink.WhileBusy(func() (err error) {
		rows, err = sink.newPlan(ctx, w.conn)
		return err
	})
	if err != nil {
		return nil, nil, err
	}

	table := newLiteralWriter(&literalPrepared{literalSession: w.literalSession, maxStatement: w.maxStatement}, sink, rows, claim)
	table.records = w.records
	return &table.committer, sink, nil
}

func (w *literalWriter) lookUpTable(ctx context.Context, name dialect.TableName) (*tableinfo.Table, error) {
	return w.sink.Catalog.ReadTable(ctx, w.conn, name)
}

func (w *literalWriter) queryPairs(ctx context.Context, query string, args ...any) (pairs [][2]string, err error) {
	var pair [2]string
	err = w.sink.WhileBusy(func() error {
		return sqlrows.Query(ctx, w.conn, query, args...).Each([]any{&pair[0], &pair[1]}, func() { pairs = append(pairs, pair) })
	})

	return pairs, err
}

// prepareTables is prepareTxn for the tables of a template.
func (w *literalWriter) prepareTables(ctx context.Context, swap *connectors.Swap) error {
	var refused connectors.RowsError
	for _, table := range w.tables.written {
		if err := tables.AddRefused(&refused, table.driver.prepareTxn(ctx, table.txn, swap), table.messages); err != nil {
			return err
		}
	}

	return refused.AsError()
}

// writeTables is writeRows for the tables of a template.
func (w *literalWriter) writeTables(ctx context.Context, i, j int) error {
	return w.tables.eachRun(i, j, func(table *namedTable, from, end int) error {
		return table.driver.(*literalWriter).writeRows(ctx, table.txn, from, end)
	})
}
