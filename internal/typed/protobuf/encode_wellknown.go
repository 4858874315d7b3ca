package protobuf

import (
	"bytes"
	"fmt"
	"maps"
	"regexp"
	"strconv"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed/fields"
	"github.com/mqbridge/mqb/internal/typed/spell"
	"github.com/mqbridge/mqb/message"
)

func (e *encoder) appendWellKnown(dst []byte, p *plan, column *message.Column, value fields.Value) ([]byte, error) {
	switch {
	case p.form == formValue:
		return e.appendJSONValue(dst, p, e.reader.Container(value))
	case value.IsNull():
		return nil, fields.ErrNull
	case p.form == formWrapper:
		return e.appendField(dst, p.fields[0], value)
	case p.form == formAny:
		return e.appendAny(dst, p, value)
	case p.form == formDecimal:
		return e.appendDecimal(dst, column, value)
	}

	parts, ok := e.readTime(p, value)
	if !ok || !parts.isValid(p.form) {
		return nil, e.reader.Unfit(value, p.name)
	}

	for i, f := range p.fields {
		dst = appendUnlessZero(dst, f.number, parts[i])
	}

	return dst, nil
}

func appendUnlessZero(dst []byte, number protowire.Number, value int64) []byte {
	if value == 0 {
		return dst
	}

	return protowire.AppendVarint(protowire.AppendTag(dst, number, protowire.VarintType), uint64(value))
}

var partialDate = regexp.MustCompile(`^"(0000-\d\d-\d\d|\d{4}-\d\d-00)"$`)

func (e *encoder) readTime(p *plan, value fields.Value) (parts timeParts, ok bool) {
	if p.form == formDuration || p.form == formTime {
		span, ok := e.reader.Interval(value)
		if p.form == formTime {
			return timeParts{span.Seconds / 3600, span.Seconds / 60 % 60, span.Seconds % 60, span.Nanos}, ok && span.Months|span.Days == 0
		}

		return timeParts{span.Days*24*3600 + span.Seconds, span.Nanos}, ok && span.Months == 0
	}

	if text := value.JSON; p.form == formDate && partialDate.Match(text) {
		for i, digits := range [...][]byte{text[1:5], text[6:8], text[9:11]} {
			parts[i], _ = strconv.ParseInt(string(digits), 10, 64)
		}

		return parts, true
	}

	at, err := e.reader.Moment(value, &p.column)
	if p.form == formTimestamp {
		return timeParts{at.Seconds, at.Nanos}, err == nil
	}

	year, month, day := time.Unix(at.Seconds, 0).UTC().Date()

	return timeParts{int64(year), int64(month), int64(day)}, err == nil && year > 0
}

func (e *encoder) appendDecimal(dst []byte, column *message.Column, value fields.Value) ([]byte, error) {
	const valueField, precisionField, scaleField = 1, 2, 3

	scale := fields.AnyScale
	if column.Size > 0 {
		scale = column.Scale
	}

	unscaled, scale, err := e.reader.Decimal(value, scale)
	if err != nil {
		return nil, err
	}

	e.scratch = spell.DecimalBytes(e.scratch[:0], unscaled, 0)
	digits := len(bytes.Trim(e.scratch, `"-`))
	if column.Size > 0 && digits > column.Size {
		return nil, e.reader.Unfit(value, fmt.Sprintf("decimal(%d,%d)", column.Size, scale))
	}

	dst = protowire.AppendBytes(protowire.AppendTag(dst, valueField, protowire.BytesType), unscaled)

	return appendUnlessZero(appendUnlessZero(dst, precisionField, int64(digits)), scaleField, int64(scale)), nil
}

var zero = []byte("0")

func (e *encoder) appendJSONValue(dst []byte, p *plan, text []byte) ([]byte, error) {
	index := valueNumber
	switch text[0] {
	case 'n':
		index, text = valueNull, zero
	case '"':
		index = valueString
	case 't', 'f':
		index = valueBool
	case '{':
		index = valueStruct
	case '[':
		index = valueList
	}

	return e.appendTagged(dst, p.fields[index], fields.Value{JSON: text})
}

func (e *encoder) appendAny(dst []byte, p *plan, object fields.Value) ([]byte, error) {
	object.JSON = e.reader.Container(object)
	start, end := jsontext.FindMember(object.JSON, anyType)
	if end == 0 || object.JSON[start] != '"' {
		return nil, e.reader.Unfit(object, p.name+" (name its type in the member "+anyType+")")
	}

	url := fields.Value{JSON: object.JSON[start:end]}
	dst, err := e.appendField(dst, p.fields[0], url)
	if err != nil {
		return nil, err
	}

	inner := planOfURL(e.plans, e.reader.Unescape(object.JSON[start+1:end-1]))
	if _, end := jsontext.FindMember(object.JSON, anyBytes); end > 0 {
		inner = nil
	} else if inner == nil {
		return nil, fmt.Errorf("has the type %.200s, which the schema lacks (import its file)", url.JSON)
	}

	indexes := e.membersOfAny(inner)
	values, err := e.reader.Match(object, p.name, indexes, indexes[anyType]+1)
	if err != nil {
		return nil, err
	}
	defer e.reader.Release(values)

	if inner == nil {
		if dst, err = e.appendField(dst, p.fields[1], values[0]); err != nil {
			return nil, fields.InField(anyBytes, err)
		}

		return dst, nil
	}

	out, start := openField(dst, p.fields[1].number)
	if out, err = e.appendAnyContent(out, inner, values); err != nil || len(out) == start {
		return dst, err
	}

	return closeField(out, start), nil
}

func (e *encoder) appendAnyContent(dst []byte, inner *plan, values []fields.Value) ([]byte, error) {
	switch {
	case inner.form == formObject:
		return e.appendFields(dst, inner, values)
	case values[0].JSON == nil:
		return nil, fields.InField(anyValue, errRequired)
	}

	dst, err := e.appendMessage(dst, inner, &inner.column, values[0])
	if err != nil {
		return nil, fields.InField(anyValue, err)
	}

	return dst, nil
}

// membersOfAny returns the indexes of the members, of which anyType is the last. inner is nil for bytes.
func (e *encoder) membersOfAny(inner *plan) map[string]int {
	indexes, ok := e.anyIndexes[inner]
	switch {
	case ok:
		return indexes
	case inner == nil:
		indexes = map[string]int{anyBytes: 0, anyType: 1}
	case inner.form != formObject:
		indexes = map[string]int{anyValue: 0, anyType: 1}
	default:
		indexes = maps.Clone(inner.indexes)
		indexes[anyType] = len(inner.fields)
	}

	e.anyIndexes[inner] = indexes

	return indexes
}
