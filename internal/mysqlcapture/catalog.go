package mysqlcapture

import (
	"context"
	"maps"
	"slices"
	"strings"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"

	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/lists"
	"github.com/mqbridge/mqb/message"
)

// Values of TABLE_TYPE.
const (
	KindTable     = "BASE TABLE"
	KindView      = "VIEW"
	KindVersioned = "SYSTEM VERSIONED" // MariaDB
)

// Listed is a table or a view that the user can see.
type Listed struct {
	binlog.Name
	Kind, Engine string
}

// HasRows reports whether it is a table, with or without system versioning.
func (l Listed) HasRows() bool { return l.Kind == KindTable || l.Kind == KindVersioned }

// IgnoresSnapshots reports whether a transaction sees later changes of the table.
func (l Listed) IgnoresSnapshots() bool {
	return slices.Contains([]string{"MyISAM", "Aria", "MEMORY", "CSV", "ARCHIVE"}, l.Engine)
}

// QuoteName quotes an identifier.
func QuoteName(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }

// QuoteTable quotes a table with its schema.
func QuoteTable(name binlog.Name) string { return QuoteName(name.Schema) + "." + QuoteName(name.Table) }

// List returns the tables and views of a schema, whose name is folded.
func (s *Server) List(ctx context.Context, schema string) ([]Listed, error) {
	return s.list(ctx, schema, "table_schema = ?", schema)
}

// ListTable is List for one table, whose name is folded. The server looks at no other table.
func (s *Server) ListTable(ctx context.Context, name binlog.Name) ([]Listed, error) {
	return s.list(ctx, name.Schema, "table_schema = ? AND table_name = ?", name.Schema, name.Table)
}

func (s *Server) list(ctx context.Context, schema, where string, args ...any) (tables []Listed, err error) {
	var t Listed
	rows := sqlrows.Query(ctx, s.DB, "SELECT table_schema, table_name, table_type, coalesce(engine, '') FROM information_schema.tables WHERE "+where, args...)
	err = rows.Each([]any{&t.Schema, &t.Table, &t.Kind, &t.Engine}, func() {
		if s.Fold(t.Name).Schema == schema {
			tables = append(tables, t)
		}
	})

	return tables, s.report.WrapError("list the tables", err)
}

// IsView reports whether a name is that of a view.
func (s *Server) IsView(ctx context.Context, name binlog.Name) (isView bool, err error) {
	rows := sqlrows.Query(ctx, s.DB, "SELECT table_type = ? FROM information_schema.tables WHERE table_schema = ? AND table_name = ?", KindView, name.Schema, name.Table)
	err = rows.Each([]any{&isView}, func() {})
	return isView, err
}

// HidesTables reports whether the database of the URL may have tables that the user can't see. Only a user who may
// read all of it learns that a table doesn't exist.
func (s *Server) HidesTables(ctx context.Context) bool {
	_, err := s.DB.ExecContext(ctx, "SELECT 1 FROM `mqb: no such table`")
	return dial.Code(err) == CodeTableDenied
}

// ShowCreate returns the statement that creates a table, or "" if it is missing or hidden. information_schema of
// MariaDB would hide the foreign keys from a user who may only read.
func (s *Server) ShowCreate(ctx context.Context, table binlog.Name) (create string, err error) {
	const codeNoSuchDatabase = 1049
	rows, err := s.DB.QueryContext(ctx, "SHOW CREATE TABLE "+QuoteTable(table))
	if code := dial.Code(err); code == CodeTableDenied || code == dial.CodeNoSuchTable || code == codeNoSuchDatabase {
		return "", nil
	} else if err != nil {
		return "", err
	}

	defer rows.Close()

	if columns, _ := rows.Columns(); len(columns) == 2 && rows.Next() { // a view has more
		if err := rows.Scan(new(string), &create); err != nil {
			return "", err
		}
	}

	return create, rows.Err()
}

// Table is a table as it is now. It has no columns if it doesn't exist, or the user can't see it.
type Table struct {
	binlog.Name
	Columns []Column
	// Key has the parts of KeyIndex, which is the primary key or the unique index that the server uses instead.
	Key      []KeyPart
	KeyIndex string
	// Indexes has all indexes, in the order of their names.
	Indexes []Index
	// Hashes counts the hidden columns with which MariaDB keeps long values unique.
	Hashes int
}

