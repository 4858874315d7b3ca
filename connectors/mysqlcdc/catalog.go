package mysqlcdc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"

	"github.com/mqbridge/mqb/connectors"
	dial "github.com/mqbridge/mqb/internal/dial/mysql"
	"github.com/mqbridge/mqb/internal/dial/mysql/binlog"
	"github.com/mqbridge/mqb/internal/dial/sqlrows"
)

// Values of TABLE_TYPE.
const (
	kindTable     = "BASE TABLE"
	kindView      = "VIEW"
	kindVersioned = "SYSTEM VERSIONED" // MariaDB
)

// listedTable is a table or a view that the user can see.
type listedTable struct {
	binlog.Name
	kind, engine string
}

func quoteName(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }

func quoteTable(name binlog.Name) string { return quoteName(name.Schema) + "." + quoteName(name.Table) }

// listTables returns our tables and views, in the order of the copy.
func (s *server) listTables(ctx context.Context) (tables []listedTable, err error) {
	for schema := range s.tables {
		var t listedTable
		rows := sqlrows.Query(ctx, s.db, "SELECT table_schema, table_name, table_type, coalesce(engine, '') FROM information_schema.tables WHERE table_schema = ?", schema)
		err := rows.Each([]any{&t.Schema, &t.Table, &t.kind, &t.engine}, func() {
			if name := s.fold(t.Name); name.Schema == schema && s.isOurs(name) {
				tables = append(tables, t)
			}
		})
		if err != nil {
			return nil, s.wrapError("list the tables", err)
		}
	}

	slices.SortFunc(tables, func(a, b listedTable) int { return strings.Compare(quoteTable(a.Name), quoteTable(b.Name)) })
	return tables, nil
}

// checkNames makes sure that each name in the setting tables is a table. It skips the names in known.
func (s *server) checkNames(listed []listedTable, known tableFilter) error {
	for _, schema := range slices.Sorted(maps.Keys(s.tables)) {
		for _, table := range slices.Sorted(maps.Keys(s.tables[schema])) {
			name := binlog.Name{Schema: schema, Table: table}
			i := slices.IndexFunc(listed, func(t listedTable) bool { return s.fold(t.Name) == name })
			switch {
			case known[schema][table]:
			case i < 0:
				return connectors.Permanent(s.describe("find table "+name.String(), errors.New("it does not exist, or the user may not read it")),
					"create it, correct tables, also in its letter case, or GRANT SELECT on it")
			case listed[i].kind == kindView:
				return connectors.Permanent(s.describe("find table "+name.String(), errors.New("it is a view, and the binary log has only tables")),
					"name its tables, or read it with the sqlx input")
			}
		}
	}

	return nil
}

// presentTable is a table as it is now. It has no columns if it doesn't exist, or the user can't see it.
type presentTable struct {
	binlog.Name
	columns []presentColumn
	index   string // of the key
	key     []keyPart
	// hashes counts the hidden columns with which MariaDB keeps long values unique.
	hashes int
}

type presentColumn struct {
	binlog.Column
	sqlType, charset, collation string
}

// keyPart is a column of an index.
type keyPart struct {
	column                 int
	isDescending, isPrefix bool
}

func (t *presentTable) find(column string) int {
	return slices.IndexFunc(t.columns, func(c presentColumn) bool { return c.Name == column })
}

func (s *server) readTable(ctx context.Context, name binlog.Name) (*presentTable, error) {
	t := &presentTable{Name: name}
	err := s.readColumns(ctx, t)
	if err == nil {
		err = s.readKey(ctx, t)
	}

	for i := 0; err == nil && i < len(t.columns); i++ {
		t.columns[i].Charset, err = s.charset(ctx, t.columns[i].charset)
	}

	return t, s.wrapError("read the columns of "+name.String(), err)
}

func (s *server) readColumns(ctx context.Context, t *presentTable) error {
	var scanned presentColumn
	var dataType string
	var bytes int64
	rows := sqlrows.Query(ctx, s.db, `SELECT column_name, data_type, column_type, coalesce(character_set_name, ''), coalesce(collation_name, ''),
		coalesce(character_octet_length, 0), is_nullable = 'YES', column_key = 'PRI'
		FROM information_schema.columns WHERE table_schema = ? AND table_name = ? ORDER BY ordinal_position`, t.Schema, t.Table)
	targets := []any{&scanned.Name, &dataType, &scanned.sqlType, &scanned.charset, &scanned.collation, &bytes, &scanned.IsNullable, &scanned.IsKey}
	return rows.Each(targets, func() {
		column := scanned
		column.setType(dataType, int(bytes), s.isMariaDB)
		t.columns = append(t.columns, column)
	})
}

