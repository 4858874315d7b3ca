package sqltarget

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/message"
)

// maxNameChars is the length of the longest name.
const maxNameChars = 64

var typeBytes = map[string]int{
	"tinytext": 1<<8 - 1, "text": 1<<16 - 1, "mediumtext": 1<<24 - 1,
	"tinyblob": 1<<8 - 1, "blob": 1<<16 - 1, "mediumblob": 1<<24 - 1,
}

// databaseOf returns the database of a table.
func (s *mysqlSession) databaseOf(name db.Name) string {
	return cmp.Or(name.Schema, s.target.config.Database())
}

func (s *mysqlSession) describe(ctx context.Context, name db.Name) (*table, error) {
	t := &table{name: name, quoted: s.quoteTable(name)}
	where := " WHERE table_schema = " + s.QuoteText(s.databaseOf(name)) + " AND table_name = " + s.QuoteText(name.Table)

	var columnName, native, charset, collation, extra string
	var isNullable bool
	err := sqlrows.Query(ctx, s.schema, `SELECT column_name, column_type, is_nullable = 'YES', COALESCE(character_set_name, ''), COALESCE(collation_name, ''), extra
		FROM information_schema.columns`+where+" ORDER BY ordinal_position").
		Each([]any{&columnName, &native, &isNullable, &charset, &collation, &extra}, func() {
			if columnName == rowNumberColumn {
				return
			}

			typ := describeType(native, "CHARACTER SET "+charset+" COLLATE "+collation)
			typ.Name, typ.Nullable, typ.Spelling = columnName, isNullable, spellingOf(typ.Type)

			added := column{Column: db.Column{Column: typ.Column, Details: typ.details}, quoted: s.QuoteName(columnName), compared: s.QuoteName(columnName)}
			added.isComputed = strings.Contains(extra, "VIRTUAL") || strings.Contains(extra, "STORED")
			added.isLenient = typ.Type == message.TypeText && !slices.Contains(exactCollations, collation)
			if charset == "" || strings.HasPrefix(charset, "utf8") { // the length in other character sets is unknown
				added.maxBytes = typeBytes[dial.BaseType(native)]
			}

			t.columns = append(t.columns, added)
		})
	if err != nil || len(t.columns) == 0 {
		return nil, err
	}

	var part index
	err = sqlrows.Query(ctx, s.schema, `SELECT index_name, index_name = 'PRIMARY', non_unique = 0, sub_part IS NOT NULL, COALESCE(column_name, '')
		FROM information_schema.statistics`+where+" ORDER BY index_name, seq_in_index").
		Each([]any{&part.name, &part.isPrimary, &part.isUnique, &part.isPartial, &columnName}, func() { t.addIndexPart(part, columnName) })
	if err != nil {
		return nil, err
	}

	if err := s.findJSONColumns(ctx, t); err != nil {
		return nil, err
	}

	return t, nil
}

func (s *mysqlSession) isView(ctx context.Context, name db.Name) (isView bool, err error) {
	err = sqlrows.Query(ctx, s.schema, "SELECT table_type = 'VIEW' FROM information_schema.tables WHERE table_schema = ? AND table_name = ?", s.databaseOf(name), name.Table).
		Each([]any{&isView}, func() {})
	return isView, err
}

// findJSONColumns finds the JSON columns of MariaDB, which are longtext with a check.
func (s *mysqlSession) findJSONColumns(ctx context.Context, t *table) error {
	if !s.server.isMariaDB || t.name == stateTable || !slices.ContainsFunc(t.columns, func(c column) bool { return c.Native == "longtext" }) {
		return nil
	}

	definition, err := s.showCreate(ctx, t)
	for i := range t.columns {
		if column := &t.columns[i]; column.Native == "longtext" && strings.Contains(definition, jsonCheck(column)) {
			column.Type = message.TypeJSON
		}
	}

	return err
}

func jsonCheck(of *column) string { return " CHECK (json_valid(" + of.quoted + "))" }

// showCreate returns the definition of a table. It is "" for a view, and if the user may not see it.
func (s *mysqlSession) showCreate(ctx context.Context, t *table) (definition string, err error) {
	rows, err := s.schema.QueryContext(ctx, "SHOW CREATE TABLE "+t.quoted)
	if dial.Code(err) == codeTableDenied {
		return "", nil
	} else if err != nil {
		return "", err
	}

	defer rows.Close()

	if names, _ := rows.Columns(); len(names) == 2 && rows.Next() {
		err = rows.Scan(new(string), &definition)
	}

	return definition, cmp.Or(err, rows.Err())
}

// changeSchema runs a function that may call define. No rollback undoes a schema change, so a session
// that connected after its term had ended must be stopped before it.
func (s *mysqlSession) changeSchema(ctx context.Context, action string, name db.Name, change func() error) error {
	clear(s.plans)
	term, _, err := s.readState(ctx, []string{""})
	switch {
	case err != nil:
	case s.term != 0 && term > s.term:
		err = fencedError(s.term)
	default:
		err = change()
	}

	return s.wrap(err, action, name)
}

