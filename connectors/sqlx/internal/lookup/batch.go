package lookup

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/connectors/internal/repeated"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/encode"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/output"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/syntax"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/message"
)

// A SELECT answers many messages in one statement. The server runs it as a subquery for each
// message, so ORDER BY, LIMIT and aggregates keep their meaning. If the statement fails, single
// queries find out which message caused that, or report the error.

// questionsPerQuery bounds the messages of one statement.
const questionsPerQuery = 1024

// sharedQuery returns the text of a PostgreSQL query up to its list of values, or "" if messages
// can't share the statement.
func sharedQuery(stmt *syntax.Statement) string {
	words := syntax.SplitWords(stmt.SQL, dialect.Postgres)
	if len(stmt.Tokens) == 0 || !words[0].IsKeyword("SELECT") {
		return ""
	}

	var query strings.Builder
	from := 0
	for _, word := range words {
		if word.Kind == syntax.WordParam {
			query.WriteString(stmt.SQL[from:word.From] + " (mqb_asked.column" + word.Text[1:] + ")")
			from = word.To
		}
	}

	return "SELECT (SELECT row_to_json(mqb_answer)::text FROM (" + query.String() + stmt.SQL[from:] + "\n) mqb_answer LIMIT 1) FROM (VALUES "
}

// askTogether answers messages from i on, and returns the first one that is left.
func (l *postgresLookup) askTogether(ctx context.Context, batch *message.Batch, i, j int, replies *message.Batch) int {
	for l.shared != "" && j-i > 1 {
		count := min(j-i, questionsPerQuery, 65535/len(l.types))
		query, types := []byte(l.shared), make([]uint32, 0, count*len(l.types))
		l.row = l.row[:0]
		for n := range count {
			var err error
			if l.row, _, err = l.encoder.AppendRow(l.row, batch, i+n); err != nil {
				return i
			}

			query = append(query, '(')
			for _, typ := range l.types {
				types = append(types, typ.OID)
				query = append(strconv.AppendInt(append(query, '$'), int64(len(types)), 10), ',')
			}

			query = append(strconv.AppendInt(query, int64(n), 10), "),"...)
		}

		query = fmt.Appendf(query[:len(query)-1], ") mqb_asked ORDER BY column%d", len(l.types)+1)
		l.values = encode.AppendParameters(l.values[:0], l.row)
		result := l.conn.PgConn().ExecParams(ctx, string(query), l.values, types, slices.Repeat(l.formats, count), nil).Read()
		if result.Err != nil {
			return i
		}

		for n, row := range result.Rows {
			if repeated.CheckRow(row[0]) != nil {
				return i + n
			}

			if msg := batch.Msg(i + n); len(row[0]) > 0 {
				replies.Append(row[0], msg.Ordinal, msg.Next)
			}
		}

		i += count
	}

	return i
}

// unionBranchEnd returns the text after the query of a message in a UNION, or "" if messages can't
// share a statement. SQLite runs in this process, so it has no round trips to save.
func unionBranchEnd(stmt *syntax.Statement, d dialect.Dialect) string {
	words := syntax.SplitWords(stmt.SQL, d)
	if d != dialect.MySQL || len(stmt.Tokens) == 0 || !words[0].IsKeyword("SELECT") {
		return ""
	}

	limit, depth, isCondition := "LIMIT 1", 0, false // without a LIMIT, the server ignores ORDER BY
	for _, word := range words {
		depth += word.NestingChange()
		switch {
		case word.IsKeyword("WHERE"), word.IsKeyword("SELECT"):
			isCondition = word.IsKeyword("WHERE")
		case word.IsKeyword("LIMIT") && depth == 0:
			limit = ""
		case word.Kind == syntax.WordParam && !isCondition:
			return "" // the value of one message could change the type of a column for all
		}
	}

	return "\n" + limit + ") mqb_answer LIMIT 1)"
}

// askTogether answers messages from i on, and returns the first one that is left.
func (l *literalLookup) askTogether(ctx context.Context, batch *message.Batch, i, j int, replies *message.Batch) int {
	for l.branchEnd != "" && j-i > 1 {
		count := 0
		for l.statement = l.statement[:0]; count < min(j-i, questionsPerQuery) && len(l.statement) < 4*output.StatementBytes; count++ {
			if count > 0 {
				l.statement = append(l.statement, " UNION ALL "...)
			}

			l.statement = append(strconv.AppendInt(append(l.statement, "(SELECT "...), int64(count), 10), ", mqb_answer.* FROM ("...)
			branch, _, err := l.encoder.AppendRow(l.statement, batch, i+count)
			if err != nil {
				return i
			}

			l.statement = append(branch[:len(branch)-1], l.branchEnd...) // without the comma
		}

		answers, err := l.queryUnion(ctx, count)
		if err != nil {
			return i
		}

		for n, answer := range answers {
			if msg := batch.Msg(i + n); answer != nil {
				replies.Append(answer, msg.Ordinal, msg.Next)
			}
		}

		i += count
	}

	return i
}

// queryUnion runs the statement, whose first column is the number of a message.
func (l *literalLookup) queryUnion(ctx context.Context, count int) ([][]byte, error) {
	rows, err := l.db.QueryContext(ctx, encode.ViewString(l.statement))
	if err != nil {
		return nil, err
	}
	defer rows.Close()

	columns, err := rows.ColumnTypes()
	if err != nil {
		return nil, err
	}

	answers, n := make([][]byte, count), 0
	values, targets := sqlrows.ScanTargets(len(columns))
	targets[0], l.answer = &n, l.answer[:0]
	for rows.Next() {
		if err := rows.Scan(targets...); err != nil {
			return nil, err
		}

		start := len(l.answer)
		l.answer = appendAnswer(l.answer, columns[1:], values[1:])
		answers[n] = l.answer[start:]
	}

	return answers, rows.Err()
}
