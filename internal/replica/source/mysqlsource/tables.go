package mysqlsource

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
)

func lowerSelection(s db.Selection) db.Selection {
	return db.Selection{
		Tables: lists.Map(s.Tables, strings.ToLower), ExcludedTables: lists.Map(s.ExcludedTables, strings.ToLower),
		ExcludedColumns: lists.Map(s.ExcludedColumns, strings.ToLower), Remembered: s.Remembered,
	}
}

// hasSchema reports whether a database may have synced tables.
func (s *server) hasSchema(schema string) bool {
	return schema == s.database || !capture.IsSystemSchema(schema) && slices.ContainsFunc(s.selection.Tables, func(pattern string) bool {
		part, _, isQualified := strings.Cut(pattern, ".")
		return isQualified && db.Matches(part, schema)
	})
}

// hasTable reports whether a table is synced. Outside the database of the URL, a pattern has to name the schema.
func (s *server) hasTable(name binlog.Name) bool {
	if !s.hasSchema(name.Schema) || !s.selection.HasTable(db.Name(name)) {
		return false
	}

	return name.Schema == s.database || slices.ContainsFunc(s.selection.Tables, func(pattern string) bool {
		return strings.Contains(pattern, ".") && db.Matches(pattern, name.Schema, name.Table)
	})
}

func (s *server) hasColumn(table binlog.Name, column string) bool {
	if s.IgnoresCase {
		column = strings.ToLower(column)
	}

	return s.selection.HasColumn(db.Name(table), column)
}

func (s *server) listSchemas(ctx context.Context) (schemas []string, err error) {
	if !slices.ContainsFunc(s.selection.Tables, func(pattern string) bool { return strings.Contains(pattern, ".") }) {
		return []string{s.database}, nil
	}

	all, err := s.Catalog.Schemas(ctx)
	for _, schema := range all {
		if schema = s.Fold(binlog.Name{Schema: schema}).Schema; s.hasSchema(schema) {
			schemas = append(schemas, schema)
		}
	}

	return schemas, report.WrapError("list the databases", err)
}

// listTables returns the synced tables with folded names, in their order.
func (s *server) listTables(ctx context.Context) (tables []capture.Listed, err error) {
	schemas, err := s.listSchemas(ctx)
	if err != nil {
		return nil, err
	}

	for _, schema := range schemas {
		listed, err := s.List(ctx, binlog.Name{Schema: schema})
		if err != nil {
			return nil, err
		}

		tables = append(tables, s.keepSynced(listed)...)
	}

	slices.SortFunc(tables, func(a, b capture.Listed) int { return db.Name(a.Name).Compare(db.Name(b.Name)) })
	return tables, nil
}

// keepSynced also folds the names.
func (s *server) keepSynced(listed []capture.Listed) (tables []capture.Listed) {
	for _, table := range listed {
		if table.Name = s.Fold(table.Name); table.HasRows() && s.hasTable(table.Name) {
			tables = append(tables, table)
		}
	}

	return tables
}

// listAmong lists the given tables, if they still exist.
func (s *server) listAmong(ctx context.Context, tables []*db.Table) (listed []capture.Listed, err error) {
	isWanted := make(map[binlog.Name]bool, len(tables))
	for _, table := range tables {
		isWanted[binlog.Name(table.Name)] = true
	}

	if len(tables) == 1 { // verify asks for each table in turn
		listed, err = s.List(ctx, binlog.Name(tables[0].Name))
		listed = s.keepSynced(listed)
	} else {
		listed, err = s.listTables(ctx)
	}

	return slices.DeleteFunc(listed, func(table capture.Listed) bool { return !isWanted[table.Name] }), err
}

func namesOf(tables []capture.Listed) []binlog.Name {
	return lists.Map(tables, func(table capture.Listed) binlog.Name { return table.Name })
}

// findMissing returns the tables that the last call of Tables had, and that are not among the present ones.
func (s *source) findMissing(present []*capture.Table) (missing []binlog.Name) {
	isPresent := make(map[binlog.Name]bool, len(present))
	for _, table := range present {
		isPresent[table.Name] = len(table.Columns) > 0
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	for name, existed := range s.reported {
		if existed && !isPresent[name] {
			missing = append(missing, name)
		}
	}

	return missing
}

func (s *source) Tables(ctx context.Context) (tables []*db.Table, err error) {
	server, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}

	listed, err := server.listTables(ctx)
	if err != nil {
		return nil, err
	}

	present, err := server.readListed(ctx, listed)
	if err != nil {
		return nil, err
	}

	// MariaDB lists files, and misses a table at the moment when ALTER TABLE replaces its file. A query by name waits.
	missing := s.findMissing(present)
	for _, name := range missing {
		if listed, err = server.List(ctx, name); err != nil {
			return nil, err
		}

		found, err := server.readListed(ctx, server.keepSynced(listed))
		if err != nil {
			return nil, err
		}

		present = append(present, found...)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range missing {
		s.reported[name] = false
	}

	for _, table := range present {
		if len(table.Columns) > 0 { // otherwise it was dropped a moment ago
			tables, s.reported[table.Name] = append(tables, server.presentVersion(table).Table), true
		}
	}

	return tables, nil
}

// version is a Table with what it takes to read its rows.
type version struct {
	*db.Table
	// all also has the columns that are left out. picks has the index in all for each column of Table.
	all   []capture.Column
	picks []int
}

func (s *server) presentVersion(present *capture.Table) *version {
	v := s.newVersion(present.Name, present.Columns, present.KeyColumns())
	v.Indexes, v.Partitions = s.describeIndexes(present), describePartitions(v.Table, present.Partitions)
	return v
}

func (s *server) newVersion(name binlog.Name, columns []capture.Column, key []int) *version {
	v := &version{
		Table: &db.Table{ID: name.String(), Name: db.Name(name), System: message.SystemMySQL},
		all:   columns,
	}
	storage := xxh3.New()
	for i := range columns {
		if s.hasColumn(name, columns[i].Name) {
			column := capture.DescribeColumn(&columns[i])
			v.Columns, v.picks = append(v.Columns, column), append(v.picks, i)
			_, _ = storage.WriteString(column.Name + "\x00" + column.Native + column.Details + strconv.FormatBool(column.Nullable))
		} else {
			v.Excluded = append(v.Excluded, db.ExcludedColumn{Name: columns[i].Name})
		}
	}

	// A target computes a column only if it has all others.
	for at, i := range v.picks {
		v.Columns[at].IsGenerated = columns[i].IsGenerated && s.isFull && len(v.Excluded) == 0
	}

	v.Storage = strconv.FormatUint(storage.Sum64(), 16) // Rewritten is asked only if this differs
	for _, i := range key {
		v.Key = append(v.Key, slices.Index(v.picks, i))
	}

	if slices.Contains(v.Key, -1) { // which is a Problem
		v.Key = nil
	}

	return v
}

// picked returns the columns of Table.
func (v *version) picked() []capture.Column {
	return lists.Map(v.picks, func(i int) capture.Column { return v.all[i] })
}
