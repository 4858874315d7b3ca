//go:build servers

package histories

import (
	"fmt"
	"slices"
	"strings"
)

// linkedRange is so small that most rows have children, and that deleted keys return.
const linkedRange = 6

type foreignKey struct{ name, child string }

// setUpCascades creates tables whose foreign keys form any graph. It starts no route, which would lack their changes.
// TestWarnsOfWhatTheServerDoesNotLog pins the warning of such a route.
func (g *generator) setUpCascades() {
	g.types = []string{"int", "varchar(4)"}
	if g.chance(50) {
		g.migrations = []migration{(*generator).addForeignKey, (*generator).dropForeignKey, (*generator).createLinked, pick(g, migrations...), pick(g, migrations...)}
	}

	for range 3 + g.IntN(3) {
		g.createLinked(table{})
	}

	for range g.IntN(3) {
		if child, exists := g.table(); exists {
			g.addForeignKey(child)
		}
	}

	if g.chance(60) {
		g.do(await)
		return
	}

	g.do(start)
	for range 6 { // these meet the first copy
		g.do(pause)
		g.changeLinkedRows()
	}
}

func (g *generator) createLinked(table) {
	name := g.freeTable("tab")
	key := pick(g, "PRIMARY KEY (id)", "PRIMARY KEY (id)", "PRIMARY KEY (id), UNIQUE (c3)", "PRIMARY KEY (id), UNIQUE (c1)", "PRIMARY KEY (c1, id)", "UNIQUE (id)", "KEY (id)")
	g.do("CREATE TABLE %s (id int, c1 int, c2 int, c3 varchar(4), %s, %s (c1, id), KEY (c3))", name, g.ruled()+key, pick(g, "KEY", "UNIQUE"))

	if created, exists := g.find(name); exists {
		for range 1 + g.IntN(2) {
			g.addForeignKey(created)
		}

		g.insertLinked(created, 30)
	}
}

// addForeignKey doesn't check the rows, so some may have no parent.
func (g *generator) addForeignKey(child table) {
	name := fmt.Sprint("link", len(g.foreignKeys))
	g.do("SET foreign_key_checks = 0")

	for range 4 {
		parent := pick(g, g.tables()...)
		if parent.name == child.name && g.chance(80) {
			continue
		}

		columns := pick(g, "(c1) @ (id)", "(c1) @ (id)", "(c2) @ (id)", "(c2) @ (id)", "(id) @ (id)", "(c2) @ (c1)", "(c3) @ (c3)", "(c1, c2) @ (c1, id)")
		actions := []string{"CASCADE", "CASCADE", "CASCADE", "CASCADE", "SET NULL", "SET NULL", "RESTRICT"}
		if g.alter(child, "ADD CONSTRAINT %s FOREIGN KEY %s ON DELETE %s ON UPDATE %s",
			name, strings.Replace(columns, "@", "REFERENCES "+parent.name, 1), pick(g, actions...), pick(g, actions...)) {
			g.foreignKeys = append(g.foreignKeys, foreignKey{name, child.name})
			break
		}
	}

	g.do("SET foreign_key_checks = 1")
}

func (g *generator) dropForeignKey(table) {
	if len(g.foreignKeys) > 0 {
		key := pick(g, g.foreignKeys...)
		g.do("ALTER TABLE %s DROP %s %s", key.child, pick(g, "FOREIGN KEY", "CONSTRAINT"), key.name)
	}
}

func (g *generator) linkedValue(of column) string {
	switch {
	case of.isNullable && g.chance(10):
		return null
	case of.isInteger():
		return fmt.Sprint(g.IntN(linkedRange))
	case of.is("varchar") && !of.isMasked():
		return pick(g, "'a'", "'A'", "'ä'", "'a '", "'b'", "'B'", "'c'", "'d'")
	}

	return g.constant(of)
}

func (g *generator) linkedRow(of table) string {
	var values []string
	for _, column := range of.stored() {
		values = append(values, g.linkedValue(column))
	}

	return "(" + list(values) + ")"
}

func (g *generator) insertLinked(into table, count int) {
	rows := make([]string, count)
	for i := range rows {
		rows[i] = g.linkedRow(into)
	}

	g.do("INSERT IGNORE INTO %s (%s) VALUES %s", into.name, list(namesOf(into.stored())), list(rows))
}

func (g *generator) changeLinkedRows() {
	tables := g.tables()
	for i := 0; i < 4 && len(tables) > 0; i++ {
		isUnchecked := g.chance(10) && g.do("SET foreign_key_checks = 0")
		if g.changeLinked(pick(g, tables...)); isUnchecked {
			g.do("SET foreign_key_checks = 1")
		}
	}
}

func (g *generator) changeLinked(of table) {
	changed := pick(g, slices.Concat(of.key(), of.stored())...)
	switch draw := g.IntN(100); {
	case draw < 30:
		g.insertLinked(of, 12)
	case draw < 40:
		g.do("REPLACE INTO %s (%s) VALUES %s", of.name, list(namesOf(of.stored())), g.linkedRow(of))
	case draw < 60 && changed.isInteger():
		g.do("UPDATE %s SET %s = %[2]s + 1 ORDER BY %[2]s DESC", of.name, changed.name)
	case draw < 75:
		g.do("UPDATE IGNORE %s SET %s = %s WHERE %s", of.name, changed.name, g.linkedValue(changed), g.condition(of))
	default:
		g.do("DELETE FROM %s WHERE %s LIMIT 2", of.name, g.condition(of))
	}
}
