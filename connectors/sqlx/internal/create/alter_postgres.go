package create

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
)

// Postgres is the Server of PostgreSQL.
type Postgres struct{ Conn *pgx.Conn }

// Exists implements Server.
func (s Postgres) Exists(ctx context.Context, query string, args ...any) (exists bool, err error) {
	err = s.Conn.QueryRow(ctx, "SELECT EXISTS ("+query+")", args...).Scan(&exists)
	return exists, err
}

func (s Postgres) describe(ctx context.Context, table *tableinfo.Table) (comment string, err error) {
	err = s.Conn.QueryRow(ctx, "SELECT coalesce(obj_description(to_regclass($1::text), 'pg_class'), '')", table.Name).Scan(&comment)
	return comment, err
}

func (s Postgres) typeOf(ctx context.Context, column *inferredColumn) (string, error) {
	columns := []inferredColumn{*column}
	err := forgetMissingTypes(ctx, s.Conn, columns)

	return postgresTypeOf(&columns[0]), err
}

// collationSQL returns the clause for the own collation of column $2 in table $1. A new type would reset it.
const collationSQL = `SELECT coalesce((SELECT format(' COLLATE %s.%I', collnamespace::regnamespace, collname)
	FROM pg_attribute JOIN pg_collation c ON c.oid = attcollation
	WHERE attrelid = to_regclass($1::text) AND attname = (parse_ident($2::text))[1] AND collname <> 'default'), '')`

func (s Postgres) alterSQL(ctx context.Context, table *tableinfo.Table, alterations []alteration) ([]string, error) {
	var clauses []string
	for _, column := range alterations {
		alter := "ALTER COLUMN " + column.quoted
		switch column.change {
		case isNew:
			clauses = append(clauses, "ADD COLUMN "+column.quoted+" "+column.typ)
		case settled, becomesText:
			clauses = append(clauses, alter+" TYPE "+column.typ+" USING "+column.quoted+"::"+column.typ)
		case widened:
			var collation string
			if err := s.Conn.QueryRow(ctx, collationSQL, table.Name, column.quoted).Scan(&collation); err != nil {
				return nil, err
			}

			clauses = append(clauses, alter+" TYPE "+column.typ+collation)
		}

		if column.allowsNull {
			clauses = append(clauses, alter+" DROP NOT NULL")
		}
	}

	return []string{"ALTER TABLE " + table.Name + " " + strings.Join(clauses, ", ")}, nil
}
