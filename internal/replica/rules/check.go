package rules

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
)

// CheckMatches returns a problem for each rule that matches none of the tables.
func (s Set) CheckMatches(tables []*db.Table) (problems db.Problems) {
	for _, rule := range s.Active() {
		what := "table"
		if rule.isMask() && slices.ContainsFunc(tables, rule.reaches) {
			what = "column"
		}

		problems.Add(!slices.ContainsFunc(tables, rule.matches), fmt.Sprintf("%s matches no synced %s", rule, what),
			"-- Check its spelling. If the "+what+" is gone or left out now, end the rule with "+rule.Removal()+".")
	}

	return problems
}

// CheckOverruled warns of each given rule that lets values pass, while another one holds them back.
func (s Set) CheckOverruled(given Set, table *db.Table) (problems db.Problems) {
	const fix = "-- The stricter rule wins. To end it, repeat its own pattern."

	for _, rule := range given.Rules {
		if !rule.isActive() && rule.matches(table) {
			b := s.Bind(table)
			isOverruled := rule.isMask() && b.Masks(rule.findColumns("", table)...) || !rule.isMask() && b.IsFiltered()
			problems.Warn(isOverruled, fmt.Sprintf("%s has no effect on %s, which another rule matches too", rule, table.Name), fix)
		}
	}

	return problems
}

// CheckHashedKeys warns of the hashed columns that others may refer to.
func (s Set) CheckHashedKeys(tables []*db.Table) (problems db.Problems) {
	for _, rule := range s.Active() {
		hashesKey := func(table *db.Table) bool {
			return rule.Action == actionHash && rule.matches(table) && slices.ContainsFunc(rule.findColumns("", table), s.Bind(table).isUnique)
		}

		problems.Warn(slices.ContainsFunc(tables, hashesKey), fmt.Sprintf("%s hides a key or a unique column, but doesn't follow foreign keys", rule),
			"-- If other columns refer to it, mask them with hash too. Otherwise they keep its values, and joins break.")
	}

	return problems
}

// checkShadows returns the problems of tables such as _users_gho, which an online migration fills under new names
// of columns.
func (s Set) checkShadows(tables, originals []*db.Table) (problems db.Problems) {
	for _, table := range tables {
		name := table.Name.Table
		if !strings.HasPrefix(name, "_") {
			continue
		}

		isShadowed := func(original *db.Table) bool {
			return strings.Contains(name, "_"+original.Name.Table+"_") && s.countMatches(table) < (Set{Rules: s.Active()}).countMatches(original)
		}

		problems.Add(slices.ContainsFunc(originals, isShadowed), table.Name.String()+" looks like the table of an online migration, and has fewer rules than its original",
			"-- Give it the same rules, or leave it out with --exclude-tables '"+name+"'.")
	}

	return problems
}

func (s Set) countMatches(table *db.Table) (count int) {
	for _, rule := range s.Rules {
		if rule.matches(table) {
			count++
		}
	}

	return count
}

// CheckDerived returns a problem for each column without a rule that may be computed from a masked one.
func (s Set) CheckDerived(table *db.Table, derived map[string][]string) (problems db.Problems) {
	for i := range table.Columns {
		if s.actionFor(table, &table.Columns[i]) != "" {
			continue
		}

		inputs := slices.Clone(derived[table.Columns[i].Name])
		for n := 0; n < len(inputs); n++ {
			if hides(s.actionFor(table, namedColumn(inputs[n]))) {
				problems.Add(true, columnName(table, i)+" may be computed from the masked column "+inputs[n], decideFix(table, i))
				break
			}

			inputs = append(inputs, slices.DeleteFunc(slices.Clone(derived[inputs[n]]), func(name string) bool { return slices.Contains(inputs, name) })...)
		}
	}

	return problems
}

func decideFix(table *db.Table, i int) string {
	return "-- Add --mask " + table.Name.Table + "." + table.Columns[i].Name + "=hash or =null, or =keep to copy it as it is."
}

// CheckCopies returns the problems of tables that look like copies of others, but lack their rules. Backups,
// detached partitions and the tables of online migrations do.
func (s Set) CheckCopies(tables, originals []*db.Table) (problems db.Problems) {
	// One original for each masked name, and for each list of columns, keeps the work linear with many equal tables.
	masked, shapes := map[string]string{}, map[string]*Binding{}
	for _, original := range originals {
		b, shape := s.Bind(original), ""
		for i, column := range original.Columns {
			if shape += fmt.Sprint(column.Name, b.Masks(i)); b.Masks(i) && !slices.Contains(original.Key, i) { // most keys are called id
				masked[fold(original, column.Name)] = columnName(original, i)
			}
		}

		if b.IsFiltered() || b.Masks(original.Key...) {
			shapes[fmt.Sprint(shape, b.IsFiltered())] = b
		}
	}

	for _, table := range tables {
		var found db.Problems
		for i, column := range table.Columns {
			s.checkNamesake(&found, table, i, masked[fold(table, column.Name)])
		}

		for _, shape := range shapes {
			s.checkShape(&found, table, shape)
		}

		problems = append(problems, found...)
	}

	return append(problems, s.checkShadows(tables, originals)...)
}

func (s Set) checkNamesake(problems *db.Problems, table *db.Table, i int, masked string) {
	if masked != "" && s.actionFor(table, &table.Columns[i]) == "" {
		problems.Add(true, columnName(table, i)+" has no mask, unlike "+masked, decideFix(table, i))
	}
}

func (s Set) checkShape(problems *db.Problems, table *db.Table, original *Binding) {
	from := original.table
	if slices.ContainsFunc(from.Columns, func(column db.Column) bool { return table.Find(column.Name) < 0 }) {
		return
	}

	for _, i := range from.Key {
		if original.Masks(i) {
			s.checkNamesake(problems, table, table.Find(from.Columns[i].Name), columnName(from, i))
		}
	}

	hasFilter := slices.ContainsFunc(s.Rules, func(rule *Rule) bool { return !rule.isMask() && rule.reaches(table) })
	problems.Add(original.IsFiltered() && !hasFilter, fmt.Sprintf("%s has all columns of %s, but no filter", table.Name, from.Name),
		"-- Give it one, or copy all rows with --where '"+table.Name.Table+": "+allRows+"'.")
}
