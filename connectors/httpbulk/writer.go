package httpbulk

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/jsontext"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// writer is a connectors.PlainWriter. It sends one request after the other, so that the documents
// change in the order of the messages.
type writer struct {
	*sink
	claim     connectors.Claim
	render    route.RenderOptions
	operation *route.Template // nil: each message is a document
	action    *route.Template // nil: no lines before the documents
	// before and after are the templates around each document, or nil.
	before, after *route.Template

	life wait.Lifetime

	// Memory that the next Write reuses.
	results []error // of each message
	body    []byte
	rows    []int // of results, whose documents are in body
}

func newWriter(s *sink, claim connectors.Claim) (*writer, error) {
	w := &writer{sink: s, claim: claim, render: route.RenderOptions{JSON: true, Identity: claim.Identity()}}
	var errs [4]error
	compile := func(n int, text string) (t *route.Template) {
		if text != "" {
			t, errs[n] = route.CompileTemplate(text)
		}

		return t
	}
	w.operation = compile(0, s.config.Operation)
	w.action = compile(1, s.config.Upsert.Action)
	before, after, _ := strings.Cut(s.config.Upsert.Document, "{document}")
	w.before, w.after = compile(2, before), compile(3, after)
	w.life = wait.NewLifetime()
	return w, errors.Join(errs[:]...)
}

// Close implements connectors.Writer.
func (w *writer) Close() error { return w.life.Close() }

// Write implements connectors.PlainWriter.
func (w *writer) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	ctx, cancel := w.life.Limit(ctx)
	defer cancel()

	w.results = w.results[:0]
	for range j - i {
		w.results = append(w.results, errNotSent)
	}

	var stopped error
	for start := i; start < j && stopped == nil; {
		change := w.changeOf(batch, start)
		end := start + 1
		for end < j && w.changeOf(batch, end) == change {
			end++
		}

		stopped = w.writeRun(ctx, batch, run{first: i, from: start, to: end}, change)
		start = end
	}

	if errors.Is(stopped, connectors.ErrGateClosed) {
		return stopped
	}

	var refused connectors.RowsError
	for n, err := range w.results {
		if errors.Is(err, errNotSent) {
			err = stopped // later changes must not overtake the one that failed
		}

		if err != nil {
			refused.Add(i+n, err)
		}
	}

	return refused.AsError()
}

var errNotSent = errors.New("not sent")

// run is a series of messages [from, to) with the same change. first is the first message of the
// Write, and so the one of results[0].
type run struct{ first, from, to int }

// change is what a message does to a document.
type change int

const (
	changeWrite change = iota
	changeDelete
	changeUnknown
)

func (w *writer) changeOf(batch *message.Batch, i int) change {
	if w.operation == nil {
		return changeWrite
	}

	text, _ := w.operation.Append(nil, batch, i, route.RenderOptions{Identity: w.render.Identity})
	operation := string(bytes.TrimSpace(text))
	switch {
	case slices.ContainsFunc(w.config.DeleteValues, func(value string) bool { return strings.EqualFold(value, operation) }):
		return changeDelete
	case strings.EqualFold(operation, "truncate"):
		return changeUnknown
	}

	return changeWrite
}

// writeRun sends the messages of a run. After an error that isn't about a message, it stops.
func (w *writer) writeRun(ctx context.Context, batch *message.Batch, r run, change change) error {
	switch change {
	case changeDelete:
		if w.config.Delete != nil {
			return w.deleteDocuments(ctx, batch, r)
		}

		w.refuseRun(r, "the operation deletes a document, but the endpoint has no delete")
	case changeUnknown:
		w.refuseRun(r, "a truncated table changes no documents: delete them yourself")
	default:
		return w.writeDocuments(ctx, batch, r)
	}

	return nil
}

func (w *writer) refuseRun(r run, reason string) {
	for n := r.from; n < r.to; n++ {
		w.results[n-r.first] = w.dataError(errors.New(reason))
	}
}

func (w *writer) dataError(err error) error {
	return &connectors.Error{Class: connectors.ClassData, Err: fmt.Errorf("route %s: %s: %w", w.spec.Name, w.name, err)}
}

