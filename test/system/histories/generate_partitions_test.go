//go:build servers

package histories

import "fmt"

// A partitioned table divides the values of id into ranges of this width.
const partitionWidth = valueRange / 3

const mysqlRanges = "PARTITION BY RANGE (id) (PARTITION p0 VALUES LESS THAN (10), PARTITION p1 VALUES LESS THAN (20), PARTITION p2 VALUES LESS THAN (30))"

func bounds(number int) string {
	return fmt.Sprintf("FOR VALUES FROM (%d) TO (%d)", number*partitionWidth, (number+1)*partitionWidth)
}

func (g *generator) createPartitioned(name, definition string) {
	if g.isMySQL() {
		g.do("CREATE TABLE %s (%s) %s", name, definition, mysqlRanges)
		return
	}

	method, partitions := "RANGE", []string{bounds(0), bounds(1), pick(g, bounds(2), "DEFAULT")}
	if g.chance(15) {
		method, partitions = "HASH", []string{"FOR VALUES WITH (MODULUS 2, REMAINDER 0)", "FOR VALUES WITH (MODULUS 2, REMAINDER 1)"}
	}

	g.do("CREATE TABLE %s (%s) PARTITION BY %s (id)", name, definition, method)
	for _, partition := range partitions {
		g.do("CREATE TABLE %s PARTITION OF %s %s", g.freeTable("part"), name, partition)
	}
}

func (g *generator) changePartitions(of table) {
	if partitioned := filter(g.tables(), func(t table) bool { return t.isPartitioned }); len(partitioned) > 0 {
		of = pick(g, partitioned...)
	}

	g.focusTable = of.name

	switch {
	case of.isPartitioned && g.isMySQL():
		g.changeMySQLPartitions(of)
	case of.isPartitioned:
		g.changePostgresPartitions(of)
	case g.isMySQL():
		g.alter(of, mysqlRanges)
	default:
		g.createTable(of)
	}
}

func (g *generator) changeMySQLPartitions(of table) {
	number := g.IntN(3)

	switch g.IntN(7) {
	case 0, 1:
		g.reversible(alter(of, "DROP PARTITION p%d", number), alter(of, mysqlRanges))
	case 2:
		g.alter(of, "TRUNCATE PARTITION p%d", number)
	case 3:
		g.alter(of, "ADD PARTITION (PARTITION p%d VALUES LESS THAN (%d))", number+2, (number+3)*partitionWidth)
	case 4:
		g.reversible(alter(of, "%s", pick(g, "REMOVE PARTITIONING", "REORGANIZE PARTITION p0, p1 INTO (PARTITION p1 VALUES LESS THAN (20))")), alter(of, mysqlRanges))
	default:
		name := g.freeTable("part")
		g.copyTable(name, of, fmt.Sprintf("id DIV %d = %d AND %s", partitionWidth, number, g.condition(of)))
		g.do("ALTER TABLE %s REMOVE PARTITIONING", name)

		exchange := alter(of, "EXCHANGE PARTITION p%d WITH TABLE %s", number, name)
		g.reversible(exchange, exchange)
	}
}

func (g *generator) changePostgresPartitions(of table) {
	partitions := filter(g.player.writer.tables, func(t table) bool { return t.parent == of.name })
	if len(partitions) == 0 {
		g.addPartition(of, "DEFAULT", "true")
		return
	}

	name := pick(g, partitions...).name
	facts, err := g.player.source.query("SELECT pg_get_expr(relpartbound, oid), coalesce(pg_get_partition_constraintdef(oid), 'true') FROM pg_class WHERE oid = to_regclass('" + name + "')")
	if err != nil || len(facts.rows) == 0 {
		return // the history has failed already
	}

	bound, condition := facts.rows[0][0], facts.rows[0][1]

	switch g.IntN(7) {
	case 0:
		g.do("TRUNCATE TABLE %s", name)
	case 1:
		g.addPartition(of, pick(g, bounds(g.IntN(4)), "DEFAULT"), "false")
	case 2, 3:
		g.reversible(alter(of, "DETACH PARTITION %s", name), alter(of, "ATTACH PARTITION %s %s", name, bound))
		g.focusTable = pick(g, name, of.name)
	default:
		if g.do("DROP TABLE %s", name) && g.chance(60) {
			g.addPartition(of, bound, condition)
		}
	}
}

// addPartition creates an empty partition, or attaches a table whose rows meet the condition.
func (g *generator) addPartition(to table, bound, condition string) {
	name := g.freeTable("part")
	if g.chance(50) {
		g.do("CREATE TABLE %s PARTITION OF %s %s", name, to.name, bound)
		return
	}

	g.do("CREATE TABLE %s (LIKE %s INCLUDING ALL)", name, to.name)
	g.insert(table{name: name, columns: to.columns}, 5)
	g.do("DELETE FROM %s WHERE NOT (%s)", name, condition)
	g.reversible(alter(to, "ATTACH PARTITION %s %s", name, bound), alter(to, "DETACH PARTITION %s", name))
}
