package mysqltarget

import (
	"context"
	"fmt"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/replica/target/sqltarget"
	"github.com/mqbridge/mqb/message"
)

const (
	sparedTable = db.OwnPrefix + "spared"
	// manyEqualRows is the number of equal rows from which DELETE with LIMIT finds some without reading far.
	manyEqualRows = 100
)

// equalRows are the rows of a table that have one fingerprint.
type equalRows struct {
	fingerprint     string // in hex
	wanted, present int64
}

// DeleteEqual compares fingerprints, since rows have no identity in MySQL. To delete only some of a few equal
// rows, it deletes them all and inserts the others again.
func (s *session) DeleteEqual(ctx context.Context, p *sqltarget.Plan, rows []db.Row) (deleted int64, err error) {
	// A rollback leaves the temporary tables of a failed call.
	const dropTables = "DROP TEMPORARY TABLE IF EXISTS " + sqltarget.WantedTable + ", " + sqltarget.GroupsTable + ", " + sparedTable
	if err := s.Exec(ctx, dropTables); err != nil {
		return 0, err
	}

	if err := s.FillWanted(ctx, p, rows); err != nil {
		return 0, err
	}

	fingerprint, filter := fingerprintOf(p), s.RoughFilter(p, rows, "")
	err = s.Exec(ctx, fmt.Sprintf("CREATE TEMPORARY TABLE %s (__mqb_hash binary(32) PRIMARY KEY, __mqb_count bigint);"+
		"INSERT INTO %[1]s SELECT %s, COUNT(*) FROM %s GROUP BY 1", sqltarget.GroupsTable, fingerprint, sqltarget.WantedTable))
	if err != nil {
		return 0, err
	}

	matches := fmt.Sprintf("%s t STRAIGHT_JOIN %s ON __mqb_hash = %s WHERE %s", p.Table.Quoted, sqltarget.GroupsTable, fingerprint, filter)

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
			p.Table.Quoted, filter, fingerprint, group.fingerprint, group.wanted, sqltarget.GroupsTable))
	}

	switch {
	case hasSpared:
		stored := p.Table.StoredColumns()
		statements = append(statements,
			s.CreateTemporary(sparedTable, stored, p.Table),
			fmt.Sprintf(`INSERT INTO %s (%s) SELECT %[2]s FROM (SELECT %[2]s, __mqb_count, ROW_NUMBER() OVER (PARTITION BY __mqb_hash) AS __mqb_number FROM %s) numbered
				WHERE __mqb_number > __mqb_count`, sparedTable, stored, matches),
			"DELETE t FROM "+matches,
			fmt.Sprintf("INSERT INTO %s (%s) SELECT %[2]s FROM %s", p.Table.Quoted, stored, sparedTable))
	case hasSmall:
		statements = append(statements, "DELETE t FROM "+matches)
	}

	return deleted, s.Exec(ctx, append(statements, dropTables)...)
}

// fingerprintOf returns an expression for a hash of the written values of a row.
func fingerprintOf(p *sqltarget.Plan) string {
	return "UNHEX(SHA2(CONCAT_WS(','," + sqltarget.JoinEach(p.Written, ",", func(i int) string {
		value := p.To[i].Quoted
		switch p.To[i].Type {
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
