package clickhouse

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"sync"
	"unicode/utf8"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/jsontext"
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
	name  []byte // as a JSON string
	value *route.Template
}

func (s *sink) openWriter(_ context.Context, claim connectors.Claim) (connectors.Writer, error) {
	if s.config.LookupQuery != "" {
		return s.newFinder(claim)
	}

	w := &writer{client: s.client, gate: claim.Gate, identity: claim.Identity()}
	for _, name := range slices.Sorted(maps.Keys(s.config.Columns)) {
		value, err := route.CompileTemplate(s.config.Columns[name])
		if err != nil {
			return nil, connectors.Permanent(s.wrapError("columns."+name, err), "")
		}

		w.columns = append(w.columns, column{jsontext.AppendString(nil, []byte(name)), value})
	}

	w.life = wait.NewLifetime()
	return w, nil
}

// writer is a connectors.PlainWriter and a connectors.ConcurrentWriter.
type writer struct {
	*client
	columns  []column
	gate     func() error
	identity message.Identity
	spare    sync.Pool // of *rows

	life wait.Lifetime
}

// rows are encoded messages, one JSON object per line.
type rows struct {
	text       []byte
	ends       []int // of each row
	messages   []int // index in the batch
	compressor compressor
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
	if err := w.gate(); err != nil {
		return err
	}

	ctx, cancel := w.life.Limit(ctx)
	defer cancel()

	r, _ := w.spare.Get().(*rows)
	if r == nil {
		r = &rows{}
	}

	defer w.spare.Put(r)
	r.text, r.ends, r.messages = r.text[:0], r.ends[:0], r.messages[:0]

	var refused connectors.RowsError
	for ; i < j; i++ {
		from := len(r.text)
		text, err := w.appendRow(r.text, batch, i)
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

// appendRow appends a message as a JSON object.
func (w *writer) appendRow(dst []byte, batch *message.Batch, i int) ([]byte, error) {
	if w.columns == nil {
		payload := batch.Payload(i)
		if at, problem := jsontext.Check(payload); problem != jsontext.OK {
			return dst, fmt.Errorf("the payload is not JSON: %s at byte %d (set columns for other payloads)", problem, at)
		}

		if payload[jsontext.SkipSpace(payload, 0)] != '{' {
			return dst, errors.New("the payload is not a JSON object (set columns for other payloads)")
		}

		return append(dst, payload...), nil
	}

	dst = append(dst, '{')
	for _, c := range w.columns {
		value, ok := c.value.Value(batch, i, w.identity)
		if !ok {
			continue
		}

		if dst[len(dst)-1] != '{' {
			dst = append(dst, ',')
		}

		dst = append(append(dst, c.name...), ':')
		switch text := value.String(); {
		case value.Raw != "":
			dst = append(dst, value.Raw...)
		case !utf8.ValidString(text):
			return dst, fmt.Errorf("the value of column %s is not UTF-8", c.name)
		default:
			dst = jsontext.AppendString(dst, []byte(text))
		}
	}

	return append(dst, '}'), nil
}

// insert inserts rows [i, j). The server refuses an insert as a whole, so it is bisected until the bad
// rows are found.
func (w *writer) insert(ctx context.Context, batch *message.Batch, r *rows, i, j int, refused *connectors.RowsError) error {
	if i == j {
		return nil
	}

	parameters := url.Values{
		"query":                      {"INSERT INTO " + w.config.tableName() + " FORMAT JSONEachRow"},
		"insert_deduplication_token": {w.token(batch, r.messages[i:j])},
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
