package debezium

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math/bits"
	"strconv"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed/connect"
	"github.com/mqbridge/mqb/message"
)

// maxRowBytes bounds a decoded row. A few bytes of an event may stand for thousands of zeros.
const maxRowBytes = 128 << 20

var errLargeRow = errors.New("the row has more than 128 MiB")

// appendField appends the value of column i as postgres_cdc and mysql_cdc would spell it.
func (d *Decoder) appendField(dst, value []byte, table *eventTable, i int) ([]byte, error) {
	field, name := &table.columns[i].format, table.described.Columns[i].Name
	start := len(dst)
	dst, ok := d.appendValue(dst, value, field, table.described.System)
	if ok {
		return dst, nil
	}

	for field.element != nil {
		field = field.element
	}

	switch {
	case len(dst)-start > maxRowBytes:
		return dst, errLargeRow
	case field.kind == connect.KindUnknown:
		return dst, fmt.Errorf("field %q has the type %s, which mqb can't read (add it to Debezium's column.exclude.list)", name, field.typeName())
	}

	return dst, fmt.Errorf("field %q has the value %s, which is not a valid %s", name, shown(value), field.typeName())
}

func (d *Decoder) appendValue(dst, value []byte, field *format, system message.System) (_ []byte, ok bool) {
	if isNull(value) {
		return append(dst, null...), true
	}

	switch field.kind {
	case connect.KindAny, connect.KindMap:
		return d.appendJSON(dst, value), true
	case connect.KindUnknown:
		return dst, false
	case connect.KindBool:
		return append(dst, value...), value[0] == 't' || value[0] == 'f'
	case connect.KindInt:
		return append(dst, value...), jsontext.IsNumber(value) && jsontext.IsWhole(value)
	case connect.KindFloat:
		return append(dst, value...), jsontext.IsNumber(value) || isSpecialFloat(value)
	case connect.KindString, connect.KindBytes, connect.KindZonedTime:
		return append(dst, value...), value[0] == '"'
	case connect.KindEnum:
		return appendLabel(dst, value, system), value[0] == '"'
	case connect.KindJSON:
		text, ok := d.contentOf(value)
		return d.appendJSON(dst, text), ok && jsontext.Valid(text)
	case connect.KindArray:
		return d.appendArray(dst, value, field.element, system)
	}

	dst, ok = d.appendText(append(dst, '"'), value, field, system)
	return append(dst, '"'), ok
}

func isSpecialFloat(value []byte) bool {
	return string(value) == `"NaN"` || string(value) == `"Infinity"` || string(value) == `"-Infinity"`
}

// appendText appends the content of a string for the kinds that become one.
func (d *Decoder) appendText(dst, value []byte, field *format, system message.System) (_ []byte, ok bool) {
	switch field.kind {
	case connect.KindBits:
		data, ok := d.bytesOf(value)
		if !ok {
			return dst, false
		}

		return appendBitDigits(dst, data, field.length)
	case connect.KindDecimal:
		return d.appendDecimal(dst, value, field.scale)
	case connect.KindVariableDecimal:
		scale, err := strconv.ParseInt(view(member(value, "scale")), 10, 64)
		if err != nil || !isScale(scale) {
			return dst, false
		}

		return d.appendDecimal(dst, member(value, "value"), int(scale))
	case connect.KindGeometry:
		return d.appendGeometry(dst, value, field, system)
	case connect.KindInterval:
		text, isString := d.contentOf(value)
		span, ok := parseISOInterval(text)
		return span.append(dst), isString && ok
	case connect.KindInstant, connect.KindLocal:
		if value[0] != '"' {
			return dst, false
		}

		text := value[1 : len(value)-1]
		if field.kind == connect.KindLocal {
			text = bytes.TrimSuffix(text, []byte("Z"))
		}

		return appendFromISO(dst, text), true
	}

	units, err := strconv.ParseInt(view(value), 10, 64)
	switch field.kind {
	case connect.KindDate:
		return appendDate(dst, units), err == nil && units == int64(int32(units))
	case connect.KindTimestamp:
		return appendTimestamp(dst, units, field.scale), err == nil
	}

	return appendClock(dst, units, field.scale), err == nil
}

// member returns the value of a member of an object, or nothing.
func member(object []byte, name string) []byte {
	start, end := jsontext.FindMember(object, name)
	return object[start:end]
}

