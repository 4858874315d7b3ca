package sqlx

import (
	"slices"
	"strings"
)

// valueUse says where a value of an INSERT goes.
type valueUse struct {
	column  *tableColumn // nil for a value within an expression
	hasCast bool         // such as ::numeric
}

// valueUses finds the values that go straight to a column: those in the list after VALUES or SELECT, and
// those in assignments such as SET a = $1.
func valueUses(s *statement, columns []tableColumn, d dialect) []valueUse {
	if s.table == "" {
		return nil
	}

	words := splitWords(s.sql, d)
	words = words[1+slices.IndexFunc(words, func(w word) bool { return w.isKeyword("INTO") }):]
	listed, words := cutColumnList(words[tableWords(words):], columns)

	const noList = -1
	var uses []valueUse
	depth, listDepth, position := 0, noList, 0
	hasList, isAssigning := false, false

	for i, word := range words {
		depth += word.nestingChange() + bracketChange(word)
		switch {
		case word.kind == wordParam:
			use, isAlone := valueUse{}, false
			use.hasCast, isAlone = endsValue(words[i+1:])
			switch {
			case !isAlone || i == 0:
			case depth == listDepth && startsValue(words[i-1]) && position < len(listed):
				use.column = listed[position]
			case depth == 0 && isAssigning && i > 2 && words[i-1].text == "=" && startsValue(words[i-3]):
				use.column = namedColumn(columns, words[i-2])
			}

			uses = append(uses, use)
		case depth == listDepth && word.text == ",":
			position++
		case depth == listDepth && word.text == "*" && (startsValue(words[i-1]) || words[i-1].text == "."):
			listDepth = noList // it stands for any number of values
		case depth == 1 && listDepth == 1 && word.text == "(":
			position = 0
		case depth > 0:
		case !hasList && word.isAnyKeyword("VALUES", "VALUE"):
			listDepth, hasList = 1, true
		case !hasList && word.isKeyword("SELECT"):
			listDepth, hasList = 0, true
		case word.isAnyKeyword("SET", "UPDATE"):
			listDepth, hasList, isAssigning = noList, true, true
		case word.isAnyKeyword(clauseKeywords...):
			listDepth, isAssigning = noList, false
		}
	}

	if len(uses) != s.valueCount() { // some are before INTO
		return nil
	}

	return uses
}

// clauseKeywords end a list of values or of assignments.
var clauseKeywords = []string{"FROM", "WHERE", "ON", "UNION", "RETURNING"}

func (w word) isAnyKeyword(keywords ...string) bool {
	return slices.ContainsFunc(keywords, w.isKeyword)
}

// bracketChange is nestingChange for ARRAY[1, 2].
func bracketChange(w word) int {
	switch w.text {
	case "[":
		return 1
	case "]":
		return -1
	}

	return 0
}

func startsValue(before word) bool {
	return before.text == "(" || before.text == "," || before.isAnyKeyword("SELECT", "SET", "UPDATE")
}

// endsValue reports whether the words after a parameter end its value, at once or after a cast without a size.
func endsValue(after []word) (hasCast, ok bool) {
	ends := func() bool {
		return len(after) == 0 || after[0].text == ")" || after[0].text == "," || after[0].isKeyword("AS") || after[0].isAnyKeyword(clauseKeywords...)
	}

	if hasCast = len(after) > 2 && after[0].text == ":" && after[1].text == ":"; hasCast {
		for after = after[2:]; !ends() && after[0].kind == wordName; {
			after = after[1:]
		}
	}

	return hasCast, ends()
}

// cutColumnList reads the optional "PARTITION (p)", "AS alias" and "(a, b)" after the table of an INSERT. It
// returns the column for each position of a row, which is nil if it is unknown.
func cutColumnList(words []word, columns []tableColumn) (listed []*tableColumn, rest []word) {
	isClosing := func(w word) bool { return w.text == ")" }
	if len(words) > 0 && words[0].isKeyword("PARTITION") {
		words = words[1+slices.IndexFunc(words, isClosing):]
	}

	if len(words) > 2 && words[0].isKeyword("AS") {
		words = words[2:]
	}

	end := slices.IndexFunc(words, isClosing)
	if end < 2 || words[0].text != "(" || words[1].isKeyword("SELECT") {
		for i := range columns {
			if !columns[i].isInvisible {
				listed = append(listed, &columns[i])
			}
		}

		return listed, words
	}

	for i := 1; i < end; i++ {
		switch {
		case words[i-1].text != "(" && words[i-1].text != ",":
		case i+1 == end || words[i+1].text == ",":
			listed = append(listed, namedColumn(columns, words[i]))
		default: // a part of a column, such as a[1]
			listed = append(listed, nil)
		}
	}

	return listed, words[end+1:]
}

// namedColumn returns the column that a word of a statement names, or nil.
func namedColumn(columns []tableColumn, name word) *tableColumn {
	exact := name.name()
	if name.kind == wordName {
		exact = strings.ToLower(exact)
	}

	at := slices.IndexFunc(columns, func(c tableColumn) bool { return c.name == exact })
	if at < 0 {
		at = slices.IndexFunc(columns, func(c tableColumn) bool { return strings.EqualFold(c.name, exact) })
	}

	if at < 0 {
		return nil
	}

	return &columns[at]
}
