package capture

import (
	"context"
	"slices"
	"strings"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
)

// Listed is a table or a view that the user can see.
type Listed struct {
	binlog.Name
	Kind, Engine  string
	IsPartitioned bool
}

// HasRows reports whether it is a table, with or without system versioning.
func (l Listed) HasRows() bool { return l.Kind == dial.KindTable || l.Kind == dial.KindVersioned }

// IgnoresSnapshots reports whether a transaction sees later changes of the table.
func (l Listed) IgnoresSnapshots() bool {
	return slices.Contains([]string{"MyISAM", "Aria", "MEMORY", "CSV", "ARCHIVE"}, l.Engine)
}

// QuoteTable quotes a table with its schema.
func QuoteTable(name binlog.Name) string { return dial.QuoteTable(name.Schema, name.Table) }

// List returns the table or view with a folded name, or all that the name stands for.
func (s *Server) List(ctx context.Context, name binlog.Name) (tables []Listed, err error) {
	all, err := s.Catalog.List(ctx, name.Schema, name.Table)
	for _, t := range all {
		if found := (binlog.Name{Schema: t.Schema, Table: t.Table}); s.Fold(found).Schema == name.Schema {
			tables = append(tables, Listed{found, t.Kind, t.Engine, t.IsPartitioned})
		}
	}

	return tables, s.report.WrapError("list the tables", err)
}

// IsView reports whether a name belongs to a view.
func (s *Server) IsView(ctx context.Context, name binlog.Name) (bool, error) {
	found, err := s.Catalog.Find(ctx, name.Schema, name.Table)
	return found.Kind == dial.KindView, err
}

// HidesTables reports whether a database may have tables that the user can't see. Only a user who may
// read all of it learns that a table doesn't exist.
func (s *Server) HidesTables(ctx context.Context, schema string) bool {
	_, err := s.DB.ExecContext(ctx, "SELECT 1 FROM "+dial.QuoteTable(schema, "mqb: no such table"))
	return IsDenied(err)
}

// ShowCreate returns the statement that creates a table, or "" if it is missing or hidden. information_schema of
// MariaDB would hide the foreign keys from a user who may only read.
func (s *Server) ShowCreate(ctx context.Context, table binlog.Name) (string, error) {
	return s.Catalog.ShowCreate(ctx, table.Schema, table.Table)
}

// Table is a table as it is now. It has no columns if it doesn't exist, or the user can't see it.
type Table struct {
	binlog.Name
	Columns []Column
	// Key has the parts of KeyIndex, which is the primary key or the unique index that the server uses instead.
	Key      []dial.KeyPart
	KeyIndex string
	// Indexes has all indexes, in the order of their names.
	Indexes []dial.Index
	// Hashes counts the hidden columns with which MariaDB keeps long values unique.
	Hashes int

	Partitions []dial.Partition // only a sync reads them
}

// Column is a column of a Table.
type Column struct {
	binlog.Column
	ColumnType, CharsetName, CollationName string
	IsGenerated                            bool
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
	return strings.Join(lists.Map(columns, func(c Column) string { return c.Selected(dial.QuoteName(c.Name)) }), ", ")
}

// ReadTable describes a table.
func (s *Server) ReadTable(ctx context.Context, name binlog.Name) (*Table, error) {
	read, err := s.Catalog.Table(ctx, name.Schema, name.Table)
	if err != nil {
		return &Table{Name: name}, s.report.WrapError("read the columns of "+name.String(), err)
	}

	return s.newTable(ctx, name, read)
}

// ReadTables describes tables whose names are folded, with two queries for each schema.
func (s *Server) ReadTables(ctx context.Context, names []binlog.Name) (tables []*Table, err error) {
	if len(names) == 1 {
		table, err := s.ReadTable(ctx, names[0])
		return []*Table{table}, err
	}

	read, schemas := map[binlog.Name]*dial.Table{}, map[string]bool{}
	for _, name := range names {
		read[name], schemas[name.Schema] = &dial.Table{}, true
	}

	for schema := range schemas {
		find := func(table string) *dial.Table { return read[s.Fold(binlog.Name{Schema: schema, Table: table})] }
		if err := s.Catalog.Tables(ctx, schema, find); err != nil {
			return nil, s.report.WrapError("read the columns of "+schema, err)
		}
	}

	tables = make([]*Table, len(names))
	for i, name := range names {
		if tables[i], err = s.newTable(ctx, name, read[name]); err != nil {
			return nil, err
		}
	}

	return tables, nil
}

func (s *Server) newTable(ctx context.Context, name binlog.Name, read *dial.Table) (t *Table, err error) {
	t = &Table{Name: name, Indexes: read.Indexes, Columns: make([]Column, len(read.Columns))}
	for i := range t.Columns {
		column := &t.Columns[i]
		column.describe(&read.Columns[i], s.IsMariaDB)
		if column.Charset, err = s.charset(ctx, column.CharsetName); err != nil {
			return t, s.report.WrapError("read the columns of "+name.String(), err)
		}
	}

	t.findKey(s.IsMariaDB)
	return t, nil
}

var aliasBytes = map[string]int{"uuid": 16, "inet6": 16, "inet4": 4}

// describe fills the column as the binary log would.
func (c *Column) describe(described *dial.Column, isMariaDB bool) {
	c.Name, c.IsNullable, c.IsKey = described.Name, described.Nullable, described.IsKey
	c.ColumnType, c.CharsetName, c.CollationName = described.Native, described.Charset, described.Collation
	c.IsGenerated = described.IsComputed

	dataType, bytes := dial.BaseType(c.ColumnType), int(described.MaxBytes)
	c.Type, c.Length = binlog.TypeByName(dataType)
	c.IsUnsigned, c.Labels = described.Unsigned, described.Labels
	switch c.Type {
	case gomysql.MYSQL_TYPE_NEWDECIMAL, gomysql.MYSQL_TYPE_BIT, gomysql.MYSQL_TYPE_TIME2, gomysql.MYSQL_TYPE_DATETIME2, gomysql.MYSQL_TYPE_TIMESTAMP2:
		c.Length, c.Scale = described.Size, described.Scale
	case gomysql.MYSQL_TYPE_SET:
		c.Labels = dial.Labels(c.ColumnType)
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

func (t *Table) findKey(isMariaDB bool) {
	isOutside := func(part dial.KeyPart) bool { return part.Column < 0 || !t.Columns[part.Column].IsKey }
	for _, index := range t.Indexes {
		if index.IsUnique && index.Type == "HASH" && isMariaDB {
			t.Hashes++
		}

		if index.IsUnique && (t.Key == nil || index.Name == dial.PrimaryKey) && !slices.ContainsFunc(index.Parts, isOutside) {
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

var systemSchemas = []string{"mysql", "information_schema", "performance_schema", "sys"}

// IsSystemSchema reports whether a database is the server's own. Managed services write their heartbeats there, as statements.
func IsSystemSchema(name string) bool { return slices.Contains(systemSchemas, name) }

// DescribeColumn returns a column with its character set and collation.
func DescribeColumn(from *Column) db.Column {
	column := db.Column{Column: Describe(&from.Column, from.ColumnType)}
	if from.CharsetName != "" {
		column.Details = "CHARACTER SET " + from.CharsetName + " COLLATE " + from.CollationName
	}

	return column
}
