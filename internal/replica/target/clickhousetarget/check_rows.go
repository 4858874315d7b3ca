package clickhousetarget

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
)

// checkMerges finds what the server does to the rows of a table after they are written.
func (t *target) checkMerges(name db.Name, from *db.Table, engine clickhouse.Engine) (found db.Problems) {
	alter := "ALTER TABLE " + t.quoteTable(name)
	changing := engine.ChangingColumn(engine.Expiry)
	found.AddSpoiling(changing != "", fmt.Sprintf("the TTL of table %s depends on %s, which is outside its key, so deleted rows and old values would return", name, changing), alter+" REMOVE TTL;")
	found.Warn(changing == "" && len(engine.Expiry) > 0, fmt.Sprintf("the TTL of table %s deletes rows that the source still has", name), alter+" REMOVE TTL;")

	for _, column := range engine.ExpiringColumns {
		what, fix := fmt.Sprintf("a TTL erases the values of column %s of table %s", column, name), alter+" MODIFY COLUMN "+clickhouse.QuoteName(column)+" REMOVE TTL;"
		found.AddSpoiling(column == versionColumn || column == deletedColumn, what, fix)
		found.Warn(from.Find(column) >= 0, what, fix)
	}

	changing = engine.ChangingColumn(engine.PartitionKey)
	found.Warn(changing != "", fmt.Sprintf("table %s is partitioned by %s, which is outside its key, so a row and its delete may be in different partitions", name, changing),
		"-- Partition it by its key. Otherwise never drop or clean up a partition, and read with do_not_merge_across_partitions_select_final = 0.")
	return found
}

// checkPolicies warns of row policies. One for a whole database also holds for tables that don't exist yet.
func (t *target) checkPolicies(ctx context.Context, tables []db.Placement) (found db.Problems, err error) {
	answer, err := t.query(ctx, "SELECT name, database, table FROM system.row_policies WHERE select_filter NOT IN ('1', 'true') FORMAT JSONEachRow")
	if clickhouse.Code(err) == codeAccessDenied {
		return db.Problems{t.unchecked("row policies", "SELECT ON system.row_policies")}, nil
	} else if err != nil && !isMissing(err) {
		return nil, err
	}

	for line := range strings.Lines(string(answer)) {
		var policy struct{ Name, Database, Table string }
		if err := json.Unmarshal([]byte(line), &policy); err != nil {
			return nil, err
		}

		isSynced := slices.ContainsFunc(tables, func(table db.Placement) bool {
			return t.databaseOf(table.Name) == policy.Database && (policy.Table == "" || policy.Table == table.Name.Table)
		})
		found.Warn(isSynced, "the row policy "+policy.Name+" hides synced rows", "-- Make sure that the user "+t.user()+" sees all rows, or updates may be lost.")
	}

	return found, nil
}
