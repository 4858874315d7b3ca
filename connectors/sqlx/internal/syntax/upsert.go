package syntax

import (
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/route"
)

// Upsert has the clauses of a statement that decide what happens to an existing row. It knows an INSERT with
// one list of VALUES, an UPDATE and a DELETE.
type Upsert struct {
	dialect dialect.Dialect
	tokens  []route.Token

	// columns are the lower-case names of values. They are nil if the INSERT lists none.
	columns []string
	values  [][]Word
	// alias is the name of the new row: excluded, or what follows AS in MySQL.
	alias string

	// FindsRow means that the INSERT looks for a row with its key, and replaces that it changes this row.
	FindsRow, replaces bool
	// Target has the words in parentheses after ON CONFLICT. isPartial means that a WHERE follows them.
	Target    []Word
	isPartial bool

	assignments [][]Word
	condition   []Word
}

// ParseUpsert returns nil for a statement of another form.
func ParseUpsert(stmt *Statement, d dialect.Dialect) *Upsert {
	u := &Upsert{dialect: d, tokens: stmt.Tokens, alias: "excluded"}
	words := SplitWords(stmt.SQL, d)
	words, _ = cutAt(words, "RETURNING")

	switch {
	case len(words) == 0:
		return nil
	case words[0].IsAnyKeyword("UPDATE", "DELETE"):
		u.parseChange(words)
		return u
	case stmt.Table == "" || !u.parseInsert(words):
		return nil
	}

	return u
}

func (u *Upsert) parseInsert(words []Word) bool {
	verb, words := cutAt(words, "INTO")
	u.replaces = hasKeyword(verb, "REPLACE")
	u.FindsRow = u.replaces || hasKeyword(verb, "IGNORE")

	table, words := cutAt(words, "VALUES")
	values, tail, ok := cutGroup(words)
	if !ok || hasKeyword(table, "SELECT", "PARTITION") || len(tail) > 0 && tail[0].Text == "," {
		return false
	}

	u.values = splitList(values)
	if open := slices.IndexFunc(table, func(w Word) bool { return w.Text == "(" }); open >= 0 {
		listed, _, _ := cutGroup(table[open:])
		for _, column := range splitList(listed) {
			if len(column) != 1 {
				return false
			}

			u.columns = append(u.columns, strings.ToLower(column[0].Name()))
		}

		if len(u.columns) != len(u.values) {
			return false
		}
	}

	if len(tail) > 1 && tail[0].IsKeyword("AS") {
		u.alias = strings.ToLower(tail[1].Name())
	}

	return u.parseConflict(tail)
}

// parseConflict reads ON CONFLICT … or ON DUPLICATE KEY UPDATE ….
func (u *Upsert) parseConflict(tail []Word) bool {
	_, clause := cutAt(tail, "ON")
	if len(clause) == 0 {
		return true
	}

	u.FindsRow = true
	if clause[0].IsKeyword("CONFLICT") {
		target, action := cutAt(clause[1:], "DO")
		u.Target, _, _ = cutGroup(target)
		u.isPartial = hasKeyword(target, "WHERE")
		clause = action
	}

	if _, second := cutAt(clause, "CONFLICT"); len(second) > 0 { // of SQLite
		return false
	}

	if _, change := cutAt(clause, "UPDATE"); len(change) > 0 {
		u.replaces = true
		if u.dialect == dialect.MySQL {
			u.assignments = splitList(change)
		} else {
			u.parseChange(change)
		}
	}

	return true
}

// parseChange reads … SET … WHERE ….
func (u *Upsert) parseChange(words []Word) {
	words, u.condition = cutAt(words, "WHERE")
	_, words = cutAt(words, "SET")
	u.assignments = splitList(words)
}

// cutAt cuts words at the first keyword outside of parentheses. Without it, after is nil.
func cutAt(words []Word, keyword string) (before, after []Word) {
	depth := 0
	for i, word := range words {
		if depth += word.NestingChange(); depth == 0 && word.IsKeyword(keyword) {
			return words[:i], words[i+1:]
		}
	}

	return words, nil
}

// cutGroup returns the words inside the parentheses at the start, and those after them.
func cutGroup(words []Word) (inside, after []Word, ok bool) {
	if len(words) == 0 || words[0].NestingChange() != 1 {
		return nil, words, false
	}

	depth := 0
	for i, word := range words {
		if depth += word.NestingChange(); depth == 0 {
			return words[1:i], words[i+1:], true
		}
	}

	return nil, words, false
}

