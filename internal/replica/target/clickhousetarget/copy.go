package clickhousetarget

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/message"
)

// termConstraint makes a staging table refuse the rows of earlier terms, which were meant for an earlier
// copy. Load can't have the usual fence, because it sends its rows as the data of an insert, which is faster.
const termConstraint = db.OwnPrefix + "term"

// Stage implements db.Session.
func (s *session) Stage(ctx context.Context, staged db.Staged) error {
	return wrapError("create a copy of table "+staged.Name.String(), s.stage(ctx, staged))
}

func (s *session) stage(ctx context.Context, staged db.Staged) error {
	existing, err := s.readTable(ctx, staged.Name)
	if err != nil {
		return err
	}

	if err := refuse(s.checkTable(staged.Placement, existing)); err != nil {
		return err
	}

	// The SELECT has no rows. It carries the fence, so that a late statement doesn't empty the next term's copy.
	definitions, structure := defineColumns(staged, existing)
	create := fmt.Sprintf("CREATE OR REPLACE TABLE %s (%s, CONSTRAINT %s CHECK %s >= %d) ENGINE = %s ORDER BY (%s) SETTINGS %s AS SELECT * FROM %s WHERE %s",
		s.quoteTable(staged.Staging), definitions, termConstraint, versionColumn, s.term<<counterBits,
		engine, keyNames(staged.From), durability, rowsAsTable(structure, nil), s.fence())
	if err = s.execute(ctx, create); clickhouse.Code(err) == codeUnknownDatabase {
		if err = s.execute(ctx, "CREATE DATABASE IF NOT EXISTS "+clickhouse.QuoteName(s.databaseOf(staged.Staging))); err == nil {
			err = s.execute(ctx, create)
		}
	}

	if err != nil || existing == nil {
		return err
	}

	problems, err := s.checkVersions(ctx, staged.Name, s.term)
	if err != nil {
		return err
	}

	return refuse(problems)
}

// defineColumns returns the columns for a table of the source, with the types of an existing table, which may be nil.
// structure has only their names and types.
func defineColumns(staged db.Staged, existing *table) (definitions, structure string) {
	for i, source := range staged.From.Columns {
		isNullable := source.Nullable && !slices.Contains(staged.From.Key, i)
		column := newColumn(&source.Column, isNullable)
		if existing != nil {
			if at := findColumn(existing.columns, staged.Lender(i)); at >= 0 {
				lender := existing.columns[at]
				column.Type, column.Comment = lender.Type, lender.Comment

				if slices.Contains(staged.From.Key, i) {
					column.Type = requiredType(lender.Type)
				} else if typ := describeColumn(lender).Type; isNullable && typ != message.TypeArray && typ != message.TypeJSON { // these can't be Nullable
					column.Type = nullableType(lender.Type)
				}
			}
		}

		definitions += defineColumn(column) + ", "
		structure += clickhouse.QuoteName(column.Name) + " " + column.Type + ", "
	}

	return definitions + ownColumns, structure + ownColumns
}

// loadBytes is the size of an insert. Each one makes a part, which the server has to merge.
const loadBytes = 8 << 20

// Load implements db.Session.
func (s *session) Load(ctx context.Context, staged db.Staged, rows db.Rows) (count int64, err error) {
	operation := "copy into table " + staged.Name.String()
	l, err := s.readLayout(ctx, staged.From, staged.Staging)
	if err != nil {
		return 0, wrapError(operation, err)
	}

	version, err := s.nextVersion(ctx, l.name)
	if err != nil {
		return 0, wrapError(operation, err)
	}

	var encoded []byte
	send := func() error {
		settings := newSettings()
		settings.Set("query", s.insertInto(l.name, quoteColumns(l.shared())...)+" FORMAT "+rowFormat)
		err := clickhouse.Finish(s.client.Post(ctx, settings, encoded))
		encoded = encoded[:0]
		return err
	}

	err = rows.Each(ctx, func(row db.Row) (err error) {
		count++
		if encoded, err = s.encoder.appendRow(encoded, l, row, nil, version); err == nil && len(encoded) >= loadBytes {
			err = send()
		}

		return wrapError(operation, err)
	})
	if err != nil || len(encoded) == 0 {
		return count, err
	}

	return count, wrapError(operation, send())
}

