package httpbulk

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// change is what a message does to a document.
type change int

const (
	changeWrite change = iota
	changeMerge        // sets some fields
	changeDelete
	changeDeleteAlone // in a request of its own (Config.deleteOnePath)
	changeRewrite
	changeTruncate
	changeNothing
)

// entry is the part of a request that comes from one message.
type entry struct {
	index       int // of the message
	change      change
	destination string   // "" without a template
	from, to    int      // in encoder.text
	round       int      // see groupMerges
	rewrite     *rewrite // of changeRewrite
}

func (e entry) size() int { return e.to - e.from }

// frame is the part of a request that is the same for all entries of a change.
type frame struct {
	method, path, contentType string
	head, separator, tail     string
	isInPath                  bool // the entries replace {ids}, and there is no body
	namesDocument             bool // they do so in the path, not in the query
	result                    Result
}

const (
	typeJSON   = "application/json"
	typeNDJSON = "application/x-ndjson"
)

func (u *Upsert) frame() frame {
	f := frame{method: u.Method, path: u.Path, contentType: cmp.Or(u.ContentType, typeNDJSON), result: u.Result}
	if u.Format == "json_array" {
		f.contentType = cmp.Or(u.ContentType, typeJSON)
		f.setArray(u.Envelope, "{documents}")
	}

	return f
}

func (d *Delete) frame() frame {
	f := frame{method: d.Method, path: d.Path, contentType: typeNDJSON, result: d.Result}
	switch {
	case d.idsInPath():
		before, _, _ := strings.Cut(d.Path, "{ids}")
		f.isInPath, f.namesDocument, f.separator = true, !strings.Contains(before, "?"), ","
	case d.Line == "":
		f.contentType = typeJSON
		f.setArray(d.Envelope, "{ids}")
	}

	return f
}

func (f *frame) setArray(envelope, mark string) {
	before, after, _ := strings.Cut(envelope, mark)
	f.head, f.separator, f.tail = before+"[", ",", "]"+after
}

// encoder turns messages into entries, and entries into requests.
type encoder struct {
	config *Config
	frames [changeDeleteAlone + 1]frame
	render route.RenderOptions
	names  *destination.Names // nil: the paths are fixed

	// Templates are nil if they are not set.
	operation, nestedID *route.Template
	wrappers            [changeMerge + 1]wrapper

	key      []string // see Config.changeKey
	settings changes.ApplySettings
	readers  map[string]*changes.Reader // by destination
	log      *slog.Logger
	warned   map[string]bool

	text    []byte // of all entries since reset
	scratch []byte
}

// wrapper has the templates around each document.
type wrapper struct{ action, before, after *route.Template }

func newEncoder(s *sink, claim connectors.Claim) (*encoder, error) {
	c, identity := s.config, claim.Identity()
	e := &encoder{
		config: c, render: route.RenderOptions{JSON: true, Identity: identity}, log: claim.Log, warned: map[string]bool{},
		key: c.changeKey(), settings: changes.ApplySettings{Operation: c.capturedOperation()}, readers: map[string]*changes.Reader{},
	}
	if s.destinations != nil {
		e.names = s.destinations.NewNames(identity, s.limit)
	}

	var errs []error
	compile := func(text string) *route.Template {
		if text == "" {
			return nil
		}

		template, err := route.CompileTemplate(text)
		errs = append(errs, err)
		return template
	}

	e.operation = compile(c.Operation)
	for change, upsert := range [...]*Upsert{changeWrite: c.Upsert, changeMerge: c.requests.merge} {
		if upsert != nil {
			before, after, _ := strings.Cut(upsert.Document, "{document}")
			e.frames[change], e.wrappers[change] = upsert.frame(), wrapper{compile(upsert.Action), compile(before), compile(after)}
		}
	}

	if c.Delete != nil {
		e.frames[changeDelete] = c.Delete.frame()
		e.frames[changeDeleteAlone] = frame{method: c.Delete.Method, path: c.deleteOnePath, isInPath: true}
		e.nestedID, _ = route.CompilePath(c.Delete.IDField) // a name that isn't a path can still be a field
	}

	return e, errors.Join(errs...)
}

func (e *encoder) reset() { e.text = e.text[:0] }

// appendRequest appends entries of one change, with their frame.
func (e *encoder) appendRequest(dst []byte, entries []entry) []byte {
	frame := e.frames[entries[0].change]
	dst = append(dst, frame.head...)
	for n, entry := range entries {
		if n > 0 {
			dst = append(dst, frame.separator...)
		}

		dst = append(dst, e.text[entry.from:entry.to]...)
	}

	return append(dst, frame.tail...)
}

// encode returns the entry of message m. An error means that the message is bad.
func (e *encoder) encode(batch *message.Batch, m int) (result entry, err error) {
	result = entry{index: m, from: len(e.text)}
	if result.change, err = e.changeOf(batch, m); err != nil || result.change == changeNothing {
		return result, err
	}

	payload := bytes.TrimSpace(batch.Payload(m))
	if result.change == changeWrite && (len(payload) == 0 || payload[0] != '{' || !jsontext.Valid(payload)) {
		return result, jsontext.HintAtParse(errors.New("the payload is not a JSON object"), payload)
	}

	if result.destination, err = e.destinationOf(batch, m); err != nil {
		if result.change == changeDelete {
			err = fmt.Errorf("%w (if the delete has only a key: in PostgreSQL, %s)", err, wholeRowsHint)
		}

		return result, err
	}

	edit, err := e.readEdit(batch, m, result.destination)
	switch {
	case result.change == changeDelete:
		result.change, err = e.appendID(e.findID(batch, m))
	case err != nil || result.change == changeTruncate:
	case edit != nil && (edit.OldKey != nil || len(edit.Omitted) > 0):
		err = e.appendUpdate(&result, batch, edit)
	default:
		err = e.appendDocument(changeWrite, payload, batch, m)
	}

	result.to = len(e.text)
	return result, err
}

