package edit

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/text/fieldpath"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware/internal/jsonfield"
	"github.com/mqbridge/mqb/middleware/internal/textparse"
	"github.com/mqbridge/mqb/route"
)

type parseConfig struct {
	Format  string `yaml:"format" short:"true" doc:"combined, common, logfmt or value. In logfmt, a line needs one key=value, a key without a value is true, and the second id becomes id_2. A single value keeps its spelling if it is valid JSON, is null if it is empty, and is otherwise a string, such as 007."`
	Pattern string `yaml:"pattern" template:"literal" doc:"In place of format: a regular expression in the syntax of RE2, with named groups. A dot also matches line ends. It may match a part of the text. A group that is not used is null."`
	From    string `yaml:"from" alias:"field" template:"true" doc:"The text to read: a field, or a template. The record then keeps its fields, unless the result has their names. Without it, the result replaces the payload. A record that lacks the field is bad."`
	Into    string `yaml:"into" doc:"The field for the result. Without it, the fields of the result are at the top level, and a single value is in the field value."`

	pattern *textparse.Pattern
	source  source
	into    *target // nil for the top level
	// columns are the top-level fields of each result. It is nil if only the text knows them.
	columns []message.Column
}

const parseFormats = "combined, common, logfmt or value"

func (*parseConfig) Summary() string {
	return "Turns text into fields, for example `parse: combined` or `parse: {pattern: '^(?<level>\\w+) (?<message>.*)'}`. A text that doesn't match is a bad record. " +
		"See [Turn lines into fields](../../guides/logs.md#turn-lines-into-fields).\n\n" +
		"| Format | Reads |\n|---|---|\n| `combined`, `common` | the access log of nginx or Apache |\n" +
		"| `logfmt` | `level=info msg=\"it works\"` |\n| `value` | a single value, such as `21.5` or `ON` |"
}

func (c *parseConfig) FromScalar(text string) error {
	c.Format = text
	return nil
}

func (c *parseConfig) Validate() (err error) {
	switch {
	case (c.Format == "") == (c.Pattern == ""):
		return &route.ConfigError{Msg: "needs either format or pattern", Hint: "the formats are " + parseFormats}
	case c.Pattern != "":
		if c.pattern, err = textparse.CompilePattern(c.Pattern); err != nil {
			return &route.ConfigError{Field: "pattern", Msg: err.Error()}
		}
	case c.newParser() == nil:
		return &route.ConfigError{Field: "format", Msg: fmt.Sprintf("%q is not a format", c.Format), Hint: "use " + parseFormats + "; for other text, write parse: {pattern: …}"}
	}

	if c.From != "" {
		key := setKeyConfig{From: c.From} // it takes the same spellings
		if err := key.Validate(); err != nil {
			return err
		}

		c.source = key.source
	}

	if c.into, c.columns = nil, c.newParser().Columns(); c.Into != "" || c.Format == "value" {
		c.into = new(newTarget(cmp.Or(c.Into, "value")))
	}

	if c.into != nil && c.into.nested.hasAny() {
		return &route.ConfigError{Field: "into", Msg: "can't have *", Hint: "name one field"}
	}

	return nil
}

// Remarks implements route.Remarker.
func (c *parseConfig) Remarks(route.Side) []string { return fieldpath.Remarks(fieldpath.Edit, c.Into) }

// newParser returns nil for an unknown format.
func (c *parseConfig) newParser() textparse.Parser {
	switch c.Format {
	case "":
		return c.pattern
	case "common", "combined":
		return &textparse.AccessLog{IsCombined: c.Format == "combined"}
	case "logfmt":
		return &textparse.Logfmt{}
	case "value":
		return textparse.Value{}
	}

	return nil
}

func (c *parseConfig) capabilities() route.MiddlewareCapabilities {
	return editCapabilities(true, c.source.varies)
}

// mayChange reports whether the step may write a top-level field. "" stands for any.
func (c *parseConfig) mayChange(name string) bool {
	if c.From != "" && c.into != nil {
		return c.into.mayChange(route.KeyPart{Namespace: "payload", Name: name})
	}

	return c.From == "" || name == "" || c.columns == nil ||
		slices.ContainsFunc(c.columns, func(column message.Column) bool { return changes.SameName(column.Name, name) })
}

// TraceKey implements route.KeyTracer.
func (c *parseConfig) TraceKey(part route.KeyPart) ([]route.KeyPart, bool) {
	switch {
	case part.Namespace != "payload" || !c.mayChange(part.Name):
		return []route.KeyPart{part}, true
	case c.From == "":
		return []route.KeyPart{route.WholePayload()}, true
	}

	return append([]route.KeyPart{part}, c.source.reads...), !c.source.varies
}

// ComputesFrom implements route.FieldComputer.
func (c *parseConfig) ComputesFrom() (fields []string) {
	for _, part := range c.source.reads {
		if part.Namespace == "payload" {
			fields = append(fields, part.Name)
		}
	}

	return fields
}

