package edit

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/fieldpath"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed/fields"
	"github.com/mqbridge/mqb/internal/typed/scalar"
	"github.com/mqbridge/mqb/internal/typed/spell"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

type castConfig struct {
	Types route.Ordered `yaml:"types" min:"1" short:"true" secret:"false" doc:"The type of each field."`
	inPlace

	columns []message.Column
}

const castTypeList = `int, float, decimal, "decimal(12,2)", bool, string, json, uuid, date, timestamp, timestamptz or interval`

func (*castConfig) Summary() string {
	return "Converts fields to a type, for example `cast: {age: int, price: \"decimal(12,2)\"}`. The types are " + castTypeList + ". " +
		"A value that would change, such as 1.5 as an int, is a bad record. `json` reads the JSON in a string. " +
		"An empty cell becomes null, unless the type is string." + seeGuide
}

const microDigits, nanoDigits = 6, 9

var (
	castTypes = map[string]message.Column{
		"int": {Type: message.TypeInt, Size: 64}, "float": {Type: message.TypeFloat, Size: 64}, "decimal": {Type: message.TypeDecimal},
		"bool": {Type: message.TypeBool}, "string": {Type: message.TypeText}, "json": {Type: message.TypeJSON}, "uuid": {Type: message.TypeUUID},
		"date": {Type: message.TypeDate}, "timestamp": {Type: message.TypeTimestamp, Scale: microDigits}, "timestamptz": {Type: message.TypeInstant, Scale: microDigits},
		"interval": {Type: message.TypeInterval, Scale: nanoDigits},
	}
	castAliases = map[string]string{
		"integer": "int", "bigint": "int", "int64": "int", "double": "float", "float64": "float", "number": "decimal", "numeric": "decimal",
		"boolean": "bool", "text": "string",
	}
	decimalPattern = regexp.MustCompile(`^(?:decimal|numeric)\((\d{1,3}), ?(\d{1,3})\)$`)
)

func (c *castConfig) Validate() error {
	c.columns = nil
	for _, entry := range c.Types {
		name := strings.ToLower(fmt.Sprint(entry.Value))
		typ, ok := castTypes[cmp.Or(castAliases[name], name)]
		if match := decimalPattern.FindStringSubmatch(name); match != nil {
			typ.Size, _ = strconv.Atoi(match[1])
			typ.Scale, _ = strconv.Atoi(match[2])
			typ.Type, ok = message.TypeDecimal, typ.Size >= max(typ.Scale, 1)
		}

		if !ok {
			return &route.ConfigError{Field: entry.Key, Msg: fmt.Sprintf("%q is not a type", name), Hint: "use " + castTypeList + "; a comma needs quotes"}
		}

		c.columns = append(c.columns, typ)
	}

	return checkFields(keysOf(c.Types))
}

// Remarks implements route.Remarker.
func (c *castConfig) Remarks(route.Side) []string {
	return fieldpath.PatternRemarks(false, keysOf(c.Types)...)
}

func (c *castConfig) open(w worker) connectors.Middleware {
	values := &caster{config: c, converter: newConverter()}
	list := FieldList{Fields: keysOf(c.Types), OnMissing: onWarn}

	return list.openConversion(w, conversion{
		appendValue: values.appendValue, result: func(rule int) message.Column { return c.columns[rule] }, change: converted,
	})
}

// newConverter returns a converter with the range of BSON, which is the widest.
func newConverter() colconv.Converter {
	return colconv.Converter{Target: message.SystemMongoDB, ReadsAllTimes: true}
}

type caster struct {
	config     *castConfig
	converter  colconv.Converter
	containers scalar.Converter
	texts      textReader
	intervals  fields.Reader
}

func (c *caster) appendValue(dst []byte, m match) ([]byte, error) {
	to := &c.config.columns[m.rule]
	switch to.Type {
	case message.TypeText:
		text, _ := c.texts.read(m)
		return jsontext.AppendString(dst, text), nil
	case message.TypeJSON:
		return c.appendJSON(dst, m)
	case message.TypeInterval:
		return c.appendInterval(dst, m)
	}

	if out, ok := appendUsual(dst, m.value, m.column, to); ok {
		return out, nil
	}

	if value, err := c.converter.Convert(m.value, m.column, to); err == nil {
		if out, ok := appendTyped(dst, value, to.Type); ok {
			return out, nil
		}
	}

	hint := ""
	if isMoment(to.Type) {
		hint = " (parse_date reads more forms)"
	}

	return dst, fmt.Errorf("can't be converted to %s exactly%s", c.config.Types[m.rule].Value, hint)
}

