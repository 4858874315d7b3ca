package edit

import (
	"cmp"
	"maps"
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/fieldpath"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware/internal/jsonfield"
	"github.com/mqbridge/mqb/route"
)

// conversion makes a new value of each selected one.
type conversion struct {
	// appendValue never gets null. Its error continues "field x is a list, which …", and never shows the value.
	appendValue func(dst []byte, m match) ([]byte, error)
	result      func(rule int) message.Column
	change      change
	hides       bool
	// readsDates makes an error show the value, as it does if the result is a date.
	readsDates bool
	// staysUntyped leaves a field without a column as it is, so that a cell keeps the notation of its file.
	staysUntyped bool
}

func textResult(int) message.Column { return message.Column{Type: message.TypeText} }

// valueEditor is the operation of a conversion.
type valueEditor struct {
	walker
	conversion
	fields []string
	spec   *route.Spec
}

func (c *FieldList) openConversion(w worker, with conversion) connectors.Middleware {
	return c.openSelection(w, selectFields(c.Fields), with)
}

func (c *FieldList) openSelection(w worker, root *selection, with conversion) connectors.Middleware {
	e := &valueEditor{conversion: with, fields: c.Fields, spec: w.stage.spec}
	e.walker = walker{root: root, visitor: e}

	step := newEditor(w, e, c.Fields, c.OnMissing)
	if path := w.stage.path; path != nil && path.Operations != nil { // the editor converts old keys only in rows
		return changes.TrackKeys(step, convertedFields{fields: slices.AppendSeq(slices.Clone(c.Fields), maps.Keys(root.anywhere))}, path)
	}

	return step
}

// convertedFields is the changes.KeyComputer of a conversion.
type convertedFields struct {
	inPlace
	fields []string
}

func (c convertedFields) ComputesFrom() []string { return c.fields }

func (e *valueEditor) visit(dst []byte, r *record, m match) ([]byte, outcome, error) {
	r.found[m.rule] = true
	if isNull(m.value) || e.hides && isEmptyCell(m.value, m.column) {
		return append(dst, m.value...), written, nil
	}

	if e.hides {
		r.noteHidden(m.value)
	}

	m.record = r
	out, err := e.appendValue(dst, m)
	switch {
	case err == nil && r.gauge.leavesOut(dst, out[len(dst):]):
		return out[:len(dst)], written, nil
	case err == nil:
		return out, written, nil
	case r.isLenient:
		return append(dst, null...), written, nil
	}

	return dst, written, jsonfield.Error(e.fields[m.rule], "is "+e.describeValue(m)+", which "+err.Error())
}

// describeValue shows only dates, because nobody can correct a format without seeing one.
func (e *valueEditor) describeValue(m match) string {
	if e.readsDates || isMoment(e.result(m.rule).Type) {
		return jsonfield.Show(m.value, e.spec)
	}

	return jsonfield.Describe(m.value)
}

func isMoment(typ message.Type) bool {
	return typ == message.TypeDate || typ == message.TypeTimestamp || typ == message.TypeInstant
}

func (e *valueEditor) describe(l *layout) {
	var added []column
	for rule, field := range e.fields {
		if !e.staysUntyped {
			added = append(added, e.addedColumns(l, rule, field)...)
		}
	}

	l.columns = append(columnWalker{visit: e.visitColumn}.walk(l.columns, e.root), added...)
}

// addedColumns returns the columns for a top-level field that the table lacks.
func (e *valueEditor) addedColumns(l *layout, rule int, field string) (added []column) {
	first, other := parsePath(field), otherPath(field)
	if name, ok := fieldpath.Anywhere(field); ok && e.root.anywhere != nil {
		return e.searchedColumns(l, rule, field, name)
	}

	if l.index(first[0].name) >= 0 {
		return nil
	}

	for k, at := range []path{first, other} {
		if len(at) != 1 || at.hasAny() || l.index(at[0].name) >= 0 {
			continue
		}

		c := newColumn(message.Column{Name: at[0].name})
		e.visitColumn(c, rule)
		if c.needsField = rule; other != nil {
			firstReading := selectFields([]string{field})
			c.isIn = func(payload []byte) bool { return firstReading.occursIn(payload, 0) == (k == 0) }
		}

		added = append(added, *c)
	}

	return added
}

// searchedColumns is addedColumns for $..name. That the rule has found a field doesn't mean that it is at the top.
func (e *valueEditor) searchedColumns(l *layout, rule int, names ...string) (added []column) {
	for _, name := range names {
		if own := cmp.Or(e.root.byName[name], e.root.anywhere[name]); own.rule == rule && l.index(name) < 0 {
			c := newColumn(message.Column{Name: name})
			e.visitColumn(c, rule)
			c.needsField, c.isIn = rule, func(payload []byte) bool { return memberOf(payload, name) != nil }
			added = append(added, *c)
		}
	}

	return added
}

func (e *valueEditor) visitColumn(c *column, rule int) outcome {
	result := e.result(rule)
	result.Name, result.Nullable = c.Name, c.Nullable || c.Spelling == message.SpellingCell
	c.Column, c.change = result, max(c.change, e.change)

	return written
}

func (e *valueEditor) nameAfter(name string) (string, bool) { return name, !e.root.touches(name) }

// textReader reads values as text.
type textReader struct {
	converter colconv.Converter
	buffer    []byte
}

var textColumn = &message.Column{Type: message.TypeText}

// read returns the text of a value, which is valid until the next call. A typed value of MongoDB, such
// as {"$oid": …}, counts as a scalar.
func (t *textReader) read(m match) (text []byte, isScalar bool) {
	if m.value[0] == '{' && m.column != nil && m.column.Spelling == message.SpellingExtendedJSON {
		if value, err := t.converter.Convert(m.value, m.column, textColumn); err == nil && len(value.Text) < len(m.value) {
			return value.Text, true
		}
	}

	return textOf(&t.buffer, m.value), !isContainer(m.value)
}