// Column is a column of a Table.
type Column struct {
	binlog.Column
	ColumnType, CharsetName, CollationName string
}

// Index is an index of a Table.
type Index struct {
	// Type is BTREE, HASH, FULLTEXT and so on.
	Name, Type string
	IsUnique   bool
	Parts      []KeyPart
}

// KeyPart is a column of an index.
type KeyPart struct {
	// Column is -1 for an expression.
	Column int
	// Prefix is the indexed length, or 0 for all.
	Prefix       int
	IsDescending bool
}

// Find returns the index of the column with a name, or -1.
func (t *Table) Find(column string) int {
	return slices.IndexFunc(t.Columns, func(c Column) bool { return c.Name == column })
}

// KeyColumns returns the columns of the key, in its order.
func (t *Table) KeyColumns() (columns []int) {
	for _, part := range t.Key {
		columns = append(columns, part.Column)
	}

	return columns
}

// Stored returns the columns as a binlog.Row needs them.
func Stored(columns []Column) []binlog.Column {
	return lists.Map(columns, func(c Column) binlog.Column { return c.Column })
}

// Describe returns a column with a COLUMN_TYPE, as a binlog.Row spells it.
func Describe(column *binlog.Column, columnType string) message.Column {
	described := dial.DescribeColumn(column.Name, columnType)
	described.Nullable = column.IsNullable
	switch described.Type {
	case message.TypeBytes:
		described.Spelling = message.SpellingBase64
	case message.TypeBits:
		described.Spelling = message.SpellingNumber
	}

	return described
}

// Selected returns the list with which a query reads some columns into a binlog.Row.
func Selected(columns []Column) string {
	return strings.Join(lists.Map(columns, func(c Column) string { return c.Selected(QuoteName(c.Name)) }), ", ")
}

// ReadTable describes a table.
func (s *Server) ReadTable(ctx context.Context, name binlog.Name) (*Table, error) {
	t := &Table{Name: name}
	err := s.readTables(ctx, []*Table{t}, func(string) *Table { return t }, "table_schema = ? AND table_name = ?", name.Schema, name.Table)
	return t, s.report.WrapError("read the columns of "+name.String(), err)
}

// ReadTables describes tables whose names are folded, with two queries for each schema.
func (s *Server) ReadTables(ctx context.Context, names []binlog.Name) ([]*Table, error) {
	if len(names) == 1 {
		table, err := s.ReadTable(ctx, names[0])
		return []*Table{table}, err
	}

	tables := make([]*Table, len(names))
	schemas := map[string]map[string]*Table{}
	for i, name := range names {
		if tables[i] = (&Table{Name: name}); schemas[name.Schema] == nil {
			schemas[name.Schema] = map[string]*Table{}
		}

		schemas[name.Schema][name.Table] = tables[i]
	}

	for schema, wanted := range schemas {
		find := func(table string) *Table { return wanted[s.Fold(binlog.Name{Table: table}).Table] }
		if err := s.readTables(ctx, slices.Collect(maps.Values(wanted)), find, "table_schema = ?", schema); err != nil {
			return nil, s.report.WrapError("read the columns of "+schema, err)
		}
	}

	return tables, nil
}

// readTables fills some tables. find returns one of them by its name, or nil.
func (s *Server) readTables(ctx context.Context, tables []*Table, find func(string) *Table, where string, args ...any) (err error) {
	if err := s.readColumns(ctx, find, where, args); err != nil {
		return err
	}

	if err := s.readIndexes(ctx, find, where, args); err != nil {
		return err
	}

	for _, t := range tables {
		t.findKey(s.IsMariaDB)
		for i := range t.Columns {
			if t.Columns[i].Charset, err = s.charset(ctx, t.Columns[i].CharsetName); err != nil {
				return err
			}
		}
	}

	return nil
}

