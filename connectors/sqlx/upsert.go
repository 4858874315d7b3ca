package sqlx

import (
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/route"
)

// upsert has the clauses of a statement that decide what happens to an existing row. It knows an INSERT with
// one list of VALUES, an UPDATE and a DELETE.
type upsert struct {
	dialect dialect
	tokens  []route.Token

	// columns are the lower-case names of values. They are nil if the INSERT lists none.
	columns []string
	values  [][]word
	// alias is the name of the new row: excluded, or what follows AS in MySQL.
	alias string

	// findsRow means that the INSERT looks for a row with its key, and replaces that it changes this row.
	findsRow, replaces bool
	// target has the words in parentheses after ON CONFLICT. isPartial means that a WHERE follows them.
	target    []word
	isPartial bool

	assignments [][]word
	condition   []word
}

// parseUpsert returns nil for a statement of another form.
func parseUpsert(stmt *statement, d dialect) *upsert {
	u := &upsert{dialect: d, tokens: stmt.tokens, alias: "excluded"}
	words := splitWords(stmt.sql, d)
	words, _ = cutAt(words, "RETURNING")

	switch {
	case len(words) == 0:
		return nil
	case words[0].isAnyKeyword("UPDATE", "DELETE"):
		u.parseChange(words)
		return u
	case stmt.table == "" || !u.parseInsert(words):
		return nil
	}

	return u
}

func (u *upsert) parseInsert(words []word) bool {
	verb, words := cutAt(words, "INTO")
	u.replaces = hasKeyword(verb, "REPLACE")
	u.findsRow = u.replaces || hasKeyword(verb, "IGNORE")

	table, words := cutAt(words, "VALUES")
	values, tail, ok := cutGroup(words)
	if !ok || hasKeyword(table, "SELECT", "PARTITION") || len(tail) > 0 && tail[0].text == "," {
		return false
	}

	u.values = splitList(values)
	if open := slices.IndexFunc(table, func(w word) bool { return w.text == "(" }); open >= 0 {
		listed, _, _ := cutGroup(table[open:])
		for _, column := range splitList(listed) {
			if len(column) != 1 {
				return false
			}

			u.columns = append(u.columns, strings.ToLower(column[0].name()))
		}

		if len(u.columns) != len(u.values) {
			return false
		}
	}

	if len(tail) > 1 && tail[0].isKeyword("AS") {
		u.alias = strings.ToLower(tail[1].name())
	}

	return u.parseConflict(tail)
}

// parseConflict reads ON CONFLICT … or ON DUPLICATE KEY UPDATE ….
func (u *upsert) parseConflict(tail []word) bool {
	_, clause := cutAt(tail, "ON")
	if len(clause) == 0 {
		return true
	}

	u.findsRow = true
	if clause[0].isKeyword("CONFLICT") {
		target, action := cutAt(clause[1:], "DO")
		u.target, _, _ = cutGroup(target)
		u.isPartial = hasKeyword(target, "WHERE")
		clause = action
	}

	if _, second := cutAt(clause, "CONFLICT"); len(second) > 0 { // of SQLite
		return false
	}

	if _, change := cutAt(clause, "UPDATE"); len(change) > 0 {
		u.replaces = true
		if u.dialect == dialectMySQL {
			u.assignments = splitList(change)
		} else {
			u.parseChange(change)
		}
	}

	return true
}

// parseChange reads … SET … WHERE ….
func (u *upsert) parseChange(words []word) {
	words, u.condition = cutAt(words, "WHERE")
	_, words = cutAt(words, "SET")
	u.assignments = splitList(words)
}

// cutAt cuts words at the first keyword outside of parentheses. Without it, after is nil.
func cutAt(words []word, keyword string) (before, after []word) {
	depth := 0
	for i, word := range words {
		if depth += word.nestingChange(); depth == 0 && word.isKeyword(keyword) {
			return words[:i], words[i+1:]
		}
	}

	return words, nil
}

// cutGroup returns the words inside the parentheses at the start, and those after them.
func cutGroup(words []word) (inside, after []word, ok bool) {
	if len(words) == 0 || words[0].nestingChange() != 1 {
		return nil, words, false
	}

	depth := 0
	for i, word := range words {
		if depth += word.nestingChange(); depth == 0 {
			return words[1:i], words[i+1:], true
		}
	}

	return nil, words, false
}

// splitList splits words at the commas outside of parentheses and brackets.
func splitList(words []word) (items [][]word) {
	depth, from := 0, 0
	for i, word := range words {
		if depth += word.nestingChange() + bracketChange(word); depth == 0 && word.text == "," {
			items, from = append(items, words[from:i]), i+1
		}
	}

	if from < len(words) {
		items = append(items, words[from:])
	}

	return items
}

func hasKeyword(words []word, keywords ...string) bool {
	return slices.ContainsFunc(words, func(w word) bool { return w.isAnyKeyword(keywords...) })
}

