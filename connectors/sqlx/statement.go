package sqlx

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/route"
)

// statement writes a row. It is a parsed insert_query or the default.
type statement struct {
	// letters means that this is the generated statement for dead letters.
	letters bool
	// sql has $1, $2… instead of tokens. If tokens is nil, $1 is the whole payload.
	sql    string
	tokens []route.Token

	// head, group and tail are set for an INSERT … VALUES (…) … whose group of values may be
	// repeated in one statement: sql is head + group + tail. params are the positions of the
	// parameters in group.
	head, group, tail string
	params            [][2]int
	// oncePerKey means that the server refuses a repeated key in a statement (DO UPDATE).
	oncePerKey bool
	// table is the table of an INSERT INTO, as the query spells it, and "" for any other
	// statement.
	table string
	// copyTo is "t (a, b)" if COPY can write the same rows: all values are tokens, and the
	// query ends after them. copyColumns is "a, b", or "*" if the query lists none.
	copyTo, copyColumns string
	// guardRemark says how a comparison of versions in the query behaves, if that may surprise.
	guardRemark string
}

// Internal tokens: the unchanged payload, and an object of all metadata.
const (
	wholeNamespace  = "whole payload"
	letterNamespace = "all metadata"
)

// wholePayload returns the statement of a sink that has only a table.
func wholePayload(table tableName, d dialect) *statement {
	stmt := &statement{sql: "INSERT INTO " + d.quoteTable(table) + " (" + d.quoteNames("payload") + ") VALUES ($1)"}
	stmt.findValues(splitWords(stmt.sql, d))
	return stmt
}

// parseStatement parses a query that writes a row.
func parseStatement(query string, d dialect) (*statement, error) {
	stmt, err := parseQuery(query, d)
	if err != nil {
		return nil, err
	}

	if len(stmt.tokens) == 0 {
		return nil, errors.New("the query has no token, so all rows would be equal: use ${payload:field}")
	}

	return admitWholeTransactions(stmt, d), nil
}

// parseQuery parses a query with tokens.
func parseQuery(query string, d dialect) (*statement, error) {
	q, err := route.ParseSQL(strings.TrimRight(strings.TrimSpace(query), "; \n\t\r"))
	if err != nil {
		return nil, err
	}

	for i, s := range q.Segments {
		if i > 0 && s != "" && (isDigit(s[0]) || isName(s[0])) {
			return nil, fmt.Errorf("%.20q directly follows a token", s)
		}

		for _, ns := range []string{"payload", "metadata", "message"} {
			if strings.Contains(s, "${"+ns+":") {
				return nil, errors.New("a token is inside quotes or a comment: remove the quotes, since each token is a typed parameter")
			}
		}
	}

	stmt := &statement{sql: q.Text(), tokens: q.Tokens}
	words, values := splitWords(stmt.sql, d), 0
	for _, word := range words {
		if word.kind == wordOther && word.text == ";" {
			return nil, errors.New("use only one statement: the query contains a ;")
		}

		if word.kind == wordParam {
			values++
		}
	}

	// ParseSQL knows the quotes of PostgreSQL. In those of another database, a value could
	// end the quotes.
	if values != len(stmt.tokens) {
		return nil, errors.New(d.String() + " takes a token for quoted text or a comment: remove the quotes, and write '' instead of \\' within text")
	}

	stmt.findValues(words)
	return stmt, nil
}

// tableWords returns the number of words of the table name, "t" or "s.t", at the start.
func tableWords(words []word) int {
	if len(words) > 2 && words[1].text == "." {
		return 3
	}

	return 1
}

