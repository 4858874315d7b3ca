package mongodb

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"math/big"
	"slices"
	"strconv"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// typedValues turns the values of SQL columns into BSON. Its errors continue a sentence that begins with
// the name of the field. It is not safe for concurrent use.
type typedValues struct {
	// rounds is on_inexact: round. The converters never round.
	rounds             bool
	converter, doubles colconv.Converter

	// roundsTimes means that on_inexact is not set. The times of exactFields are still refused.
	roundsTimes bool
	exactFields []string
	version     string // the field that is never rounded, or ""
	field       string // that is being appended
	rounded     colconv.RoundedFields
}

// appendColumn appends the value of a column, which raw spells as JSON.
func (t *typedValues) appendColumn(dst, raw []byte, column *message.Column, depth int) ([]byte, bson.Type, error) {
	v, err := t.converter.Read(raw, column)
	if err != nil || v.IsNull() {
		return dst, bson.TypeNull, err
	}

	switch v.Type {
	case message.TypeBool:
		return appendBool(dst, v.Text[0] == 't'), bson.TypeBoolean, nil
	case message.TypeInt, message.TypeDecimal, message.TypeFloat:
		if column.Type == v.Type && (jsontext.IsNumber(v.Text) || isNamedNumber(v.Text)) {
			return t.appendNumeric(dst, v.Text, column)
		}
	case message.TypeBytes:
		return appendBinary(dst, bson.TypeBinaryGeneric, v.Text), bson.TypeBinary, nil
	case message.TypeUUID:
		if id, ok := colconv.ParseUUID(v.Text); ok {
			return appendBinary(dst, bson.TypeBinaryUUID, id[:]), bson.TypeBinary, nil
		}
	case message.TypeDate, message.TypeTimestamp, message.TypeInstant:
		dst, err = t.appendDate(dst, v, raw)
		return dst, bson.TypeDateTime, err
	case message.TypeJSON:
		if column.Spelling == message.SpellingQuoted && jsontext.Valid(v.Text) {
			raw = bytes.TrimSpace(v.Text)
		}
	case message.TypeArray:
		return t.appendArray(dst, raw, column.Element, depth)
	case message.TypeOther:
		// An array with other bounds than 1, such as [0:1]={a,b}, stays text.
		if column.Type == message.TypeArray && column.Element != nil && bytes.HasPrefix(v.Text, []byte("{")) {
			if array := quoteElements(v.Text); jsontext.Valid(array) {
				element := *column.Element
				element.Spelling = message.SpellingQuoted
				return t.appendArray(dst, array, &element, depth)
			}
		}

		fallthrough
	case message.TypeText, message.TypeEnum, message.TypeBits, message.TypeTime, message.TypeInterval:
		return appendText(dst, v.Text), bson.TypeString, nil
	}

	// JSON, and what SQLite has in a column of another type.
	return t.appendPlain(dst, raw, depth)
}

func isNamedNumber(text []byte) bool {
	switch string(text) {
	case "NaN", "Infinity", "-Infinity", "+Inf", "-Inf", "nan", "-nan", "inf", "-inf": // also as SQLite and ClickHouse write them
		return true
	}

	return false
}

// appendNumeric chooses the type by the column, so that all documents have the same one.
func (t *typedValues) appendNumeric(dst, text []byte, column *message.Column) ([]byte, bson.Type, error) {
	switch column.Type {
	case message.TypeInt:
		n, err := strconv.ParseInt(string(text), 10, 64)
		isSmall := column.Size > 0 && column.Size < 32 || column.Size == 32 && !column.Unsigned
		if err == nil && isSmall && n == int64(int32(n)) {
			return binary.LittleEndian.AppendUint32(dst, uint32(n)), bson.TypeInt32, nil
		} else if err == nil {
			return binary.LittleEndian.AppendUint64(dst, uint64(n)), bson.TypeInt64, nil
		}

		if !isNamedNumber(text) {
			return t.appendPlainNumber(dst, text)
		}

		fallthrough
	case message.TypeFloat:
		if string(text) == "-nan" { // ClickHouse's result of 0 / 0, which strconv doesn't read
			return appendDouble(dst, math.NaN()), bson.TypeDouble, nil
		}

		if f, err := strconv.ParseFloat(string(text), 64); err == nil {
			return appendDouble(dst, f), bson.TypeDouble, nil
		}
	}

	return t.appendDecimal(dst, text)
}

// quietNaN is the NaN of the server. That of Go has another bit set.
const quietNaN = 0x7ff8 << 48