// operand is a value that an expression reads.
type operand struct {
	// column is in lower case. Any bare name that is not a known keyword counts as a column.
	column string
	// isNew means that it comes from the message: as a token, or as a column of the new row.
	isNew bool
	token *route.Token
	words []word
}

// expressionKeywords neither read a value nor vary.
var expressionKeywords = []string{"AND", "OR", "NOT", "IS", "NULL", "TRUE", "FALSE", "CASE", "WHEN", "THEN", "ELSE", "END", "DISTINCT", "FROM"}

// clockKeywords read the clock without parentheses.
var clockKeywords = []string{"CURRENT_TIMESTAMP", "CURRENT_DATE", "CURRENT_TIME", "LOCALTIMESTAMP", "LOCALTIME"}

// readExpression returns the operands of an expression, and the functions that it calls, in upper case.
func (u *upsert) readExpression(words []word) (operands []operand, functions []string) {
	for i := 0; i < len(words); i++ {
		first, rest := words[i], words[i+1:]
		switch {
		case first.kind == wordParam:
			if n, err := strconv.Atoi(first.text[1:]); err == nil && n > 0 && n <= len(u.tokens) {
				operands = append(operands, operand{isNew: true, token: &u.tokens[n-1], words: words[i : i+1]})
			}
		case first.text == ":" && len(rest) > 0 && rest[0].text == ":":
			i += 1 + typeWords(rest[1:])
		case first.isKeyword("AS"):
			i += typeWords(rest)
		case !u.isIdentifier(first) || first.isAnyKeyword(expressionKeywords...):
		case first.isAnyKeyword("VALUES", "VALUE") && len(rest) > 2 && rest[0].text == "(":
			operands = append(operands, operand{column: strings.ToLower(rest[1].name()), isNew: true, words: words[i : i+4]})
			i += 3
		case first.isAnyKeyword(clockKeywords...), len(rest) > 0 && rest[0].text == "(":
			functions = append(functions, strings.ToUpper(first.text))
		default:
			last := i
			for last+2 < len(words) && words[last+1].text == "." {
				last += 2
			}

			isNew := last > i && strings.EqualFold(first.name(), u.alias)
			operands = append(operands, operand{column: strings.ToLower(words[last].name()), isNew: isNew, words: words[i : last+1]})
			i = last
		}
	}

	return operands, functions
}

// typeWords returns the number of words in the name of a type, such as 2 for double precision.
func typeWords(words []word) (n int) {
	for n < len(words) && words[n].kind == wordName && !words[n].isAnyKeyword(expressionKeywords...) {
		n++
	}

	return n
}

func (u *upsert) isIdentifier(w word) bool {
	return w.kind == wordName || w.kind == wordQuoted && (w.text[0] == '`' || w.text[0] == '[' || w.text[0] == '"' && u.dialect != dialectMySQL) && len(w.text) > 1
}

// cutAssignment cuts "a = b" into its columns and its value.
func cutAssignment(assignment []word) (columns, value []word) {
	at := slices.IndexFunc(assignment, func(w word) bool { return w.text == "=" })
	return assignment[:max(at, 0)], assignment[at+1:]
}

// choosingFunctions return one of their arguments.
var choosingFunctions = []string{"IF", "IIF", "COALESCE", "IFNULL", "NULLIF", "GREATEST", "LEAST", "MAX", "MIN", "CAST"}

// changesAgain returns a column that a second run of the statement could change again, such as n in
// n = n + 1. It returns "" if there is none.
func (u *upsert) changesAgain() string {
	for _, assignment := range u.assignments {
		columns, value := cutAssignment(assignment)
		assigned, _ := u.readExpression(columns)
		if len(assigned) == 0 {
			return "a column"
		}

		if !u.isRepeatable(assigned, value) {
			return assigned[0].column
		}
	}

	return ""
}

// isRepeatable reports whether a value ignores the existing row, or only chooses between it and the new one.
func (u *upsert) isRepeatable(assigned []operand, value []word) bool {
	operands, functions := u.readExpression(value)
	isNew := func(o operand) bool { return o.isNew }
	old := slices.DeleteFunc(slices.Clone(operands), isNew)
	if len(old) == 0 {
		return true
	}

	for _, read := range old {
		isOwn := slices.ContainsFunc(assigned, func(o operand) bool { return o.column == read.column })
		isCompared := slices.ContainsFunc(operands, func(o operand) bool { return o.isNew && o.column == read.column })
		if !isOwn && !isCompared {
			return false
		}
	}

	for i, word := range value {
		if word.kind == wordOther && strings.Contains("+-*/%|&^#~", word.text) || word.isKeyword("NOT") && (i == 0 || !value[i-1].isKeyword("IS")) {
			return false
		}
	}

	computes := slices.ContainsFunc(functions, func(name string) bool { return !slices.Contains(choosingFunctions, name) })
	return !computes && (len(value) == len(old[0].words) || slices.ContainsFunc(operands, isNew))
}