// findValues finds INSERT INTO … VALUES ( … ) … and sets the fields that depend on it. MySQL
// and SQLite also have REPLACE INTO, INSERT IGNORE INTO and INSERT OR … INTO.
func (s *statement) findValues(words []word) {
	first := 1 + slices.IndexFunc(words[:min(4, len(words))], func(w word) bool { return w.isKeyword("INTO") })
	if first < 2 || first == len(words) || !words[0].isKeyword("INSERT") && !words[0].isKeyword("REPLACE") {
		return
	}

	s.table = s.sql[words[first].from:words[first-1+tableWords(words[first:])].to]
	open := 0
	for i, depth := first, 0; i < len(words) && open == 0; i++ {
		depth += words[i].nestingChange()
		switch {
		case depth == 0 && words[i].isKeyword("VALUES"):
			open = i + 1
		case words[i].kind == wordParam, words[i].isKeyword("SELECT"):
			return
		}
	}

	if open == 0 || open == len(words) || words[open].text != "(" {
		return
	}

	var params [][2]int
	plain, end := true, 0
	for i, depth := open, 0; i < len(words) && end == 0; i++ {
		depth += words[i].nestingChange()
		switch inner := i - open; {
		case depth == 0:
			end = i
		case words[i].isKeyword("SELECT"):
			return // in a multi-row statement, the subquery wouldn't see the earlier rows
		case words[i].kind == wordParam:
			params = append(params, [2]int{words[i].from - words[open].from, words[i].to - words[open].from})
			plain = plain && inner%2 == 1
		case inner > 0:
			plain = plain && inner%2 == 0 && words[i].text == ","
		}
	}

	if end == 0 || len(params) == 0 {
		return
	}

	if plain && end == len(words)-1 {
		s.setCopy(words[first : open-1])
	}

	for i, word := range words[end+1:] {
		// This is a second group of values, a parameter after the group, or a query, which
		// would not see the earlier rows.
		if i == 0 && word.text == "," || word.kind == wordParam || word.isKeyword("SELECT") {
			return
		}

		s.oncePerKey = s.oncePerKey || word.isKeyword("UPDATE")
	}

	s.head, s.group, s.tail = s.sql[:words[open].from], s.sql[words[open].from:words[end].to], s.sql[words[end].to:]
	s.params = params
}

// setCopy sets the target of COPY from the words between INTO and VALUES: "t" or "s.t",
// maybe with columns. Other clauses, such as an alias or OVERRIDING, don't work with COPY.
func (s *statement) setCopy(target []word) {
	if len(target) == 0 {
		return // "INSERT INTO VALUES": the server reports the error
	}

	n := tableWords(target)
	if n == len(target) {
		s.copyTo, s.copyColumns = s.table, "*"
		return
	}

	last := target[len(target)-1]
	if target[n].text != "(" || last.text != ")" {
		return
	}

	s.copyColumns = s.sql[target[n].to:last.from]
	s.copyTo = s.table + " (" + s.copyColumns + ")"
}

// describeSource names the statement in messages.
func (s *statement) describeSource() string {
	if s.letters {
		return "the statement of dead letters"
	}

	if s.table != "" {
		return "the insert_query into " + s.table
	}

	return "the insert_query"
}

// valueCount is the number of values of a row.
func (s *statement) valueCount() int { return max(1, len(s.tokens)) }

// maxRowsPerStatement bounds an INSERT into PostgreSQL. More rows save little and take longer to plan.
const maxRowsPerStatement = 128

// maxRowCount is the largest argument of sqlForRows. It is 1 if the statement writes a
// single row. The protocol counts parameters with 16 bits.
func (s *statement) maxRowCount() int {
	if s.group == "" {
		return 1
	}

	return max(1, min(maxRowsPerStatement, 65535/s.valueCount()))
}

// sqlForRows returns the statement for n rows. The parameters are numbered row by row.
func (s *statement) sqlForRows(n int) string {
	if n == 1 {
		return s.sql
	}

	b := make([]byte, 0, len(s.sql)+n*(len(s.group)+4*len(s.params)))
	b = append(b, s.head...)
	for r := range n {
		if r > 0 {
			b = append(b, ',')
		}

		at := 0
		for i, p := range s.params {
			b = append(b, s.group[at:p[0]]...)
			b = strconv.AppendInt(append(b, '$'), int64(r*s.valueCount()+i+1), 10)
			at = p[1]
		}

		b = append(b, s.group[at:]...)
	}

	return string(append(b, s.tail...))
}
