package encode

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/sqltext"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// values writes single values: as fields of COPY, as parameters of a Bind message, or as literals.
// Parameters are text, which the server converts, except bytea.
type values struct {
	copy bool
	// literals is set if values are SQL literals of this dialect.
	literals sqltext.Dialect

	converter colconv.Converter
	// rounding is for values within expressions, where a cast such as ::date asks for it.
	rounding colconv.Converter
	// reportAmbiguous gets the results of findAmbiguity. It may be nil.
	reportAmbiguous func(column, problem string)
	// fixedTable is the configuration of an output that could alter its table, but doesn't. It is nil for others.
	fixedTable *config.Endpoint

	text     []byte // scratch: a single value
	elements []byte // scratch: a JSON array
	array    []byte // scratch: an array's literal
	object   []byte // scratch of the encoders
}

// fieldValue is a value of a payload on its way to a column.
type fieldValue struct {
	// raw is valid JSON. It is empty if the field is missing, which is NULL.
	raw []byte
	// from describes the field in the input's table. nil means plain JSON.
	from *message.Column
	// isJSONNull means that a null is the JSON value, and not SQL's NULL.
	isJSONNull bool
}

func (v fieldValue) isNull() bool { return len(v.raw) == 0 || v.raw[0] == 'n' && !v.isJSONNull }

// Configure applies the settings of an output. reportRounded may be nil.
func (e *values) Configure(cfg *config.Endpoint, reportRounded func(column string)) {
	e.converter = cfg.NewConverter()
	e.rounding = e.converter
	e.rounding.OnInexact = "round"
	e.converter.Rounded.Report = reportRounded
}

// appendField appends a value for a column: as a field of COPY's text format, as a parameter
// or as a literal.
func (e *values) appendField(dst []byte, v fieldValue, to *tableinfo.ColumnType) ([]byte, error) {
	if v.isNull() {
		return e.appendNull(dst), nil
	}

	if text, ok := e.plainText(v, to); ok {
		switch {
		case e.literals != 0:
			return e.literals.AppendText(dst, text), nil
		case e.copy && v.raw[0] != '{' && v.raw[0] != '[':
			return append(dst, text...), nil // valid JSON: no control characters either
		}

		return e.appendChecked(dst, text, false), nil
	}

	if e.literals == sqltext.MySQL {
		if out, ok := e.appendPlainLiteral(dst, v, to); ok {
			return out, nil
		}
	}

	value, err := e.convert(v, to)
	if err != nil {
		return dst, err
	}

	return e.appendValue(dst, value, to)
}

// plainText returns the text of a value that needs no conversion. That is the common case, and much faster.
func (e *values) plainText(v fieldValue, to *tableinfo.ColumnType) (text []byte, ok bool) {
	if to.Column == nil || to.HasDecimalComma || v.from != nil && !readsPlainly(to, v.from) || e.literals != 0 && !isShortText(to, v.raw) {
		return nil, false
	}

	if text = v.raw; text[0] == '"' {
		if text = text[1 : len(text)-1]; bytes.IndexByte(text, '\\') >= 0 {
			return nil, false
		}
	}

	return text, keeps(to, text)
}

// convert returns the value that a column gets.
func (e *values) convert(v fieldValue, to *tableinfo.ColumnType) (colconv.Value, error) {
	// A statement may decode the payload's spelling itself, as with decode(…, 'base64').
	if to.Column == nil || to.InExpression && to.IsText() {
		return e.converter.Read(v.raw, nil)
	}

	if v.isJSONNull {
		return e.fit(colconv.JSONNull(v.from), to)
	}

	value, err := e.converter.Read(v.raw, v.from)
	if err != nil {
		return value, err
	}

	if problem := e.findAmbiguity(value, to); problem != "" && e.reportAmbiguous != nil {
		e.reportAmbiguous(to.Field.Name, problem)
	}

	if value, err = e.fit(value, to); err != nil {
		e.suggestAltering(err, v, to)
	}

	return value, err
}

// suggestAltering adds the key with which a column of numbers would have taken a refused value.
func (e *values) suggestAltering(err error, v fieldValue, to *tableinfo.ColumnType) {
	refusal, ok := errors.AsType[*colconv.RefusalError](err)
	if !ok || e.fixedTable == nil || !to.Is(message.TypeInt) && !to.Is(message.TypeDecimal) {
		return
	}

	switch isNumber := v.raw[0] == '-' || v.raw[0]-'0' <= 9; {
	case isNumber && !to.Field.IsKey:
		refusal.Remedy += "; with on_schema_change: evolve, mqb widens columns itself"
	case e.fixedTable.AutoCreateTable && v.from == nil:
		refusal.Remedy += "; if mqb creates a table with column_types: infer, it corrects the types itself"
	}
}

func (e *values) fit(v colconv.Value, to *tableinfo.ColumnType) (colconv.Value, error) {
	switch {
	case !to.InExpression:
		return e.converter.FitField(v, to.Column, to.Field)
	case to.Is(message.TypeInt): // PostgreSQL never rounds a text to an integer
		return e.converter.Fit(v, to.Column)
	}

	return e.rounding.FitField(v, to.Column, to.Field)
}