func (e *encoder) destinationOf(batch *message.Batch, m int) (name string, err error) {
	if e.names != nil {
		name, _, err = e.names.Of(batch, m)
	}

	return name, err
}

// appendDocument appends a JSON object that stands for message m.
func (e *encoder) appendDocument(change change, payload []byte, batch *message.Batch, m int) error {
	render := func(template *route.Template) (ok bool) {
		if template == nil {
			return true
		}

		e.text, ok = template.Append(e.text, batch, m, e.render)
		return ok
	}

	upsert, around := e.config.Upsert, e.wrappers[change]
	if around.action != nil {
		if !render(around.action) {
			return fmt.Errorf("a value of upsert.action is missing: %s", upsert.Action)
		}

		e.text = append(e.text, '\n')
	}

	isLine, isComplete := upsert.Format != "json_array", render(around.before)
	if isLine && bytes.ContainsAny(payload, "\r\n") {
		e.text = jsontext.AppendCompact(e.text, payload)
	} else {
		e.text = append(e.text, payload...)
	}

	if !render(around.after) || !isComplete {
		return fmt.Errorf("a value of upsert.document is missing: %s", upsert.Document)
	}

	if isLine {
		e.text = append(e.text, '\n')
	}

	return nil
}

// findID returns the field delete.id_field of message m. A name with dots may lead into objects.
func (e *encoder) findID(batch *message.Batch, m int) (id gjson.Result) {
	payload := batch.Payload(m)
	if e.config.Delete == nil || !jsontext.Valid(payload) {
		return id
	}

	if start, end := jsontext.FindMember(payload, e.config.Delete.IDField); end > 0 {
		return gjson.ParseBytes(payload[start:end])
	}

	if e.nestedID != nil {
		id, _ = e.nestedID.Value(batch, m, e.render.Identity)
	}

	return id
}

func isID(value gjson.Result) bool { return value.Type == gjson.String || value.Type == gjson.Number }

// idText returns an id without quotes. A number keeps its spelling.
func idText(id gjson.Result) string {
	if id.Type == gjson.String {
		return id.Str
	}

	return id.Raw
}

// appendID appends an id that is to be deleted.
func (e *encoder) appendID(id gjson.Result) (change, error) {
	remove := e.config.Delete
	if !isID(id) {
		return 0, fmt.Errorf("the field %s has no id to delete", remove.IDField)
	}

	before, after, _ := strings.Cut(remove.Line, "{id}")
	switch {
	case remove.idsInPath() && remove.Line == "":
		return e.appendBareID(idText(id))
	case remove.idsInPath():
		e.text = append(e.text, escapeValue(before+id.Raw+after)...)
	case remove.Line == "":
		e.text = append(e.text, id.Raw...)
	default:
		e.text = append(append(append(append(e.text, before...), id.Raw...), after...), '\n')
	}

	return changeDelete, nil
}

// appendBareID appends an id to a URL, where no quotes protect it. It must not address other documents.
func (e *encoder) appendBareID(id string) (change, error) {
	path, change := e.config.Delete.Path, changeDelete
	if e.config.deleteOnePath != "" && !isPlainName(id, "._-") {
		path, change = e.config.deleteOnePath, changeDeleteAlone
	}

	before, _, _ := strings.Cut(path, "{ids}")
	var syntax string
	switch {
	case change == changeDeleteAlone:
	case strings.HasSuffix(before, "/") || strings.HasSuffix(before, "="):
		syntax = ",*"
	default:
		syntax = ",*()[]&|'\"`\\" // the ids are part of a filter
	}

	switch at := strings.IndexAny(id, syntax); {
	case id == "":
		return 0, errors.New("the id to delete is empty")
	case at >= 0:
		return 0, fmt.Errorf("the id %.100q has %q, which could address other documents (quote the ids with delete.line, or send them in the body)", id, id[at:at+1])
	case !strings.Contains(before, "?") && leavesDirectory(id):
		return 0, pathError(id)
	}

	e.text = append(e.text, escapeValue(id)...)
	return change, nil
}

func pathError(id string) error {
	return fmt.Errorf("the id %.100q would change the path of the request", id)
}

// leavesDirectory reports whether a value in a path could lead to its parent. Escaping doesn't prevent
// that, because some proxies decode a path and then resolve its dots.
func leavesDirectory(value string) bool {
	segments := strings.FieldsFunc(value, func(r rune) bool { return r == '/' || r == '\\' })
	return slices.Contains(segments, "..") || strings.Trim(value, `./\`) == ""
}

// isPlainName reports whether a name has only ASCII letters, digits and the given characters.
func isPlainName(name, allowed string) bool {
	return !strings.ContainsFunc(name, func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && !strings.ContainsRune(allowed, r)
	})
}

// escapeValue escapes a value so that it means the same in a path and in a query.
func escapeValue(value string) string { return strings.ReplaceAll(url.QueryEscape(value), "+", "%20") }
