package lookup

import (
	"context"
	"errors"
	"sync"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/repeated"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/encode"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/output"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

// errNoAnswer ends a lookup whose results don't match its queries.
var errNoAnswer = errors.New("the server sent no result")

// postgresLookup answers messages. It borrows a connection for each batch.
type postgresLookup struct {
	out     *output.Postgres
	query   *postgres.Statement
	types   []tableinfo.ColumnType
	formats []int16
	shared  string // see sharedQuery
	claim   connectors.Claim
	encoder *encode.StatementEncoder // nil if the query has no token

	life wait.Lifetime

	busy   sync.Mutex // guards the rest
	conn   *postgres.Conn
	row    []byte   // scratch
	values [][]byte // scratch
}

var _ connectors.ReplyWriter = (*postgresLookup)(nil)

func preparePostgres(ctx context.Context, out *output.Postgres) (connectors.Prepared, error) {
	l := &postgresLookup{out: out, shared: sharedQuery(out.Config.Statement()), life: wait.NewLifetime()}
	// A query that writes needs the WITH, too: it can't be a subquery.
	query := "WITH answer AS (" + out.Config.Statement().SQL + "\n) SELECT row_to_json(answer)::text FROM answer LIMIT 1"
	err := out.Inspect(ctx, func(conn *pgx.Conn) error {
		description, err := conn.PgConn().Prepare(ctx, "", query, nil)
		if err == nil {
			l.query = postgres.NewStatement(query, description.ParamOIDs, nil)
		}

		if err == nil && len(description.ParamOIDs) > 0 {
			l.types, err = tableinfo.ReadParameterTypes(ctx, conn, description.ParamOIDs)
		}

		return out.WrapError("prepare the lookup_query", err)
	})
	if err != nil {
		return nil, err
	}

	for _, typ := range l.types {
		l.formats = append(l.formats, encode.FormatOf(typ.OID))
	}

	return l, nil
}

func (l *postgresLookup) Session() string { return "" }

// Open implements connectors.Prepared.
func (l *postgresLookup) Open(_ context.Context, claim connectors.Claim) (connectors.Writer, error) {
	l.claim = claim
	if l.types != nil {
		l.encoder = encode.NewStatementEncoder(l.out.Config.Statement(), l.types, false, claim.Identity())
		l.encoder.Configure(l.out.Config, nil)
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
	if l.conn, err = l.out.Client.Acquire(ctx); err != nil {
		return l.out.WrapError("connect", err)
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
			return l.out.WrapError("look up", err)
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

			l.values = encode.AppendParameters(l.values, l.row)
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
				if refusal = repeated.CheckRow(result.Values()[0]); refusal == nil {
					replies.Append(result.Values()[0], msg.Ordinal, msg.Next)
				}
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
			refusal = output.WithDetail(err)
		}
	}
}
