package debezium

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed/connect"
	"github.com/mqbridge/mqb/message"
)

// These errors continue a sentence that ends with a value. No setting helps with the first two.
var (
	errInvalid    = errors.New("which doesn't fit the column's type in Debezium (leave the column out with transform)")
	errDimensions = errors.New("but Debezium's arrays have one dimension that begins at 1 (leave the column out with transform)")
	errNotFinite  = errors.New("which Debezium's Decimal can't hold (set decimals: string, or send null with on_inexact: round)")
	errNoDay      = errors.New("which is not a day of the calendar (send null with on_inexact: round)")
	errMonths     = errors.New("but a month has no fixed number of microseconds (set intervals: string, or count 30.4375 days with on_inexact: round)")
	errUnsigned   = errors.New("which is too large for int64 (set unsigned_bigints: precise)")
	errBitLength  = errors.New("but Debezium's Bits doesn't keep the length of a value (accept that with on_inexact: round)")
)

// appendField appends column i of a row, with a comma and its name.
func (e *Encoder) appendField(dst []byte, i int, value cell) (_ []byte, err error) {
	field, source := &e.plan.columns[i], &e.row.Table.Columns[i]
	dst = append(dst, field.prefix...)
	switch {
	case value.isVerbatim:
		return append(dst, value.text...), nil
	case value.isJSONNull:
		return append(dst, `"null"`...), nil
	}

	start := len(dst)
	if field.kind == connect.KindArray && !isNull(value.text) {
		dst, err = e.appendArray(dst, value.text, field.element, source)
	} else {
		dst, err = e.appendValue(dst, value.text, &field.format, source)
	}

	if err != nil {
		return dst, fmt.Errorf("field %q has the value %s, %w", source.Name, shown(value.text), err)
	}

	e.hasForbiddenNull = e.hasForbiddenNull || !source.Nullable && isNull(dst[start:])
	return dst, nil
}

var jsonColumn = &message.Column{Type: message.TypeJSON}

func (e *Encoder) appendArray(dst, text []byte, element *format, source *message.Column) (_ []byte, err error) {
	if text[0] == '"' { // PostgreSQL's own text, as for an array of enums
		array, err := e.elements.Convert(text, source, jsonColumn)
		if err != nil {
			return dst, errInvalid
		}

		text = array.Text
	}

	elements, isArray := jsontext.NewElements(text)
	if !isArray {
		return dst, errDimensions
	}

	start := len(dst)
	for dst = append(dst, '['); elements.Next(); {
		if elements.Value[0] == '[' && source.Element.Type != message.TypeJSON {
			return dst, errDimensions
		}

		if len(dst) > start+1 {
			dst = append(dst, ',')
		}

		if dst, err = e.appendValue(dst, elements.Value, element, source.Element); err != nil {
			return dst, err
		}
	}

	return append(dst, ']'), nil
}

func (e *Encoder) appendValue(dst, text []byte, field *format, source *message.Column) ([]byte, error) {
	switch {
	case isNull(text):
		return append(dst, null...), nil
	case field.kind == connect.KindAny:
		return append(dst, text...), nil
	}

	value, err := e.values.Read(text, source)
	if err != nil {
		return dst, errInvalid
	}

	if isMoney(source) {
		if value, err = e.readMoney(value); err != nil {
			return dst, err
		}
	}

	switch field.kind {
	case connect.KindBool:
		return strconv.AppendBool(dst, string(value.Text) == "true" || string(value.Text) == "1"), nil
	case connect.KindInt:
		return appendInteger(dst, value.Text, source)
	case connect.KindFloat:
		return appendFloat(dst, value.Text)
	case connect.KindBytes:
		return appendBase64(dst, value.Text), nil
	case connect.KindBits:
		return e.appendBits(dst, value.Text, field.length)
	case connect.KindDecimal, connect.KindVariableDecimal:
		return e.appendDecimal(dst, value, field)
	case connect.KindDate, connect.KindTimestamp, connect.KindInstant:
		return e.appendMoment(dst, value, field)
	case connect.KindTime:
		units, ok := parseClock(value.Text, field.scale)
		return strconv.AppendInt(dst, units, 10), unless(ok, errInvalid)
	case connect.KindDuration, connect.KindInterval:
		return e.appendInterval(dst, value.Text, field)
	case connect.KindZonedTime:
		return appendZonedTime(dst, value.Text), nil
	case connect.KindGeometry:
		return e.appendGeometry(dst, value, field)
	}

	if name := nonFiniteName(value); name != "" {
		return append(dst, name...), nil
	}

	return jsontext.AppendString(dst, value.Text), nil
}

