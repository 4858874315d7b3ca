package clickhouse

import "slices"

// readColumnList takes the names and the TTLs of the columns from the words before the engine.
func (e *Engine) readColumnList(words []string) {
	depth := 0
	for i, word := range words {
		switch depth += nestingChange(word); {
		case depth != 1 || i == 0:
		case word[0] == '`' && (words[i-1] == "(" || words[i-1] == ","):
			e.columns = append(e.columns, Unquote(word))
		case word == "TTL" && len(e.columns) > 0:
			e.ExpiringColumns = append(e.ExpiringColumns, e.columns[len(e.columns)-1])
		}
	}
}

// removingRules leaves out the rules of a TTL that only move or compress parts.
func removingRules(ttl []string) (words []string) {
	for _, rule := range splitArguments(ttl) {
		if !slices.Contains(rule, "RECOMPRESS") && !slices.Contains(rule, "TO") {
			words = append(words, rule...)
		}
	}

	return words
}

// ChangingColumn returns a column that an expression reads and the sorting key lacks, or "". The versions of a row may
// differ in such a column, and the version that marks a delete has no value for it.
func (e Engine) ChangingColumn(expression []string) string {
	for i, word := range expression {
		isCall := i+1 < len(expression) && expression[i+1] == "("
		if name := Unquote(word); !isCall && word[0] != '\'' && slices.Contains(e.columns, name) && !slices.Contains(e.SortingKey, word) {
			return name
		}
	}

	return ""
}