func appendDouble(dst []byte, f float64) []byte {
	if math.IsNaN(f) {
		return binary.LittleEndian.AppendUint64(dst, quietNaN)
	}

	return binary.LittleEndian.AppendUint64(dst, math.Float64bits(f))
}

// The bias and the place of the exponent in the high half of a Decimal128, and the largest binary exponent
// of its values.
const (
	decimalBias        = 6176
	decimalShift       = 49
	maxDecimalExponent = 20_520
)

func (t *typedValues) appendDecimal(dst, text []byte) ([]byte, bson.Type, error) {
	d, ok := parseShortDecimal(text)
	if !ok {
		var err error
		if d, err = t.parseDecimal(string(text)); err != nil {
			return dst, 0, err
		}
	}

	high, low := d.GetBytes()
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(dst, low), high), bson.TypeDecimal128, nil
}

// parseShortDecimal reads a JSON number without an exponent whose digits fit into 64 bits. The driver's
// parser allocates.
func parseShortDecimal(text []byte) (d bson.Decimal128, ok bool) {
	var sign, digits uint64
	if text[0] == '-' {
		sign, text = 1<<63, text[1:]
	}

	scale := 0
	for i, digit := range text {
		switch {
		case digit == '.':
			scale = len(text) - i - 1
		case digit-'0' > 9 || digits >= math.MaxUint64/10 || scale > decimalBias:
			return d, false
		default:
			digits = digits*10 + uint64(digit-'0')
		}
	}

	return bson.NewDecimal128(sign|uint64(decimalBias-scale)<<decimalShift, digits), true
}

func (t *typedValues) parseDecimal(text string) (bson.Decimal128, error) {
	if isNamedNumber([]byte(text)) {
		return bson.ParseDecimal128(text)
	}

	// The check of the range comes first, since the driver needs a step for each power of ten.
	number, _, err := big.ParseFloat(text, 10, 512, big.ToNearestEven)
	if err == nil && number.Sign() == 0 && !bytes.ContainsAny(mantissaOf(text), "123456789") {
		return bson.ParseDecimal128(string(mantissaOf(text)))
	}

	if err == nil && number.Sign() != 0 && !number.IsInf() && max(number.MantExp(nil), -number.MantExp(nil)) < maxDecimalExponent {
		if d, err := bson.ParseDecimal128(text); err == nil {
			return d, nil
		}

		if d, err := bson.ParseDecimal128(number.Text('e', decimalDigits-1)); err == nil && t.rounds && !t.isVersion() {
			return d, nil
		} else if err == nil {
			return d, t.inexactError(text, "a Decimal128 has only 34 digits")
		}
	}

	return bson.Decimal128{}, t.unfitError(text, "a Decimal128")
}

func mantissaOf(number string) []byte {
	text := []byte(number)
	if at := bytes.IndexAny(text, "eE"); at >= 0 {
		return text[:at]
	}

	return text
}

// appendDate appends a time without a zone as UTC, and a date as its midnight.
func (t *typedValues) appendDate(dst []byte, v colconv.Value, raw []byte) ([]byte, error) {
	moment, isFinite := v.Moment()
	at, exists := moment.Time()
	switch {
	case !isFinite || !exists:
		return dst, t.unfitError(string(raw), "a MongoDB date")
	case at.Nanosecond()%int(time.Millisecond) == 0:
	case t.isVersion():
		return dst, fmt.Errorf("has the value %.60s, but a MongoDB date has only milliseconds, and a version is never rounded "+
			"(make it a number with the step format_date and format: unix_us or unix_ns)", raw)
	case t.rounds:
	case !t.roundsTimes:
		return dst, t.inexactError(string(raw), "a MongoDB date has only milliseconds")
	case slices.Contains(t.exactFields, t.field):
		return dst, t.inexactError(string(raw), "a MongoDB date has only milliseconds, and rounding a key could merge documents")
	default:
		t.rounded.Add(t.field)
		at = at.Truncate(time.Millisecond) // so that 23:59:59.999999 keeps its day
	}

	return binary.LittleEndian.AppendUint64(dst, uint64(at.Add(time.Millisecond/2).UnixMilli())), nil
}

func (t *typedValues) isVersion() bool { return t.version != "" && t.field == t.version }

func (t *typedValues) inexactError(value, limit string) error {
	if t.isVersion() {
		return fmt.Errorf("has the value %.60s, but %s, and a version is never rounded (round it in a step)", value, limit)
	}

	return fmt.Errorf("has the value %.60s, but %s (set on_inexact: round, or value_types: json to store the payload's text)", value, limit)
}

