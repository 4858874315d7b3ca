//go:build servers

package rows_test

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// dialect is what differs between the products that speak SQL.
type dialect interface {
	quoteName(name string) string
	quoteText(text string) string
	createStatement(name string, definition *table) string
	// execute runs statements in one transaction. It skips those that repeat a key.
	execute(t *testing.T, statements ...string)
	query(t *testing.T, query string) [][]sql.NullString
	// describe returns how to read the columns of a table.
	describe(t *testing.T, name string) []columnReader
	input(t *testing.T, route string, source *table, readsChanges bool) settings
	output(t *testing.T, name string, source *table, createsTable bool) settings
}

// columnReader selects expressions for a column, and makes a value of their results. NULL makes the first one NULL.
type columnReader struct {
	name, typ   string
	expressions []string
	decode      func(results []string) value
}

func plainReader(name, typ, expression string, k kind) columnReader {
	return columnReader{name, typ, []string{expression}, func(results []string) value { return newValue(k, results[0]) }}
}

// sqlDatabase implements database.
type sqlDatabase struct {
	dialect
	// truncate is the statement that empties a table, without its name.
	truncate string
}

func (d *sqlDatabase) create(t *testing.T, name string, definition *table) {
	d.execute(t, d.createStatement(name, definition))
}

func (d *sqlDatabase) drop(t *testing.T, name string) { d.execute(t, "DROP TABLE IF EXISTS "+name) }

func (d *sqlDatabase) apply(t *testing.T, source *table, changes []change) {
	var statements []string
	for i, next := range changes {
		statements = append(statements, d.statementFor(source.name, next))
		if next.commits || i == len(changes)-1 {
			d.execute(t, statements...)
			statements = nil
		}
	}
}

func (d *sqlDatabase) statementFor(name string, next change) string {
	var literals, assignments []string
	for i, c := range next.columns {
		literals = append(literals, c.typ.literal(next.values[i], d.quoteText))
		assignments = append(assignments, d.quoteName(c.name)+" = "+literals[i])
	}

	switch next.op {
	case opInsert:
		return fmt.Sprintf("INSERT INTO %s VALUES (%s)", name, strings.Join(literals, ", "))
	case opUpdate:
		return fmt.Sprintf("UPDATE %s SET %s WHERE %s = %d", name, strings.Join(assignments, ", "), numberColumn, next.number)
	case opDelete:
		return fmt.Sprintf("DELETE FROM %s WHERE %s = %d", name, numberColumn, next.number)
	}

	return d.truncate + " " + name
}

func (d *sqlDatabase) read(t *testing.T, name string) (rows []row, types map[string]string) {
	readers, types := d.describe(t, name), map[string]string{}
	if len(readers) == 0 {
		return nil, types
	}

	var expressions []string
	for _, reader := range readers {
		expressions, types[reader.name] = append(expressions, reader.expressions...), reader.typ
	}

	for _, results := range d.query(t, "SELECT "+strings.Join(expressions, ", ")+" FROM "+name) {
		values := row{}
		for _, reader := range readers {
			own := results[:len(reader.expressions)]
			if own[0].Valid {
				values[reader.name] = reader.decode(describeEach(own, func(result sql.NullString) string { return result.String }))
			}

			results = results[len(own):]
		}

		rows = append(rows, values)
	}

	return rows, types
}

// rank returns the place of each row in the order of the first column of the key. Equal values share a place.
func (d *sqlDatabase) rank(t *testing.T, source *table) map[int]int {
	ranks := map[int]int{}
	for _, result := range d.query(t, fmt.Sprintf("SELECT %s, dense_rank() OVER (ORDER BY %s) FROM %s", numberColumn, source.key[0].name, source.name)) {
		number, _ := strconv.Atoi(result[0].String)
		ranks[number], _ = strconv.Atoi(result[1].String)
	}

	return ranks
}

// sqlxDatabase has what the dialects of the sqlx endpoint share.
type sqlxDatabase struct {
	pool *sql.DB
	// url is for endpoints of sqlx.
	url string
	// isDuplicate recognizes the error for a key that exists.
	isDuplicate func(error) bool
	// needsSavepoints means that an error ends the transaction.
	needsSavepoints bool
}

func (d *sqlxDatabase) quoteName(name string) string { return `"` + name + `"` }

func (d *sqlxDatabase) execute(t *testing.T, statements ...string) {
	t.Helper()
	tx, err := d.pool.BeginTx(context.Background(), nil)
	must(t, err)
	defer func() { _ = tx.Rollback() }()

	for _, statement := range statements {
		if d.needsSavepoints {
			statement = "SAVEPOINT change; " + statement + "; RELEASE change"
		}

		_, err := tx.Exec(statement)
		if err != nil && !d.isDuplicate(err) {
			t.Fatalf("%s: %v", shorten(statement), err)
		}

		if err != nil && d.needsSavepoints {
			_, err = tx.Exec("ROLLBACK TO change")
			must(t, err)
		}
	}

	must(t, tx.Commit())
}

func (d *sqlxDatabase) query(t *testing.T, query string) (results [][]sql.NullString) {
	t.Helper()
	rows, err := d.pool.Query(query)
	must(t, err)
	defer rows.Close()

	names, err := rows.Columns()
	must(t, err)

	for rows.Next() {
		result, pointers := make([]sql.NullString, len(names)), make([]any, len(names))
		for i := range result {
			pointers[i] = &result[i]
		}

		must(t, rows.Scan(pointers...))
		results = append(results, result)
	}

	must(t, rows.Err())
	return results
}

func (d *sqlxDatabase) input(_ *testing.T, _ string, source *table, _ bool) settings {
	return settings{"sqlx": settings{"url": d.url, "table": source.name, "cursor_column": source.key[0].name}}
}

func (d *sqlxDatabase) output(_ *testing.T, name string, source *table, createsTable bool) settings {
	return settings{"sqlx": settings{"url": d.url, "table": name, "columns": "auto", "key": source.keyNames(), "auto_create_table": createsTable, "on_inexact": "fail"}}
}

// createTable returns a CREATE TABLE with a primary key.
func createTable(d dialect, name string, definition *table, canDescend bool) string {
	columns := describeEach(definition.columns, func(c *column) string {
		if c.isNotNull {
			return d.quoteName(c.name) + " " + c.typ.name + " NOT NULL"
		}

		return d.quoteName(c.name) + " " + c.typ.name
	})

	key := describeEach(definition.key, func(c *column) string {
		if c.typ.keyPrefix > 0 {
			return fmt.Sprintf("%s(%d)", c.name, c.typ.keyPrefix)
		}

		return c.name
	})
	if canDescend && definition.isKeyDescending {
		key[len(key)-1] += " DESC"
	}

	primaryKey := "PRIMARY KEY (" + strings.Join(key, ", ") + ")"
	return fmt.Sprintf("CREATE TABLE %s (%s)", name, strings.Join(slices.Concat(columns, []string{primaryKey}), ", "))
}
