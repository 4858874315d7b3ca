package sqlitetarget

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/target/sqltarget"
)

func (s *session) DeleteEqual(ctx context.Context, p *sqltarget.Plan, rows []db.Row) (int64, error) {
	// A table WITHOUT ROWID has a primary key instead.
	id := "t._rowid_"
	if i := slices.IndexFunc(p.Table.Indexes, func(i sqltarget.Index) bool { return i.IsPrimary }); i >= 0 {
		id = sqltarget.JoinEach(p.Table.Indexes[i].Columns, ", ", func(name string) string { return "t." + s.QuoteName(name) })
	}

	if err := s.FillWanted(ctx, p, rows); err != nil {
		return 0, err
	}

	err := s.Exec(ctx,
		fmt.Sprintf("CREATE TEMPORARY TABLE %s AS SELECT %s, count(*) AS __mqb_count FROM %s GROUP BY %[2]s", sqltarget.GroupsTable, p.ColumnList, sqltarget.WantedTable),
		fmt.Sprintf("CREATE INDEX temp.%s_index ON %[1]s (%s)", sqltarget.GroupsTable, p.ColumnList))
	if err != nil {
		return 0, err
	}

	// The left side decides the collation, which is exact in the temporary table.
	equal := sqltarget.JoinEach(p.Written, " AND ", func(i int) string { return "g." + p.To[i].Quoted + " IS t." + p.To[i].Quoted })
	deleted, err := s.Write(ctx, fmt.Sprintf(`DELETE FROM %s AS t WHERE (%s) IN (SELECT %[2]s FROM (
			SELECT %s, g.__mqb_count, row_number() OVER (PARTITION BY g._rowid_) AS __mqb_number FROM %[1]s t CROSS JOIN %[4]s g ON %s WHERE %s
		) t WHERE __mqb_number <= __mqb_count)`,
		p.Table.Quoted, id, strings.Replace(id, "t._rowid_", "t._rowid_ AS _rowid_", 1), sqltarget.GroupsTable, equal, s.RoughFilter(p, rows, "t.")))
	if err != nil {
		return 0, err
	}

	return deleted, s.Exec(ctx, "DROP TABLE temp."+sqltarget.WantedTable, "DROP TABLE temp."+sqltarget.GroupsTable)
}
