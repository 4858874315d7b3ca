package lookup

import (
	"bytes"
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/repeated"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/encode"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/output"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/syntax"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// literalLookup answers messages from MySQL or SQLite.
type literalLookup struct {
	out       *output.Literal
	db        *sql.DB
	claim     connectors.Claim
	insertion syntax.Insertion
	around    []string
	branchEnd string                   // see unionBranchEnd
	encoder   *encode.StatementEncoder // nil if the query has no token
	statement []byte                   // scratch
	answer    []byte                   // scratch

	life wait.Lifetime
}

var _ connectors.ReplyWriter = (*literalLookup)(nil)

func prepareLiteral(ctx context.Context, out *output.Literal) (prepared connectors.Prepared, err error) {
	err = out.WhileBusy(func() (err error) {
		prepared, err = prepareLiteralOnce(ctx, out)
		return err
	})

	return prepared, err
}

func prepareLiteralOnce(ctx context.Context, out *output.Literal) (connectors.Prepared, error) {
	db, err := out.DB.Connect()
	if err != nil {
		return nil, out.WrapError("connect", err)
	}

	l := &literalLookup{out: out, db: db, branchEnd: unionBranchEnd(out.Config.Statement(), out.Dialect), life: wait.NewLifetime()}
	l.insertion, l.around = syntax.NewInsertion(out.Config.Statement(), out.Dialect)
	if err := db.PingContext(ctx); err != nil {
		return nil, errors.Join(out.WrapError("connect", err), db.Close())
	}

	checked, err := db.PrepareContext(ctx, l.insertion.Head+strings.Join(l.around, "?")+l.insertion.Tail)
	if err != nil {
		return nil, errors.Join(out.WrapError("prepare the lookup_query", err), l.Close())
	}

	return l, checked.Close()
}

func (l *literalLookup) Session() string { return "" }

// Open implements connectors.Prepared.
func (l *literalLookup) Open(_ context.Context, claim connectors.Claim) (connectors.Writer, error) {
	l.claim = claim
	if stmt := l.out.Config.Statement(); len(stmt.Tokens) > 0 {
		l.encoder = encode.NewStatementEncoder(stmt, make([]tableinfo.ColumnType, len(stmt.Tokens)), false, claim.Identity())
		l.encoder.UseLiterals(l.out.Dialect, l.around)
	}

	return l, nil
}

// Close implements connectors.Writer. It interrupts a query.
func (l *literalLookup) Close() error {
	l.life.End()
	return l.db.Close()
}

// Write implements connectors.PlainWriter.
func (l *literalLookup) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	return l.WriteReply(ctx, batch, i, j, message.NewBatch())
}

// WriteReply implements connectors.ReplyWriter.
func (l *literalLookup) WriteReply(ctx context.Context, batch *message.Batch, i, j int, replies *message.Batch) error {
	ctx, cancel := l.life.Limit(ctx)
	defer cancel()

	if err := l.claim.Gate(); err != nil {
		return err
	}

	errs := make([]error, j-i)
	for n := l.askTogether(ctx, batch, i, j, replies); n < j; n++ {
		var found bool
		err := l.out.WhileBusy(func() (err error) {
			found, err = l.ask(ctx, batch, n)
			return err
		})

		switch {
		case errors.Is(err, errUnencodable), errors.Is(err, repeated.ErrName), l.out.DB.IsRefusal(err):
			errs[n-i] = err
		case err != nil:
			return l.out.WrapError("look up", err)
		case found:
			replies.Append(l.answer, batch.Msg(n).Ordinal, batch.Msg(n).Next)
		}
	}

	return refusedRows(i, errs)
}

// ask runs the query for message i and sets answer.
func (l *literalLookup) ask(ctx context.Context, batch *message.Batch, i int) (found bool, err error) {
	l.statement = append(l.statement[:0], l.insertion.Head...)
	if l.encoder == nil {
		l.statement = append(l.statement, l.around[0]...)
	} else if l.statement, _, err = l.encoder.AppendRow(l.statement, batch, i); err != nil {
		return false, fmt.Errorf("%w: %w", errUnencodable, err)
	} else {
		l.statement = l.statement[:len(l.statement)-1] // the comma
	}

	l.statement = append(l.statement, l.insertion.Tail...)
	rows, err := l.db.QueryContext(ctx, encode.ViewString(l.statement))
	if err != nil {
		return false, err
	}
	defer rows.Close()

	columns, err := rows.ColumnTypes()
	if err != nil {
		return false, err
	}

	values, targets := sqlrows.ScanTargets(len(columns))
	if !rows.Next() {
		return false, rows.Err()
	}

	if err := rows.Scan(targets...); err != nil {
		return false, err
	}

	l.answer = appendAnswer(l.answer[:0], columns, values)
	for rows.Next() { // a query that writes has to end
	}

	return true, cmp.Or(rows.Err(), repeated.CheckRow(l.answer))
}

// errUnencodable marks the error of a message whose values can't be in a query.
var errUnencodable = errors.New("the message does not fit the lookup_query")

// appendAnswer appends a row as a JSON object.
func appendAnswer(dst []byte, columns []*sql.ColumnType, values []any) []byte {
	start := len(dst)
	for n, column := range columns {
		dst = append(jsontext.AppendString(append(dst, ','), []byte(column.Name())), ':')
		dst = appendValue(dst, values[n], column.DatabaseTypeName())
	}

	return jsontext.CloseObject(dst, start)
}

// appendValue appends a value of database/sql as JSON.
func appendValue(dst []byte, value any, typ string) []byte {
	switch v := value.(type) {
	case nil:
		return append(dst, "null"...)
	case bool:
		return strconv.AppendBool(dst, v)
	case int64:
		return strconv.AppendInt(dst, v, 10)
	case uint64:
		return strconv.AppendUint(dst, v, 10)
	case float32:
		return appendValue(dst, float64(v), typ)
	case float64:
		if math.IsNaN(v) || math.IsInf(v, 0) {
			return append(dst, "null"...)
		}

		return strconv.AppendFloat(dst, v, 'g', -1, 64)
	case time.Time:
		return append(v.AppendFormat(append(dst, '"'), time.RFC3339Nano), '"')
	case []byte:
		if (typ == "JSON" || typ == "DECIMAL") && jsontext.Valid(v) {
			return append(dst, v...)
		}

		if typ == "UNSIGNED BIGINT" {
			if longer, isNumber := jsontext.AppendHugeUint(dst, v); isNumber {
				return longer
			}
		}

		return jsontext.AppendString(dst, bytes.ToValidUTF8(v, []byte("\uFFFD")))
	}

	return appendValue(dst, fmt.Append(nil, value), typ)
}
