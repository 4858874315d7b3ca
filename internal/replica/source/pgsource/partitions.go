package pgsource

import (
	"context"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/message"
)

const boundValue = `'(?:[^']|'')*'|\w+`

var (
	valuePattern = regexp.MustCompile(boundValue)
	rangePattern = regexp.MustCompile(`^FOR VALUES FROM \((` + boundValue + `)\) TO \((` + boundValue + `)\)$`)
	listPattern  = regexp.MustCompile(`^FOR VALUES IN \(((?:` + boundValue + `|, )+)\)$`)

	// Each system orders these types in the same way, and compares those in the same way.
	rangeTypes = []message.Type{message.TypeInt, message.TypeDate, message.TypeTimestamp, message.TypeInstant}
	listTypes  = append([]message.Type{message.TypeText, message.TypeEnum, message.TypeUUID}, rangeTypes...)
)

func formatOID(oid uint32) string { return strconv.FormatUint(uint64(oid), 10) }

func describePartitions(table *db.Table, leaves []postgres.Leaf) (partitions []db.Partition) {
	for _, leaf := range leaves {
		partition := db.Partition{ID: formatOID(leaf.OID)}
		for _, bound := range leaf.Bounds {
			if condition, ok := parseBound(table, bound); ok {
				partition.Conditions = append(partition.Conditions, condition)
			}
		}

		if len(partition.Conditions) == len(leaf.Bounds) {
			partitions = append(partitions, partition)
		}
	}

	return partitions
}

// parseBound fails for a default partition, a hash, an expression and several columns.
func parseBound(table *db.Table, bound postgres.Bound) (condition db.Condition, ok bool) {
	if condition.Column = table.Find(bound.Column); condition.Column < 0 {
		return condition, false
	}

	column := table.Columns[condition.Column]
	if ends := rangePattern.FindStringSubmatch(bound.Text); ends != nil {
		condition.From, condition.To = parseBoundValue(ends[1]), parseBoundValue(ends[2])
		return condition, slices.Contains(rangeTypes, column.Type)
	}

	if list := listPattern.FindStringSubmatch(bound.Text); list != nil {
		for _, value := range valuePattern.FindAllString(list[1], -1) {
			condition.Values = append(condition.Values, parseBoundValue(value))
		}
	}

	return condition, len(condition.Values) > 0 && slices.Contains(listTypes, column.Type) && !column.Padded
}

func parseBoundValue(text string) []byte {
	switch {
	case text == "NULL", text == "MINVALUE", text == "MAXVALUE":
		return nil
	case text[0] == '\'':
		return []byte(strings.ReplaceAll(text[1:len(text)-1], "''", "'"))
	}

	return []byte(text)
}

// adoption is a partition that was a table of its own.
type adoption struct {
	// Oldest is the transaction that wrote its oldest row, if it HasRows.
	Oldest  uint32
	HasRows bool
	// HasOlderRows means that a row is no newer than the attachment or lies before the rows of Oldest, or that the role can't tell.
	HasOlderRows bool
}

// adoptionSQL needs the name of a table. A negative age means a very old transaction.
const adoptionSQL = `WITH RECURSIVE up AS (SELECT inhparent, xmin FROM pg_inherits WHERE inhrelid = $1::int8::oid
		UNION ALL SELECT i.inhparent, i.xmin FROM up JOIN pg_inherits i ON i.inhrelid = up.inhparent)
	SELECT r.xmin::text::int8 AS oldest, r.xmin IS NOT NULL AS hasrows,
		age(r.xmin) NOT BETWEEN 0 AND age(a.xmin) - 1 OR r.xmin <> (SELECT xmin FROM $table WHERE tableoid = $1::int8::oid ORDER BY ctid LIMIT 1) AS hasolderrows
	FROM (SELECT xmin FROM up ORDER BY age(xmin) < 0, age(xmin) LIMIT 1) a
	LEFT JOIN (SELECT xmin FROM $table WHERE tableoid = $1::int8::oid ORDER BY age(xmin) >= 0, age(xmin) DESC LIMIT 1) r ON true`

func (s *source) readAdoption(ctx context.Context, partition uint32) (adoption, error) {
	var found []adoption
	err := s.queryYielding(ctx, "look at a partition", func(ctx context.Context, conn *pgx.Conn) error {
		// The role may have no right to a new table, and then reads it through its parent.
		var name *string
		err := conn.QueryRow(ctx, `SELECT (CASE WHEN has_table_privilege($1::int8::oid, 'SELECT') THEN $1::int8::oid::regclass
			ELSE pg_partition_root($1::int8::oid) END)::text`, partition).Scan(&name)
		if err != nil || name == nil {
			return err
		}

		err = postgres.QueryJSON(ctx, conn, &found, strings.ReplaceAll(adoptionSQL, "$table", *name), partition)
		if strings.HasPrefix(postgres.Code(err), "42") { // it is gone, or hidden from the role
			return nil
		}

		return err
	})
	if len(found) == 0 {
		return adoption{HasOlderRows: true}, err
	}

	return found[0], err
}