func unless(ok bool, err error) error {
	if ok {
		return nil
	}

	return err
}

// nonFiniteName returns what decimal.handling.mode=string sends for a decimal that has no digits, or "".
func nonFiniteName(value colconv.Value) string {
	switch {
	case value.Type != message.TypeDecimal || value.IsFinite():
		return ""
	case value.Text[0] == 'N':
		return `"NAN"`
	case value.Text[0] == '-':
		return `"NEGATIVE_INFINITY"`
	}

	return `"POSITIVE_INFINITY"`
}

// readMoney returns the decimal in a text such as -$1,234.50. The server's lc_monetary decides its form.
func (e *Encoder) readMoney(value colconv.Value) (colconv.Value, error) {
	text := value.Text
	point := bytes.LastIndexAny(text, "0123456789") - moneyScale
	if point < 1 || text[point] != '.' && text[point] != ',' {
		return value, errInvalid
	}

	e.digits = e.digits[:0]
	if bytes.ContainsAny(text, "-(") {
		e.digits = append(e.digits, '-')
	}

	for i, char := range text {
		if i == point {
			e.digits = append(e.digits, '.')
		} else if char-'0' <= 9 {
			e.digits = append(e.digits, char)
		}
	}

	value.Type, value.Text = message.TypeDecimal, e.digits
	return value, nil
}

func appendInteger(dst, text []byte, source *message.Column) ([]byte, error) {
	number, err := strconv.ParseInt(view(text), 10, 64)
	if err != nil && source.Unsigned {
		return dst, errUnsigned
	}

	return strconv.AppendInt(dst, number, 10), unless(err == nil, errInvalid)
}

func appendFloat(dst, text []byte) ([]byte, error) {
	if jsontext.IsNumber(text) {
		if dst = append(dst, text...); !bytes.ContainsAny(text, ".eE") {
			dst = append(dst, ".0"...) // without a schema, consumers infer the type from this
		}

		return dst, nil
	}

	start := len(dst)
	dst = jsontext.AppendString(dst, text)
	return dst, unless(isSpecialFloat(dst[start:]), errInvalid)
}

func appendBase64(dst, data []byte) []byte {
	return append(base64.StdEncoding.AppendEncode(append(dst, '"'), data), '"')
}

func (e *Encoder) appendBits(dst, digits []byte, length int) ([]byte, error) {
	isRestored := len(digits) == length || length == 0 && !bytes.HasPrefix(digits, []byte("0"))
	if !isRestored && !e.options.Rounds {
		return dst, errBitLength
	}

	e.data = colconv.AppendPackedBits(e.data[:0], digits)
	slices.Reverse(e.data)
	if e.row.Table.System == message.SystemPostgres {
		return appendBase64(dst, bytes.TrimRight(e.data, "\x00")), nil
	}

	return appendBase64(dst, e.data), nil
}

func (e *Encoder) appendDecimal(dst []byte, value colconv.Value, field *format) ([]byte, error) {
	if !value.IsFinite() {
		return append(dst, null...), unless(e.options.Rounds, errNotFinite)
	}

	number, ok := e.decimals.parse(value.Text)
	if ok && field.kind == connect.KindDecimal {
		number, ok = e.decimals.rescale(number, field.scale)
	}

	if !ok {
		return dst, errInvalid
	}

	e.data = e.decimals.appendUnscaled(e.data[:0], number)
	if field.kind == connect.KindDecimal {
		return appendBase64(dst, e.data), nil
	}

	dst = strconv.AppendInt(append(dst, `{"scale":`...), int64(number.scale), 10)
	return append(appendBase64(append(dst, `,"value":`...), e.data), '}'), nil
}

func (e *Encoder) appendMoment(dst []byte, value colconv.Value, field *format) ([]byte, error) {
	if text := view(value.Text); text == infinity || text == minusInfinity {
		return appendInfinity(dst, text == minusInfinity, field), nil
	}

	moment, ok := value.Moment()
	if !ok || value.Type != value.From.Type {
		return dst, errInvalid
	}

	at, isDay := moment.Time()
	switch {
	case !isDay:
		return append(dst, null...), unless(e.options.Rounds, errNoDay)
	case field.kind == connect.KindDate:
		return strconv.AppendInt(dst, at.Unix()/secondsPerDay, 10), nil
	case field.kind == connect.KindTimestamp:
		units, ok := unitsOf(at, field.scale)
		return strconv.AppendInt(dst, units, 10), unless(ok, errInvalid)
	}

	scale := min(max(value.From.Scale, 0), 9)
	if e.row.Table.System == message.SystemPostgres {
		scale = 6
	}

	return append(appendInstant(append(dst, '"'), at, scale), '"'), nil
}