func (w *writer) writeDocuments(ctx context.Context, batch *message.Batch, r run) error {
	head, tail := w.config.Upsert.frame()
	w.startBody(head)
	for n := r.from; n < r.to; n++ {
		mark := len(w.body)
		err := w.appendDocument(batch, n, len(w.rows) > 0)
		if err == nil && len(w.rows) > 0 && len(w.body)+len(tail) > int(w.config.MaxBytes) {
			w.body = w.body[:mark]
			if err := w.sendDocuments(ctx, batch, r.first, tail); err != nil {
				return err
			}

			w.startBody(head)
			mark = len(w.body)
			err = w.appendDocument(batch, n, false)
		}

		if err != nil {
			w.body = w.body[:mark]
			w.results[n-r.first] = w.dataError(err)
			continue
		}

		w.rows = append(w.rows, n-r.first)
	}

	return w.sendDocuments(ctx, batch, r.first, tail)
}

// frame returns what is before and after the documents of a request.
func (u *Upsert) frame() (head, tail string) {
	if u.Format != "json_array" {
		return "", ""
	}

	before, after, _ := strings.Cut(u.Envelope, "{documents}")
	return before + "[", "]" + after
}

func (w *writer) startBody(head string) { w.body, w.rows = append(w.body[:0], head...), w.rows[:0] }

// appendDocument adds message i to the body.
func (w *writer) appendDocument(batch *message.Batch, i int, follows bool) error {
	payload := bytes.TrimSpace(batch.Payload(i))
	if len(payload) == 0 || payload[0] != '{' || !jsontext.Valid(payload) {
		return errors.New("the payload is not a JSON object")
	}

	isArray := w.config.Upsert.Format == "json_array"
	if isArray && follows {
		w.body = append(w.body, ',')
	}

	render := func(template *route.Template) bool {
		if template == nil {
			return true
		}

		var ok bool
		w.body, ok = template.Append(w.body, batch, i, w.render)
		return ok
	}
	if w.action != nil {
		if !render(w.action) {
			return fmt.Errorf("a value of upsert.action is missing: %s", w.config.Upsert.Action)
		}

		w.body = append(w.body, '\n')
	}

	isComplete := render(w.before)
	if !isArray && bytes.IndexByte(payload, '\n') >= 0 {
		w.body = jsontext.AppendCompact(w.body, payload)
	} else {
		w.body = append(w.body, payload...)
	}

	if !render(w.after) || !isComplete {
		return fmt.Errorf("a value of upsert.document is missing: %s", w.config.Upsert.Document)
	}

	if !isArray {
		w.body = append(w.body, '\n')
	}

	return nil
}

// sendDocuments sends the documents in the body.
func (w *writer) sendDocuments(ctx context.Context, batch *message.Batch, first int, tail string) error {
	if len(w.rows) == 0 {
		return nil
	}

	upsert := w.config.Upsert
	contentType := "application/x-ndjson"
	if upsert.Format == "json_array" {
		contentType = "application/json"
	}

	err := w.send(ctx, request{upsert.Method, upsert.Path, cmp.Or(upsert.ContentType, contentType), upsert.Result}, append(w.body, tail...), w.rows)
	var answer *statusError
	if !upsert.SplitOnReject || len(w.rows) == 1 || !errors.As(err, &answer) || !isAboutContent(answer.status) {
		return w.settle(err, w.rows)
	}

	// One of the documents is at fault. Bisect the request to find it.
	rows := slices.Clone(w.rows)
	for _, half := range [][]int{rows[:len(rows)/2], rows[len(rows)/2:]} {
		if err := w.resend(ctx, batch, first, half, tail); err != nil {
			return err
		}
	}

	return nil
}

func (w *writer) resend(ctx context.Context, batch *message.Batch, first int, rows []int, tail string) error {
	head, _ := w.config.Upsert.frame()
	w.startBody(head)
	for _, row := range rows {
		if err := w.appendDocument(batch, first+row, len(w.rows) > 0); err != nil {
			return err // unexpected: the same document was encoded before
		}

		w.rows = append(w.rows, row)
	}

	return w.sendDocuments(ctx, batch, first, tail)
}

