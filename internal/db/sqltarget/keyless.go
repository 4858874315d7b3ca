package sqltarget

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/message"
)

// A DELETE for each row of a table without a key would read the table each time. So the rows go to a temporary
// table with the same types, and the table is read a fixed number of times for all of them.
const (
	wantedTable = db.OwnPrefix + "wanted"
	groupsTable = db.OwnPrefix + "groups"
	sparedTable = db.OwnPrefix + "spared"

	// maxFilterBytes bounds the result of roughFilter.
	maxFilterBytes = 32 << 10
	// manyEqualRows is the number of equal rows from which DELETE with LIMIT finds some without reading far.
	manyEqualRows = 100
)

// createTemporary returns the statement for an empty temporary table with some columns of another one.
func (s *syntax) createTemporary(name, columns string, like *table) string {
	if s.isMySQL() { // the server may require a key
		name += " (__mqb_id bigint AUTO_INCREMENT PRIMARY KEY)"
	}

	return "CREATE TEMPORARY TABLE " + name + " AS SELECT " + columns + " FROM " + like.quoted + " LIMIT 0"
}

// fillWanted creates a temporary table with some rows.
func (s *session) fillWanted(ctx context.Context, p *plan, rows []db.Row) error {
	if err := s.exec(ctx, s.createTemporary(wantedTable, p.columnList, p.table)); err != nil {
		return err
	}

	inserts := s.newInserts(p, wantedTable, "")
	for _, row := range rows {
		if err := s.insertRow(ctx, &inserts, p, row); err != nil {
			return err
		}
	}

	return inserts.flush(ctx)
}

// roughFilter returns a cheap condition that holds for all rows of a table that equal one of some rows. It
// prefers a column with an index. Its columns begin with a qualifier.
func (s *session) roughFilter(p *plan, rows []db.Row, qualifier string) string {
	var candidates []int
	for _, i := range p.written {
		switch to := p.to[i]; to.Type {
		case message.TypeInt, message.TypeText, message.TypeDate, message.TypeTimestamp, message.TypeInstant:
			if slices.ContainsFunc(p.table.indexes, func(index index) bool { return index.columns[0] == to.Name }) {
				candidates = slices.Insert(candidates, 0, i)
			} else {
				candidates = append(candidates, i)
			}
		}
	}

	for _, i := range candidates {
		if list, ok := s.listValues(p, rows, i); ok {
			return qualifier + p.to[i].quoted + " IN (" + list + ")"
		}
	}

	return "1"
}

// listValues returns the values of a column as a list, unless one is NULL or they are too long.
func (s *session) listValues(p *plan, rows []db.Row, i int) (_ string, ok bool) {
	var list []byte
	for _, row := range rows {
		var err error
		if list, err = s.appendValue(append(list, ','), p.from, i, row[i], p.to[i]); err != nil || row[i] == nil || len(list) > min(maxFilterBytes, s.maxStatement/2) {
			return "", false
		}
	}

	return string(list[1:]), true
}

func (s *sqliteSession) deleteEqual(ctx context.Context, p *plan, rows []db.Row) (int64, error) {
	// A table WITHOUT ROWID has a primary key instead.
	id := "t._rowid_"
	if i := slices.IndexFunc(p.table.indexes, func(i index) bool { return i.isPrimary }); i >= 0 {
		id = joinEach(p.table.indexes[i].columns, ", ", func(name string) string { return "t." + s.QuoteName(name) })
	}

	if err := s.fillWanted(ctx, p, rows); err != nil {
		return 0, err
	}

	err := s.exec(ctx,
		fmt.Sprintf("CREATE TEMPORARY TABLE %s AS SELECT %s, count(*) AS __mqb_count FROM %s GROUP BY %[2]s", groupsTable, p.columnList, wantedTable),
		fmt.Sprintf("CREATE INDEX temp.%s_index ON %[1]s (%s)", groupsTable, p.columnList))
	if err != nil {
		return 0, err
	}

	// The left side decides the collation, which is exact in the temporary table.
	equal := joinEach(p.written, " AND ", func(i int) string { return "g." + p.to[i].quoted + " IS t." + p.to[i].quoted })
	deleted, err := s.write(ctx, fmt.Sprintf(`DELETE FROM %s AS t WHERE (%s) IN (SELECT %[2]s FROM (
			SELECT %s, g.__mqb_count, row_number() OVER (PARTITION BY g._rowid_) AS __mqb_number FROM %[1]s t CROSS JOIN %[4]s g ON %s WHERE %s
		) t WHERE __mqb_number <= __mqb_count)`,
		p.table.quoted, id, strings.Replace(id, "t._rowid_", "t._rowid_ AS _rowid_", 1), groupsTable, equal, s.roughFilter(p, rows, "t.")))
	if err != nil {
		return 0, err
	}

	return deleted, s.exec(ctx, "DROP TABLE temp."+wantedTable, "DROP TABLE temp."+groupsTable)
}