func appendInfinity(dst []byte, isNegative bool, field *format) []byte {
	text, date, units := infinity, int64(connect.InfiniteDate), int64(connect.InfiniteMicros)
	if isNegative {
		text, date, units = minusInfinity, connect.MinusInfiniteDate, connect.MinusInfiniteMicros
	}

	switch {
	case field.kind == connect.KindInstant:
		return append(append(append(dst, '"'), text...), '"')
	case field.kind == connect.KindDate:
		units = date
	case field.scale == 3:
		units /= 1000
	}

	return strconv.AppendInt(dst, units, 10)
}

// appendInterval appends an interval. As microseconds, a day has 24 hours, as it has when PostgreSQL compares.
func (e *Encoder) appendInterval(dst, text []byte, field *format) ([]byte, error) {
	span, ok := parseInterval(text)
	switch {
	case !ok:
		return dst, errInvalid
	case field.kind == connect.KindInterval:
		return append(span.appendISO(append(dst, '"')), '"'), nil
	case span.months != 0 && !e.options.Rounds:
		return dst, errMonths
	}

	ok = addMultiple(&span.micros, span.days, secondsPerDay*1e6) && addMultiple(&span.micros, span.months, secondsPerMonth*1e6)
	return strconv.AppendInt(dst, span.micros, 10), unless(ok, errInvalid)
}

// A geometry of MySQL is an SRID and well-known binary (WKB). That of a point has a head and two doubles.
const (
	sridBytes  = 4
	pointHead  = "\x01\x01\x00\x00\x00"
	pointBytes = len(pointHead) + 8 + 8
)

func (e *Encoder) appendGeometry(dst []byte, value colconv.Value, field *format) ([]byte, error) {
	data := value.Text
	if value.Type != message.TypeBytes { // a point of PostgreSQL, such as (1.5,2)
		e.data = append(append(e.data[:0], 0, 0, 0, 0), pointHead...)
		x, y, _ := bytes.Cut(bytes.Trim(value.Text, "()"), []byte(","))
		for _, part := range [...][]byte{x, y} {
			coordinate, err := strconv.ParseFloat(view(part), 64)
			if err != nil {
				return dst, errInvalid
			}

			e.data = binary.LittleEndian.AppendUint64(e.data, math.Float64bits(coordinate))
		}

		data = e.data
	}

	if len(data) < sridBytes || field.name == connect.NamePoint && len(data) != sridBytes+pointBytes {
		return dst, errInvalid
	}

	srid, wkb := binary.LittleEndian.Uint32(data), data[sridBytes:]
	if dst = append(dst, '{'); field.name == connect.NamePoint {
		dst = appendCoordinate(append(dst, `"x":`...), wkb[len(pointHead):])
		dst = append(appendCoordinate(append(dst, `,"y":`...), wkb[len(pointHead)+8:]), ',')
	}

	dst = append(appendBase64(append(dst, `"wkb":`...), wkb), `,"srid":`...)
	if srid == 0 {
		return append(dst, "null}"...), nil
	}

	return append(strconv.AppendUint(dst, uint64(srid), 10), '}'), nil
}

func appendCoordinate(dst, data []byte) []byte {
	switch number := math.Float64frombits(binary.LittleEndian.Uint64(data)); {
	case math.IsNaN(number):
		return append(dst, `"NaN"`...)
	case math.IsInf(number, 1):
		return append(dst, `"Infinity"`...)
	case math.IsInf(number, -1):
		return append(dst, `"-Infinity"`...)
	default:
		return jsontext.AppendFloat(dst, number)
	}
}

// zero returns what Debezium sends for an unknown value in a column that can't be null.
func (f *format) zero() string {
	switch f.kind {
	case connect.KindAny:
		return null
	case connect.KindBool:
		return "false"
	case connect.KindFloat:
		return "0.0"
	case connect.KindInt, connect.KindDate, connect.KindTime, connect.KindTimestamp, connect.KindDuration:
		return "0"
	case connect.KindDecimal:
		return zeroDecimal
	case connect.KindVariableDecimal:
		return zeroVariableDecimal
	case connect.KindInstant:
		return zeroInstant
	case connect.KindZonedTime:
		return zeroZonedTime
	case connect.KindInterval:
		return zeroInterval
	case connect.KindArray:
		return "[]"
	case connect.KindGeometry:
		if f.name == connect.NamePoint {
			return zeroPoint
		}

		return "{" + zeroWKB
	}

	return `""`
}
