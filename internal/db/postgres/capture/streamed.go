package capture

import (
	"context"
	"maps"
	"slices"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

// streamedTable is a table as the server has described it before its changes.
type streamedTable struct {
	sent *pglogrepl.RelationMessage

	// The other fields are set at its first change.
	version    *db.Table
	isSelected bool
	// partitions is storage.Files, or nil unless the table is partitioned.
	partitions map[uint32]uint32
	// columns has the index in the message for each column of version.
	columns []int
}

// pick returns the synced values of a row.
func (t *streamedTable) pick(row db.Row, buffer *db.Row) db.Row {
	if len(row) == 0 || len(t.columns) == len(row) {
		return row
	}

	*buffer = (*buffer)[:0]
	for _, column := range t.columns {
		*buffer = append(*buffer, row[column])
	}

	return *buffer
}

// lacksPartition reports whether the catalog no longer has the partition of the table's first change.
func (t *streamedTable) lacksPartition(oid uint32) bool {
	_, isThere := t.partitions[oid]
	return t.partitions != nil && oid != t.sent.RelationID && !isThere
}

// describeStreamed completes what the server has sent. That has no numbers of columns, no defaults and no
// indexes. The catalog has them, but it may be newer than the change.
func (s *stream) describeStreamed(ctx context.Context, table *streamedTable) error {
	sent := table.sent
	return s.query(ctx, "describe "+sent.RelationName, func(conn *pgx.Conn) error {
		found, err := postgres.ReadRelations(ctx, conn, postgres.CatalogQuery{OIDs: []uint32{sent.RelationID}, Publications: publicationNames(s.slotName)})
		if err != nil {
			return err
		}

		present := &postgres.Relation{OID: sent.RelationID}
		if len(found) > 0 {
			present = found[0]
		}

		present.Schema, present.Name = sent.Namespace, sent.RelationName
		attributes := slices.DeleteFunc(slices.Clone(present.Attributes), func(column postgres.Attribute) bool { return column.Generated })
		if isPrefix(sent.Columns, attributes) {
			table.version = s.describe(present, attributes[:len(sent.Columns)], postgres.MajorVersion(conn))
		} else if table.version, err = s.describeSent(ctx, conn, present, sent); err != nil {
			return err
		}

		if present.IsPartitioned {
			table.partitions = map[uint32]uint32{}
			maps.Copy(table.partitions, present.Storage.Files)
		}

		table.isSelected = s.Selection.HasTable(table.version.Name)
		table.setKey()
		for _, column := range table.version.Columns {
			table.columns = append(table.columns, slices.IndexFunc(sent.Columns, func(c *pglogrepl.RelationMessageColumn) bool { return c.Name == column.Name }))
		}

		return nil
	})
}

// isPrefix reports whether nothing but new columns has happened to a table since a message.
func isPrefix(sent []*pglogrepl.RelationMessageColumn, attributes []postgres.Attribute) bool {
	return len(sent) <= len(attributes) && slices.EqualFunc(sent, attributes[:len(sent)], func(a *pglogrepl.RelationMessageColumn, b postgres.Attribute) bool {
		return a.Name == b.Name && a.DataType == b.Type && a.TypeModifier == b.Modifier
	})
}

// describeSent describes a version that the catalog no longer has. Its columns have no numbers and no fills.
func (s *stream) describeSent(ctx context.Context, conn *pgx.Conn, present *postgres.Relation, sent *pglogrepl.RelationMessage) (*db.Table, error) {
	present.Types = map[postgres.TypeKey]postgres.TypeFacts{}
	var attributes []postgres.Attribute
	for _, column := range sent.Columns {
		// The engine only ever allows more NULLs. A column that has another name by now must not look like that.
		now := present.Attribute(column.Name)
		described := postgres.Attribute{Name: column.Name, Type: column.DataType, Modifier: column.TypeModifier, NotNull: now == nil || now.NotNull}
		if s.isSynced(present, described) {
			attributes, present.Types[postgres.TypeKey{OID: described.Type, Modifier: described.Modifier}] = append(attributes, described), postgres.TypeFacts{}
		}
	}

	if err := postgres.DescribeTypes(ctx, conn, present.Types); err != nil {
		return nil, err
	}

	return present.Table(attributes, present.KeyIndex()), nil
}

// setKey takes the key that the table had at the time of the change, if the message marks another one than the catalog.
func (t *streamedTable) setKey() {
	var marked []int
	for _, column := range t.sent.Columns {
		if column.Flags&1 != 0 && t.sent.ReplicaIdentity != 'f' {
			marked = append(marked, t.version.Find(column.Name))
		}
	}

	if len(marked) > 0 && !slices.Contains(marked, -1) && !slices.Equal(marked, slices.Sorted(slices.Values(t.version.Key))) {
		t.version.Key = marked
	}
}
