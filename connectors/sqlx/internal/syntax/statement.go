package syntax

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/text/sqllex"
	"github.com/mqbridge/mqb/route"
)

// Statement writes a row. It is a parsed insert_query or the default.
type Statement struct {
	// Letters means that this is the generated statement for dead letters.
	Letters bool
	// Number is the place of the statement in a list, from 1. It is 0 for a single statement.
	Number int
	// SQL has $1, $2… instead of tokens. If a single statement has no tokens, $1 is the whole payload.
	SQL    string
	Tokens []route.Token

	// head, group and Tail are set for an INSERT … VALUES (…) … whose group of values may be
	// repeated in one statement: sql is head + group + tail. params are the positions of the
	// parameters in group.
	head, group, Tail string
	params            [][2]int
	// OncePerKey means that the server refuses a repeated key in a statement (DO UPDATE).
	OncePerKey bool
	// Table is the table of an INSERT INTO, as the query spells it, and "" for any other
	// statement.
	Table string
	// CopyTo is "t (a, b)" if COPY can write the same rows: all values are tokens, and the
	// query ends after them. CopyColumns is "a, b", or "*" if the query lists none.
	CopyTo, CopyColumns string
	// GuardRemark says how a comparison of versions in the query behaves, if that may surprise.
	GuardRemark string
}

// Internal tokens: the unchanged payload, and an object of all metadata.
const (
	WholeNamespace  = "whole payload"
	LetterNamespace = "all metadata"
)

// WholePayload returns the statement of a sink that has only a table.
func WholePayload(table dialect.TableName, d dialect.Dialect) *Statement {
	stmt := &Statement{SQL: "INSERT INTO " + d.QuoteTable(table) + " (" + d.QuoteNames("payload") + ") VALUES ($1)"}
	stmt.findValues(SplitWords(stmt.SQL, d))
	return stmt
}

var (
	errNoToken           = errors.New("the query has no token, so all rows would be equal: use ${payload:field}")
	errSeveralStatements = errors.New("use only one statement: the query contains a ;")
)

// ParseStatement parses a query that writes a row.
func ParseStatement(query string, d dialect.Dialect) (*Statement, error) {
	stmt, err := ParseQuery(query, d)
	if errors.Is(err, errSeveralStatements) {
		return nil, fmt.Errorf("%w (to run several, make insert_query a list with one statement in each entry)", err)
	} else if err != nil {
		return nil, err
	}

	if len(stmt.Tokens) == 0 {
		return nil, errNoToken
	}

	return admitWholeTransactions(stmt, d), nil
}

// ParseQuery parses a query with tokens.
func ParseQuery(query string, d dialect.Dialect) (*Statement, error) {
	q, err := route.ParseSQLOf(d.System(), strings.TrimRight(strings.TrimSpace(query), "; \n\t\r"))
	if err != nil {
		return nil, err
	}

	for i, s := range q.Segments {
		if i > 0 && s != "" && sqllex.IsWordByte(s[0]) {
			return nil, fmt.Errorf("%.20q directly follows a token", s)
		}

		if i < len(q.Tokens) && strings.HasSuffix(s, "--") { // in MySQL, the space before the value would begin a comment
			return nil, errors.New("a token directly follows --: write a space between the two signs")
		}

		if i < len(q.Tokens) && s != "" && (sqllex.IsWordByte(s[len(s)-1]) || s[len(s)-1] == '$') {
			q.Segments[i] += " " // LIMIT$1 would be one name
		}

		for _, ns := range []string{"payload", "metadata", "message"} {
			if strings.Contains(s, "${"+ns+":") {
				return nil, errors.New("a token is inside quotes or a comment: remove the quotes, since each token is a typed parameter")
			}
		}
	}

	stmt := &Statement{SQL: q.Text(), Tokens: q.Tokens}
	words, values := SplitWords(stmt.SQL, d), 0
	for _, word := range words {
		if word.Kind == wordOther && word.Text == ";" {
			return nil, errSeveralStatements
		}

		if word.Kind == WordParam {
			values++
		}
	}

	if values != len(stmt.Tokens) {
		return nil, errors.New("parameters are written as ${…}, not as $1")
	}

	stmt.findValues(words)
	return stmt, nil
}

// TableWords returns the number of words of the table name, "t" or "s.t", at the start.
func TableWords(words []Word) int {
	if len(words) > 2 && words[1].Text == "." {
		return 3
	}

	return 1
}

