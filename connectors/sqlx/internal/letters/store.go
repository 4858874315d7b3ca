package letters

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/output"
	"github.com/mqbridge/mqb/internal/db/pool"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

// Archive lets an operator list, edit and remove the letters of a table.
type Archive struct {
	endpoint *config.Endpoint
	// withTable does nothing if the table is yet to be created.
	withTable func(ctx context.Context, use func(*letterTable) error) error
}

// InPostgres returns the letters in a table of PostgreSQL.
func InPostgres(out *output.Postgres) Archive {
	return Archive{out.Config, func(ctx context.Context, use func(*letterTable) error) error { return withPostgresTable(ctx, out, use) }}
}

// InLiteral returns the letters in a table of MySQL or SQLite.
func InLiteral(out *output.Literal) Archive {
	return Archive{out.Config, func(ctx context.Context, use func(*letterTable) error) error { return withLiteralTable(ctx, out, use) }}
}

// ReadLetters implements letter.Store.
func (s Archive) ReadLetters(ctx context.Context, visit func(*letter.Letter) error) error {
	return s.withTable(ctx, func(t *letterTable) error { return t.read(ctx, true, visit) })
}

// ChangeLetters implements letter.Store.
func (s Archive) ChangeLetters(ctx context.Context, changes letter.Changes) error {
	return s.withTable(ctx, func(t *letterTable) error { return t.change(ctx, changes) })
}

// withPostgresTable doesn't use the connections of the node, since use may write to an output that needs one.
func withPostgresTable(ctx context.Context, out *output.Postgres, use func(*letterTable) error) error {
	t := &letterTable{db: out.Server.NewClient(pool.Options{}).DB(), dialect: dialect.Postgres, name: out.Config.QuotedTable()}
	defer t.db.Close()

	err := t.readColumns(ctx)
	if postgres.Code(err) == postgres.CodeUndefinedTable && out.Config.AutoCreateTable {
		return nil
	}

	if err == nil {
		err = use(t)
	}

	if err != nil {
		return out.WrapError("dlq "+t.name, err)
	}

	return nil
}

func withLiteralTable(ctx context.Context, out *output.Literal, use func(*letterTable) error) error {
	db, err := out.DB.ConnectAlone()
	if errors.Is(err, dialect.ErrNoTable) && out.Config.AutoCreateTable {
		return nil
	}

	if err != nil {
		return out.WrapError("connect", err)
	}

	defer db.Close()

	conn, err := db.Conn(ctx)
	if err != nil {
		return out.WrapError("connect", err)
	}

	table, err := out.Catalog.ReadColumns(ctx, conn, out.Config.TableName())
	_ = conn.Close() // it returns to the pool
	if errors.Is(err, dialect.ErrNoTable) && out.Config.AutoCreateTable {
		return nil
	}

	t := &letterTable{db: db, dialect: out.Dialect, name: out.Config.QuotedTable()}
	if err == nil {
		t.hasColumn = table.HasColumn
		err = use(t)
	}

	return out.WrapError("dlq "+t.name, err)
}

// LetterPlace implements letter.Store.
func (s Archive) LetterPlace() (string, error) {
	cfg := s.endpoint
	if cfg.Columns != "" || cfg.InsertQuery != "" {
		return "", errors.New("with columns or insert_query, the table doesn't keep whole letters (set only url and table)")
	}

	system := cfg.SystemName()
	if user, address, hasUser := strings.Cut(system, "@"); hasUser && cfg.Dialect() != dialect.SQLite {
		scheme, _, _ := strings.Cut(user, "://")
		system = scheme + "://" + address // all users see the same letters
	}

	return "table " + cfg.QuotedTable() + " in " + system, nil
}

// letterTable is a table with some of letterColumns.
type letterTable struct {
	db        *sql.DB
	dialect   dialect.Dialect
	name      string
	hasColumn func(name string) bool
}

func (t *letterTable) readColumns(ctx context.Context) error {
	rows, err := t.db.QueryContext(ctx, "SELECT * FROM "+t.name+" LIMIT 0") // #nosec G202 -- the name is quoted
	if err != nil {
		return err
	}
	defer rows.Close()

	columns, err := rows.Columns()
	t.hasColumn = func(name string) bool { return slices.Contains(columns, name) }

	return errors.Join(err, rows.Err())
}

