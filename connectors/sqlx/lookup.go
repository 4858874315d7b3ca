package sqlx

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/jsontext"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/message"
)

// lookupSink answers each message with the first row of lookup_query, as a JSON object. It
// writes nothing itself, and needs no record.
type lookupSink struct {
	io.Closer
	prepare func(ctx context.Context) (connectors.Prepared, error)
}

// newLookupSink returns the output for a lookup_query.
func newLookupSink(cfg *endpoint, site connectors.Site) (connectors.Sink, error) {
	if cfg.dialect() == dialectPostgres {
		out, err := newPostgresOutput(cfg, site)
		if err != nil {
			return nil, err
		}

		return lookupSink{out, func(ctx context.Context) (connectors.Prepared, error) { return preparePostgres(ctx, out) }}, nil
	}

	out, err := newLiteralOutput(cfg, site)
	if err != nil {
		return nil, err
	}

	return lookupSink{out, func(ctx context.Context) (connectors.Prepared, error) { return prepareLiteral(ctx, out) }}, nil
}

// Check implements connectors.Sink.
func (s lookupSink) Check(ctx context.Context) error {
	prepared, err := s.Prepare(ctx, connectors.Partition{})
	if err != nil {
		return err
	}

	return prepared.Close()
}

// Prepare implements connectors.Sink. The server checks the query.
func (s lookupSink) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	return s.prepare(ctx)
}

// errNoAnswer ends a lookup whose results don't match its queries.
var errNoAnswer = errors.New("the server sent no result")

// postgresLookup answers messages. It borrows a connection for each batch.
type postgresLookup struct {
	out     *postgresOutput
	query   *postgres.Statement
	types   []columnType
	formats []int16
	shared  string // see sharedQuery
	claim   connectors.Claim
	encoder *statementEncoder // nil if the query has no token

	life wait.Lifetime

	busy   sync.Mutex // guards the rest
	conn   *postgres.Conn
	row    []byte   // scratch
	values [][]byte // scratch
}

var _ connectors.ReplyWriter = (*postgresLookup)(nil)

func preparePostgres(ctx context.Context, out *postgresOutput) (connectors.Prepared, error) {
	l := &postgresLookup{out: out, shared: sharedQuery(out.cfg.statement()), life: wait.NewLifetime()}
	// A query that writes needs the WITH, too: it can't be a subquery.
	query := "WITH answer AS (" + out.cfg.statement().sql + "\n) SELECT row_to_json(answer)::text FROM answer LIMIT 1"
	err := out.inspect(ctx, func(conn *pgx.Conn) error {
		description, err := conn.PgConn().Prepare(ctx, "", query, nil)
		if err == nil {
			l.query = postgres.NewStatement(query, description.ParamOIDs, nil)
		}

		if err == nil && len(description.ParamOIDs) > 0 {
			l.types, err = readParameterTypes(ctx, conn, description.ParamOIDs)
		}

		return out.wrapError("prepare the lookup_query", err)
	})
	if err != nil {
		return nil, err
	}

	for _, typ := range l.types {
		l.formats = append(l.formats, formatOf(typ.oid))
	}

	return l, nil
}

func (l *postgresLookup) Session() string { return "" }

// Open implements connectors.Prepared.
func (l *postgresLookup) Open(_ context.Context, claim connectors.Claim) (connectors.Writer, error) {
	l.claim = claim
	if l.types != nil {
		l.encoder = newStatementEncoder(l.out.cfg.statement(), l.types, false, claim.Identity())
		l.encoder.configure(l.out.cfg, nil)
	}

	return l, nil
}

// Close implements connectors.Writer. It interrupts a query.
func (l *postgresLookup) Close() error { return l.life.Close() }

// Write implements connectors.PlainWriter.
func (l *postgresLookup) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	return l.WriteReply(ctx, batch, i, j, message.NewBatch())
}

// WriteReply implements connectors.ReplyWriter. Messages that can't share a query are sent at
// once, too. Each is then a transaction of its own, so a refused one doesn't affect the others.
func (l *postgresLookup) WriteReply(ctx context.Context, batch *message.Batch, i, j int, replies *message.Batch) error {
	l.busy.Lock()
	defer l.busy.Unlock()
	ctx, cancel := l.life.Limit(ctx)
	defer cancel()

	var err error
	if l.conn, err = l.out.client.Acquire(ctx); err != nil {
		return l.out.wrapError("connect", err)
	}

	defer l.conn.Release()

	if err := l.claim.Gate(); err != nil {
		return err
	}

	step := j - i
	if l.conn.IsPooled() {
		step = 1 // a pooler may take the session away after the first answer
	}

	errs := make([]error, j-i)
	for n := l.askTogether(ctx, batch, i, j, replies); n < j; n += step {
		if err := l.askEach(ctx, batch, n, min(n+step, j), replies, errs[n-i:]); err != nil {
			return l.out.wrapError("look up", err)
		}
	}

	return refusedRows(i, errs)
}

// askEach sends a query for each of messages [i, j). It notes the refusals in errs, which begins with that of i.
func (l *postgresLookup) askEach(ctx context.Context, batch *message.Batch, i, j int, replies *message.Batch, errs []error) error {
	if err := l.conn.Declare(ctx, l.query); err != nil {
		return err
	}

	pipeline := l.conn.PgConn().StartPipeline(ctx)
	for n := i; n < j; n++ {
		l.values = l.values[:0]
		if l.encoder != nil {
			if l.row, _, errs[n-i] = l.encoder.AppendRow(l.row[:0], batch, n); errs[n-i] != nil {
				continue
			}

			l.values = appendParameters(l.values, l.row)
		}

		l.conn.Send(pipeline, l.query, l.values, l.formats)
		pipeline.SendPipelineSync()
	}

	err := pipeline.Flush()
	for n := i; n < j && err == nil; n++ {
		if errs[n-i] == nil {
			errs[n-i], err = readAnswer(pipeline, batch.Msg(n), replies)
		}
	}

	if closing := pipeline.Close(); err == nil {
		err = closing
	}

	return err
}

