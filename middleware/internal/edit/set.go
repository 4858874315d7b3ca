package edit

import (
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/expr"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/step/joined"
	"github.com/mqbridge/mqb/internal/text/fieldpath"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/route"
)

type setConfig struct {
	Values route.Ordered `yaml:"values" template:"true" min:"1" short:"true" doc:"The value of each field."`

	targets []target
	sources []source
}

func (*setConfig) Summary() string {
	return "Adds or replaces fields. All values are computed from the record as it was before the step." + seeGuide + "\n\n" +
		"| Value | Example |\n|---|---|\n| A constant | `source: shop`, `tags: [a, b]`, `limits: {value: {max: 5}}` |\n" +
		"| A copy, with its type | `zip: \"${payload:address.zip}\"` |\n| A template | `label: \"${payload:id}-${metadata:kind}\"` |\n" +
		"| An expression | `total: {expression: price * qty}` |\n\nIf a template lacks a value, the field is null."
}

func (c *setConfig) Validate() (err error) {
	c.targets = lists.Map(keysOf(c.Values), newTarget)
	if c.sources, err = compileSources(c.Values); err != nil {
		return err
	}

	return checkFields(keysOf(c.Values))
}

// Remarks implements route.Remarker.
func (c *setConfig) Remarks(route.Side) []string {
	return append(fieldpath.Remarks(fieldpath.Edit, keysOf(c.Values)...), fieldpath.PatternRemarks(false, keysOf(c.Values)...)...)
}

func (c *setConfig) capabilities() route.MiddlewareCapabilities {
	return editCapabilities(true, capabilitiesOf(c.sources...).Varies)
}

// TraceKey implements route.KeyTracer.
func (c *setConfig) TraceKey(part route.KeyPart) (from []route.KeyPart, ok bool) {
	isReplaced := part.Namespace == "payload" && slices.ContainsFunc(c.targets, func(t target) bool { return len(t.nested) == 1 && t.text == part.Name })
	if ok = true; !isReplaced {
		from = []route.KeyPart{part}
	}

	for k, s := range c.sources {
		if c.targets[k].mayChange(part) {
			from, ok = append(from, s.reads...), ok && !s.varies
		}
	}

	return from, ok
}

// ComputesFrom implements route.FieldComputer.
func (c *setConfig) ComputesFrom() (fields []string) {
	for _, s := range c.sources {
		for _, part := range s.reads {
			if part.Namespace == "payload" && len(s.copies) != 1 {
				fields = append(fields, part.Name)
			}
		}
	}

	return fields
}

func (c *setConfig) open(w worker) connectors.Middleware {
	s := &setter{setConfig: c, putter: putter{overwrites: true}, evaluator: newEvaluator(w, c.sources...), inputs: changes.NewInputCheck(w.stage.path, c)}
	needs := lists.Map(c.Values, func(entry route.OrderedEntry) string { return "for the template of " + entry.Key })

	return changes.TrackKeys(newEditor(w, s, needs, onWarn), c, w.stage.path)
}

type setter struct {
	*setConfig
	putter    putter
	evaluator evaluator
	inputs    *changes.InputCheck
}

func (s *setter) apply(dst []byte, r *record) ([]byte, error) {
	if err := s.inputs.Check(r.batch, r.index); err != nil {
		return dst, err
	}

	s.putter.gauge = &r.gauge
	out := append(dst, r.payload...)
	for k := range s.sources {
		value, err := s.compute(k, r)
		if err != nil {
			return out, err
		}

		if s.isLeftOut(k, r) {
			r.found[k] = true
		} else if out, err = s.putter.put(out, len(dst), &s.targets[k], value); err != nil {
			return out, err
		}
	}

	return out, nil
}

// compute returns the value of target k, which is valid until the next call.
func (s *setter) compute(k int, r *record) ([]byte, error) {
	value, err := s.evaluator.asJSON(&s.sources[k], r.message())
	if err != nil && !r.isLenient {
		return nil, cause.InField(s.targets[k].text, fmt.Errorf("field %s: %w", s.targets[k].text, s.inputs.Explain(r.batch, r.index, err)))
	}

	if r.found[k] = value != nil; value == nil || err != nil {
		return null, nil
	}

	return value, nil
}

func (s *setter) reach() reach {
	switch {
	case slices.ContainsFunc(s.sources, func(s source) bool { return expr.NeedsBatch(nil, s.expression, s.template) }):
		return needsBatch
	case slices.ContainsFunc(s.targets, func(t target) bool { return len(t.nested) > 1 || t.nested[0].isAny }):
		return needsText
	}

	return needsMembers
}

func (s *setter) applyToMembers(object *jsontext.Object, r *record) error {
	for k := range s.targets {
		value, err := s.compute(k, r)
		if err != nil {
			return err
		}

		to := &s.targets[k].nested[0]
		at := object.Before(object.Len(), to.name)
		if at < 0 {
			object.Add(to.quoted, value)
		}

		for ; at >= 0; at = object.Before(at, to.name) {
			dst, _ := object.Draft(at)
			if object.Replace(at, append(dst, value...)); len(dst) > joined.MaxRecordBytes {
				return joined.ErrDeclined
			}
		}
	}

	return nil
}

// isLeftOut reports whether a value copies or extends a column that an update has left out. Then the result
// lacks it too. After a broker, nothing else keeps an output from overwriting the value that it has.
func (s *setter) isLeftOut(k int, r *record) bool {
	row, to, copies := r.batch.Row(r.index), s.targets[k].nested, s.sources[k].copies
	if !row.HasNotes() || memberOf(r.payload, to[0].name) != nil {
		return false
	}

	return len(to) > 1 && isUnchanged(row, to[0].name) || copies != nil && isUnchanged(row, copies[0].name)
}

func (s *setter) describe(l *layout) {
	for k := range s.sources {
		result := s.sources[k].describe(l)
		for _, part := range s.sources[k].reads {
			if part.Namespace == "payload" && (result == nil || result.from < 0) {
				l.noteRead(part.Name)
			}
		}

		if template := s.sources[k].template; template != nil && s.sources[k].copies == nil {
			for _, token := range template.Tokens() {
				for _, name := range token.Members() { // such as a column named a.b
					l.noteRead(name)
				}
			}
		}

		l.put(&s.targets[k], result)
	}
}

// describe returns the column of the values, or nil. Without a table, JSON says as much as a column would.
func (s *source) describe(l *layout) *column {
	switch {
	case s.copies != nil:
		if at := s.template.Tokens()[0].ColumnIn(l.source); at >= 0 {
			return l.sourceColumn(path{named(l.source.Columns[at].Name)})
		}

		return l.sourceColumn(s.copies)
	case s.expression != nil || l.source.System == "" || l.source.Rest != nil:
		return nil
	case s.template != nil:
		return newColumn(*textColumn)
	}

	typ := "decimal"
	switch first := s.constant[0]; {
	case first == '"', first == 'n':
		typ = "string"
	case first == 't', first == 'f':
		typ = "bool"
	case isContainer(s.constant):
		typ = "json"
	case jsontext.IsWhole(s.constant) && len(s.constant) < len("9223372036854775807"):
		typ = "int"
	}

	constant := newColumn(castTypes[typ])
	constant.isUntraced = false

	return constant
}

func (s *setter) nameAfter(name string) (string, bool) {
	return name, !slices.ContainsFunc(s.targets, func(t target) bool { return t.touches(name) })
}