// define runs statements that change the definition of a table.
func (s *mysqlSession) define(ctx context.Context, table db.Name, statements ...string) error {
	if s.touched[table] { // the statement would wait for our own transaction
		return db.ErrTouched
	}

	for _, statement := range statements {
		if _, err := s.schema.ExecContext(ctx, statement); err != nil {
			return err
		}
	}

	return nil
}

// Execute implements db.Executor.
func (s *mysqlSession) Execute(ctx context.Context, statement string) error {
	return s.changeSchema(ctx, "run "+statement, db.Name{}, func() error { return s.define(ctx, db.Name{}, statement) })
}

// Definition implements db.Definer.
func (s *mysqlSession) Definition(ctx context.Context, name db.Name) (string, error) {
	definition, err := s.showCreate(ctx, &table{quoted: s.quoteTable(name)})
	if err == nil && definition == "" {
		err = errors.New("it is a view, or the user may not see it")
	}

	return definition, s.wrap(err, "read the definition of table", name)
}

// rowNumberColumn is the invisible key of a table that has none, in a server that requires one.
const rowNumberColumn = db.OwnPrefix + "row"

// Stage creates the key at once, since InnoDB would copy the table to add it.
func (s *mysqlSession) Stage(ctx context.Context, staged db.Staged) error {
	return s.changeSchema(ctx, "create a copy of table", staged.Name, func() error {
		existing, err := s.describe(ctx, staged.Name)
		if err != nil {
			return err
		}

		if err := s.createDatabase(ctx, staged.Staging); err != nil {
			return err
		}

		if err := s.define(ctx, staged.Staging, "DROP TABLE IF EXISTS "+s.quoteTable(staged.Staging)); err != nil {
			return err
		}

		err = s.define(ctx, staged.Staging, s.createTable(staged, existing, false))
		if dial.Code(err) == codeRowTooLarge {
			err = s.define(ctx, staged.Staging, s.createTable(staged, existing, true))
		}

		return err
	})
}

func (s *mysqlSession) createDatabase(ctx context.Context, table db.Name) error {
	if table.Schema == "" {
		return nil
	}

	return s.define(ctx, table, "CREATE DATABASE IF NOT EXISTS "+s.QuoteName(table.Schema)+" CHARACTER SET utf8mb4")
}

func (s *mysqlSession) createTable(staged db.Staged, existing *table, isNarrow bool) string {
	from, hasRoomForKey := staged.From, s.hasRoomForKey(staged, existing)
	var parts []string
	for i, source := range from.Columns {
		typ, isKey := s.server.typeOf(from, i, isNarrow), slices.Contains(from.Key, i)
		if lender := existing.lender(staged, i); lender != nil && (!isKey || hasRoomForKey) {
			typ = typeOfColumn(lender.Column)
		}

		parts = append(parts, s.QuoteName(source.Name)+" "+typ.withNullability(source.Nullable && !isKey))
	}

	if key := s.keyDefinition(from); key != "" {
		parts = append(parts, key)
	}

	return fmt.Sprintf("CREATE TABLE %s (%s) ENGINE = InnoDB ROW_FORMAT = DYNAMIC CHARACTER SET utf8mb4", s.quoteTable(staged.Staging), strings.Join(parts, ", "))
}

// hasRoomForKey reports whether the key of a staging table can have the types of its lenders.
func (s *mysqlSession) hasRoomForKey(staged db.Staged, existing *table) bool {
	size, isProven := 0, existing != nil && existing.hasKeyOf(staged.From)
	for _, i := range staged.From.Key {
		if lender := existing.lender(staged, i); lender != nil {
			size += typeOfColumn(lender.Column).indexBytes()
		} else {
			size, isProven = size+s.server.typeOf(staged.From, i, false).indexBytes(), false
		}
	}

	return isProven || size <= maxKeyBytes
}

// keyDefinition returns the primary key for a table of the source, or "".
func (s *mysqlSession) keyDefinition(from *db.Table) string {
	switch {
	case len(from.Key) > 0:
		return "PRIMARY KEY (" + s.quoteColumns(from, from.Key) + ")"
	case s.server.requiresKey:
		return rowNumberColumn + " bigint unsigned NOT NULL AUTO_INCREMENT INVISIBLE PRIMARY KEY"
	}

	return ""
}

func (t mysqlType) withNullability(isNullable bool) string {
	switch {
	case isNullable:
		return t.String() + " NULL"
	case t.Type == message.TypeInstant: // without a default, older servers would add ON UPDATE
		return fmt.Sprintf("%s NOT NULL DEFAULT current_timestamp(%d)", t, t.Scale)
	}

	return t.String() + " NOT NULL"
}