// readAnswer reads the result of one query. refusal is an error that the message caused.
func readAnswer(pipeline *pgconn.Pipeline, msg *message.Message, replies *message.Batch) (refusal, err error) {
	for {
		results, err := pipeline.GetResults()
		switch result := results.(type) {
		case *pgconn.PipelineSync:
			return refusal, nil
		case *pgconn.ResultReader:
			if result.NextRow() {
				replies.Append(result.Values()[0], msg.Ordinal, msg.Next)
			}

			_, err = result.Close()
		default:
			if err == nil {
				err = errNoAnswer
			}
		}

		if err != nil && postgres.Classify(err) != postgres.ClassData {
			return nil, err
		}

		if err != nil {
			refusal = withDetail(err)
		}
	}
}

// refusedRows returns a *connectors.RowsError for the messages from i on that have an error.
func refusedRows(i int, errs []error) error {
	var bad connectors.RowsError
	for n, err := range errs {
		if err != nil {
			bad.Add(i+n, err)
		}
	}

	return bad.AsError()
}

// literalLookup answers messages from MySQL or SQLite.
type literalLookup struct {
	out       *literalOutput
	db        *sql.DB
	claim     connectors.Claim
	insertion insertion
	around    []string
	branchEnd string            // see unionBranchEnd
	encoder   *statementEncoder // nil if the query has no token
	statement []byte            // scratch
	answer    []byte            // scratch

	life wait.Lifetime
}

var _ connectors.ReplyWriter = (*literalLookup)(nil)

func prepareLiteral(ctx context.Context, out *literalOutput) (connectors.Prepared, error) {
	db, err := out.db.connect()
	if err != nil {
		return nil, out.wrapError("connect", err)
	}

	l := &literalLookup{out: out, db: db, branchEnd: unionBranchEnd(out.cfg.statement(), out.dialect), life: wait.NewLifetime()}
	l.insertion, l.around = newInsertion(out.cfg.statement(), out.dialect)
	if err := db.PingContext(ctx); err != nil {
		return nil, errors.Join(out.wrapError("connect", err), db.Close())
	}

	checked, err := db.PrepareContext(ctx, l.insertion.head+strings.Join(l.around, "?")+l.insertion.tail)
	if err != nil {
		return nil, errors.Join(out.wrapError("prepare the lookup_query", err), l.Close())
	}

	return l, checked.Close()
}

func (l *literalLookup) Session() string { return "" }

// Open implements connectors.Prepared.
func (l *literalLookup) Open(_ context.Context, claim connectors.Claim) (connectors.Writer, error) {
	l.claim = claim
	if stmt := l.out.cfg.statement(); len(stmt.tokens) > 0 {
		l.encoder = newStatementEncoder(stmt, make([]columnType, len(stmt.tokens)), false, claim.Identity())
		l.encoder.useLiterals(l.out.dialect, l.around)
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
		found, err := l.ask(ctx, batch, n)
		switch {
		case errors.Is(err, errUnencodable), l.out.db.isRefusal(err):
			errs[n-i] = err
		case err != nil:
			return l.out.wrapError("look up", err)
		case found:
			replies.Append(l.answer, batch.Msg(n).Ordinal, batch.Msg(n).Next)
		}
	}

	return refusedRows(i, errs)
}

// errUnencodable marks the error of a message whose values can't be in a query.
var errUnencodable = errors.New("the message does not fit the lookup_query")

// ask runs the query for message i and sets answer.
func (l *literalLookup) ask(ctx context.Context, batch *message.Batch, i int) (found bool, err error) {
	l.statement = append(l.statement[:0], l.insertion.head...)
	if l.encoder == nil {
		l.statement = append(l.statement, l.around[0]...)
	} else if l.statement, _, err = l.encoder.AppendRow(l.statement, batch, i); err != nil {
		return false, fmt.Errorf("%w: %w", errUnencodable, err)
	} else {
		l.statement = l.statement[:len(l.statement)-1] // the comma
	}

	l.statement = append(l.statement, l.insertion.tail...)
	rows, err := l.db.QueryContext(ctx, viewString(l.statement))
	if err != nil {
		return false, err
	}
	defer rows.Close()

	columns, err := rows.ColumnTypes()
	if err != nil {
		return false, err
	}

	values, targets := scanTargets(len(columns))
	if !rows.Next() {
		return false, rows.Err()
	}

	if err := rows.Scan(targets...); err != nil {
		return false, err
	}

	l.answer = appendAnswer(l.answer[:0], columns, values)
	for rows.Next() { // a query that writes has to end
	}

	return true, rows.Err()
}

// scanTargets returns room for the values of a row, and pointers to them.
func scanTargets(columns int) (values, targets []any) {
	values, targets = make([]any, columns), make([]any, columns)
	for n := range values {
		targets[n] = &values[n]
	}

	return values, targets
}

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

		return jsontext.AppendString(dst, bytes.ToValidUTF8(v, []byte("\uFFFD")))
	}

	return appendValue(dst, fmt.Append(nil, value), typ)
}
