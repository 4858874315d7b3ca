package mysqltarget

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/replica/schema/mysqlschema"
	"github.com/mqbridge/mqb/internal/replica/target/sqltarget"
	"github.com/mqbridge/mqb/message"
)

var typeBytes = map[string]int{
	"tinytext": 1<<8 - 1, "text": 1<<16 - 1, "mediumtext": 1<<24 - 1,
	"tinyblob": 1<<8 - 1, "blob": 1<<16 - 1, "mediumblob": 1<<24 - 1,
}

// ddlBuilder writes the statements that create and alter tables. It reads the catalog, and changes nothing.
type ddlBuilder struct {
	sqltarget.Syntax
	target  *target
	server  mysqlServer
	catalog mysql.Catalog
	// shared converts defaults, and reports errors and warnings.
	shared *sqltarget.Session
}

// databaseOf returns the database of a table.
func (t *target) databaseOf(name db.Name) string {
	return cmp.Or(name.Schema, t.config.Database())
}

func (s *session) catalog() mysql.Catalog { return mysql.Catalog{DB: s.schema} }

func (s *session) ReadTable(ctx context.Context, name db.Name) (*sqltarget.Table, error) {
	found, err := s.catalog().Table(ctx, s.target.databaseOf(name), name.Table)
	if err == nil && s.server.isMariaDB && name.Table != db.StateTable {
		err = s.catalog().FindJSON(ctx, s.target.databaseOf(name), name.Table, found)
	}

	if err != nil || len(found.Columns) == 0 {
		return nil, err
	}

	t := &sqltarget.Table{Name: name, Quoted: s.QuotePlaced(name)}
	for _, read := range found.Columns {
		if read.Name != rowNumberColumn {
			t.Columns = append(t.Columns, s.describeColumn(read))
		}
	}

	for _, read := range found.Indexes {
		added := sqltarget.Index{Name: read.Name, IsPrimary: read.Name == mysql.PrimaryKey, IsUnique: read.IsUnique, Columns: make([]string, len(read.Parts))}
		for i, part := range read.Parts {
			if added.IsPartial = added.IsPartial || part.Prefix > 0; part.Column >= 0 {
				added.Columns[i] = found.Columns[part.Column].Name
			}
		}

		t.Indexes = append(t.Indexes, added)
	}

	return t, nil
}

func (s *session) describeColumn(read mysql.Column) sqltarget.Column {
	typ := describeType(read.Native, "CHARACTER SET "+read.Charset+" COLLATE "+read.Collation)
	isLenient := typ.Type == message.TypeText && !slices.Contains(exactCollations, read.Collation)
	typ.Name, typ.Type, typ.Nullable, typ.Spelling = read.Name, read.Type, read.Nullable, sqltarget.SpellingOf(typ.Type)

	quoted := s.QuoteName(read.Name)
	described := sqltarget.Column{Column: db.Column{Column: typ.Column, Details: typ.details}, Quoted: quoted, Compared: quoted, IsComputed: read.IsComputed, IsLenient: isLenient}
	if read.Charset == "" || strings.HasPrefix(read.Charset, "utf8") { // the length in other character sets is unknown
		described.MaxBytes = typeBytes[mysql.BaseType(read.Native)]
	}

	return described
}

func (s *session) IsView(ctx context.Context, name db.Name) (bool, error) {
	found, err := s.catalog().Find(ctx, s.target.databaseOf(name), name.Table)
	return found.Kind == mysql.KindView, err
}

// changeSchema runs a function that may call define. No rollback undoes a schema change, so a session
// that connected after its term had ended must be stopped before it.
func (s *session) changeSchema(ctx context.Context, action string, name db.Name, change func() error) error {
	clear(s.Plans)
	term, _, err := s.Store.ReadState(ctx, []string{""})
	switch {
	case err != nil:
	case s.term != 0 && term > s.term:
		err = sqltarget.FencedError(s.term)
	default:
		err = change()
	}

	return s.Wrap(err, action, name)
}