// appendValue appends a value that was converted for a column.
func (e *values) appendValue(dst []byte, v colconv.Value, to *tableinfo.ColumnType) (_ []byte, err error) {
	text := v.Text
	switch {
	case v.IsNull():
		return e.appendNull(dst), nil
	case e.literals != 0:
		return e.appendLiteral(dst, v, to)
	case to.IsBytes():
		return e.appendChecked(dst, text, true), nil
	case v.Type == message.TypeArray:
		e.elements = append(e.elements[:0], text...) // converting an element may overwrite the text
		element := tableinfo.ColumnType{Column: to.Column.Element, Field: to.Field, InExpression: to.InExpression, HasDecimalComma: to.HasDecimalComma}
		if e.array, err = e.appendArray(e.array[:0], e.elements, v.Element(), &element, 1); err != nil {
			return dst, err
		}

		text = e.array
	case v.Type == message.TypeInstant:
		text = e.withZone(text)
	case v.Type == message.TypeDecimal && to.HasDecimalComma:
		text = e.withDecimalComma(text)
	}

	if bytes.IndexByte(text, 0) >= 0 {
		return dst, errNUL
	}

	return e.appendChecked(dst, text, false), nil
}

// withZone returns the text of an instant with its offset, so that the time zone of the session has no effect.
func (e *values) withZone(instant []byte) []byte {
	if bytes.HasSuffix(instant, []byte("infinity")) {
		return instant
	}

	clock, isBC := bytes.CutSuffix(instant, []byte(" BC"))
	if e.text = append(append(e.text[:0], clock...), "+00"...); isBC {
		e.text = append(e.text, " BC"...)
	}

	return e.text
}

func (e *values) withDecimalComma(number []byte) []byte {
	e.text = append(e.text[:0], number...)
	if point := bytes.IndexByte(e.text, '.'); point >= 0 {
		e.text[point] = ','
	}

	return e.text
}

func (e *values) appendNull(dst []byte) []byte {
	if e.literals != 0 {
		return append(dst, "NULL"...)
	}

	if e.copy {
		return append(dst, '\\', 'N')
	}

	return append(dst, 0xff, 0xff, 0xff, 0xff)
}

// appendBytes appends text or bytes that are not a field, such as metadata or the whole payload.
func (e *values) appendBytes(dst, data []byte, to *tableinfo.ColumnType) (_ []byte, err error) {
	switch {
	case to.IsBytes() && e.literals != 0:
		return e.literals.AppendBytes(dst, data), nil
	case to.IsBytes():
		return e.appendChecked(dst, data, true), nil
	case !utf8.Valid(data):
		return dst, errNotUTF8
	}

	value := colconv.Untyped(data)
	if to.Column != nil {
		if value, err = e.fit(value, to); err != nil {
			return dst, err
		}
	}

	return e.appendValue(dst, value, to)
}

func (e *values) appendChecked(dst, v []byte, bytea bool) []byte {
	switch {
	case !e.copy:
		dst = binary.BigEndian.AppendUint32(dst, uint32(len(v)))
		return append(dst, v...)
	case bytea:
		return hex.AppendEncode(append(dst, `\\x`...), v)
	}

	return postgres.AppendCopyText(dst, v)
}

// maxDimensions is PostgreSQL's limit for nested arrays.
const maxDimensions = 6

var errDimensions = errors.New("is an array with more than 6 levels, which PostgreSQL doesn't support")

// jsonElement describes the elements of a JSON array for a column of type json[] or jsonb[].
var jsonElement = &message.Column{Type: message.TypeJSON}

// appendArray appends a valid JSON array in SQL syntax: {"1","a",NULL}. from and to describe its
// elements. Those for a json or jsonb array remain JSON.
func (e *values) appendArray(dst, raw []byte, from *message.Column, to *tableinfo.ColumnType, depth int) (_ []byte, err error) {
	if depth > maxDimensions {
		return dst, errDimensions
	}

	if from == nil && to.IsJSON() {
		from = jsonElement
	}

	isNested := !to.IsJSON() && (from == nil || from.Type != message.TypeJSON)
	dst = append(dst, '{')
	start := len(dst)
	for elements, _ := jsontext.NewElements(raw); elements.Next(); {
		if len(dst) > start {
			dst = append(dst, ',')
		}

		if elements.Value[0] == '[' && isNested {
			dst, err = e.appendArray(dst, elements.Value, from, to, depth+1)
		} else {
			dst, err = e.appendArrayElement(dst, fieldValue{raw: elements.Value, from: from}, to)
		}

		if err != nil {
			return dst, err
		}
	}

	return append(dst, '}'), nil
}

func (e *values) appendArrayElement(dst []byte, v fieldValue, to *tableinfo.ColumnType) ([]byte, error) {
	value, err := e.convert(v, to)
	switch {
	case err != nil:
		return dst, fmt.Errorf("has an element that %w", err)
	case value.IsNull():
		return append(dst, "NULL"...), nil
	case value.Type == message.TypeBytes:
		return append(hex.AppendEncode(append(dst, `"\\x`...), value.Text), '"'), nil
	case value.Type == message.TypeInstant:
		return appendElement(dst, e.withZone(value.Text)), nil
	case value.Type == message.TypeDecimal && to.HasDecimalComma:
		return appendElement(dst, e.withDecimalComma(value.Text)), nil
	}

	return appendElement(dst, value.Text), nil
}

func appendElement(dst, v []byte) []byte {
	dst = append(dst, '"')
	for _, c := range v {
		if c == '"' || c == '\\' {
			dst = append(dst, '\\')
		}

		dst = append(dst, c)
	}

	return append(dst, '"')
}
