package clickhouse

import (
	"bytes"
	"context"
	"fmt"
	"net/url"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// finder is a connectors.ReplyWriter that answers with rows.
type finder struct {
	*client
	statement *route.SQL
	keyed     *keyedQuery // nil if each message needs its own query
	identity  message.Identity

	life wait.Lifetime
}

func (c *client) newFinder(claim connectors.Claim) (connectors.Writer, error) {
	statement, err := route.ParseSQLOf(message.SystemClickHouse, c.config.LookupQuery)
	if err != nil {
		return nil, connectors.Permanent(c.wrapError("lookup_query", err), "")
	}

	return &finder{client: c.through(c.Unguarded()), statement: statement, keyed: newKeyedQuery(statement), identity: claim.Identity(), life: wait.NewLifetime()}, nil
}

func lookupSettings() url.Values { return url.Values{"output_format_json_quote_64bit_integers": {"0"}} }

// Close implements connectors.Writer.
func (f *finder) Close() error { return f.life.Close() }

// WritesConcurrently implements connectors.ConcurrentWriter.
func (f *finder) WritesConcurrently() {}

// Write has nothing to do.
func (f *finder) Write(context.Context, *message.Batch, int, int) error { return nil }

// finderQueries is how many queries a batch runs at a time.
const finderQueries = 16

// WriteReply implements connectors.ReplyWriter. A query without a result has no answer.
func (f *finder) WriteReply(ctx context.Context, batch *message.Batch, i, j int, replies *message.Batch) error {
	ctx, cancel := f.life.Limit(ctx)
	defer cancel()

	found, faults := make([][]byte, j-i), make([]error, j-i)
	answered := i
	if f.keyed != nil && j-i > 1 {
		answered += f.askTogether(ctx, batch, i, found)
	}

	group, ctx := panics.WithContext(ctx)
	group.SetLimit(finderQueries)
	for m := answered; m < j; m++ {
		group.Go(func() error {
			text, err := f.Query(ctx, f.render(batch, m), lookupSettings())
			if clickhouse.IsDataError(err) {
				faults[m-i] = err
				return nil
			}

			if err != nil {
				return err
			}

			found[m-i], err = firstRow(text)
			return err
		})
	}

	if err := group.Wait(); err != nil {
		return f.wrapError("lookup_query", err)
	}

	var refused connectors.RowsError
	for n, answer := range found {
		if faults[n] != nil {
			refused.Add(i+n, dataError(faults[n]))
		} else if len(answer) > 0 {
			msg := batch.Msg(i + n)
			replies.Append(answer, msg.Ordinal, msg.Next)
		}
	}

	return refused.AsError()
}

// render returns the query with the values of a message as literals.
func (f *finder) render(batch *message.Batch, m int) string {
	var b strings.Builder
	for n, segment := range f.statement.Segments {
		if n > 0 {
			value, ok := f.statement.Tokens[n-1].Value(batch, m, f.identity)
			b.WriteString(" " + literal(value, ok)) // "--5" would be a comment
		}

		b.WriteString(segment)
	}

	return fmt.Sprintf("SELECT * FROM (%s\n) LIMIT 1 FORMAT JSONEachRow", strings.TrimRight(b.String(), "; \n\t"))
}

func literal(value gjson.Result, ok bool) string {
	switch {
	case !ok || value.Type == gjson.Null:
		return "NULL"
	case (value.Type == gjson.Number || value.IsBool()) && gjson.Valid(value.Raw): // the payload may not be JSON
		return value.Raw
	}

	return clickhouse.QuoteText(value.String())
}

// firstRow returns the first line of an answer, unless the server has written an error in its place.
func firstRow(answer []byte) ([]byte, error) {
	row, _, _ := bytes.Cut(answer, []byte("\n"))
	if len(answer) == 0 || bytes.HasPrefix(row, []byte("{")) && !bytes.HasPrefix(row, []byte(`{"exception": "Code: `)) {
		return row, nil
	}

	if late := clickhouse.FindException(answer); late != nil {
		return nil, late
	}

	return nil, fmt.Errorf("the answer is not a row: %.100q", answer)
}
