package syntax

import (
	"slices"
	"strings"
)

// ChangedTable returns the first table that a statement changes, or "" if it names none, like a call of a procedure.
func ChangedTable(words []Word) (table string, updates bool) {
	isOneOf := func(names ...string) func(Word) bool {
		return func(w Word) bool { return slices.Contains(names, strings.ToUpper(w.Text)) }
	}

	verb := slices.IndexFunc(words, isOneOf("INSERT", "REPLACE", "MERGE", "DELETE", "UPDATE"))
	if verb < 0 {
		return "", false
	}

	name := words[verb+1:]
	for len(name) > 0 && isOneOf("INTO", "FROM", "ONLY", "OR", "REPLACE", "IGNORE", "ABORT", "FAIL", "ROLLBACK", "LOW_PRIORITY", "QUICK")(name[0]) {
		name = name[1:]
	}

	for _, w := range name[:min(len(name), TableWords(name))] {
		table += w.Text
	}

	// REPLACE after the table is a function.
	replaces := slices.ContainsFunc(words[verb:len(words)-len(name)], isOneOf("REPLACE", "IGNORE"))
	return table, replaces || slices.ContainsFunc(words, isOneOf("MERGE", "DELETE", "UPDATE", "CONFLICT"))
}