func (s *Server) readColumns(ctx context.Context, find func(string) *Table, where string, args []any) error {
	var scanned Column
	var table, dataType string
	var bytes int64
	rows := sqlrows.Query(ctx, s.DB, `SELECT table_name, column_name, data_type, column_type, coalesce(character_set_name, ''), coalesce(collation_name, ''),
		coalesce(character_octet_length, 0), is_nullable = 'YES', column_key = 'PRI'
		FROM information_schema.columns WHERE `+where+` ORDER BY ordinal_position`, args...)
	targets := []any{&table, &scanned.Name, &dataType, &scanned.ColumnType, &scanned.CharsetName, &scanned.CollationName, &bytes, &scanned.IsNullable, &scanned.IsKey}
	return rows.Each(targets, func() {
		if t := find(table); t != nil {
			column := scanned
			column.setType(dataType, int(bytes), s.IsMariaDB)
			t.Columns = append(t.Columns, column)
		}
	})
}

var aliasBytes = map[string]int{"uuid": 16, "inet6": 16, "inet4": 4}

// setType describes the column as the binary log would.
func (c *Column) setType(dataType string, bytes int, isMariaDB bool) {
	described := dial.DescribeColumn(c.Name, c.ColumnType)
	c.Type, c.Length = binlog.TypeByName(dataType)
	c.IsUnsigned, c.Labels = described.Unsigned, described.Labels
	switch c.Type {
	case gomysql.MYSQL_TYPE_NEWDECIMAL, gomysql.MYSQL_TYPE_BIT, gomysql.MYSQL_TYPE_TIME2, gomysql.MYSQL_TYPE_DATETIME2, gomysql.MYSQL_TYPE_TIMESTAMP2:
		c.Length, c.Scale = described.Size, described.Scale
	case gomysql.MYSQL_TYPE_SET:
		c.Labels = dial.DescribeColumn(c.Name, "enum"+strings.TrimPrefix(c.ColumnType, "set")).Labels
	case gomysql.MYSQL_TYPE_VECTOR:
		if isMariaDB {
			c.Type, c.Length = gomysql.MYSQL_TYPE_VARCHAR, bytes
		}
	case gomysql.MYSQL_TYPE_STRING, gomysql.MYSQL_TYPE_VARCHAR:
		if c.Length = bytes; aliasBytes[dataType] > 0 {
			c.Alias, c.Length = dataType, aliasBytes[dataType]
		}
	}
}

func (s *Server) readIndexes(ctx context.Context, find func(string) *Table, where string, args []any) error {
	var table, column string
	var index Index
	var part KeyPart
	rows := sqlrows.Query(ctx, s.DB, `SELECT table_name, index_name, index_type, non_unique = 0, coalesce(column_name, ''), coalesce(collation, '') = 'D', coalesce(sub_part, 0)
		FROM information_schema.statistics WHERE `+where+` ORDER BY seq_in_index`, args...)
	return rows.Each([]any{&table, &index.Name, &index.Type, &index.IsUnique, &column, &part.IsDescending, &part.Prefix}, func() {
		t := find(table)
		if t == nil {
			return
		}

		at, found := slices.BinarySearchFunc(t.Indexes, index.Name, func(known Index, name string) int { return strings.Compare(known.Name, name) })
		if !found {
			t.Indexes = slices.Insert(t.Indexes, at, index)
		}

		part.Column = t.Find(column)
		t.Indexes[at].Parts = append(t.Indexes[at].Parts, part)
	})
}

func (t *Table) findKey(isMariaDB bool) {
	isOutside := func(part KeyPart) bool { return part.Column < 0 || !t.Columns[part.Column].IsKey }
	for _, index := range t.Indexes {
		if index.IsUnique && index.Type == "HASH" && isMariaDB {
			t.Hashes++
		}

		if index.IsUnique && (t.Key == nil || index.Name == "PRIMARY") && !slices.ContainsFunc(index.Parts, isOutside) {
			t.KeyIndex, t.Key = index.Name, index.Parts
		}
	}
}

// HashPrefix begins the names of the hidden columns with which MariaDB keeps long values unique.
const HashPrefix = "DB_ROW_HASH_"

// IsHidden reports whether the first of the remaining columns of a table map is such a hidden column.
func (s *Server) IsHidden(remaining []binlog.Column, present *Table) bool {
	isPlain := func(column binlog.Column) bool { return !strings.HasPrefix(column.Name, HashPrefix) }
	return s.IsMariaDB && !slices.ContainsFunc(remaining, isPlain) && present.Find(remaining[0].Name) < 0
}