func (s *mysqlSession) Index(ctx context.Context, staged db.Staged) error {
	return s.changeSchema(ctx, "index table", staged.Name, func() error {
		if existing, err := s.describe(ctx, staged.Name); existing != nil || err != nil {
			return err
		}

		return s.createIndexes(ctx, staged, false)
	})
}

func (s *mysqlSession) Reveal(ctx context.Context, staged db.Staged) error {
	return s.changeSchema(ctx, "create table", staged.Name, func() error {
		staging, err := s.describe(ctx, staged.Staging)
		if staging == nil && err == nil { // an earlier call has renamed it
			_, err = s.describeExisting(ctx, staged.Name)
		}

		if staging == nil {
			return err
		}

		if err := s.createIndexes(ctx, staged, true); err != nil {
			return err
		}

		if err := s.createDatabase(ctx, staged.Name); err != nil {
			return err
		}

		return s.define(ctx, staged.Staging, "RENAME TABLE "+staging.quoted+" TO "+s.quoteTable(staged.Name))
	})
}

func (s *mysqlSession) Drop(ctx context.Context, staging db.Name) error {
	return s.changeSchema(ctx, "drop table", staging, func() error { return s.define(ctx, staging, "DROP TABLE IF EXISTS "+s.quoteTable(staging)) })
}

// shortName returns a name that MySQL allows for an index.
func shortName(name string) string {
	if utf8.RuneCountInString(name) <= maxNameChars && !strings.EqualFold(name, "primary") {
		return name
	}

	hash := sha256.Sum256([]byte(name))
	return fmt.Sprintf("%.55s_%x", name, hash[:4])
}

// createIndexes creates either the unique indexes of a staging table or the others.
func (s *mysqlSession) createIndexes(ctx context.Context, staged db.Staged, isUnique bool) error {
	staging, err := s.describeExisting(ctx, staged.Staging)
	if err != nil {
		return err
	}

	for _, index := range staged.From.Indexes {
		if index.IsUnique != isUnique || staging.hasIndex(shortName(index.Name)) {
			continue
		}

		definition, err := s.indexDefinition(staging, staged.Placement, index)
		if err != nil {
			s.warnOfIndex(staged.Name, index, err)
			continue
		}

		if err := s.define(ctx, staged.Staging, "ALTER TABLE "+staging.quoted+" ADD "+definition); isIndexRefused(err) {
			s.warnOfIndex(staged.Name, index, err)
		} else if err != nil {
			return err
		}
	}

	return nil
}

// isIndexRefused reports whether an error means that the table can't have an index.
func isIndexRefused(err error) bool {
	switch code := dial.Code(err); code {
	case 0, codeDatabaseDenied, codeTableDenied, codeColumnDenied, dial.CodeNoSuchTable:
		return false
	case dial.CodeDuplicate, codeDuplicateInName, 1089, 1128, 1214, 1283, 1709, 3757, 3758: // values, prefixes, parsers, expressions
		return true
	}

	return strings.HasPrefix(dial.State(err), "42")
}

// indexDefinition returns what follows ADD in the statement that creates an index.
func (s *mysqlSession) indexDefinition(t *table, placed db.Placement, index db.Index) (string, error) {
	name := s.QuoteName(shortName(index.Name))
	if placed.From.System == s.system && index.Native != "" && !t.needsPrefix(index) {
		if kind, rest, _ := strings.Cut(index.Native, " "); kind == "FULLTEXT" || kind == "SPATIAL" {
			return kind + " INDEX " + name + " " + rest, nil
		}

		return uniqueWord(index.IsUnique) + "INDEX " + name + " " + index.Native, nil
	}

	if !t.hasColumns(index.Columns) {
		return "", errOtherSystem
	}

	var types []mysqlType
	var parts []string
	for _, name := range index.Columns {
		column := t.find(name)
		if column.Type == message.TypeJSON {
			return "", errors.New("the target can't index JSON")
		}

		types, parts = append(types, mysqlType{Column: column.Column.Column, details: column.Details}), append(parts, column.quoted)
	}

	isUnique := index.IsUnique
	for i, size := range shareIndex(types) {
		if size > 0 {
			parts[i] += fmt.Sprintf("(%d)", min(size, maxPrefix))
			isUnique = false
		}
	}

	if isUnique != index.IsUnique {
		s.log.Warn("index is not unique in the target", "table", placed.Name.String(), "index", index.Name,
			"reason", "the target indexes only the beginning of a long text")
	}

	return uniqueWord(isUnique) + "INDEX " + name + " (" + strings.Join(parts, ", ") + ")", nil
}

// needsPrefix reports whether an index has a whole column that has become a long text in the target.
func (t *table) needsPrefix(index db.Index) bool {
	return strings.HasPrefix(index.Native, "(") && slices.ContainsFunc(index.Columns, func(name string) bool {
		column := t.find(name)
		return column != nil && isFlexible(&column.Column.Column) && column.Size == 0 && !strings.Contains(index.Native, column.quoted+"(")
	})
}
