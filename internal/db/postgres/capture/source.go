// Package capture reads the log and the snapshots of PostgreSQL. Rows have the server's text for each value.
package capture

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/fault"
)

// source implements db.Source.
type source struct {
	postgres.Side
	queries postgres.SharedConn
	// slot is the one that Capture was last given.
	slot atomic.Pointer[string]
}

// NewSource returns a source that reads a logical replication slot.
func NewSource(options db.Options) (db.Source, error) {
	server, err := postgres.NewSide(options, "source")
	if err != nil {
		return nil, err
	}

	return &source{Side: server}, nil
}

func (s *source) query(ctx context.Context, operation string, run func(*pgx.Conn) error) error {
	return s.queries.Use(ctx, &s.Side, operation, run)
}

func (s *source) Close() error {
	s.queries.Close()
	return nil
}

// minVersion is the first version that publishes partitioned tables, and says whether a slot has lost changes.
const minVersion = 13

func (s *source) Identify(ctx context.Context) (identity, defaultSchema string, err error) {
	err = s.query(ctx, "identify the server", func(conn *pgx.Conn) error {
		if version := postgres.MajorVersion(conn); version < minVersion {
			return fault.Permanent(fmt.Errorf("source: the server has version %d, and a sync needs PostgreSQL %d or later", version, minVersion), "upgrade the server")
		}

		return conn.QueryRow(ctx, "SELECT 'postgres:' || system_identifier || '/' || current_database() FROM pg_control_system()").Scan(&identity)
	})
	return identity, "public", err
}

// selectedRelations also returns unlogged tables, which can't be synced.
func (s *source) selectedRelations(ctx context.Context, conn *pgx.Conn) ([]*postgres.Relation, error) {
	var listed []*postgres.Relation
	if err := postgres.QueryJSON(ctx, conn, &listed, postgres.UserTablesSQL); err != nil {
		return nil, err
	}

	var oids []uint32
	for _, table := range listed {
		if s.Selection.HasTable(table.FullName()) {
			oids = append(oids, table.OID)
		}
	}

	return postgres.ReadRelations(ctx, conn, postgres.CatalogQuery{OIDs: oids, Publications: s.publications()})
}

func (s *source) publications() []string {
	if slot := s.slot.Load(); slot != nil {
		return publicationNames(*slot)
	}

	return nil
}

func (s *source) Tables(ctx context.Context) (tables []*db.Table, err error) {
	err = s.query(ctx, "list the tables", func(conn *pgx.Conn) error {
		relations, err := s.selectedRelations(ctx, conn)
		for _, relation := range relations {
			if !relation.IsUnlogged {
				tables = append(tables, s.describe(relation, relation.Attributes, postgres.MajorVersion(conn)))
			}
		}

		return err
	})
	return tables, err
}

// isSynced reports whether a column is in the rows. The log doesn't have generated ones.
func (s *source) isSynced(table *postgres.Relation, column postgres.Attribute) bool {
	return !column.Generated && s.Selection.HasColumn(table.FullName(), column.Name)
}

// describe returns the version of a table that has some of its attributes.
func (s *source) describe(from *postgres.Relation, attributes []postgres.Attribute, version int) *db.Table {
	attributes = slices.DeleteFunc(slices.Clone(attributes), func(column postgres.Attribute) bool { return !s.isSynced(from, column) })
	table := from.Table(attributes, from.KeyIndex())
	for i, column := range attributes {
		// Without a missing value, old rows have NULL, unless the table was rewritten. Rewritten finds that.
		table.Columns[i].HasFill = true
		if column.Missing != nil {
			table.Columns[i].Fill = onlyElement(*column.Missing)
		}
	}

	stored := from.Storage
	stored.IsPartitioned, stored.LogsUpdates = from.IsPartitioned, from.LogsUpdates(version)
	for _, column := range from.Attributes {
		if s.isSynced(from, column) {
			stored.Included = append(stored.Included, column.Number)
		} else {
			stored.Excluded = append(stored.Excluded, column.Number)
		}
	}

	text, _ := json.Marshal(stored)
	table.Storage = string(text)
	return table
}

// onlyElement returns the text of the element in an array that has one.
func onlyElement(array string) []byte {
	text := array[1 : len(array)-1]
	if !strings.HasPrefix(text, `"`) {
		return []byte(text)
	}

	element := []byte{}
	for i := 1; i < len(text)-1; i++ {
		if text[i] == '\\' {
			i++
		}

		element = append(element, text[i])
	}

	return element
}

const partitionDropped, partitionRewritten = "a partition was dropped or detached", "a partition was truncated or rewritten"

