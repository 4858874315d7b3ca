package sqlx

import (
	"slices"
	"strings"
)

// sharedTable returns route.SinkCapabilities.Rows and Updates. It leaves out the user and the schema, and
// ignores case, because outputs that spell them differently may still share a table.
func (c *Config) sharedTable() (rows string, updates bool) {
	database := c.systemName()
	if database == "" {
		return "", false
	}

	database = database[strings.LastIndex(database, "@")+1:]
	if c.InsertQuery == "" {
		return database + "/" + bareName(c.Table), c.Key != nil
	}

	words := splitWords(c.InsertQuery, c.dialect())
	isOneOf := func(names ...string) func(word) bool {
		return func(w word) bool { return slices.Contains(names, strings.ToUpper(w.text)) }
	}
	if len(words) < 3 || !isOneOf("INSERT", "REPLACE", "MERGE", "DELETE", "UPDATE")(words[0]) {
		return database + "/", true // for example a procedure
	}

	updates = slices.ContainsFunc(words, isOneOf("REPLACE", "MERGE", "DELETE", "UPDATE", "CONFLICT", "IGNORE"))
	name := words[slices.IndexFunc(words, isOneOf("INTO", "FROM", "UPDATE"))+1:]
	if len(name) == 0 || len(name) == len(words) || isOneOf("ONLY", "OR", "IGNORE", "LOW_PRIORITY")(name[0]) {
		return database + "/", updates
	}

	return database + "/" + bareName(name[tableWords(name)-1].text), updates
}

func bareName(table string) string {
	return strings.ToLower(strings.Trim(table[strings.LastIndex(table, ".")+1:], "\"`[] "))
}