// isAboutContent reports whether a request was refused for its documents.
func isAboutContent(status int) bool {
	return status == http.StatusBadRequest || status == http.StatusConflict || status == http.StatusRequestEntityTooLarge || status == http.StatusUnprocessableEntity
}

// settle stores the result of a request for its rows. It returns an error that isn't about them.
func (w *writer) settle(err error, rows []int) error {
	if err != nil {
		err = w.wrapError("write", err)
		if connectors.Classify(err) != connectors.ClassData {
			return err
		}
	}

	for _, row := range rows {
		if errors.Is(w.results[row], errNotSent) {
			w.results[row] = err
		}
	}

	return nil
}

func (w *writer) deleteDocuments(ctx context.Context, batch *message.Batch, r run) error {
	remove := w.config.Delete
	var ids []string // JSON
	flush := func() error {
		if len(ids) == 0 {
			return nil
		}

		path, body, contentType := remove.request(ids)
		err := w.send(ctx, request{remove.Method, path, contentType, remove.Result}, body, w.rows)
		ids = ids[:0]
		return w.settle(err, w.rows)
	}

	w.startBody("")
	for n := r.from; n < r.to; n++ {
		var id gjson.Result
		if payload := batch.Payload(n); jsontext.Valid(payload) {
			start, end := jsontext.FindMember(payload, remove.IDField)
			id = gjson.ParseBytes(payload[start:end])
		}

		switch {
		case id.Type != gjson.String && id.Type != gjson.Number:
			w.results[n-r.first] = w.dataError(fmt.Errorf("the field %s has no id to delete", remove.IDField))
			continue
		case id.Type == gjson.String && remove.idsInPath() && remove.Line == "" && strings.Contains(id.Str, ","):
			w.results[n-r.first] = w.dataError(fmt.Errorf("the id %q has a comma, which the path can't express", id.Str))
			continue
		}

		ids, w.rows = append(ids, id.Raw), append(w.rows, n-r.first)
		if len(ids) == remove.MaxIDs {
			if err := flush(); err != nil {
				return err
			}

			w.startBody("")
		}
	}

	return flush()
}

// request returns what deletes the ids, which are JSON.
func (d *Delete) request(ids []string) (path string, body []byte, contentType string) {
	if d.idsInPath() {
		for i, id := range ids {
			if d.Line != "" {
				id = strings.Replace(d.Line, "{id}", id, 1)
			} else {
				id = gjson.Parse(id).String()
			}

			ids[i] = url.QueryEscape(id)
		}

		return strings.Replace(d.Path, "{ids}", strings.Join(ids, ","), 1), nil, ""
	}

	if d.Line == "" {
		before, after, _ := strings.Cut(d.Envelope, "{ids}")
		return d.Path, []byte(before + "[" + strings.Join(ids, ",") + "]" + after), "application/json"
	}

	for _, id := range ids {
		body = append(append(body, strings.Replace(d.Line, "{id}", id, 1)...), '\n')
	}

	return d.Path, body, "application/x-ndjson"
}

// request is one of the configured requests.
type request struct {
	method, path, contentType string
	result                    Result
}

// send sends a request and reads its result. The returned error applies to all rows. Errors of
// individual rows are in results.
func (w *writer) send(ctx context.Context, r request, body []byte, rows []int) error {
	if err := w.claim.Gate(); err != nil {
		return err
	}

	body, err := w.compress(body)
	if err != nil {
		return err
	}

	answer, err := w.call(ctx, r.method, r.path, r.contentType, body)
	switch {
	case err != nil:
		return err
	case r.result.Lines != nil:
		return w.readLines(r.result.Lines, answer, rows)
	case r.result.Items != nil:
		return w.readItems(r.result.Items, answer, rows)
	case r.result.Job != nil:
		return w.awaitJob(ctx, r.result.Job, answer)
	}

	return nil
}

func (w *writer) compress(body []byte) ([]byte, error) {
	if w.config.Compression == "none" || body == nil {
		return body, nil
	}

	return httpclient.Compress(w.config.Compression, body)
}
