package source

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors/internal/repeated"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// queryResult streams the rows of a query. It spells them as a cursorTable does.
type queryResult interface {
	// prepare connects, forbids writes, and lets the server check the query.
	prepare(ctx context.Context) error
	// run starts the prepared query, which outlives ctx.
	run(ctx context.Context) error

	rowsTable() *message.Table
	next() (bool, error)
	appendRow(dst []byte) ([]byte, error)
	describeRow(batch *message.Batch)
	interrupt()
	close()
}

type postgresResult struct {
	postgresTable
	text string
}

func newPostgresResult(s *source, client *postgres.Client, query string) *postgresResult {
	r := &postgresResult{text: query}
	r.cfg, r.spec, r.name, r.client = s.cfg, s.spec, queryName, client

	return r
}

func (r *postgresResult) prepare(ctx context.Context) error {
	conn, err := r.client.Acquire(ctx)
	if err != nil {
		return err
	}

	r.borrowed, r.conn = conn, conn.Conn
	if err := conn.PgConn().Exec(ctx, conn.BeginSQL()+"; SET TRANSACTION READ ONLY").Close(); err != nil {
		return err
	}

	statement, err := conn.PgConn().Prepare(ctx, "", r.text, nil)
	if err != nil {
		return err
	}

	if r.postgresShape, err = r.describeRows(ctx, statement.Fields); err != nil {
		return err
	}

	return repeated.CheckColumns(r.table.Columns)
}

func (r *postgresResult) run(ctx context.Context) error {
	r.openResult(ctx, r.text, postgresArguments{})
	return nil
}

func (r *postgresResult) close() {
	r.postgresTable.close()
	r.release()
}

// sqlResult is a queryResult of MySQL, MariaDB or SQLite.
type sqlResult struct {
	sqlTable
	database *source
	text     string
}

func newSQLResult(s *source, query string) *sqlResult {
	r := &sqlResult{sqlTable: sqlTable{cfg: s.cfg, dialect: s.cfg.Dialect()}, database: s, text: query}
	r.ctx, r.cancel = context.WithCancel(context.Background())

	return r
}

func (r *sqlResult) prepare(ctx context.Context) (err error) {
	if r.db, err = r.database.connect(); err != nil {
		return err
	}

	if r.conn, err = r.db.Conn(ctx); err != nil {
		return err
	}

	forbidWrites := "SET SESSION TRANSACTION READ ONLY"
	if r.dialect == dialect.SQLite {
		forbidWrites = "PRAGMA query_only = ON"
	}

	if _, err := r.conn.ExecContext(ctx, forbidWrites); err != nil {
		return err
	}

	if err := r.checkOutputCanWrite(ctx); err != nil {
		return err
	}

	r.statement, err = r.conn.PrepareContext(ctx, r.text)
	return err
}

// checkOutputCanWrite refuses an output into the same file of SQLite, if the open result would lock it out forever.
func (r *sqlResult) checkOutputCanWrite(ctx context.Context) error {
	if r.dialect != dialect.SQLite || !slices.ContainsFunc(r.database.spec.Outputs(), func(leg route.OutputLeg) bool {
		output := config.Of(leg.Endpoint.Config)
		return output != nil && output.SystemName() == r.cfg.SystemName()
	}) {
		return nil
	}

	var mode string
	if err := r.conn.QueryRowContext(ctx, "PRAGMA journal_mode").Scan(&mode); err != nil || mode == "wal" {
		return err
	}

	return errors.New("it would lock the file that the output writes (write to another file, or run PRAGMA journal_mode = WAL)")
}

func (r *sqlResult) run(context.Context) (err error) {
	if r.rows, err = r.statement.QueryContext(r.ctx); err != nil {
		return err
	}

	fields, err := r.rows.ColumnTypes()
	if err != nil {
		return err
	}

	isSQLite := r.dialect == dialect.SQLite
	table := &message.Table{System: r.dialect.System(), Name: queryName}
	for _, field := range fields {
		if isSQLite {
			table.Columns = append(table.Columns, r.describeSQLiteField(field, nil))
		} else {
			table.Columns = append(table.Columns, r.describeField(field, nil))
		}
	}

	if err := repeated.CheckColumns(table.Columns); err != nil {
		return err
	}

	r.sqlRows = newSQLRows(r.cfg, table)
	r.marksStrayBytes = isSQLite && r.database.spec.HasOnlyTypedOutputs()
	r.values, r.targets = sqlrows.ScanTargets(len(fields))
	if isSQLite && keepsSQLiteTimes(r.cfg, r.database.spec) && slices.ContainsFunc(fields, isParsedTime) {
		return r.runWithoutTypes(fields)
	}

	return nil
}

// runWithoutTypes starts the query again, with a + before each column. See isParsedTime.
func (r *sqlResult) runWithoutTypes(fields []*sql.ColumnType) (err error) {
	names := make([]string, len(fields))
	for i := range names {
		names[i] = fmt.Sprint("c", i)
	}

	_ = r.rows.Close()
	r.rows, err = r.conn.QueryContext(r.ctx, "WITH mqb_result ("+strings.Join(names, ", ")+") AS ("+r.text+"\n) SELECT +"+strings.Join(names, ", +")+" FROM mqb_result")

	return err
}

func (r *sqlResult) close() {
	if r.db != nil {
		r.sqlTable.close()
	}
}
