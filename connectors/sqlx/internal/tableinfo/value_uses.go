package tableinfo

import (
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/syntax"
)

// valueUse says where a value of an INSERT goes.
type valueUse struct {
	column  *Column // nil for a value within an expression
	hasCast bool    // such as ::numeric
}

// valueUses finds the values that go straight to a column: those in the list after VALUES or SELECT, and
// those in assignments such as SET a = $1.
func valueUses(s *syntax.Statement, columns []Column, d dialect.Dialect) []valueUse {
	if s.Table == "" {
		return nil
	}

	words := syntax.SplitWords(s.SQL, d)
	words = words[1+slices.IndexFunc(words, func(w syntax.Word) bool { return w.IsKeyword("INTO") }):]
	listed, words := cutColumnList(words[syntax.TableWords(words):], columns)

	const noList = -1
	var uses []valueUse
	depth, listDepth, position := 0, noList, 0
	hasList, isAssigning := false, false

	for i, word := range words {
		depth += word.NestingChange() + syntax.BracketChange(word)
		switch {
		case word.Kind == syntax.WordParam:
			use, isAlone := valueUse{}, false
			use.hasCast, isAlone = endsValue(words[i+1:])
			switch {
			case !isAlone || i == 0:
			case depth == listDepth && startsValue(words[i-1]) && position < len(listed):
				use.column = listed[position]
			case depth == 0 && isAssigning && i > 2 && words[i-1].Text == "=" && startsValue(words[i-3]):
				use.column = namedColumn(columns, words[i-2])
			}

			uses = append(uses, use)
		case depth == listDepth && word.Text == ",":
			position++
		case depth == listDepth && word.Text == "*" && (startsValue(words[i-1]) || words[i-1].Text == "."):
			listDepth = noList // it stands for any number of values
		case depth == 1 && listDepth == 1 && word.Text == "(":
			position = 0
		case depth > 0:
		case !hasList && word.IsAnyKeyword("VALUES", "VALUE"):
			listDepth, hasList = 1, true
		case !hasList && word.IsKeyword("SELECT"):
			listDepth, hasList = 0, true
		case word.IsAnyKeyword("SET", "UPDATE"):
			listDepth, hasList, isAssigning = noList, true, true
		case word.IsAnyKeyword(clauseKeywords...):
			listDepth, isAssigning = noList, false
		}
	}

	if len(uses) != s.ValueCount() { // some are before INTO
		return nil
	}

	return uses
}

// clauseKeywords end a list of values or of assignments.
var clauseKeywords = []string{"FROM", "WHERE", "ON", "UNION", "RETURNING"}

func startsValue(before syntax.Word) bool {
	return before.Text == "(" || before.Text == "," || before.IsAnyKeyword("SELECT", "SET", "UPDATE")
}

// endsValue reports whether the words after a parameter end its value, at once or after a cast without a size.
func endsValue(after []syntax.Word) (hasCast, ok bool) {
	ends := func() bool {
		return len(after) == 0 || after[0].Text == ")" || after[0].Text == "," || after[0].IsKeyword("AS") || after[0].IsAnyKeyword(clauseKeywords...)
	}

	if hasCast = len(after) > 2 && after[0].Text == ":" && after[1].Text == ":"; hasCast {
		for after = after[2:]; !ends() && after[0].Kind == syntax.WordName; {
			after = after[1:]
		}
	}

	return hasCast, ends()
}

// cutColumnList reads the optional "PARTITION (p)", "AS alias" and "(a, b)" after the table of an INSERT. It
// returns the column for each position of a row, which is nil if it is unknown.
func cutColumnList(words []syntax.Word, columns []Column) (listed []*Column, rest []syntax.Word) {
	isClosing := func(w syntax.Word) bool { return w.Text == ")" }
	if len(words) > 0 && words[0].IsKeyword("PARTITION") {
		words = words[1+slices.IndexFunc(words, isClosing):]
	}

	if len(words) > 2 && words[0].IsKeyword("AS") {
		words = words[2:]
	}

	end := slices.IndexFunc(words, isClosing)
	if end < 2 || words[0].Text != "(" || words[1].IsKeyword("SELECT") {
		for i := range columns {
			if !columns[i].isInvisible {
				listed = append(listed, &columns[i])
			}
		}

		return listed, words
	}

	for i := 1; i < end; i++ {
		switch {
		case words[i-1].Text != "(" && words[i-1].Text != ",":
		case i+1 == end || words[i+1].Text == ",":
			listed = append(listed, namedColumn(columns, words[i]))
		default: // a part of a column, such as a[1]
			listed = append(listed, nil)
		}
	}

	return listed, words[end+1:]
}

// namedColumn returns the column that a word of a statement names, or nil.
func namedColumn(columns []Column, name syntax.Word) *Column {
	exact := name.Name()
	if name.Kind == syntax.WordName {
		exact = strings.ToLower(exact)
	}

	at := slices.IndexFunc(columns, func(c Column) bool { return c.Name == exact })
	if at < 0 {
		at = slices.IndexFunc(columns, func(c Column) bool { return strings.EqualFold(c.Name, exact) })
	}

	if at < 0 {
		return nil
	}

	return &columns[at]
}

// ValueTypes returns the types of the values of a statement for MySQL or SQLite. The type is unknown for a
// value within an expression.
func ValueTypes(s *syntax.Statement, t *Table, d dialect.Dialect) []ColumnType {
	types := make([]ColumnType, s.ValueCount())
	for i, use := range valueUses(s, t.insertColumns, d) {
		if use.column != nil {
			types[i] = use.column.Type
		}
	}

	return types
}
