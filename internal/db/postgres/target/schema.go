package target

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/message"
)

// maxNameBytes is the longest name that the server doesn't cut.
const maxNameBytes = 63

// typeOf returns the type for a column of the source, with its collation.
func typeOf(from *db.Table, column int) string {
	native := cmp.Or(postgres.TypeOf(from.System, from.Columns[column].Column), "text")
	if collation := postgres.DetailsOf(from, column).Collation; collation != "" {
		return native + " COLLATE " + collation
	}

	return native
}

// formattedTypes turn the names that postgres.TypeOf uses into those of the catalog.
var formattedTypes = strings.NewReplacer("character varying", "varchar", "bit varying", "varbit", " without time zone", "")

func (*session) Holds(from *db.Table, column int, existing *db.Column) bool {
	wanted := from.Columns[column].Column
	if from.System == message.SystemPostgres {
		labels, has := labelsOf(&wanted), labelsOf(&existing.Column)
		return wanted.Native == existing.Native && !slices.ContainsFunc(labels, func(label string) bool { return !slices.Contains(has, label) })
	}

	native := formattedTypes.Replace(existing.Native)
	if size, isInstant := strings.CutSuffix(strings.TrimPrefix(native, "timestamp"), " with time zone"); isInstant {
		native = "timestamptz" + size
	}

	return typeOf(from, column) == native
}

func labelsOf(column *message.Column) []string {
	if column.Element != nil {
		return column.Element.Labels
	}

	return column.Labels
}

// createSchema looks first, since even CREATE SCHEMA IF NOT EXISTS needs a right.
func createSchema(ctx context.Context, conn *pgx.Conn, name string) error {
	var exists bool
	err := conn.QueryRow(ctx, "SELECT EXISTS (SELECT FROM pg_namespace WHERE nspname = $1)", name).Scan(&exists)
	if err == nil && !exists {
		_, err = conn.Exec(ctx, "CREATE SCHEMA "+postgres.Quote(name))
	}

	return err
}

func hasType(ctx context.Context, conn *pgx.Conn, needed postgres.NeededType) (exists bool, err error) {
	err = conn.QueryRow(ctx, "SELECT EXISTS (SELECT FROM pg_type WHERE oid >= 16384 AND format_type(oid, NULL) = $1)", needed.Name).Scan(&exists)
	return exists, err
}

