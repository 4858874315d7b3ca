//go:build servers

package histories

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// valueRange is small, so that keys return and unique indexes matter.
const valueRange = 30

var labelPattern = regexp.MustCompile(`'l\d+'`)

func (g *generator) enumType() string { return g.dialect("mood", "enum('l0','l1','l2')") }

// typeFamilies groups the types that are wider or narrower than each other.
func (g *generator) typeFamilies() [][]string {
	return [][]string{
		{"smallint", "int", "bigint", g.dialect("boolean", "int unsigned")},
		{"decimal(8,0)", "decimal(8,2)", "decimal(10,2)", "decimal(12,4)"},
		{"varchar(4)", "varchar(40)", "text", g.enumType(), g.dialect("jsonb", "json")},
		{"date", g.dialect("timestamp(0)", "datetime"), g.dialect("timestamp", "datetime(6)"), g.dialect("timestamptz", "timestamp(6)")},
	}
}

func (g *generator) anyType() string { return pick(g, pick(g, g.typeFamilies()...)...) }

func (g *generator) relatedType(to column) string {
	family := 2
	switch {
	case to.isInteger():
		family = g.IntN(2)
	case to.is("numeric", "decimal"):
		family = 1
	case to.is("date", "timestamp"):
		family = 3
	}

	return pick(g, g.typeFamilies()[family]...)
}

func (g *generator) constant(of column) string {
	number := g.IntN(valueRange)

	switch {
	case of.isMasked():
		return fmt.Sprintf("'%s%d'", secretMark, number)
	case of.isInteger():
		return fmt.Sprint(number)
	case of.is("numeric", "decimal"):
		return fmt.Sprintf("%d.%d", number, pick(g, 0, 25, 75))
	case of.is("bool"):
		return fmt.Sprint(number%2 == 0)
	case of.sqlType == "date":
		return fmt.Sprintf("'2024-03-%02d'", number+1)
	case of.is("date", "timestamp"):
		return fmt.Sprintf("'2024-03-%02d 10:20:30.75'", number+1)
	case of.is("json"):
		return fmt.Sprintf(`'{"n": %d}'`, number)
	case of.is("enum"):
		return pick(g, labelPattern.FindAllString(of.sqlType, -1)...)
	case of.is("mood"):
		return "'l1'"
	}

	// Digits can become numbers and JSON.
	return fmt.Sprintf("'%d'", number)
}

func (g *generator) value(of column) string {
	switch {
	case of.isNullable && g.chance(12):
		return null
	case of.is("text") && !of.isKey && g.chance(30):
		return fmt.Sprintf(g.dialect("large(%d)", "repeat(md5(%d), 100)"), g.IntN(valueRange))
	}

	return g.constant(of)
}

func (g *generator) condition(on table) string {
	if numbers := filter(on.stored(), column.isInteger); len(numbers) > 0 {
		divisor := 2 + g.IntN(2)
		return fmt.Sprintf("%s %% %d = %d", numbers[0].name, divisor, g.IntN(divisor))
	}

	first := on.stored()[0]
	return first.name + " < " + g.constant(first)
}

func (g *generator) changeRows(of table) {
	switch draw := g.IntN(100); {
	case draw < 35:
		g.insert(of, 1+g.IntN(2))
	case draw < 65:
		g.update(of)
	case draw < 75:
		key := append(of.key(), of.stored()...)[0]
		g.do("UPDATE %s SET %s = %d - %[2]s WHERE %[4]s", of.name, key.name, valueRange-1, g.condition(of))
	case draw < 87:
		g.duplicate(of, []string{g.column(of).name})
	case draw < 97:
		g.do("DELETE FROM %s WHERE %s", of.name, g.condition(of))
	default:
		g.do("TRUNCATE TABLE %s", of.name)
	}
}

func (g *generator) update(of table) {
	changed := g.column(of)
	g.do("UPDATE %s SET %s = %s WHERE %s", of.name, changed.name, g.value(changed), g.condition(of))
}

func list(items []string) string { return strings.Join(items, ", ") }

func (g *generator) insert(into table, count int) {
	var rows []string
	for range count {
		var values []string
		for _, column := range into.stored() {
			values = append(values, g.value(column))
		}

		rows = append(rows, "("+list(values)+")")
	}

	g.do(g.dialect("INSERT INTO %s (%s) VALUES %s ON CONFLICT DO NOTHING", "REPLACE INTO %s (%s) VALUES %s"), into.name, list(namesOf(into.stored())), list(rows))
}

// duplicate inserts a row that shares values with another, which an earlier key or unique index may have forbidden.
func (g *generator) duplicate(in table, shared []string) {
	values := namesOf(in.stored())
	for i, column := range in.stored() {
		if !slices.Contains(shared, column.name) {
			values[i] = g.constant(column)
		}
	}

	g.do("INSERT INTO %s (%s) SELECT %s FROM %[1]s ORDER BY %[2]s LIMIT 1", in.name, list(namesOf(in.stored())), list(values))
}
