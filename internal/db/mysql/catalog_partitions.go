package mysql

import "context"

// Partition is a partition of a table, with all its subpartitions.
type Partition struct {
	// Method is RANGE, LIST COLUMNS, HASH and so on. Expression is what it applies to.
	Name, Method, Expression string
	// Bound is the end of a range, or the values of a list, as SQL.
	Bound string
}

// Partitions returns those of a table, in their order.
func (c Catalog) Partitions(ctx context.Context, schema, table string) (partitions []Partition, err error) {
	var p Partition
	rows := c.query(ctx, `SELECT partition_name, partition_method, coalesce(partition_expression, ''), coalesce(partition_description, '')
		FROM information_schema.partitions WHERE {match} AND partition_name IS NOT NULL AND coalesce(subpartition_ordinal_position, 1) = 1
		ORDER BY partition_ordinal_position`, schema, table)
	err = rows.Each([]any{&p.Name, &p.Method, &p.Expression, &p.Bound}, func() { partitions = append(partitions, p) })

	return partitions, err
}