// findValues finds INSERT INTO … VALUES ( … ) … and sets the fields that depend on it. MySQL
// and SQLite also have REPLACE INTO, INSERT IGNORE INTO and INSERT OR … INTO.
func (s *Statement) findValues(words []Word) {
	first := 1 + slices.IndexFunc(words[:min(4, len(words))], func(w Word) bool { return w.IsKeyword("INTO") })
	if first < 2 || first == len(words) || !words[0].IsKeyword("INSERT") && !words[0].IsKeyword("REPLACE") {
		return
	}

	s.Table = s.SQL[words[first].From:words[first-1+TableWords(words[first:])].To]
	open := 0
	for i, depth := first, 0; i < len(words) && open == 0; i++ {
		depth += words[i].NestingChange()
		switch {
		case depth == 0 && words[i].IsKeyword("VALUES"):
			open = i + 1
		case words[i].Kind == WordParam, words[i].IsKeyword("SELECT"):
			return
		}
	}

	if open == 0 || open == len(words) || words[open].Text != "(" {
		return
	}

	var params [][2]int
	plain, end := true, 0
	for i, depth := open, 0; i < len(words) && end == 0; i++ {
		depth += words[i].NestingChange()
		switch inner := i - open; {
		case depth == 0:
			end = i
		case words[i].IsKeyword("SELECT"):
			return // in a multi-row statement, the subquery wouldn't see the earlier rows
		case words[i].Kind == WordParam:
			params = append(params, [2]int{words[i].From - words[open].From, words[i].To - words[open].From})
			plain = plain && inner%2 == 1
		case inner > 0:
			plain = plain && inner%2 == 0 && words[i].Text == ","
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
		if i == 0 && word.Text == "," || word.Kind == WordParam || word.IsKeyword("SELECT") {
			return
		}

		s.OncePerKey = s.OncePerKey || word.IsKeyword("UPDATE")
	}

	s.head, s.group, s.Tail = s.SQL[:words[open].From], s.SQL[words[open].From:words[end].To], s.SQL[words[end].To:]
	s.params = params
}

// setCopy sets the target of COPY from the words between INTO and VALUES: "t" or "s.t",
// maybe with columns. Other clauses, such as an alias or OVERRIDING, don't work with COPY.
func (s *Statement) setCopy(target []Word) {
	if len(target) == 0 {
		return // "INSERT INTO VALUES": the server reports the error
	}

	n := TableWords(target)
	if n == len(target) {
		s.CopyTo, s.CopyColumns = s.Table, "*"
		return
	}

	last := target[len(target)-1]
	if target[n].Text != "(" || last.Text != ")" {
		return
	}

	s.CopyColumns = s.SQL[target[n].To:last.From]
	s.CopyTo = s.Table + " (" + s.CopyColumns + ")"
}

// DescribeSource names the statement in messages.
func (s *Statement) DescribeSource() string {
	if s.Letters {
		return "the statement of dead letters"
	}

	if s.Number > 0 {
		return fmt.Sprintf("statement %d of the insert_query", s.Number)
	}

	if s.Table != "" {
		return "the insert_query into " + s.Table
	}

	return "the insert_query"
}

// DescribeLook names the reading of the statement's table in messages. s may be nil.
func (s *Statement) DescribeLook(table string) string {
	if s == nil || s.Number == 0 {
		return "look at table " + table
	}

	return "look at table " + table + " for " + s.DescribeSource()
}

// TakesWholePayload reports whether the only value is the payload.
func (s *Statement) TakesWholePayload() bool { return len(s.Tokens) == 0 && s.Number == 0 }

// ValueCount is the number of values of a row.
func (s *Statement) ValueCount() int {
	if s.TakesWholePayload() {
		return 1
	}

	return len(s.Tokens)
}

// maxRowsPerStatement bounds an INSERT into PostgreSQL. More rows save little and take longer to plan.
const maxRowsPerStatement = 128

// MaxRowCount is the largest argument of SqlForRows. It is 1 if the statement writes a
// single row. The protocol counts parameters with 16 bits.
func (s *Statement) MaxRowCount() int {
	if s.group == "" {
		return 1
	}

	return max(1, min(maxRowsPerStatement, 65535/s.ValueCount()))
}

// SqlForRows returns the statement for n rows. The parameters are numbered row by row.
func (s *Statement) SqlForRows(n int) string {
	if n == 1 {
		return s.SQL
	}

	b := make([]byte, 0, len(s.SQL)+n*(len(s.group)+4*len(s.params)))
	b = append(b, s.head...)
	for r := range n {
		if r > 0 {
			b = append(b, ',')
		}

		at := 0
		for i, p := range s.params {
			b = append(b, s.group[at:p[0]]...)
			b = strconv.AppendInt(append(b, '$'), int64(r*s.ValueCount()+i+1), 10)
			at = p[1]
		}

		b = append(b, s.group[at:]...)
	}

	return string(append(b, s.Tail...))
}
