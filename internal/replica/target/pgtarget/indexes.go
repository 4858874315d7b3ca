package pgtarget

import (
	"context"
	"log/slog"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/message"
)

// indexNames returns the name for an index of the source, one to use if that is taken, and the one that it gets from
// takeName. In other systems, each table has names of its own.
func indexNames(table db.Placement, name string) [3]string {
	if table.From.System != message.SystemPostgres {
		name = table.Name.Table + "_" + name
	}

	spare := postgres.SpareName(name, table.From.ID)
	if len(name) > maxNameBytes {
		name = spare
	}

	return [3]string{name, spare, postgres.SpareName(name, "")}
}

// freeName returns the first of some names that the schema doesn't have, quoted. It is "" if all are taken.
func (s *session) freeName(ctx context.Context, schema string, names [3]string) (name string, err error) {
	err = s.conn.QueryRow(ctx, `SELECT coalesce((SELECT quote_ident(name) FROM unnest($2::text[]) WITH ORDINALITY u(name, n) WHERE NOT EXISTS
		(SELECT FROM pg_class c JOIN pg_namespace s ON s.oid = relnamespace WHERE nspname = $1 AND relname = name::name) ORDER BY n LIMIT 1), '')`, schema, names[:]).Scan(&name)
	return name, err
}

// givesWaySQL holds if the relation c is an index that a sync may have named.
const givesWaySQL = `EXISTS (SELECT FROM pg_index JOIN pg_class t ON t.oid = indrelid WHERE indexrelid = c.oid AND pg_has_role(t.relowner, 'USAGE')
	AND (starts_with(t.relname, '` + db.OwnPrefix + `') OR starts_with(c.relname, t.relname || '_')))`

// takeName runs a statement that gives a table its name. An index with that name gets another one, since no choice of
// names could foresee later tables.
func (s *session) takeName(ctx context.Context, name db.Name, sql string) error {
	var isTaken bool
	if err := s.conn.QueryRow(ctx, "SELECT EXISTS (SELECT FROM pg_class c WHERE oid = to_regclass($1) AND "+givesWaySQL+")", s.quoted(name)).Scan(&isTaken); err != nil {
		return err
	}

	if !isTaken {
		return s.exec(ctx, sql)
	}

	spare := postgres.SpareName(name.Table, "")
	s.Log.Info("an index is renamed, since a table needs its name", "index", name.String(), "to", spare)
	return s.exec(ctx, "ALTER INDEX "+s.quoted(name)+" RENAME TO "+postgres.Quote(spare), sql)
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

	sql := "ALTER TABLE " + s.quoted(table.Staging) + " ADD " + constraint + "PRIMARY KEY (" + postgres.QuoteColumns(table.From, table.From.Key) + ")"
	if err := s.attempt(ctx, sql); postgres.Code(err) != postgres.CodeUnique {
		return err
	}

	if err := s.deleteRepeats(ctx, table); err != nil {
		return err
	}

	return s.exec(ctx, sql)
}

// deleteRepeats keeps one row for each key of the source. Keys that only the target takes for equal stay, and fail.
func (s *session) deleteRepeats(ctx context.Context, table db.Staged) error {
	staging, err := s.Describe(ctx, table.Staging)
	if staging == nil {
		return err
	}

	key := postgres.JoinColumns(table.From.Key, ", ", func(i int) string {
		from := &table.From.Columns[i]
		to := &staging.Columns[staging.Find(from.Name)]
		if table.From.System == message.SystemPostgres && from.Native == to.Native && from.Details == to.Details {
			return postgres.Quote(from.Name)
		}

		return postgres.Quote(from.Name) + `::text COLLATE "C"`
	})

	// A target that publishes all of its tables refuses deletes without a replica identity.
	name := s.quoted(table.Staging)
	return s.exec(ctx, "ALTER TABLE "+name+" REPLICA IDENTITY FULL",
		"DELETE FROM "+name+" WHERE ctid = ANY (ARRAY(SELECT place FROM (SELECT ctid, row_number() OVER (PARTITION BY "+key+") FROM "+name+") r(place, n) WHERE n > 1))",
		"ALTER TABLE "+name+" REPLICA IDENTITY DEFAULT")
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

		reason := "it is not a plain index; sync finish adds or lists it"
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

		// A move within PostgreSQL gets the index with the whole schema, and with the function that it may need.
		level := slog.LevelWarn
		if s.Choices.IsFull() && table.From.System == message.SystemPostgres {
			level = slog.LevelInfo
		}

		s.Log.Log(ctx, level, "an index is left out", "table", table.Name.String(), "index", index.Name, "reason", reason)
	}

	return nil
}

func (s *session) dropIndex(ctx context.Context, table db.Placement, name string) error {
	// An index from another system begins with the name that its table had then.
	names, suffix := indexNames(table, name), ""
	if table.From.System != message.SystemPostgres {
		suffix = "_" + name
	}

	var columns []string
	if at := slices.IndexFunc(table.From.Indexes, func(index db.Index) bool { return index.TargetName() == name }); at >= 0 {
		columns = table.From.Indexes[at].Columns
	}

	rows, _ := s.conn.Query(ctx, `SELECT coalesce((SELECT format('ALTER TABLE %s DROP CONSTRAINT %I', indrelid::regclass, conname) FROM pg_constraint WHERE conindid = indexrelid AND conrelid = indrelid AND contype = 'u'),
			'DROP INDEX ' || indexrelid::regclass)
		FROM pg_index JOIN pg_class c ON c.oid = indexrelid WHERE indrelid = $1::text::regclass AND NOT indisprimary
		AND (relname = ANY ($2::text[]) OR relname ~ '_[0-9a-f]{8}$' AND left(relname, -9) = $4 OR indisunique AND $3 <> '' AND right(relname, length($3)) = $3
			AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = indrelid AND attnum = ANY (indkey) AND attname <> ALL ($5::text[])))
		ORDER BY relname <> ALL ($2::text[]), length(relname) LIMIT 1`,
		s.quoted(table.Name), names[:], suffix, names[0], columns)
	statements, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		return err
	}

	return s.exec(ctx, statements...)
}