// Index implements db.Session. A table is sorted by its key from the start, and gets no other indexes.
func (s *session) Index(_ context.Context, staged db.Staged) error {
	for _, index := range staged.From.Indexes {
		cmp.Or(s.options.Log, slog.Default()).Warn("an index is left out", "table", staged.Name.String(), "index", index.Name, "reason", "ClickHouse tables get only their key")
	}

	return nil
}

// Reveal implements db.Session.
func (s *session) Reveal(ctx context.Context, staged db.Staged) error {
	err := s.executeDDL(ctx, "ALTER TABLE "+s.quoteTable(staged.Staging)+" DROP CONSTRAINT IF EXISTS "+termConstraint)
	if err == nil || isMissing(err) {
		err = s.renameTable(ctx, staged.Staging, staged.Name)
	}

	return wrapError("create table "+staged.Name.String(), err)
}

// renameTable succeeds if an earlier term has renamed the table.
func (s *session) renameTable(ctx context.Context, from, to db.Name) error {
	err := s.executeDDL(ctx, "RENAME TABLE "+s.quoteTable(from)+" TO "+s.quoteTable(to))
	if err == nil {
		return nil
	}

	hasOld, oldErr := s.hasTable(ctx, from)
	hasNew, newErr := s.hasTable(ctx, to)
	if oldErr == nil && newErr == nil && !hasOld && hasNew {
		return nil
	}

	return err
}

// Replace implements db.Session. It writes all rows again, and then deletes those with an older version.
// So readers never miss a row, and the server needs no list of all keys.
func (s *session) Replace(ctx context.Context, tables []db.Staged) error {
	for _, staged := range tables {
		if err := s.replace(ctx, staged); err != nil {
			return wrapError("replace the rows of table "+staged.Name.String(), err)
		}
	}

	return nil
}

func (s *session) replace(ctx context.Context, staged db.Staged) error {
	existing, err := s.readExisting(ctx, staged.Name)
	if err != nil {
		return err
	}

	if err := refuse(s.checkKey(staged.Placement, existing)); err != nil {
		return err
	}

	l, err := newLayout(staged.From, staged.Name, existing.columns)
	if err != nil {
		return err
	}

	version, err := s.nextVersion(ctx, l.name)
	if err != nil {
		return err
	}

	all, key, condition := quoteColumns(l.columns), keyNames(l.from), s.fence()
	shared, others := all[:len(l.shared())], all[len(l.shared()):]
	rows := fmt.Sprintf("SELECT %s FROM %s FINAL", strings.Join(shared, ", "), s.quoteTable(staged.Staging))
	if l.hasOtherColumns() {
		err := s.execute(ctx, fmt.Sprintf("%s SELECT %s, %d, 0 FROM (%s) AS copied ALL INNER JOIN (SELECT %s, %s FROM %s FINAL) AS stored USING (%s) WHERE %s",
			s.insertInto(l.name, all...), strings.Join(all, ", "), version, rows, key, strings.Join(others, ", "), s.quoteTable(l.name), key, condition))
		if err != nil {
			return err
		}

		condition += fmt.Sprintf(" AND (%[1]s) NOT IN (SELECT %[1]s FROM %[2]s FINAL)", key, s.quoteTable(l.name))
	}

	if err := s.execute(ctx, fmt.Sprintf("%s SELECT *, %d, 0 FROM (%s) WHERE %s", s.insertInto(l.name, shared...), version, rows, condition)); err != nil {
		return err
	}

	return s.deleteRows(ctx, l, fmt.Sprintf("%s < %d", versionColumn, version), version)
}

// Drop implements db.Session.
func (s *session) Drop(ctx context.Context, staging db.Name) error {
	return wrapError("drop table "+staging.String(), s.dropTable(ctx, staging))
}

func (s *session) dropTable(ctx context.Context, name db.Name) error {
	return s.executeDDL(ctx, "DROP TABLE IF EXISTS "+s.quoteTable(name))
}