var aliasBytes = map[string]int{"uuid": 16, "inet6": 16, "inet4": 4}

// setType describes the column as the binary log would.
func (c *presentColumn) setType(dataType string, bytes int, isMariaDB bool) {
	described := dial.DescribeColumn(c.Name, c.sqlType)
	c.Type, c.Length = binlog.TypeByName(dataType)
	c.IsUnsigned, c.Labels = described.Unsigned, described.Labels
	switch c.Type {
	case gomysql.MYSQL_TYPE_NEWDECIMAL, gomysql.MYSQL_TYPE_BIT, gomysql.MYSQL_TYPE_TIME2, gomysql.MYSQL_TYPE_DATETIME2, gomysql.MYSQL_TYPE_TIMESTAMP2:
		c.Length, c.Scale = described.Size, described.Scale
	case gomysql.MYSQL_TYPE_SET:
		c.Labels = dial.DescribeColumn(c.Name, "enum"+strings.TrimPrefix(c.sqlType, "set")).Labels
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

// readKey finds the primary key, or the unique index that the server uses instead.
func (s *server) readKey(ctx context.Context, t *presentTable) error {
	var index, column string
	var part keyPart
	var isHash bool
	indexes, hashes := map[string][]keyPart{}, map[string]bool{}
	rows := sqlrows.Query(ctx, s.db, `SELECT index_name, coalesce(column_name, ''), coalesce(collation, '') = 'D', sub_part IS NOT NULL, index_type = 'HASH'
		FROM information_schema.statistics WHERE table_schema = ? AND table_name = ? AND non_unique = 0 ORDER BY seq_in_index`, t.Schema, t.Table)
	err := rows.Each([]any{&index, &column, &part.isDescending, &part.isPrefix, &isHash}, func() {
		part.column = t.find(column)
		if indexes[index] = append(indexes[index], part); isHash && s.isMariaDB {
			hashes[index] = true
		}
	})

	t.hashes = len(hashes)
	for _, name := range append([]string{"PRIMARY"}, slices.Sorted(maps.Keys(indexes))...) {
		parts := indexes[name]
		if len(parts) > 0 && !slices.ContainsFunc(parts, func(p keyPart) bool { return p.column < 0 || !t.columns[p.column].IsKey }) {
			t.index, t.key = name, parts
			break
		}
	}

	return err
}

// charset returns nil for values that aren't text.
func (s *server) charset(ctx context.Context, name string) (*binlog.Charset, error) {
	if name == "" || name == "binary" || s.charsets[name] != nil {
		return s.charsets[name], nil
	}

	charset, err := binlog.LoadCharset(ctx, s.db, name)
	if err != nil {
		return nil, fmt.Errorf("read the character set %s: %w", name, err)
	}

	s.charsets[name] = charset
	return charset, nil
}

// charsetOf returns the character set of a collation in the binary log.
func (s *server) charsetOf(ctx context.Context, collation uint64) (*binlog.Charset, error) {
	if s.collations == nil {
		// MariaDB has collations that belong to several character sets. Only it has ids in this view.
		known, err := s.readCollations(ctx, "collation_character_set_applicability")
		if err != nil {
			known, err = s.readCollations(ctx, "collations")
		}

		if err != nil {
			return nil, fmt.Errorf("read the collations: %w", err)
		}

		s.collations = known
	}

	if s.collations[collation] == "" {
		return nil, fmt.Errorf("the server has no collation with the id %d", collation)
	}

	return s.charset(ctx, s.collations[collation])
}

func (s *server) readCollations(ctx context.Context, view string) (map[uint64]string, error) {
	var id uint64
	var name string
	charsets := map[uint64]string{}
	rows := sqlrows.Query(ctx, s.db, "SELECT id, character_set_name FROM information_schema."+view+" WHERE id IS NOT NULL AND character_set_name IS NOT NULL")
	return charsets, rows.Each([]any{&id, &name}, func() { charsets[id] = name })
}