// equalRows are the rows of a table that have one fingerprint.
type equalRows struct {
	fingerprint     string // in hex
	wanted, present int64
}

// deleteEqual compares fingerprints, since rows have no identity in MySQL. To delete only some of a few equal
// rows, it deletes them all and inserts the others again.
func (s *mysqlSession) deleteEqual(ctx context.Context, p *plan, rows []db.Row) (deleted int64, err error) {
	// A rollback leaves the temporary tables of a failed call.
	const dropTables = "DROP TEMPORARY TABLE IF EXISTS " + wantedTable + ", " + groupsTable + ", " + sparedTable
	if err := s.exec(ctx, dropTables); err != nil {
		return 0, err
	}

	if err := s.fillWanted(ctx, p, rows); err != nil {
		return 0, err
	}

	fingerprint, filter := fingerprintOf(p), s.roughFilter(p, rows, "")
	err = s.exec(ctx, fmt.Sprintf("CREATE TEMPORARY TABLE %s (__mqb_hash binary(32) PRIMARY KEY, __mqb_count bigint);"+
		"INSERT INTO %[1]s SELECT %s, COUNT(*) FROM %s GROUP BY 1", groupsTable, fingerprint, wantedTable))
	if err != nil {
		return 0, err
	}

	matches := fmt.Sprintf("%s t STRAIGHT_JOIN %s ON __mqb_hash = %s WHERE %s", p.table.quoted, groupsTable, fingerprint, filter)

	var group equalRows
	var large []equalRows
	var hasSmall, hasSpared bool
	err = sqlrows.Query(ctx, s.rows, "SELECT HEX(__mqb_hash), MIN(__mqb_count), COUNT(*) FROM "+matches+" GROUP BY __mqb_hash").
		Each([]any{&group.fingerprint, &group.wanted, &group.present}, func() {
			deleted += min(group.wanted, group.present)
			if group.present-group.wanted >= manyEqualRows {
				large = append(large, group)
			} else {
				hasSmall, hasSpared = true, hasSpared || group.present > group.wanted
			}
		})
	if err != nil {
		return 0, err
	}

	var statements []string
	for _, group := range large {
		statements = append(statements, fmt.Sprintf("DELETE FROM %s WHERE %s AND %s = x'%s' LIMIT %d; DELETE FROM %s WHERE __mqb_hash = x'%[4]s'",
			p.table.quoted, filter, fingerprint, group.fingerprint, group.wanted, groupsTable))
	}

	switch {
	case hasSpared:
		stored := p.table.storedColumns()
		statements = append(statements,
			s.createTemporary(sparedTable, stored, p.table),
			fmt.Sprintf(`INSERT INTO %s (%s) SELECT %[2]s FROM (SELECT %[2]s, __mqb_count, ROW_NUMBER() OVER (PARTITION BY __mqb_hash) AS __mqb_number FROM %s) numbered
				WHERE __mqb_number > __mqb_count`, sparedTable, stored, matches),
			"DELETE t FROM "+matches,
			fmt.Sprintf("INSERT INTO %s (%s) SELECT %[2]s FROM %s", p.table.quoted, stored, sparedTable))
	case hasSmall:
		statements = append(statements, "DELETE t FROM "+matches)
	}

	return deleted, s.exec(ctx, append(statements, dropTables)...)
}

// fingerprintOf returns an expression for a hash of the written values of a row.
func fingerprintOf(p *plan) string {
	return "UNHEX(SHA2(CONCAT_WS(','," + joinEach(p.written, ",", func(i int) string {
		value := p.to[i].quoted
		switch p.to[i].Type {
		case message.TypeInt, message.TypeBits:
			value += " + 0"
		case message.TypeFloat: // the text of a float has only six digits
			value += " + 0e0"
		case message.TypeDecimal, message.TypeDate, message.TypeTime, message.TypeTimestamp, message.TypeInstant:
		default:
			value = "SHA2(CAST(" + value + " AS BINARY), 256)"
		}

		return "IFNULL(CAST(" + value + " AS CHAR), '')"
	}) + "), 256))"
}