// prepareType creates the enums and domains of a column, and adds missing labels. It commits at once, in another
// session, because a transaction can't use a label that it has added.
func (s *session) prepareType(ctx context.Context, from *db.Table, column int) error {
	needs := postgres.DetailsOf(from, column).Needs
	if len(needs) == 0 {
		return nil
	}

	return s.queries.Use(ctx, &s.Side, "create the type "+from.Columns[column].Native, func(conn *pgx.Conn) error {
		for _, needed := range needs {
			exists, err := hasType(ctx, conn, needed)
			if err == nil && !exists && needed.Create != "" && needed.Extension == "" {
				if err = createSchema(ctx, conn, needed.Schema); err == nil {
					_, err = conn.Exec(ctx, needed.Create)
				}
			}

			if err != nil {
				return err
			}
		}

		return addLabels(ctx, conn, needs[0].Name, labelsOf(&from.Columns[column].Column))
	})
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

func (s *session) Stage(ctx context.Context, table db.Staged) error {
	existing, err := s.Describe(ctx, table.Name)
	if err != nil {
		return err
	}

	columns := make([]string, len(table.From.Columns))
	for i, column := range table.From.Columns {
		if err := s.prepareType(ctx, table.From, i); err != nil {
			return err
		}

		columns[i] = postgres.Quote(column.Name) + " " + typeOf(table.From, i)
		if existing != nil && existing.Find(column.Name) >= 0 {
			columns[i] = postgres.Quote(column.Name) + " " + typeOf(existing, existing.Find(column.Name))
		}

		if !column.Nullable {
			columns[i] += notNullClause(table.Name.Table, column.Name)
		}
	}

	delete(s.plans, table.Staging)
	if err = s.exec(ctx); err == nil {
		err = createSchema(ctx, s.conn, s.Resolve(table.Staging).Schema)
	}

	if staging := s.quoted(table.Staging); err == nil {
		err = s.exec(ctx, "DROP TABLE IF EXISTS "+staging, "CREATE TABLE "+staging+" ("+strings.Join(columns, ", ")+")")
	}

	return s.WrapError("create "+table.Name.String(), err)
}

// notNullClause names the constraint. Version 18 would name it after the staging table, and earlier ones ignore the name.
func notNullClause(table, column string) string {
	if name := table + "_" + column + "_not_null"; len(name) <= maxNameBytes {
		return " CONSTRAINT " + postgres.Quote(name) + " NOT NULL"
	}

	return " NOT NULL"
}

func (s *session) Drop(ctx context.Context, staging db.Name) error {
	delete(s.plans, staging)
	return s.WrapError("drop "+staging.String(), s.exec(ctx, "DROP TABLE IF EXISTS "+s.quoted(staging)))
}

// indexNames returns the name for an index of the source, and one to use if that is taken. In other systems,
// each table has names of its own.
func indexNames(table db.Placement, name string) [2]string {
	if table.From.System != message.SystemPostgres {
		name = table.Name.Table + "_" + name
	}

	spare := fmt.Sprintf("%s_%08x", strings.ToValidUTF8(name[:min(len(name), maxNameBytes-9)], ""), uint32(xxh3.HashString(table.From.ID+"."+name)))
	if len(name) > maxNameBytes {
		name = spare
	}

	return [2]string{name, spare}
}

// freeName returns the first of some names that the schema doesn't have, quoted. It is "" if all are taken.
func (s *session) freeName(ctx context.Context, schema string, names [2]string) (name string, err error) {
	err = s.conn.QueryRow(ctx, `SELECT coalesce((SELECT quote_ident(name) FROM unnest($2::text[]) WITH ORDINALITY u(name, n) WHERE NOT EXISTS
		(SELECT FROM pg_class c JOIN pg_namespace s ON s.oid = relnamespace WHERE nspname = $1 AND relname = name::name) ORDER BY n LIMIT 1), '')`, schema, names[:]).Scan(&name)
	return name, err
}

func (s *session) Index(ctx context.Context, table db.Staged) error {
	delete(s.plans, table.Staging)
	existing, err := s.findRelation(ctx, table.Name)
	if err != nil {
		return err
	}

	if len(table.From.Key) > 0 {
		err = s.addKey(ctx, table, existing == nil)
	}

	if err == nil && existing == nil {
		err = s.createIndexes(ctx, table, false)
	}

	return s.WrapError("index "+table.Name.String(), err)
}

func (s *session) addKey(ctx context.Context, table db.Staged, isFinal bool) error {
	constraint := ""
	if isFinal {
		own := db.Placement{From: &db.Table{ID: table.From.ID}, Name: table.Name}
		name, err := s.freeName(ctx, s.Resolve(table.Name).Schema, indexNames(own, "pkey"))
		if err != nil {
			return err
		}

		if name != "" {
			constraint = "CONSTRAINT " + name + " "
		}
	}

	return s.exec(ctx, "ALTER TABLE "+s.quoted(table.Staging)+" ADD "+constraint+"PRIMARY KEY ("+postgres.QuoteColumns(table.From, table.From.Key)+")")
}

// indexSQL returns "" for an index that only the source's system can have.
func indexSQL(from *db.Table, index db.Index, name, table string) string {
	definition := index.Native
	if from.System != message.SystemPostgres || definition == "" {
		if len(index.Columns) == 0 {
			return ""
		}

		quoted := make([]string, len(index.Columns))
		for i, column := range index.Columns {
			quoted[i] = postgres.Quote(column)
		}

		definition = "(" + strings.Join(quoted, ", ") + ")"
	}

	if index.IsUnique {
		return "CREATE UNIQUE INDEX " + name + " ON " + table + " " + definition
	}

	return "CREATE INDEX " + name + " ON " + table + " " + definition
}

// createIndexes leaves out those that the target can't have, for example since it lacks a function or a column.
func (s *session) createIndexes(ctx context.Context, table db.Staged, areUnique bool) error {
	for _, index := range table.From.Indexes {
		if index.IsUnique != areUnique {
			continue
		}

		name, err := s.freeName(ctx, s.Resolve(table.Name).Schema, indexNames(table.Placement, index.Name))
		if err != nil {
			return err
		}

		reason := "only the source's system has this kind"
		if sql := indexSQL(table.From, index, name, s.quoted(table.Staging)); sql != "" {
			err = s.attempt(ctx, sql)
			if code := postgres.Code(err); !strings.HasPrefix(code, "42") && !strings.HasPrefix(code, "54") && code != postgres.CodeNoSchema {
				if err != nil {
					return err
				}

				continue
			}

			reason = err.Error()
		}

		s.Log.Warn("an index is left out", "table", table.Name.String(), "index", index.Name, "reason", reason)
	}

	return nil
}

func (s *session) Reveal(ctx context.Context, table db.Staged) error {
	delete(s.plans, table.Staging)
	err := s.createIndexes(ctx, table, true)
	if err == nil {
		err = s.exec(ctx, "ALTER TABLE "+s.quoted(table.Staging)+" RENAME TO "+postgres.Quote(table.Name.Table))
	}

	return s.WrapError("publish "+table.Name.String(), err)
}

func (s *session) Explain(table db.Placement, change db.Alteration) string {
	alter := "ALTER TABLE " + s.quoted(table.Name)
	switch change.Kind {
	case db.AllowNull:
		return alter + " ALTER COLUMN " + postgres.Quote(change.Name) + " DROP NOT NULL"
	case db.DropIndex:
		return "DROP INDEX " + postgres.Quote(s.Resolve(table.Name).Schema, indexNames(table, change.Name)[0])
	case db.RenameTable:
		return "ALTER TABLE " + s.quoted(db.Name{Schema: table.Name.Schema, Table: change.Name}) + " RENAME TO " + postgres.Quote(table.Name.Table)
	}

	described := &table.From.Columns[change.Column]
	column := postgres.Quote(described.Name)
	switch change.Kind {
	case db.RenameColumn:
		return alter + " RENAME COLUMN " + postgres.Quote(change.Name) + " TO " + column
	case db.AddColumn:
		return alter + " ADD COLUMN " + column + " " + typeOf(table.From, change.Column)
	}

	return alter + " ALTER COLUMN " + column + " TYPE " + typeOf(table.From, change.Column)
}

func (s *session) Alter(ctx context.Context, table db.Placement, change db.Alteration) (err error) {
	clear(s.plans)
	sql := s.Explain(table, change)
	switch change.Kind {
	case db.AddColumn:
		err = s.addColumn(ctx, table, change.Column, sql)
	case db.ChangeType:
		err = s.changeType(ctx, table, change.Column, sql)
	case db.DropIndex:
		err = s.dropIndex(ctx, table, change.Name)
	default:
		err = s.exec(ctx, sql)
	}

	return s.WrapError(sql, err)
}

// addColumn gives the existing rows their value with a default, which rewrites none of them.
func (s *session) addColumn(ctx context.Context, table db.Placement, column int, sql string) error {
	if err := s.prepareType(ctx, table.From, column); err != nil {
		return err
	}

	added := &table.From.Columns[column]
	if added.Fill == nil {
		return s.exec(ctx, sql)
	}

	// The type of the new column is known once it exists.
	if err := s.exec(ctx, "SAVEPOINT attempt", sql); err != nil {
		return err
	}

	probe, err := s.Describe(ctx, table.Name)
	if err != nil {
		return err
	}

	text, err := s.textOf(newField(table.From, column, probe), added.Fill)
	if err != nil {
		return err
	}

	return s.exec(ctx, "ROLLBACK TO attempt", "RELEASE attempt", sql+" DEFAULT "+postgres.QuoteText(string(text)),
		"ALTER TABLE "+s.quoted(table.Name)+" ALTER COLUMN "+postgres.Quote(added.Name)+" DROP DEFAULT")
}

func (s *session) changeType(ctx context.Context, table db.Placement, column int, sql string) error {
	if err := s.prepareType(ctx, table.From, column); err != nil {
		return err
	}

	existing, err := s.Describe(ctx, table.Name)
	if err != nil || s.Holds(table.From, column, &existing.Columns[existing.Find(table.From.Columns[column].Name)]) {
		return err // only labels were missing
	}

	return s.exec(ctx, sql)
}

func (s *session) dropIndex(ctx context.Context, table db.Placement, name string) error {
	// An index from another system begins with the name that its table had then.
	names, suffix := indexNames(table, name), ""
	if table.From.System != message.SystemPostgres {
		suffix = "_" + name
	}

	rows, _ := s.conn.Query(ctx, `SELECT coalesce((SELECT format('ALTER TABLE %s DROP CONSTRAINT %I', indrelid::regclass, conname) FROM pg_constraint WHERE conindid = indexrelid AND conrelid = indrelid AND contype = 'u'),
			'DROP INDEX ' || indexrelid::regclass)
		FROM pg_index JOIN pg_class c ON c.oid = indexrelid WHERE indrelid = $1::text::regclass AND NOT indisprimary
		AND (relname = ANY ($2::text[]) OR indisunique AND $3 <> '' AND right(relname, length($3)) = $3) ORDER BY length(relname) LIMIT 1`, s.quoted(table.Name), names[:], suffix)
	statements, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		return err
	}

	return s.exec(ctx, statements...)
}