// FieldAfter implements deleteguard.FieldKeeper.
func (c *parseConfig) FieldAfter(name string) (string, bool) { return name, !c.mayChange(name) }

// NeededFields implements route.FieldNeeder.
func (c *parseConfig) NeededFields() []route.NeededField { return neededBySources(c.source) }

func (c *parseConfig) open(w worker) connectors.Middleware {
	p := &textParser{parseConfig: c, parser: c.newParser(), putter: putter{overwrites: true}, evaluator: evaluator{identity: w.identity}}
	if c.From == "" {
		step := newEditor(w, p, nil, "")
		step.record.takesText = true

		return step
	}

	p.inputs = changes.NewInputCheck(w.stage.path, c)

	return changes.TrackKeys(newEditor(w, p, nil, ""), c, w.stage.path)
}

// textParser is the operation of parse.
type textParser struct {
	*parseConfig
	parser    textparse.Parser
	putter    putter
	evaluator evaluator
	inputs    *changes.InputCheck

	result, name []byte
}

var errTextEncoding = errors.New("is not UTF-8 text (if it comes from a file, set its encoding)")

func (p *textParser) apply(dst []byte, r *record) ([]byte, error) {
	if p.putter.gauge = &r.gauge; p.From == "" {
		if err := p.parse(r.batch.Payload(r.index)); err != nil {
			return dst, jsonfield.Error("", err.Error())
		}

		return p.appendResult(dst, emptyObject)
	}

	if r.payload[0] != '{' {
		return dst, jsonfield.NotAnObject(r.payload)
	}

	if err := p.inputs.Check(r.batch, r.index); err != nil {
		return dst, err
	}

	if p.source.copies != nil {
		if value, _ := p.evaluator.asJSON(&p.source, r.message()); value != nil && isNull(value) {
			return p.appendNulls(dst, r.payload)
		}
	}

	text, ok := p.evaluator.render(&p.source, r.message())
	err := errNoValue
	if ok {
		err = p.parse(text)
	}

	switch {
	case err == nil:
		return p.appendResult(dst, r.payload)
	case r.isLenient, !ok && p.isLeftOut(r):
		return append(dst, r.payload...), nil
	case !strings.Contains(p.From, "${"):
		return dst, jsonfield.Error(p.From, err.Error())
	}

	return dst, fmt.Errorf("%s %w", p.From, err)
}

var errNoValue = errors.New("is missing or null")

// isLeftOut reports whether the text is a column that an update has left out. The result then lacks its fields too.
func (p *textParser) isLeftOut(r *record) bool {
	row := r.batch.Row(r.index)
	return row.HasNotes() && p.source.copies != nil && isUnchanged(row, p.source.copies[0].name)
}

// parse sets p.result. A byte order mark and the last line end don't belong to the text.
func (p *textParser) parse(text []byte) (err error) {
	if jsontext.InvalidUTF8(text) >= 0 {
		return errTextEncoding
	}

	p.result, err = p.parser.Append(p.result[:0], bytes.TrimRight(bytes.TrimPrefix(text, []byte("\ufeff")), "\r\n"))

	return err
}

// appendNulls is appendResult for a null. If an update lacked the fields, an output might keep their old values.
func (p *textParser) appendNulls(dst, object []byte) ([]byte, error) {
	switch {
	case p.into != nil:
		return p.putter.put(append(dst, object...), len(dst), p.into, null)
	case p.columns == nil:
		return append(dst, object...), nil
	}

	p.result = p.result[:0]
	for _, column := range p.columns {
		p.result = append(appendConstant(append(p.result, ','), column.Name), ":null"...)
	}

	p.result = jsontext.CloseObject(p.result, 0)

	return p.appendResult(dst, object)
}

// appendResult appends an object with p.result in it.
func (p *textParser) appendResult(dst, object []byte) ([]byte, error) {
	start := len(dst)
	if p.into != nil {
		return p.putter.put(append(dst, object...), start, p.into, p.result)
	}

	for members, _ := jsontext.NewMembers(object); members.Next(); {
		if memberOf(p.result, view(unescape(&p.name, members.Name))) == nil {
			dst = append(append(append(append(dst, `,"`...), members.Name...), `":`...), members.Value...)
		}
	}

	return jsontext.CloseObject(append(append(dst, ','), p.result[1:len(p.result)-1]...), start), nil
}

func (p *textParser) describe(l *layout) {
	if p.From == "" {
		l.noteRead("")
		l.columns = nil
	}

	for _, name := range p.ComputesFrom() {
		l.noteRead(name)
	}

	switch {
	case p.into == nil:
		for _, column := range p.columns {
			l.put(new(newTarget(column.Name)), newColumn(column))
		}
	case p.columns == nil:
		l.put(p.into, nil)
	default:
		l.put(p.into, newColumn(message.Column{Type: message.TypeJSON, Nested: &message.Nested{Fields: p.columns}}))
	}
}

func (p *textParser) nameAfter(name string) (string, bool) { return p.FieldAfter(name) }