func (t *typedValues) unfitError(value, target string) error {
	if t.isVersion() {
		return fmt.Errorf("has the value %.60s, which doesn't fit %s (change it with transform)", value, target)
	}

	return fmt.Errorf("has the value %.60s, which doesn't fit %s (change it with transform, or set value_types: json to store the payload's text)", value, target)
}

// appendArray appends a JSON array with the values of a column.
func (t *typedValues) appendArray(dst, array []byte, element *message.Column, depth int) ([]byte, bson.Type, error) {
	if depth >= maxDepth {
		return dst, 0, errFieldTooDeep
	}

	start := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	elements, _ := jsontext.NewElements(array)
	for n := int64(0); elements.Next(); n++ {
		field := len(dst)
		dst = append(strconv.AppendInt(append(dst, 0), n, 10), 0)

		var typ bson.Type
		var err error
		switch {
		case element == nil || element.Type == message.TypeJSON && element.Spelling != message.SpellingQuoted:
			dst, typ, err = t.appendPlain(dst, elements.Value, depth+1)
		case elements.Value[0] == '[' && element.Type != message.TypeArray:
			dst, typ, err = t.appendArray(dst, elements.Value, element, depth+1)
		default:
			dst, typ, err = t.appendColumn(dst, elements.Value, element, depth+1)
		}

		if err != nil {
			return dst, 0, err
		}

		dst[field] = byte(typ)
	}

	return endDocument(dst, start), bson.TypeArray, nil
}

// quoteElements turns PostgreSQL's text of an array, such as {a,NULL,"b c"}, into a JSON array of strings.
func quoteElements(text []byte) (array []byte) {
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '{':
			array = append(array, '[')
		case '}':
			array = append(array, ']')
		case ',':
			array = append(array, ',')
		case '"':
			var element []byte
			for i++; i < len(text) && text[i] != '"'; i++ {
				if text[i] == '\\' && i+1 < len(text) {
					i++
				}

				element = append(element, text[i])
			}

			array = jsontext.AppendString(array, element)
		default:
			size := bytes.IndexAny(text[i:], ",}")
			if size < 0 {
				return nil
			}

			if element := text[i : i+size]; string(element) == "NULL" {
				array = append(array, "null"...)
			} else {
				array = jsontext.AppendString(array, element)
			}

			i += size - 1
		}
	}

	return array
}

var (
	errFieldTooDeep = fmt.Errorf("is nested deeper than the %d levels of MongoDB", maxDepth)
	errFieldNULName = fmt.Errorf("can't be stored: %w", errNULName)
)

// appendPlain appends the content of a JSON column. Unlike in appendValue, no number is rounded, and an
// object such as {"$date": …} stays an object.
func (t *typedValues) appendPlain(dst, raw []byte, depth int) (out []byte, typ bson.Type, err error) {
	switch raw[0] {
	case '[':
		return t.appendArray(dst, raw, nil, depth)
	case '"', 't', 'f', 'n':
		dst, _, typ, err = appendValue(dst, raw, 0, depth)
		return dst, typ, err
	case '{':
		return t.appendPlainObject(dst, raw, depth)
	}

	return t.appendPlainNumber(dst, raw)
}

func (t *typedValues) appendPlainObject(dst, object []byte, depth int) (out []byte, typ bson.Type, err error) {
	if depth >= maxDepth {
		return dst, 0, errFieldTooDeep
	}

	start := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	for members, _ := jsontext.NewMembers(object); members.Next(); {
		field := len(dst)
		dst = jsontext.AppendUnescaped(append(dst, 0), members.Name)
		if bytes.IndexByte(dst[field+1:], 0) >= 0 {
			return dst, 0, errFieldNULName
		}

		if dst, typ, err = t.appendPlain(append(dst, 0), members.Value, depth+1); err != nil {
			return dst, 0, err
		}

		dst[field] = byte(typ)
	}

	return endDocument(dst, start), bson.TypeEmbeddedDocument, nil
}

var doubleColumn = &message.Column{Type: message.TypeFloat, Size: 64}

// appendPlainNumber appends an integer or a double if that gives the digits back, and else a decimal.
func (t *typedValues) appendPlainNumber(dst, text []byte) ([]byte, bson.Type, error) {
	if !bytes.ContainsAny(text, ".eE") {
		if _, err := strconv.ParseInt(string(text), 10, 64); err == nil {
			return appendNumber(dst, text)
		}

		return t.appendDecimal(dst, text)
	}

	// A converter of its own, since text may be in a buffer of the other one.
	if _, err := t.doubles.Convert(text, nil, doubleColumn); err == nil {
		return appendNumber(dst, text)
	}

	return t.appendDecimal(dst, text)
}
