package syntax

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/route"
)

// A guard keeps old changes away from newer rows: WHERE excluded.lsn > orders.lsn. If it compares a value that
// a whole transaction shares, it would also drop all changes of a row but the first of each transaction, and
// all changes of a copied row, which has no such value. So these pass. Messages keep their order, so the last
// change wins.

// comparison is an operator with the words on its sides.
type comparison struct {
	left, operator, right []Word
}

func (c comparison) operatorText() string {
	var text strings.Builder
	for _, word := range c.operator {
		text.WriteString(word.Text)
	}

	return text.String()
}

// guard is a comparison of a transaction's value in the message with a column of the existing row.
type guard struct {
	comparison
	newIsLeft bool
	old       operand
}

// admitWholeTransactions returns the statement with guards that let all changes of a transaction pass.
func admitWholeTransactions(stmt *Statement, d dialect.Dialect) *Statement {
	parts := route.KeyPartsOf(stmt.Tokens)
	at := slices.IndexFunc(parts, changes.NamesTransaction)
	if at < 0 {
		return stmt
	}

	var guards []guard
	u := ParseUpsert(stmt, d)
	if u != nil {
		guards = u.findGuards()
	}

	problem := fmt.Sprintf("all changes of a transaction have the same %s, and copied rows have none", parts[at].Name)
	remedy := fmt.Sprintf("compare ${metadata:%s} in a bigint column instead: it rises with each change, and doesn't sort as text", route.VersionKey)
	switch {
	case slices.ContainsFunc(guards, func(g guard) bool { return g.operatorText() == "=" }):
		// The query decides about equal values itself.
	case len(guards) > 0 && u.changesAgain() == "":
		stmt = &Statement{SQL: rewriteGuards(stmt.SQL, guards), Tokens: stmt.Tokens}
		stmt.findValues(SplitWords(stmt.SQL, d))
		stmt.GuardRemark = fmt.Sprintf("%s, so the comparison also lets a change pass if the row has the same value or none (%s)", problem, remedy)
	case len(guards) > 0 || comparesOrder(SplitWords(stmt.SQL, d)) && !slices.ContainsFunc(parts, isChangeMetadata):
		stmt.GuardRemark = fmt.Sprintf("%s, so a comparison of it may drop changes (%s)", problem, remedy)
	}

	return stmt
}

func isChangeMetadata(part route.KeyPart) bool {
	return part.Namespace == "metadata" && changes.NamesChange(part)
}

func comparesOrder(words []Word) bool {
	return slices.ContainsFunc(findComparisons(words), func(c comparison) bool { return c.operatorText() != "=" })
}

// findGuards returns the guards in the order of the statement.
func (u *Upsert) findGuards() (guards []guard) {
	var comparisons []comparison
	for _, assignment := range u.assignments {
		_, value := cutAssignment(assignment)
		comparisons = append(comparisons, findComparisons(value)...)
	}

	for _, c := range append(comparisons, findComparisons(u.condition)...) {
		left, _ := u.readExpression(c.left)
		right, _ := u.readExpression(c.right)
		switch {
		case len(left) != 1 || len(right) != 1: // such as (lsn, n) > (…)
		case u.namesTransaction(left[0]) && !right[0].isNew:
			guards = append(guards, guard{c, true, right[0]})
		case u.namesTransaction(right[0]) && !left[0].isNew:
			guards = append(guards, guard{c, false, left[0]})
		}
	}

	return guards
}

// namesTransaction reports whether an operand is a value of the message that its whole transaction shares.
func (u *Upsert) namesTransaction(read operand) bool {
	if at := slices.Index(u.columns, read.column); at >= 0 && read.isNew && read.token == nil {
		operands, _ := u.readExpression(u.values[at])
		if len(operands) != 1 {
			return false
		}

		read = operands[0]
	}

	return read.token != nil && slices.ContainsFunc(route.KeyPartsOf([]route.Token{*read.token}), changes.NamesTransaction)
}

// findComparisons finds the operators =, <, <=, > and >=.
func findComparisons(words []Word) (found []comparison) {
	isSymbol := func(w Word) bool { return w.Kind == wordOther && strings.Contains("<>=!-@#|&~", w.Text) }
	for i := 0; i < len(words); i++ {
		if !isSymbol(words[i]) {
			continue
		}

		end := i + 1
		for end < len(words) && isSymbol(words[end]) && words[end].From == words[end-1].To {
			end++
		}

		c := comparison{operator: words[i:end]}
		if slices.Contains([]string{"=", "<", "<=", ">", ">="}, c.operatorText()) {
			c.left, c.right = words[sideEnd(words, i-1, -1)+1:i], words[end:sideEnd(words, end, 1)]
			found = append(found, c)
		}

		i = end - 1
	}

	return found
}

// sideEnd returns the index of the first word, from one index on in a direction, that is not part of a side of a
// comparison.
func sideEnd(words []Word, at, step int) int {
	for depth := 0; at >= 0 && at < len(words); at += step {
		word := words[at]
		depth += step * word.NestingChange()
		if depth < 0 || depth == 0 && (word.Text == "," || word.IsAnyKeyword("AND", "OR", "NOT", "IS", "CASE", "WHEN", "THEN", "ELSE", "END", "ORDER", "LIMIT")) {
			break
		}
	}

	return at
}

// rewriteGuards makes each guard take an equal or missing value of the row for an older one.
func rewriteGuards(sql string, guards []guard) string {
	var out strings.Builder
	copied := 0
	for _, g := range guards {
		from, to := g.left[0].From, g.right[len(g.right)-1].To
		if from < copied { // inside the previous one
			continue
		}

		operator := g.operatorText()[:1]
		asksIfNewer := g.newIsLeft == (operator == ">")
		missing := " AND %s IS NOT NULL)"
		if asksIfNewer {
			operator, missing = operator+"=", " OR %s IS NULL)"
		}

		// The spaces keep the new text apart from its neighbors.
		out.WriteString(sql[copied:from] + " (" + sql[from:g.operator[0].From] + operator + sql[g.operator[len(g.operator)-1].To:to])
		fmt.Fprintf(&out, missing+" ", sql[g.old.words[0].From:g.old.words[len(g.old.words)-1].To])
		copied = to
	}

	return out.String() + sql[copied:]
}
