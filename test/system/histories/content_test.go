//go:build servers

package histories

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

const null = "NULL"

// content is the result of a SELECT.
type content struct {
	names []string
	rows  [][]string
}

// lines returns the sorted rows, with only these columns.
func (c content) lines(columns []column) []string {
	lines := make([]string, len(c.rows))
	for _, column := range columns {
		index := slices.Index(c.names, column.name)
		for i, row := range c.rows {
			lines[i] += column.name + "=" + column.canonical(row[index]) + "\t"
		}
	}

	slices.Sort(lines)
	return lines
}

// canonical removes the differences in how systems spell one value.
// TestSQLTargetsGetTheValuesOfEachType and TestPostgresValuesAndTypesArriveUnchanged pin the exact spellings.
func (c column) canonical(value string) string {
	switch {
	case c.is("numeric", "decimal") && strings.Contains(value, "."):
		return strings.TrimSuffix(strings.TrimRight(value, "0"), ".")
	case c.is("bool") && (value == "0" || value == "1"):
		return fmt.Sprint(value == "1")
	case c.is("json"):
		return strings.Trim(strings.ReplaceAll(value, `": `, `":`), `"`)
	case c.is("date", "timestamp"):
		for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05", "2006-01-02T15:04:05Z07", time.DateOnly} {
			if moment, err := time.Parse(layout, strings.Replace(value, " ", "T", 1)); err == nil {
				return moment.UTC().Format(time.RFC3339Nano)
			}
		}
	}

	return value
}

// difference says how got differs from c in these columns, or returns "". The target may have more:
// TestPostgresSchemaChangesAreFollowed pins that it keeps dropped ones.
func (c content) difference(got content, columns []column) string {
	if got.names == nil {
		return "the table is missing"
	}

	for _, column := range columns {
		if !slices.Contains(got.names, column.name) {
			return "the column " + column.name + " is missing"
		}
	}

	wanted, found := c.lines(columns), got.lines(columns)
	if slices.Equal(wanted, found) {
		return ""
	}

	return fmt.Sprintf("has %d of %d rows, lacks [%s], has instead [%s]", len(found), len(wanted), firstMissing(wanted, found), firstMissing(found, wanted))
}

// firstMissing abbreviates the first of lines that others lacks.
func firstMissing(lines, others []string) string {
	index := slices.IndexFunc(lines, func(line string) bool { return !slices.Contains(others, line) })
	if index < 0 {
		return ""
	}

	return strings.Trim(fmt.Sprintf("%.40s", strings.Split(lines[index], "\t")), "[ ]")
}
