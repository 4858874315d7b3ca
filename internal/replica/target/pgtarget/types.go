package pgtarget

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/message"
)

// typeOf returns the type for a column of the source, with its collation.
func typeOf(from *db.Table, column int) string {
	native := cmp.Or(postgres.TypeOf(from.System, from.Columns[column].Column), "text")
	if collation := postgres.DetailsOf(from, column).Collation; collation != "" {
		return native + " COLLATE " + collation
	}

	return native
}

// formattedTypes turn the names that postgres.TypeOf uses into the catalog's names.
var formattedTypes = strings.NewReplacer("character varying", "varchar", "bit varying", "varbit", " without time zone", "")

func (s *session) Holds(from *db.Table, column int, existing *db.Column) bool {
	wanted := from.Columns[column].Column
	if from.System == message.SystemPostgres {
		labels, has := db.LabelsOf(&wanted), db.LabelsOf(&existing.Column)
		return wanted.Native == existing.Native && db.HasSameBase(&wanted, &existing.Column) &&
			!slices.ContainsFunc(labels, func(label string) bool { return !slices.Contains(has, label) })
	}

	native := shortType(&existing.Column)
	return native == typeOf(from, column) || native == s.usualType(from, column)
}

// shortType returns the type of a column of the target as postgres.TypeOf writes it.
func shortType(column *message.Column) string {
	native := formattedTypes.Replace(column.Native)
	if size, isInstant := strings.CutSuffix(strings.TrimPrefix(native, "timestamp"), " with time zone"); isInstant {
		native = "timestamptz" + size
	}

	return native
}

func hasType(ctx context.Context, conn *pgx.Conn, needed postgres.NeededType) (exists bool, err error) {
	err = conn.QueryRow(ctx, "SELECT EXISTS (SELECT FROM pg_type WHERE oid >= 16384 AND format_type(oid, NULL) = $1)", needed.Name).Scan(&exists)
	return exists, err
}

// prepareType creates the types of a column, and adds missing labels. It commits at once, in another
// session, because a transaction can't use a label that it has added. With replaces, another type with the same
// name gives way.
func (s *session) prepareType(ctx context.Context, from *db.Table, column int, replaces bool) error {
	needs := postgres.DetailsOf(from, column).Needs
	if len(needs) == 0 {
		return nil
	}

	prepare := func(conn *pgx.Conn) error {
		for _, needed := range needs {
			if replaces && needed.Create != "" && needed.Extension == "" {
				if err := renameOtherType(ctx, conn, needed); err != nil {
					return err
				}
			}

			exists, err := hasType(ctx, conn, needed)
			if err == nil && !exists {
				err = s.createType(ctx, conn, needed)
			}

			if err != nil {
				return err
			}
		}

		return addLabels(ctx, conn, needs[0].Name, db.LabelsOf(&from.Columns[column].Column))
	}

	if s.isTrial {
		return prepare(s.conn)
	}

	return s.queries.Use(ctx, &s.Side, "create the type "+from.Columns[column].Native, prepare)
}

// otherTypeSQL frees the name $1, if the role's own domain or enum has it and isn't what $2 creates.
const otherTypeSQL = `SELECT coalesce((SELECT format('ALTER TYPE %s RENAME TO %I', $1::text, left(typname, 40) || '_dropped_' || oid) FROM pg_type
	WHERE oid >= 16384 AND format_type(oid, NULL) = $1 AND pg_get_userbyid(typowner) = current_user AND CASE typtype
		WHEN 'e' THEN starts_with($2, 'CREATE DOMAIN') WHEN 'd' THEN $2 <> concat_ws(' ', 'CREATE DOMAIN', $1, 'AS', format_type(typbasetype, typtypmod)) END), '')`

func renameOtherType(ctx context.Context, conn *pgx.Conn, needed postgres.NeededType) error {
	var sql string
	err := conn.QueryRow(ctx, otherTypeSQL, needed.Name, needed.Create).Scan(&sql)
	if err == nil && sql != "" {
		_, err = conn.Exec(ctx, sql)
	}

	return err
}

func addLabels(ctx context.Context, conn *pgx.Conn, enum string, labels []string) error {
	if len(labels) == 0 {
		return nil
	}

	var has []string
	if err := conn.QueryRow(ctx, "SELECT array_agg(enumlabel::text) FROM pg_enum WHERE enumtypid = $1::text::regtype", enum).Scan(&has); err != nil {
		return err
	}

	place := ""
	for _, label := range slices.Backward(labels) {
		if !slices.Contains(has, label) {
			if _, err := conn.Exec(ctx, "ALTER TYPE "+enum+" ADD VALUE IF NOT EXISTS "+postgres.QuoteText(label)+place); err != nil {
				return err
			}
		}

		place = " BEFORE " + postgres.QuoteText(label)
	}

	return nil
}