// splitList splits words at the commas outside of parentheses and brackets.
func splitList(words []Word) (items [][]Word) {
	depth, from := 0, 0
	for i, word := range words {
		if depth += word.NestingChange() + BracketChange(word); depth == 0 && word.Text == "," {
			items, from = append(items, words[from:i]), i+1
		}
	}

	if from < len(words) {
		items = append(items, words[from:])
	}

	return items
}

func hasKeyword(words []Word, keywords ...string) bool {
	return slices.ContainsFunc(words, func(w Word) bool { return w.IsAnyKeyword(keywords...) })
}

// operand is a value that an expression reads.
type operand struct {
	// column is in lower case. Any bare name that is not a known keyword counts as a column.
	column string
	// isNew means that it comes from the message: as a token, or as a column of the new row.
	isNew bool
	token *route.Token
	words []Word
}

// expressionKeywords neither read a value nor vary.
var expressionKeywords = []string{"AND", "OR", "NOT", "IS", "NULL", "TRUE", "FALSE", "CASE", "WHEN", "THEN", "ELSE", "END", "DISTINCT", "FROM"}

// clockKeywords read the clock without parentheses.
var clockKeywords = []string{"CURRENT_TIMESTAMP", "CURRENT_DATE", "CURRENT_TIME", "LOCALTIMESTAMP", "LOCALTIME"}

// readExpression returns the operands of an expression, and the functions that it calls, in upper case.
func (u *Upsert) readExpression(words []Word) (operands []operand, functions []string) {
	for i := 0; i < len(words); i++ {
		first, rest := words[i], words[i+1:]
		switch {
		case first.Kind == WordParam:
			if n, err := strconv.Atoi(first.Text[1:]); err == nil && n > 0 && n <= len(u.tokens) {
				operands = append(operands, operand{isNew: true, token: &u.tokens[n-1], words: words[i : i+1]})
			}
		case first.Text == ":" && len(rest) > 0 && rest[0].Text == ":":
			i += 1 + typeWords(rest[1:])
		case first.IsKeyword("AS"):
			i += typeWords(rest)
		case !u.isIdentifier(first) || first.IsAnyKeyword(expressionKeywords...):
		case first.IsAnyKeyword("VALUES", "VALUE") && len(rest) > 2 && rest[0].Text == "(":
			operands = append(operands, operand{column: strings.ToLower(rest[1].Name()), isNew: true, words: words[i : i+4]})
			i += 3
		case first.IsAnyKeyword(clockKeywords...), len(rest) > 0 && rest[0].Text == "(":
			functions = append(functions, strings.ToUpper(first.Text))
		default:
			last := i
			for last+2 < len(words) && words[last+1].Text == "." {
				last += 2
			}

			isNew := last > i && strings.EqualFold(first.Name(), u.alias)
			operands = append(operands, operand{column: strings.ToLower(words[last].Name()), isNew: isNew, words: words[i : last+1]})
			i = last
		}
	}

	return operands, functions
}

// typeWords returns the number of words in the name of a type, such as 2 for double precision.
func typeWords(words []Word) (n int) {
	for n < len(words) && words[n].Kind == WordName && !words[n].IsAnyKeyword(expressionKeywords...) {
		n++
	}

	return n
}

func (u *Upsert) isIdentifier(w Word) bool {
	return w.Kind == WordName || w.Kind == wordQuoted && (w.Text[0] == '`' || w.Text[0] == '[' || w.Text[0] == '"' && u.dialect != dialect.MySQL) && len(w.Text) > 1
}

// cutAssignment cuts "a = b" into its columns and its value.
func cutAssignment(assignment []Word) (columns, value []Word) {
	at := slices.IndexFunc(assignment, func(w Word) bool { return w.Text == "=" })
	return assignment[:max(at, 0)], assignment[at+1:]
}

// choosingFunctions return one of their arguments.
var choosingFunctions = []string{"IF", "IIF", "COALESCE", "IFNULL", "NULLIF", "GREATEST", "LEAST", "MAX", "MIN", "CAST"}

// changesAgain returns a column that a second run of the statement could change again, such as n in
// n = n + 1. It returns "" if there is none.
func (u *Upsert) changesAgain() string {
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
func (u *Upsert) isRepeatable(assigned []operand, value []Word) bool {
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
		if word.Kind == wordOther && strings.Contains("+-*/%|&^#~", word.Text) || word.IsKeyword("NOT") && (i == 0 || !value[i-1].IsKeyword("IS")) {
			return false
		}
	}

	computes := slices.ContainsFunc(functions, func(name string) bool { return !slices.Contains(choosingFunctions, name) })
	return !computes && (len(value) == len(old[0].words) || slices.ContainsFunc(operands, isNew))
}
