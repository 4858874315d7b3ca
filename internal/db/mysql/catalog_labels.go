package mysql

import "fmt"

// These queries assign a number to something with the type of a column, which makes it a label. They read no row.
const (
	labelOfMySQL = `WITH RECURSIVE mqb_label (n, v) AS (SELECT 0, t.%[2]s FROM (SELECT 1) one LEFT JOIN %[1]s t ON FALSE
		UNION ALL SELECT 1, %[3]d FROM mqb_label WHERE n = 0) SELECT v FROM mqb_label WHERE n = 1`
	labelOfMariaDB = "BEGIN NOT ATOMIC DECLARE v TYPE OF %s.%s DEFAULT %d; SELECT v; END"
)

// LabelQuery returns a query for the label at an index of an enum or a set. The catalog shows ? for its emoji.
func LabelQuery(isMariaDB bool, quotedTable, column string, index int, isSet bool) string {
	query, number := labelOfMySQL, uint64(index+1)
	if isMariaDB {
		query = labelOfMariaDB
	}

	if isSet {
		number = 1 << index
	}

	return fmt.Sprintf(query, quotedTable, QuoteName(column), number)
}
