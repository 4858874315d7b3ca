package clickhouse

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

type sink struct{ *client }

func newSink(config any, site connectors.Site) (connectors.Sink, error) {
	client, err := newClient(config.(*Config), site.Spec)
	if err != nil {
		return nil, err
	}

	if client.config.LookupQuery != "" && site.Leg != "" {
		return nil, connectors.Permanent(client.wrapError("lookup_query", errors.New("it only answers requests and writes nothing")), "use this output in request.to")
	}

	return &sink{client}, nil
}

// Prepare implements connectors.Sink.
func (s *sink) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	return connectors.OpenFunc(s.openWriter), s.Check(ctx)
}

// column is a column with its value.
type column struct {
	name  string
	value *route.Template
	field string // the top-level field that is the whole value, or ""
}

func (s *sink) openWriter(_ context.Context, claim connectors.Claim) (connectors.Writer, error) {
	if s.config.LookupQuery != "" {
		return s.newFinder(claim)
	}

	w := &writer{client: s.client, claim: claim, identity: claim.Identity()}
	for _, name := range slices.Sorted(maps.Keys(s.config.Columns)) {
		value, err := route.CompileTemplate(s.config.Columns[name])
		if err != nil {
			return nil, connectors.Permanent(s.wrapError("columns."+name, err), "")
		}

		field := ""
		if namespace, _, _ := value.Single(); namespace == "payload" {
			field, _ = value.Tokens()[0].Member()
		}

		w.columns = append(w.columns, column{name, value, field})
	}

	w.life = wait.NewLifetime()
	return w, nil
}

// writer is a connectors.PlainWriter and a connectors.ConcurrentWriter.
type writer struct {
	*client
	columns  []column
	claim    connectors.Claim
	identity message.Identity
	spare    sync.Pool // of *rows
	target   atomic.Pointer[target]
	dropped  connectors.DroppedLog

	life wait.Lifetime
}

// rows are encoded messages, one JSON object per line.
type rows struct {
	text       []byte
	ends       []int // of each row
	messages   []int // index in the batch
	compressor compressor
	encoder    rowEncoder
}

func (r *rows) slice(i, j int) []byte {
	from := 0
	if i > 0 {
		from = r.ends[i-1]
	}

	return r.text[from:r.ends[j-1]]
}

// Close implements connectors.Writer.
func (w *writer) Close() error { return w.life.Close() }

// WritesConcurrently implements connectors.ConcurrentWriter.
func (w *writer) WritesConcurrently() {}

// Write implements connectors.PlainWriter.
func (w *writer) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	ctx, cancel := w.life.Limit(ctx)
	defer cancel()

	table, err := w.readTarget(ctx)
	if err != nil {
		return w.wrapError("look at table "+w.config.Table, err)
	}

	if err := w.claim.Gate(); err != nil {
		return err
	}

	r, _ := w.spare.Get().(*rows)
	if r == nil {
		r = &rows{encoder: rowEncoder{writer: w}}
		r.encoder.Target, r.encoder.OnInexact = message.SystemClickHouse, w.config.OnInexact
	}

	defer w.spare.Put(r)
	r.encoder.useTarget(table)
	r.text, r.ends, r.messages = r.text[:0], r.ends[:0], r.messages[:0]

	var refused connectors.RowsError
	for ; i < j; i++ {
		from := len(r.text)
		text, err := r.encoder.appendRow(r.text, batch, i)
		if err != nil {
			r.text = text[:from]
			refused.Add(i, dataError(err))
			continue
		}

		r.text = append(text, '\n')
		r.ends, r.messages = append(r.ends, len(r.text)), append(r.messages, i)
	}

	if err := w.insert(ctx, batch, r, 0, len(r.ends), &refused); err != nil {
		return w.wrapError("insert into "+w.config.Table, err)
	}

	return refused.AsError()
}

func dataError(err error) error { return &connectors.Error{Class: connectors.ClassData, Err: err} }

// insert inserts rows [i, j). The server refuses an insert as a whole, so it is bisected until the bad
// rows are found.
func (w *writer) insert(ctx context.Context, batch *message.Batch, r *rows, i, j int, refused *connectors.RowsError) error {
	if i == j {
		return nil
	}

	parameters := url.Values{
		"query":                      {"INSERT INTO " + w.config.tableName() + " FORMAT JSONEachRow"},
		"insert_deduplication_token": {w.token(batch, r.messages[i:j])},
		"date_time_input_format":     {"best_effort"}, // for the Z of times in UTC
	}
	if r.encoder.target.hasFloats {
		parameters.Set("precise_float_parsing", "1") // the fast parser misses a third of all doubles by one bit
	}

	if w.config.AsyncInsert {
		parameters.Set("async_insert", "1")
		parameters.Set("wait_for_async_insert", "0")
		if w.config.WaitForAsync {
			parameters.Set("wait_for_async_insert", "1")
		}
	}

	response, err := w.post(ctx, parameters, w.compress(&r.compressor, r.slice(i, j)))
	switch {
	case err == nil:
		return response.Close()
	case !isDataError(err):
		return err
	case j-i == 1:
		refused.Add(r.messages[i], dataError(err))
		return nil
	}

	middle := (i + j) / 2
	if err := w.insert(ctx, batch, r, i, middle, refused); err != nil {
		return err
	}

	return w.insert(ctx, batch, r, middle, j, refused)
}

// token names the records of an insert. Tables that keep tokens drop a repeated insert. Without
// a token, they would also drop another insert with equal rows.
func (w *writer) token(batch *message.Batch, messages []int) string {
	first, last := messages[0], messages[len(messages)-1]
	part, _ := batch.Meta(first, route.PartKey) // the messages of a record share its number
	return fmt.Sprintf("%s.%s-%d/%d", w.identity.AppendRecord(nil, batch.Msg(first).Ordinal), part, batch.Msg(last).Ordinal, len(messages))
}
