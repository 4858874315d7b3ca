package edit

import (
	"encoding/json"
	"errors"
	"strings"

	"github.com/mqbridge/mqb/internal/expr"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// source computes a value for a message. It has a constant, a template or an expression.
type source struct {
	constant       []byte // JSON
	template       *route.Template
	expression     *route.Expression
	expressionText string

	copies path // set if the template is only a field, which then keeps its type
	reads  []route.KeyPart
	varies bool
}

var errNoSource = errors.New("must be a constant, a template, {expression: …} or {value: …} (for a nested field, write a.b: …)")

func compileSource(value any) (s source, err error) {
	switch value := value.(type) {
	case string:
		return compileTemplate(value)
	case route.Ordered:
		if len(value) != 1 {
			return s, errNoSource
		}

		if text, ok := value[0].Value.(string); ok && value[0].Key == "expression" {
			return compileExpression(text)
		}

		if value[0].Key != "value" {
			return s, errNoSource
		}

		return source{constant: appendConstant(nil, value[0].Value)}, nil
	}

	if s.constant = appendConstant(nil, value); strings.Contains(string(s.constant), "${") {
		return s, errors.New("a list can't have templates (write {expression: '[a, b]'})")
	}

	return s, nil
}

func compileTemplate(text string) (source, error) {
	template, err := route.CompileTemplate(text)
	if err != nil {
		return source{}, err
	}

	s := source{template: template, reads: route.KeyPartsOf(template.Tokens()), varies: template.Varies()}
	if namespace, selector, ok := template.Single(); ok && namespace == "payload" {
		if s.copies = otherPath(selector); s.copies == nil {
			s.copies = parsePath(selector)
		}
	}

	if len(template.Tokens()) == 0 {
		s.template, s.constant = nil, appendConstant(nil, template.Head())
	}

	return s, nil
}

func compileExpression(text string) (source, error) {
	expression, err := route.CompileExpression(text)
	if err != nil {
		return source{}, err
	}

	s, origin := source{expression: expression, expressionText: text, varies: expression.Varies()}, expression.Reads()
	for _, name := range origin.Fields {
		s.reads = append(s.reads, route.KeyPart{Namespace: "payload", Name: name})
	}

	for _, name := range origin.Metadata {
		s.reads = append(s.reads, route.KeyPart{Namespace: "metadata", Name: name})
	}

	if origin.ReadsAll {
		s.reads = append(s.reads, route.WholePayload())
	}

	return s, nil
}

// appendConstant appends a value of a route.Ordered as JSON.
func appendConstant(dst []byte, value any) []byte {
	switch value := value.(type) {
	case string:
		return jsontext.AppendString(dst, []byte(value))
	case route.Ordered:
		start := len(dst)
		for _, entry := range value {
			dst = appendConstant(append(appendConstant(append(dst, ','), entry.Key), ':'), entry.Value)
		}

		return jsontext.CloseObject(dst, start)
	case []any:
		dst = append(dst, '[')
		for i, item := range value {
			if i > 0 {
				dst = append(dst, ',')
			}

			dst = appendConstant(dst, item)
		}

		return append(dst, ']')
	}

	text, _ := json.Marshal(value) // a number, a boolean or nil

	return append(dst, text...)
}

// compileSources compiles the values of a mapping.
func compileSources(mapping route.Ordered) (sources []source, err error) {
	for _, entry := range mapping {
		s, err := compileSource(entry.Value)
		if err != nil {
			return nil, &route.ConfigError{Field: entry.Key, Msg: err.Error()}
		}

		sources = append(sources, s)
	}

	return sources, nil
}

// capabilitiesOf declares a step that computes these values.
func capabilitiesOf(sources ...source) route.MiddlewareCapabilities {
	var readsFields, varies bool
	for _, s := range sources {
		varies = varies || s.varies
		for _, part := range s.reads {
			readsFields = readsFields || part.Namespace == "payload"
		}
	}

	return editCapabilities(readsFields, varies)
}

// evaluator has the buffers for sources. Its results are valid until its next call.
type evaluator struct {
	identity    message.Identity
	value, text []byte
}

var (
	errNotJSON = errors.New("the payload is not JSON")
	errNotUTF8 = errors.New("the value is not UTF-8 text (add | base64 to its token)")
)

func newEvaluator(w worker, sources ...source) evaluator {
	for _, s := range sources {
		s.expression.WarnTo(w.log)
	}

	return evaluator{identity: w.identity}
}

// asJSON needs a valid payload. It returns nil if a template lacks a value.
func (e *evaluator) asJSON(s *source, m expr.Message) (value []byte, err error) {
	switch {
	case s.constant != nil:
		return s.constant, nil
	case s.expression != nil:
		e.value, err = m.AppendResult(e.value[:0], s.expression)
		return e.value, err
	case s.copies != nil, s.template.IsRow():
		if e.value = append(e.value[:0], m.Value(s.template, e.identity).Raw...); len(e.value) == 0 {
			return nil, nil
		}

		return e.value, nil
	}

	text, ok := e.render(s, m)
	if !ok {
		return nil, nil
	}

	if namespace, selector, _ := s.template.Single(); namespace == "message" && selector == "time" {
		return text, nil
	}

	if jsontext.InvalidUTF8(text) >= 0 {
		return nil, errNotUTF8
	}

	e.value = jsontext.AppendString(e.value[:0], text)

	return e.value, nil
}

// asText returns false for a value that is missing or null.
func (e *evaluator) asText(s *source, b *message.Batch, i int) (text []byte, ok bool, err error) {
	m := expr.Message{Batch: b, Index: i}
	switch {
	case s.template != nil:
		text, ok = e.render(s, m)
		return text, ok, nil
	case s.expression == nil || !s.expression.UsesPayload():
	case hasNoFields(b, i):
		return nil, false, nil
	case !jsontext.Valid(b.Payload(i)):
		return nil, false, jsontext.HintAtParse(errNotJSON, b.Payload(i))
	}

	value, err := e.asJSON(s, m)
	if err != nil || isNull(value) {
		return nil, false, err
	}

	return textOf(&e.text, value), true, nil
}

func (e *evaluator) render(s *source, m expr.Message) (text []byte, ok bool) {
	if e.text, ok = m.AppendText(e.text[:0], s.template, route.RenderOptions{Identity: e.identity}); e.text == nil {
		e.text = []byte{} // an empty key is still a key
	}

	return e.text, ok
}
