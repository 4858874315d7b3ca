package sqlx

import (
	"slices"
	"strings"
)

// sharedTable returns route.SinkCapabilities.Rows and Updates. It leaves out the user and ignores case,
// because outputs that differ in these may still share a table.
func (c *endpoint) sharedTable() (rows string, updates bool) {
	database, table, updates := c.systemName(), c.Table, c.Key != nil
	if c.InsertQuery != "" {
		table, updates = changedTable(splitWords(c.InsertQuery, c.dialect()))
	}

	if database == "" || table == "" {
		return "", false
	}

	table = strings.ToLower(strings.NewReplacer(`"`, "", "`", "", "[", "", "]", "").Replace(table))
	schema, name, hasSchema := strings.Cut(table, ".")
	if !hasSchema {
		schema, name = "", table
	}

	return database[strings.LastIndex(database, "@")+1:] + "/" + name + "/" + schema, updates
}

// changedTable returns the first table that a statement changes, or "" if it names none, like a call of a procedure.
func changedTable(words []word) (table string, updates bool) {
	isOneOf := func(names ...string) func(word) bool {
		return func(w word) bool { return slices.Contains(names, strings.ToUpper(w.text)) }
	}

	verb := slices.IndexFunc(words, isOneOf("INSERT", "REPLACE", "MERGE", "DELETE", "UPDATE"))
	if verb < 0 {
		return "", false
	}

	name := words[verb+1:]
	for len(name) > 0 && isOneOf("INTO", "FROM", "ONLY", "OR", "REPLACE", "IGNORE", "ABORT", "FAIL", "ROLLBACK", "LOW_PRIORITY", "QUICK")(name[0]) {
		name = name[1:]
	}

	for _, w := range name[:min(len(name), tableWords(name))] {
		table += w.text
	}

	// REPLACE after the table is a function.
	replaces := slices.ContainsFunc(words[verb:len(words)-len(name)], isOneOf("REPLACE", "IGNORE"))
	return table, replaces || slices.ContainsFunc(words, isOneOf("MERGE", "DELETE", "UPDATE", "CONFLICT"))
}
