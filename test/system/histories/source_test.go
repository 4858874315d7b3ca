//go:build servers

package histories

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	mysqldriver "github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"
)

// state is what the source had at one commit.
type state struct {
	tables []tableState
	// migrations are the statements of this commit that changed definitions.
	migrations    string
	lastStatement string
}

type tableState struct {
	table
	content
	// identity is the same in all states from the creation of a table to its end.
	identity string
}

// compare leaves out generated columns. TestAGeneratedColumnIsLeftOutOfTheTarget pins them.
func (t tableState) compare(seen view) string { return t.difference(seen[t.name], t.stored()) }

// compare describes the first table that differs, or returns "".
func (s state) compare(seen view) string {
	for _, table := range s.tables {
		if difference := table.compare(seen); difference != "" {
			return table.name + ": " + difference
		}
	}

	return ""
}

// writer is the only session that changes the source, so it can read the state after each commit.
type writer struct {
	*database
	// leavesIdentities leaves it to mqb to give tables a replica identity.
	leavesIdentities bool
	hasRules         bool
	// excludes means that the rules leave the masked columns out, and filter nothing.
	excludes bool
	tables   []table
	// catalogs has each earlier value of tables, also from within transactions.
	catalogs [][]table
	states   []state
	// pending has the statements of the open transaction, starting with BEGIN.
	pending []string
}

var errRefused = errors.New("the source refuses the statement")

func isMigration(statement string) bool {
	return startsWith(statement, "CREATE", "ALTER", "DROP", "RENAME", "TRUNCATE", "OPTIMIZE", "CLUSTER")
}

// prepare creates what all histories share. No migration touches ticks, so it shows how far a target is.
func (w *writer) prepare() error {
	statements := "CREATE TABLE ticks (id int PRIMARY KEY, n int); INSERT INTO ticks VALUES (1, 0)"
	if w.isPostgres() {
		statements += `; SELECT setseed(0); CREATE TYPE mood AS ENUM ('l0', 'l1', 'l2');
			CREATE FUNCTION large(n int) RETURNS text RETURN (SELECT string_agg(md5(g::text), '') FROM generate_series(n, n + 99) g)`
	}

	return errors.Join(w.exec(statements), w.readCatalog(), w.commit())
}

// write runs a statement. After errRefused, the transaction continues without it.
func (w *writer) write(statement string) error {
	isOpen := w.pending != nil

	switch {
	case statement == "BEGIN" && isOpen, !isOpen && startsWith(statement, "COMMIT", "ROLLBACK", "SAVEPOINT"):
		return errRefused
	case statement == "COMMIT":
		return w.commit()
	case statement == "ROLLBACK":
		return w.rollBack()
	case isOpen && w.isMySQL() && isMigration(statement):
		// MySQL commits before a migration.
		if err := w.commit(); err != nil {
			return err
		}
	case isOpen, statement == "BEGIN":
		return w.attempt(statement)
	}

	if err := errors.Join(w.run("BEGIN"), w.run(statement)); err != nil {
		w.pending = nil
		return errors.Join(w.classify(statement, err), w.exec("ROLLBACK"))
	}

	return w.commit()
}

// attempt repeats the transaction after a refusal. A savepoint around each statement would be simpler,
// but then no history would have a transaction without subtransactions.
func (w *writer) attempt(statement string) error {
	refusal := w.run(statement)
	if refusal == nil {
		return nil
	}

	accepted := w.pending
	if err := w.rollBack(); err != nil {
		return err
	}

	for _, earlier := range accepted {
		if err := w.attempt(earlier); err != nil && !errors.Is(err, errRefused) {
			return err
		}
	}

	return w.classify(statement, refusal)
}

// classify tells the source's own refusals from those that mqb has caused, and from mistakes of the test.
// TestATableThatLosesItsKeyRefusesUpdatesUntilTheSyncRuns pins the refusal that leavesIdentities excuses.
func (w *writer) classify(statement string, err error) error {
	if refusal, ok := errors.AsType[*pgconn.PgError](err); ok {
		if refusal.Routine == "CheckCmdReplicaIdentity" && !w.leavesIdentities {
			return &failure{kind: "a publication makes the source refuse writes", detail: statement + ": " + refusal.Message + ". " + refusal.Detail}
		}

		if refusal.Routine != "scanner_yyerror" {
			return errRefused
		}
	}

	const syntaxError = 1064
	if refusal, ok := errors.AsType[*mysqldriver.MySQLError](err); ok && refusal.Number != syntaxError {
		return errRefused
	}

	return fmt.Errorf("%s: %w", statement, err)
}

func (w *writer) run(statement string) error {
	if err := w.exec(statement); err != nil {
		return err
	}

	if isMigration(statement) || startsWith(statement, "ROLLBACK") {
		if err := w.readCatalog(); err != nil {
			return err
		}
	}

	w.pending = append(w.pending, statement)
	return nil
}

// readCatalog also keeps the tables followable. TestPostgresTableWithoutUpdatesSaysSoUntilItIsFixed pins the others.
func (w *writer) readCatalog() error {
	tables, err := w.catalog()
	if err != nil {
		return err
	}

	for _, table := range tables {
		// A sync doesn't publish the updates of such a table, because a new partition would refuse them.
		// TestAPartitionedTableWithoutAKeyMoves pins how it follows one.
		if w.isPostgres() && table.isPartitioned && len(table.key()) == 0 {
			return errRefused
		}

		if table.lacksIdentity && !w.leavesIdentities {
			if err := w.exec("ALTER TABLE " + table.name + " REPLICA IDENTITY FULL"); err != nil {
				return err
			}
		}
	}

	w.tables, w.catalogs = tables, append(w.catalogs, tables)
	return nil
}

func (w *writer) rollBack() error {
	err := w.run("ROLLBACK")
	w.pending = nil
	return err
}

func (w *writer) commit() error {
	if err := w.exec("COMMIT"); err != nil {
		return err
	}

	next := state{migrations: strings.Join(filter(w.pending, isMigration), "; ")}
	if w.pending != nil {
		next.lastStatement, w.pending = w.pending[len(w.pending)-1], nil
	}

	for _, table := range filter(w.tables, func(t table) bool { return t.parent == "" }) {
		rows, err := w.readExpected(table)
		if err != nil {
			return err
		}

		table.columns = filter(table.columns, func(c column) bool { return !w.excludes || !c.isMasked() })
		next.tables = append(next.tables, tableState{table: table, content: rows, identity: w.identify(table)})
	}

	w.states = append(w.states, next)
	return nil
}

func (w *writer) identify(current table) string {
	if len(w.states) > 0 {
		earlier := w.latest().tables
		if i := slices.IndexFunc(earlier, func(t tableState) bool { return t.id == current.id }); i >= 0 {
			return earlier[i].identity
		}
	}

	return fmt.Sprint(current.id, "@", len(w.states))
}

func (w *writer) latest() state { return w.states[len(w.states)-1] }
