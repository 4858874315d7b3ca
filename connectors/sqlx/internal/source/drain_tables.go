package source

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// drainTable is a table whose rows are deleted by their places.
type drainTable interface {
	cursorTable
	// checkDrainable checks that a place names one row forever, and that the user may delete it.
	checkDrainable(ctx context.Context) error
	// queryOldest starts to read the first rows in the order of the column, and moves to the first one.
	queryOldest(ctx context.Context, limit int) (hasRow bool, err error)
	// skipRest ends the query.
	skipRest() error
	// deleteRows deletes the rows with these places, as appendPlace wrote them. They are in the order of queryOldest.
	deleteRows(ctx context.Context, places []byte) error
}

var (
	_ drainTable = (*postgresTable)(nil)
	_ drainTable = (*sqlTable)(nil)
)

// drainVersions keep the counter of AUTO_INCREMENT across a restart.
var drainVersions = dialect.LowestVersions{Feature: "order_column", Postgres: "11", MySQL: "8.0", MariaDB: "10.3"}

var errNoPrimaryKey = connectors.Permanent(errors.New("it has no primary key, so its rows can't be deleted one by one"), "add a primary key")

func (t *postgresTable) checkDrainable(ctx context.Context) error {
	if len(t.primaryKey) == 0 {
		return errNoPrimaryKey
	}

	return t.withConnection(ctx, func() error { return t.conn.PgConn().Exec(ctx, "EXPLAIN DELETE FROM "+t.from).Close() })
}

func (t *postgresTable) placeColumns() []string {
	return lists.Map(t.place, func(column postgresPlaceColumn) string { return column.name })
}

func (t *postgresTable) queryOldest(ctx context.Context, limit int) (bool, error) {
	err := t.withConnection(ctx, func() error {
		if err := t.describeShape(ctx); err != nil {
			return err
		}

		var args postgresArguments
		query := t.selectSQL() + " WHERE " + t.afterRow(nil, &args) + " ORDER BY " + strings.Join(t.placeColumns(), ", ") + " LIMIT " + strconv.Itoa(limit)
		t.openResult(ctx, query, args)
		return nil
	})
	if err != nil {
		return false, err
	}

	return t.next()
}

// durableCommitSQL makes a delete survive a crash of the server. The next position doesn't list its rows.
const durableCommitSQL = "SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'"

func (t *postgresTable) deleteRows(ctx context.Context, places []byte) error {
	if len(places) == 0 {
		return nil
	}

	values := bytes.Split(places[:len(places)-1], []byte{0})
	types := make([]uint32, len(values))
	operands := lists.Map(t.place, func(column postgresPlaceColumn) string { return column.operand })
	statement := []byte("DELETE FROM " + t.from + " t WHERE (" + strings.Join(operands, ", ") + ") IN (VALUES ")
	for i := range values {
		separator := ",$"
		if i == 0 {
			separator = "($"
		} else if i%len(t.place) == 0 {
			separator = "),($"
		}

		statement = strconv.AppendInt(append(statement, separator...), int64(i+1), 10)
		types[i] = t.place[i%len(t.place)].oid
	}

	// The range makes the server use the index. With the list alone, it may scan the table for each batch.
	args := postgresArguments{values: values, types: types}
	first, last := string(values[0]), string(values[len(values)-len(t.place)])
	statement = fmt.Appendf(statement, ")) AND %s AND %s", args.compare(&t.place[0], ">=", first), args.compare(&t.place[0], "<=", last))

	// A batch is one transaction and one message, so a frozen process holds no locks.
	var batch pgconn.Batch
	batch.ExecParams(durableCommitSQL, nil, nil, nil, nil)
	batch.ExecParams(string(statement), args.values, args.types, nil, nil)
	return t.withConnection(ctx, func() error {
		if t.borrowed.IsPooled() {
			batch.ExecParams("COMMIT", nil, nil, nil, nil)
		}

		return t.conn.PgConn().ExecBatch(ctx, &batch).Close()
	})
}

func (t *sqlTable) checkDrainable(ctx context.Context) error {
	if t.table.Key == nil {
		return errNoPrimaryKey
	}

	if err := drainVersions.CheckServer(ctx, t.dialect, t.db); err != nil {
		return err
	}

	if t.dialect == dialect.SQLite {
		return t.checkRowIDs(ctx)
	}

	// Rows whose deletion a crash takes back would be sent again.
	if err := mysql.CheckDurability(ctx, t.db); mysql.IsLost(err) {
		return err
	} else if err != nil {
		return connectors.Permanent(err, "")
	}

	_, err := t.db.ExecContext(ctx, t.deleteSQL()+"1 = 0")
	return err
}

// checkRowIDs refuses a table of SQLite that gives the ids of deleted rows to new ones.
func (t *sqlTable) checkRowIDs(ctx context.Context) error {
	found, err := sqlite.ReadTable(ctx, t.db, t.name.Schema, t.name.Table)
	if found == nil {
		return err
	}

	isKeyRowID := slices.ContainsFunc(found.Indexes, func(index sqlite.Index) bool { return index.IsPrimary && index.Name == "" })
	definition, _, err := sqlite.ReadDefinition(ctx, t.db, t.name.Schema, t.name.Table)
	if err == nil && isKeyRowID && !strings.Contains(strings.ToUpper(definition.SQL), "AUTOINCREMENT") {
		return connectors.Permanent(errors.New("it gives the ids of deleted rows to new ones, which could then be deleted unread"), "declare its key as INTEGER PRIMARY KEY AUTOINCREMENT")
	}

	return err
}

func (t *sqlTable) placeColumns() []string {
	return lists.Map(t.place, func(column sqlPlaceColumn) string { return column.operand })
}

func (t *sqlTable) queryOldest(ctx context.Context, limit int) (bool, error) {
	last, hasRow, err := t.lastValue(ctx, nil)
	if err != nil || !hasRow {
		return false, err
	}

	if err := t.query(ctx, nil, last, limit); err != nil {
		return false, err
	}

	return t.next()
}

func (t *sqlTable) skipRest() error {
	t.endQuery()
	return nil
}

// deleteSQL returns a DELETE up to its condition. MySQL would scan a small table, and wait for the
// uncommitted rows of the application.
func (t *sqlTable) deleteSQL() string {
	if t.dialect == dialect.MySQL {
		return "DELETE t FROM " + t.from + " t FORCE INDEX (PRIMARY) WHERE "
	}

	return "DELETE FROM " + t.from + " AS t WHERE "
}

// rowsPerDelete keeps a condition below the depth that SQLite allows.
const rowsPerDelete = 256

func (t *sqlTable) deleteRows(ctx context.Context, places []byte) error {
	if len(places) == 0 {
		return nil
	}

	texts := strings.Split(string(places[:len(places)-1]), "\x00")
	for some := range slices.Chunk(texts, rowsPerDelete*len(t.place)) {
		var condition sqlCondition
		statement := []byte(t.deleteSQL())
		for i, text := range some {
			if i%len(t.place) > 0 {
				statement = append(statement, " AND "...)
			} else if i > 0 {
				statement = append(statement, " OR "...)
			}

			statement = append(statement, condition.compare(&t.place[i%len(t.place)], "=", text)...)
		}

		if condition.err != nil {
			return condition.err
		}

		if _, err := t.db.ExecContext(ctx, string(statement), condition.args...); err != nil {
			return err
		}
	}

	return nil
}