// contentOf returns the content of a JSON string. It is valid until the next call.
func (d *Decoder) contentOf(value []byte) (text []byte, ok bool) {
	if len(value) == 0 || value[0] != '"' {
		return nil, false
	}

	d.content = jsontext.AppendUnescaped(d.content[:0], value[1:len(value)-1])
	return d.content, true
}

// bytesOf returns the bytes in a JSON string with base64. They are valid until the next call.
func (d *Decoder) bytesOf(value []byte) (data []byte, ok bool) {
	text, ok := d.contentOf(value)
	data, err := base64.StdEncoding.AppendDecode(d.decoded[:0], text)
	d.decoded = data
	return data, ok && err == nil
}

func (d *Decoder) appendJSON(dst, text []byte) []byte {
	start := len(dst)
	dst = append(dst, text...)
	if d.options.KeepsLineBreaks {
		return dst
	}

	// Line breaks are only between the values, since strings can't contain any.
	for i := start; i < len(dst); i++ {
		if dst[i] == '\n' || dst[i] == '\r' {
			dst[i] = ' '
		}
	}

	return dst
}

// appendLabel appends the value of an enum. From MySQL's log, Debezium sends a backslash before each comma.
func appendLabel(dst, value []byte, system message.System) []byte {
	for system == message.SystemMySQL {
		before, after, hasComma := bytes.Cut(value, []byte(`\\,`))
		if !hasComma {
			break
		}

		dst, value = append(append(dst, before...), ','), after
	}

	return append(dst, value...)
}

func (d *Decoder) appendArray(dst, value []byte, element *format, system message.System) (_ []byte, ok bool) {
	start := len(dst)
	dst = append(dst, '[')
	elements, ok := jsontext.NewElements(value)
	for ok && elements.Next() {
		if len(dst) > start+1 {
			dst = append(dst, ',')
		}

		dst, ok = d.appendValue(dst, elements.Value, element, system)
		ok = ok && len(dst)-start <= maxRowBytes
	}

	return append(dst, ']'), ok
}

func (d *Decoder) appendDecimal(dst, value []byte, scale int) (_ []byte, ok bool) {
	if jsontext.IsNumber(value) { // with the converter's decimal.format=NUMERIC
		return append(dst, value...), true
	}

	unscaled, ok := d.bytesOf(value)
	if !ok {
		return dst, false
	}

	return d.decimals.appendText(dst, unscaled, scale)
}

// appendBitDigits appends a little-endian number as length binary digits, or with 0 as many as it needs.
func appendBitDigits(dst, data []byte, length int) (_ []byte, ok bool) {
	needed := 0
	for i, part := range data {
		if part != 0 {
			needed = 8*i + bits.Len8(part)
		}
	}

	for i := max(length, needed) - 1; i >= 0; i-- {
		digit := byte('0')
		if i < needed {
			digit += data[i/8] >> (i % 8) & 1
		}

		dst = append(dst, digit)
	}

	return dst, length == 0 || needed <= length
}

// appendGeometry appends MySQL's own bytes, PostgreSQL's text of a point, or the text that PostGIS reads.
func (d *Decoder) appendGeometry(dst, value []byte, field *format, system message.System) (_ []byte, ok bool) {
	if system != message.SystemMySQL && field.name == connect.NamePoint {
		x, y := member(value, "x"), member(value, "y")
		dst = append(append(append(dst, '('), bytes.Trim(x, `"`)...), ',')
		return append(append(dst, bytes.Trim(y, `"`)...), ')'), (jsontext.IsNumber(x) || isSpecialFloat(x)) && (jsontext.IsNumber(y) || isSpecialFloat(y))
	}

	var srid uint64
	if text := member(value, "srid"); !isNull(text) {
		var err error
		if srid, err = strconv.ParseUint(view(text), 10, 32); err != nil {
			return dst, false
		}
	}

	wkb, ok := d.bytesOf(member(value, "wkb"))
	if system == message.SystemMySQL {
		d.content = append(binary.LittleEndian.AppendUint32(d.content[:0], uint32(srid)), wkb...)
		return base64.StdEncoding.AppendEncode(dst, d.content), ok
	}

	if srid != 0 {
		dst = append(strconv.AppendUint(append(dst, "SRID="...), srid, 10), ';')
	}

	return hex.AppendEncode(dst, wkb), ok
}