func (s *source) Rewritten(before, after *db.Table) string {
	was, is := postgres.StorageOf(before), postgres.StorageOf(after)
	switch {
	case was.LogsUpdates != is.LogsUpdates:
		return "its replica identity has changed"
	case was.Published != is.Published:
		return "it was not in the publication all the time"
	case slices.ContainsFunc(was.Excluded, func(number int) bool { return slices.Contains(is.Included, number) }):
		return "a column is no longer left out or generated"
	}

	for oid, file := range was.Files {
		switch now, isThere := is.Files[oid]; {
		case !isThere || was.Attached[oid] != is.Attached[oid]:
			return partitionDropped
		case now != file && was.Columns != is.Columns:
			return "ALTER TABLE has rewritten its rows"
		case now != file && is.IsPartitioned:
			return partitionRewritten
		}
	}

	for oid, file := range is.Files {
		switch _, isKnown := was.Files[oid]; {
		case isKnown:
		case file != oid: // the first file of a table has its number
			return partitionRewritten
		case s.mayHaveOlderRows(oid):
			return "a partition with rows was attached"
		}
	}

	return ""
}

// partitionTimeout bounds the look at a new partition.
const partitionTimeout = time.Minute

// mayHaveOlderRows reports whether a partition has rows from before it was attached, or the role can't tell.
func (s *source) mayHaveOlderRows(partition uint32) bool {
	ctx, cancel := context.WithTimeout(context.Background(), partitionTimeout)
	defer cancel()

	found := true
	_ = s.query(ctx, "look at a partition", func(conn *pgx.Conn) error {
		// It is read through its parent, since the role may have no right to a new table.
		var parent string
		if err := conn.QueryRow(ctx, "SELECT pg_partition_root($1::int8::oid)::text", partition).Scan(&parent); err != nil {
			return err
		}

		var own *string
		if err := conn.QueryRow(ctx, "SELECT CASE WHEN has_table_privilege($1::int8::oid, 'SELECT') THEN $1::int8::oid::regclass::text END", partition).Scan(&own); err != nil {
			return err
		}

		if own != nil {
			parent = *own
		}

		// A negative age is that of a very old transaction.
		return conn.QueryRow(ctx, `SELECT EXISTS (SELECT FROM `+parent+` r WHERE r.tableoid = $1::int8::oid AND age(r.xmin) NOT BETWEEN 0 AND
			(WITH RECURSIVE up AS (SELECT inhparent, xmin FROM pg_inherits WHERE inhrelid = $1::int8::oid
				UNION ALL SELECT i.inhparent, i.xmin FROM up JOIN pg_inherits i ON i.inhrelid = up.inhparent)
			SELECT min(age(xmin)) FILTER (WHERE age(xmin) >= 0) - 1 FROM up))`, partition).Scan(&found)
	})
	return found
}

func (s *source) Now(ctx context.Context) (position db.Position, err error) {
	err = s.query(ctx, "read the end of the log", func(conn *pgx.Conn) error {
		var isFlushed bool
		err := conn.QueryRow(ctx, "SELECT lsn::text, lsn <= pg_current_wal_flush_lsn() FROM pg_current_wal_insert_lsn() lsn").Scan(&position, &isFlushed)
		if err != nil || isFlushed {
			return err
		}

		// A stream reads only what is on disk, and an idle server may leave the rest in memory for long. A
		// transaction with a message, which no table sees, takes it along.
		_, err = conn.Exec(ctx, "BEGIN; SET LOCAL synchronous_commit = local; SELECT pg_logical_emit_message(true, 'mqb', ''); COMMIT")
		return err
	})
	return position, err
}

func (*source) HasReached(position, goal db.Position) bool {
	return parseLSN(string(position)) >= parseLSN(string(goal))
}

func parseLSN(text string) pglogrepl.LSN {
	high, low, _ := strings.Cut(text, "/")
	upper, _ := strconv.ParseUint(high, 16, 32)
	lower, _ := strconv.ParseUint(low, 16, 32)
	return pglogrepl.LSN(upper<<32 | lower)
}

// Distance implements db.Measurer.
func (*source) Distance(from, to db.Position) int64 {
	return max(0, int64(parseLSN(string(to)))-int64(parseLSN(string(from))))
}

func (s *source) Lookup(ctx context.Context, table *db.Table, keys []db.Row, each func(db.Row) error) error {
	var arrays postgres.ColumnArrays
	for _, column := range table.Key {
		arrays.Begin(len(keys))
		for _, row := range keys {
			arrays.Add(row[column])
		}
	}

	return s.query(ctx, "read rows of "+table.Name.String(), func(conn *pgx.Conn) error {
		sql := postgres.SelectRows(table, postgres.FromClause(table)) + postgres.WhereKeyIn(table, table.Key, &arrays)
		return postgres.EachRow(conn.PgConn().ExecParams(ctx, sql, arrays.Params(), nil, postgres.BinaryFormat, nil), each)
	})
}
