package pgsource

import (
	"context"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
)

var _ db.Deriver = (*source)(nil)

// FindDerived returns the columns that have lost their expression, which may have read any other. Until then, they
// were not in the rows.
func (*source) FindDerived(_ context.Context, earlier, present *db.Table) (map[string][]string, error) {
	if earlier == nil {
		return nil, nil
	}

	derived, storage := map[string][]string{}, postgres.StorageOf(earlier)
	for _, column := range present.Columns {
		if was := storage.Find(column.Number); was != nil && was.Generated {
			derived[column.Name] = lists.Map(present.Columns, func(other db.Column) string { return other.Name })
		}
	}

	return derived, nil
}

// wholeRowsSQL is db.Table.WholeRowsFix.
func wholeRowsSQL(table *db.Table, from *postgres.Relation) string {
	if from.Identity == "f" || from.HasVirtualColumn() || table.Unlogged != nil || !slices.ContainsFunc(table.Columns, mayBeLarge) {
		return ""
	}

	statement := "ALTER TABLE " + postgres.QuoteName(table.Name) + " REPLICA IDENTITY FULL;"
	if from.IsPartitioned {
		statement += " -- and the same for each partition"
	}

	return statement
}

// mayBeLarge reports whether a value alone can make the server store it outside of its row.
func mayBeLarge(column db.Column) bool {
	const inlineCharacters = 500

	switch column.Type {
	case message.TypeText, message.TypeBytes, message.TypeJSON, message.TypeArray, message.TypeOther:
		return column.Size == 0 || column.Size > inlineCharacters
	}

	return false
}