// letterFacts are the columns that repeat metadata. They stand in for it if the table has no column metadata.
var letterFacts = [...]struct{ column, meta string }{
	{"route", letter.MetaRoute}, {"partition", letter.MetaPartition}, {"ordinal", letter.MetaOrdinal},
	{"place", letter.MetaPlace}, {"error", letter.MetaError},
}

func (t *letterTable) selectSQL(withPayload bool, more ...string) string {
	optional := func(name string) string {
		if !t.hasColumn(name) || name == "payload" && !withPayload {
			return "NULL"
		}

		return t.dialect.QuoteNames(name)
	}

	columns := []string{t.dialect.QuoteNames("id"), optional("payload"), optional("metadata")}
	for _, fact := range letterFacts {
		columns = append(columns, optional(fact.column))
	}

	query := "SELECT " + strings.Join(append(columns, more...), ", ") + " FROM " + t.name
	if !withPayload {
		return query
	}

	order := slices.DeleteFunc([]string{"at", "partition", "ordinal"}, func(name string) bool { return !t.hasColumn(name) })
	return query + " ORDER BY " + t.dialect.QuoteNames(append(order, "id")...)
}

// read visits all letters. Without their payloads, they come in any order.
func (t *letterTable) read(ctx context.Context, withPayload bool, visit func(*letter.Letter) error) error {
	rows, err := t.db.QueryContext(ctx, t.selectSQL(withPayload))
	if err != nil {
		return err
	}
	defer rows.Close()

	for rows.Next() {
		l, err := scanLetter(rows)
		if err == nil {
			err = visit(l)
		}

		if err != nil {
			return err
		}
	}

	return rows.Err()
}

// scanLetter reads a row of selectSQL. more takes the columns that follow those of the letter.
func scanLetter(rows *sql.Rows, more ...any) (*letter.Letter, error) {
	var l letter.Letter
	var metadata []byte
	var facts [len(letterFacts)]sql.NullString
	targets := []any{&l.ID, &l.Payload, &metadata}
	for i := range facts {
		targets = append(targets, &facts[i])
	}

	if err := rows.Scan(append(targets, more...)...); err != nil {
		return nil, err
	}

	if len(metadata) > 0 {
		if err := json.Unmarshal(metadata, &l.Metadata); err != nil {
			return nil, fmt.Errorf("the metadata of row %q is not an object of strings (fix or delete the row)", l.ID)
		}
	}

	if l.Metadata == nil {
		l.Metadata = map[string]string{}
	}

	for i, fact := range letterFacts {
		if _, has := l.Metadata[fact.meta]; !has && facts[i].Valid {
			l.Metadata[fact.meta] = facts[i].String
		}
	}

	return &l, nil
}

// idsPerDelete keeps a statement within the parameters that all systems accept.
const idsPerDelete = 500

func (t *letterTable) change(ctx context.Context, changes letter.Changes) error {
	var removed []any
	edited := map[string][]byte{}
	err := t.read(ctx, false, func(l *letter.Letter) error {
		if change := changes.Find(l); change != nil && change.Remove {
			removed = append(removed, l.ID)
		} else if change != nil {
			edited[l.ID] = append([]byte{}, change.Payload...) // nil would be NULL
		}

		return nil
	})
	if err != nil {
		return err
	}

	for ids := range slices.Chunk(removed, idsPerDelete) {
		parameters := make([]string, len(ids))
		for i := range ids {
			parameters[i] = t.dialect.Parameter(i + 1)
		}

		// #nosec G202 -- the name is quoted, and the values are parameters
		if _, err := t.db.ExecContext(ctx, "DELETE FROM "+t.name+" WHERE id IN ("+strings.Join(parameters, ", ")+")", ids...); err != nil {
			return err
		}
	}

	for id, payload := range edited {
		// #nosec G202 -- the name is quoted, and the values are parameters
		if _, err := t.db.ExecContext(ctx, "UPDATE "+t.name+" SET payload = "+t.dialect.Parameter(1)+" WHERE id = "+t.dialect.Parameter(2), payload, id); err != nil {
			return err
		}
	}

	return nil
}