// define runs statements that change the definition of a table.
func (s *session) define(ctx context.Context, table db.Name, statements ...string) error {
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

// Definition returns the server's own CREATE TABLE for a table that exists.
func (s *session) Definition(ctx context.Context, name db.Name) (string, error) {
	return s.ddl.showCreate(ctx, name)
}

func (b *ddlBuilder) showCreate(ctx context.Context, name db.Name) (string, error) {
	definition, err := b.catalog.ShowCreate(ctx, name.Schema, name.Table)
	if err == nil && definition == "" {
		err = errors.New("it is a view, or the user may not see it")
	}

	return definition, b.shared.Wrap(err, "read the definition of table", name)
}

// rowNumberColumn is the invisible key of a table that has none, in a server that requires one.
const rowNumberColumn = db.OwnPrefix + "row"

// Stage creates the key at once, since InnoDB would copy the table to add it.
func (s *session) Stage(ctx context.Context, staged db.Staged) error {
	return s.changeSchema(ctx, "create a copy of table", staged.Name, func() error {
		existing, err := s.ReadTable(ctx, staged.Name)
		if err != nil {
			return err
		}

		if err := s.createDatabase(ctx, staged.Staging); err != nil {
			return err
		}

		if err := s.define(ctx, staged.Staging, "DROP TABLE IF EXISTS "+s.QuotePlaced(staged.Staging)); err != nil {
			return err
		}

		return s.createStaging(ctx, staged, existing)
	})
}

func (s *session) createStaging(ctx context.Context, staged db.Staged, existing *sqltarget.Table) error {
	switch early := s.findEarly(staged); {
	case existing != nil: // it is going to get the rows
		if _, err := s.loosen(ctx, staged.Name, early.Outdated); err != nil {
			return err
		}
	case early != nil:
		err := s.define(ctx, staged.Staging, s.ddl.createTable(staged, nil, early, false))
		if mysql.Code(err) == 0 {
			return err
		}

		s.Log.Warn("the target refuses the definition of a table for now, so sync finish may rebuild it", "table", staged.Name.String(), "reason", err.Error())
	}

	err := s.define(ctx, staged.Staging, s.ddl.createTable(staged, existing, nil, false))
	if mysql.Code(err) == codeRowTooLarge {
		err = s.define(ctx, staged.Staging, s.ddl.createTable(staged, existing, nil, true))
	}

	return err
}

func (s *session) createDatabase(ctx context.Context, table db.Name) error {
	if table.Schema == "" {
		return nil
	}

	return s.define(ctx, table, "CREATE DATABASE IF NOT EXISTS "+s.QuoteName(table.Schema)+" CHARACTER SET utf8mb4")
}

// createTable takes nil for a table without early parts.
func (b *ddlBuilder) createTable(staged db.Staged, existing *sqltarget.Table, early *mysqlschema.Early, isNarrow bool) string {
	early = cmp.Or(early, &mysqlschema.Early{Options: "ENGINE = InnoDB ROW_FORMAT = DYNAMIC CHARACTER SET utf8mb4"})
	from, hasRoomForKey := staged.From, b.hasRoomForKey(staged, existing)
	var parts []string
	for i, source := range from.Columns {
		typ, isKey := b.server.typeOf(from, i, isNarrow), slices.Contains(from.Key, i)
		if lender := existing.Lender(staged, i); lender != nil && (!isKey || hasRoomForKey) {
			typ = typeOfColumn(lender.Column)
		}

		definition := typ.withNullability(source.Nullable && !isKey)
		if attributes := early.Attributes[source.Name]; attributes != "" {
			definition = typ.String() + attributes
		}

		parts = append(parts, cmp.Or(early.Generated[source.Name], b.QuoteName(source.Name)+" "+definition))
	}

	if key := cmp.Or(early.Key, b.keyDefinition(from)); key != "" {
		parts = append(parts, key)
	}

	return fmt.Sprintf("CREATE TABLE %s (%s) %s", b.QuotePlaced(staged.Staging), strings.Join(append(parts, early.Items...), ", "), early.Options)
}

// hasRoomForKey reports whether the key of a staging table can have the types of its lenders.
func (b *ddlBuilder) hasRoomForKey(staged db.Staged, existing *sqltarget.Table) bool {
	size, isProven := 0, existing != nil && existing.HasKeyOf(staged.From)
	for _, i := range staged.From.Key {
		if lender := existing.Lender(staged, i); lender != nil {
			size += typeOfColumn(lender.Column).indexBytes()
		} else {
			size, isProven = size+b.server.typeOf(staged.From, i, false).indexBytes(), false
		}
	}

	return isProven || size <= maxKeyBytes
}

// keyDefinition returns the primary key for a table of the source, or "".
func (b *ddlBuilder) keyDefinition(from *db.Table) string {
	switch {
	case len(from.Key) > 0:
		return "PRIMARY KEY (" + b.QuoteColumns(from, from.Key) + ")"
	case b.server.requiresKey:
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

func (s *session) Index(ctx context.Context, staged db.Staged) error {
	return s.changeSchema(ctx, "index table", staged.Name, func() error {
		if existing, err := s.ReadTable(ctx, staged.Name); existing != nil || err != nil {
			return err
		}

		return s.createIndexes(ctx, staged, false)
	})
}

func (s *session) Reveal(ctx context.Context, staged db.Staged) error {
	return s.changeSchema(ctx, "create table", staged.Name, func() error {
		staging, err := s.ReadTable(ctx, staged.Staging)
		if staging == nil && err == nil { // an earlier call has renamed it
			_, err = s.DescribeExisting(ctx, staged.Name)
		}

		if staging == nil {
			return err
		}

		if err := s.createIndexes(ctx, staged, true); err != nil {
			return err
		}

		if staging.HasIndex(mysqlschema.CounterIndex) {
			if err := s.alterLoosely(ctx, staged.Staging, func() error {
				return s.define(ctx, staged.Staging, s.ddl.alterTable(staged.Staging, []string{"DROP INDEX " + mysqlschema.CounterIndex}))
			}); err != nil {
				return err
			}
		}

		if err := s.createDatabase(ctx, staged.Name); err != nil {
			return err
		}

		return s.define(ctx, staged.Staging, "RENAME TABLE "+staging.Quoted+" TO "+s.QuotePlaced(staged.Name))
	})
}

func (s *session) Drop(ctx context.Context, staging db.Name) error {
	return s.changeSchema(ctx, "drop table", staging, func() error { return s.define(ctx, staging, "DROP TABLE IF EXISTS "+s.QuotePlaced(staging)) })
}

// indexName returns the name in the target of an index of the source.
func indexName(of db.Index) string { return sqltarget.ShortName(cmp.Or(of.FirstName, of.Name)) }

// createIndexes creates either the unique indexes of a staging table or the others.
func (s *session) createIndexes(ctx context.Context, staged db.Staged, isUnique bool) error {
	staging, err := s.DescribeExisting(ctx, staged.Staging)
	if err != nil {
		return err
	}

	for _, index := range staged.From.Indexes {
		if index.IsUnique != isUnique || staging.HasIndex(indexName(index)) {
			continue
		}

		definition, err := s.ddl.indexDefinition(staging, staged.Placement, index)
		if err != nil {
			s.WarnOfIndex(staged.Name, index, err)
			continue
		}

		if err := s.define(ctx, staged.Staging, "ALTER TABLE "+staging.Quoted+" ADD "+definition); isIndexRefused(err) {
			s.WarnOfIndex(staged.Name, index, err)
		} else if err != nil {
			return err
		}
	}

	return nil
}

// isIndexRefused reports whether an error means that the table can't have an index.
func isIndexRefused(err error) bool {
	switch code := mysql.Code(err); code {
	case 0, codeDatabaseDenied, mysql.CodeTableDenied, codeColumnDenied, mysql.CodeNoSuchTable:
		return false
	case mysql.CodeDuplicate, codeDuplicateInName, 1089, 1128, 1214, 1283, 1709, 3757, 3758: // values, prefixes, parsers, expressions
		return true
	}

	return strings.HasPrefix(mysql.State(err), "42")
}

// indexDefinition returns what follows ADD in the statement that creates an index.
func (b *ddlBuilder) indexDefinition(t *sqltarget.Table, placed db.Placement, index db.Index) (string, error) {
	name := b.QuoteName(indexName(index))
	if placed.From.System == b.System && index.Native != "" && !needsPrefix(t, index) {
		if kind, rest, _ := strings.Cut(index.Native, " "); kind == "FULLTEXT" || kind == "SPATIAL" {
			return kind + " INDEX " + name + " " + rest, nil
		}

		return sqltarget.UniqueWord(index.IsUnique) + "INDEX " + name + " " + index.Native, nil
	}

	if !t.HasColumns(index.Columns) {
		return "", sqltarget.ErrOtherSystem
	}

	var types []mysqlType
	var parts []string
	for _, name := range index.Columns {
		column := t.Find(name)
		if column.Type == message.TypeJSON {
			return "", errors.New("the target can't index JSON")
		}

		types, parts = append(types, mysqlType{Column: column.Column.Column, details: column.Details}), append(parts, column.Quoted)
	}

	isUnique := index.IsUnique
	for i, size := range shareIndex(types) {
		if size > 0 {
			parts[i] += fmt.Sprintf("(%d)", min(size, maxPrefix))
			isUnique = false
		}
	}

	if isUnique != index.IsUnique {
		b.shared.Log.Warn("index is not unique in the target", "table", placed.Name.String(), "index", index.Name,
			"reason", "the target indexes only the beginning of a long text")
	}

	return sqltarget.UniqueWord(isUnique) + "INDEX " + name + " (" + strings.Join(parts, ", ") + ")", nil
}

// needsPrefix reports whether an index has a whole column that has become a long text in the target.
func needsPrefix(t *sqltarget.Table, index db.Index) bool {
	return strings.HasPrefix(index.Native, "(") && slices.ContainsFunc(index.Columns, func(name string) bool {
		column := t.Find(name)
		return column != nil && isFlexible(&column.Column.Column) && column.Size == 0 && !strings.Contains(index.Native, column.Quoted+"(")
	})
}