// appendUsual converts the usual spellings as the converter does. It returns false for all that needs the converter.
func appendUsual(dst, value []byte, from, to *message.Column) (_ []byte, ok bool) {
	if isMoment(to.Type) {
		at, offset, ok := usualMoment(value, from)
		if _, isExact := at.In(to); !ok || !isExact || offset != 0 && to.Type != message.TypeInstant {
			return dst, false
		}

		return appendMoment(dst, to.Type, at.Seconds, at.Nanos), true
	}

	if !isPlainText(from) || from != nil && from.Notation != nil && (from.Notation.DecimalComma || from.Notation.AmbiguousPoint) {
		return dst, false
	}

	if value[0] == '"' {
		value = value[1 : len(value)-1]
	}

	if to.Type == message.TypeBool {
		ok = string(value) == "true" || string(value) == "false"
	} else {
		value, ok = usualNumber(value, to)
	}

	if !ok {
		return dst, false
	}

	return append(dst, value...), true
}

// usualNumber returns the part of a text that is its number in a column, if the text needs no other change.
func usualNumber(text []byte, to *message.Column) (_ []byte, ok bool) {
	const exactDigits, plainFloatDigits = 15, 6 // a longer float gets an exponent

	unsigned := bytes.TrimPrefix(text, []byte("-"))
	whole := countDigits(unsigned)
	places := 0
	if whole < len(unsigned) && unsigned[whole] == '.' {
		places = countDigits(unsigned[whole+1:])
	}

	// Of the numbers that begin with 0, these are left out: 007, -0, and 0.00001, which gets an exponent as a float.
	if whole == 0 || len(unsigned) != whole+min(places, 1)+places || whole+places > exactDigits ||
		unsigned[0] == '0' && (whole > 1 || len(unsigned) < len(text) || bytes.HasPrefix(unsigned, []byte("0.0000"))) {
		return nil, false
	}

	switch to.Type {
	case message.TypeInt:
		return text, places == 0
	case message.TypeDecimal:
		return text, to.Size == 0 || places <= to.Scale && whole <= to.Size-to.Scale
	case message.TypeFloat:
		if places > 0 {
			text = bytes.TrimSuffix(bytes.TrimRight(text, "0"), []byte("."))
		}

		return text, whole <= plainFloatDigits
	}

	return nil, false
}

func countDigits(text []byte) (count int) {
	for count < len(text) && text[count]-'0' <= 9 {
		count++
	}

	return count
}

var errNoInterval = errors.New(`is neither a duration with a known unit, nor a text such as "2 days 00:01:30"`)

func (c *caster) appendInterval(dst []byte, m match) ([]byte, error) {
	if isEmptyCell(m.value, m.column) {
		return append(dst, null...), nil
	}

	span, ok := c.intervals.Interval(fields.Value{JSON: m.value, From: m.column})
	if !ok {
		return dst, errNoInterval
	}

	return spell.Interval(dst, span.Months, span.Days, span.Seconds, span.Nanos), nil
}

var errNoJSON = errors.New("doesn't contain JSON")

func (c *caster) appendJSON(dst []byte, m match) ([]byte, error) {
	if isEmptyCell(m.value, m.column) {
		return append(dst, null...), nil
	}

	text := textOf(&c.texts.buffer, c.containers.Container(m.value, m.column))
	if !jsontext.Valid(text) {
		return dst, errNoJSON
	}

	return append(dst, bytes.TrimSpace(text)...), nil
}

// appendTyped returns false for text that the converter has left for a server to read.
func appendTyped(dst []byte, value colconv.Value, to message.Type) (_ []byte, ok bool) {
	if value.IsNull() {
		return append(dst, null...), true
	}

	switch value.Type {
	case message.TypeUnknown:
		return dst, false
	case message.TypeDate, message.TypeTimestamp, message.TypeInstant:
		at, ok := scalar.MomentOf(value)
		return appendMoment(dst, to, at.Seconds, at.Nanos), ok
	case message.TypeUUID:
		id, ok := colconv.ParseUUID(value.Text)
		return spell.UUID(dst, id), ok
	}

	if value.Type != message.TypeBool && !jsontext.IsNumber(value.Text) { // NaN
		return jsontext.AppendString(dst, value.Text), true
	}

	return append(dst, value.Text...), true
}

func appendMoment(dst []byte, typ message.Type, seconds, nanos int64) []byte {
	switch typ {
	case message.TypeDate:
		return spell.Date(dst, seconds/(24*60*60))
	case message.TypeTimestamp:
		return spell.Timestamp(dst, seconds, nanos)
	}

	return spell.Instant(dst, seconds, nanos)
}
